//! Giving space back: a volume without extents is deleted, and one that is mostly dead is rewritten until it has none.

use kelda_types::lock::{Locked as _, Shared as _};

use super::{Engine, Rewrite};
use crate::Error;
use crate::backend::Space;
use crate::backend::volumes::{Usage, VolumeId};
use crate::keys::Table;

/// Dead bytes that may stay for each 100 live ones. With the slack of the files, that makes at most 1.5 bytes on the disk
/// for a byte.
const DEAD_PERCENT: u64 = 30;
/// The part of a volume's size that may be dead in any case: less is not worth the work.
const DEAD_PART: u64 = 16;
/// The part of a volume's size that any sealed volume counts as dead, so that many tiny ones are joined.
const OVERHEAD_PART: u64 = 256;
/// Bytes of the disk that the first commits of a volume take.
const NEW_VOLUME_BYTES: u64 = 128 << 10;
/// Volumes that one step deletes.
const REMOVED_MAX: usize = 32;

/// How the disk is.
#[derive(Clone, Copy, Debug)]
struct Pressure {
    /// Bytes that a rewrite may take until it has freed its volume.
    spare_bytes: u64,
    /// Free space is below the floor.
    is_short: bool,
}

/// A volume that may be rewritten.
#[derive(Clone, Copy, Debug)]
struct Candidate {
    id: VolumeId,
    live: u64,
    dead: u64,
}

impl Candidate {
    /// An open volume without live rows needs no room to be sealed and deleted.
    fn fits(self, pressure: Pressure) -> bool {
        self.live < pressure.spare_bytes.max(1)
    }
}

/// The volume that gives most for what it costs to rewrite, if too much is dead.
fn choose(volumes: &[Candidate], volume_bytes: u64, pressure: Pressure) -> Option<VolumeId> {
    let live: u64 = volumes.iter().map(|it| it.live).sum();
    let dead: u64 = volumes.iter().map(|it| it.dead).sum();
    let tolerated = match pressure.is_short {
        true => volume_bytes / OVERHEAD_PART * 2,
        false => (live / 100 * DEAD_PERCENT).max(volume_bytes / DEAD_PART),
    };
    // Not even a full disk is helped by copying more than eight bytes to free one.
    let worth = |it: &&Candidate| it.live / 8 < it.dead && it.fits(pressure);
    let live_part = |it: &&Candidate| u128::from(it.live) * 1024 / u128::from(it.live + it.dead);
    let best = volumes.iter().filter(worth).min_by_key(live_part);
    best.filter(|_| dead > tolerated).map(|it| it.id)
}

impl Engine {
    /// Takes one step, which copies about `bytes_max` at most. [`Backend::reclaims`](super::Backend::reclaims) says
    /// whether another is needed.
    pub(crate) fn reclaim(&mut self, bytes_max: u64) -> Result<(), Error> {
        if !self.metadata.is_mirrored() {
            self.metadata.restore_mirror(&self.backend.databases)?;
            self.publish();
        }
        self.compact_metadata()?;
        let pressure = self.pressure();
        let volumes = self.survey()?;
        let empty: Vec<_> = self.empty(&volumes).take(REMOVED_MAX).collect();
        if !empty.is_empty() {
            return self.remove(&empty);
        }
        let begun = self.rewrite.as_ref().map(Rewrite::volume);
        let candidates = self.candidates(&volumes);
        let mut fitting = candidates
            .iter()
            .filter(|it| it.fits(pressure))
            .map(|it| it.id);
        let begun = fitting.clone().find(|id| Some(*id) == begun);
        // A new tree frees nothing, so a short disk does without it.
        let damaged = self.view.sealed.damaged();
        let chosen =
            begun.or_else(|| fitting.find(|id| !pressure.is_short && damaged.contains_key(id)));
        let Some(id) = chosen.or_else(|| choose(&candidates, self.config.volume_bytes, pressure))
        else {
            self.backend.set_reclaims(false);
            return Ok(());
        };
        match self.role_of(id) {
            Some(role) => self.seal(role),
            None => self.rewrite(id, bytes_max, pressure.spare_bytes),
        }
    }

    /// The sealed volumes without extents.
    fn empty(&self, volumes: &[(VolumeId, Usage)]) -> impl Iterator<Item = VolumeId> {
        let sealed = volumes.iter().filter(|(id, _)| self.role_of(*id).is_none());
        let empty = sealed.filter(|(_, usage)| usage.extents == 0);
        empty.map(|(id, _)| *id)
    }

    fn pressure(&self) -> Pressure {
        let reserve = &self.backend.databases.reserve;
        Pressure {
            // Small rows take twice their bytes, and others write meanwhile.
            spare_bytes: reserve.room().saturating_sub(NEW_VOLUME_BYTES) / 3,
            is_short: reserve.free_bytes() < self.config.free_floor_bytes,
        }
    }

    fn candidates(&self, volumes: &[(VolumeId, Usage)]) -> Vec<Candidate> {
        let overhead = self.config.volume_bytes / OVERHEAD_PART;
        let movable = volumes
            .iter()
            .filter(|(id, usage)| self.stuck.get(id) != Some(usage));
        let candidates = movable.map(|(id, usage)| Candidate {
            id: *id,
            live: usage.live,
            dead: match self.role_of(*id) {
                None => usage.dead() + overhead,
                // Sealing it early leaves one more file.
                Some(_) => usage.dead().saturating_sub(overhead),
            },
        });
        candidates.collect()
    }

    /// Reads the usage of all volumes, and publishes it for the disk status.
    pub(super) fn survey(&self) -> Result<Vec<(VolumeId, Usage)>, Error> {
        let volumes = Usage::of_all(&self.view).map_err(Error::into_failed)?;
        let movable = volumes
            .iter()
            .filter(|(id, _)| !self.stuck.contains_key(id));
        let open = self.active.iter().chain(&self.cold);
        *self.backend.space.locked() = Space {
            volumes: volumes.len() as u64,
            sealed_bytes: volumes.iter().map(|(_, usage)| usage.size).sum(),
            dead_bytes: movable.map(|(_, usage)| usage.dead()).sum(),
            open: open.map(|open| open.id).collect(),
        };
        Ok(volumes)
    }

    fn remove_files(&self, volumes: &[VolumeId]) {
        // Reads that began before their last extents went.
        drop(self.backend.gate.writing());
        self.view.sealed.forget(volumes);
        let names: Vec<_> = volumes.iter().map(|id| id.file()).collect();
        if let Err(error) = self.backend.databases.directory.remove(&names) {
            let volumes = names.join(" ");
            tracing::error!(volumes, %error, "cannot delete some of these volumes, which are no longer needed: delete them by hand");
        }
    }

    /// Deletes the files before their rows, so that no crash leaves a file that nobody knows.
    fn remove(&mut self, volumes: &[VolumeId]) -> Result<(), Error> {
        self.remove_files(volumes);
        self.stuck.retain(|id, _| !volumes.contains(id));
        self.change(|transaction| {
            for id in volumes {
                transaction.delete(Table::Volumes, &id.key());
            }
            Ok(())
        })?;
        self.survey().map(drop)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const VOLUME_BYTES: u64 = 25_600;
    const NO_PRESSURE: Pressure = Pressure {
        spare_bytes: u64::MAX,
        is_short: false,
    };

    /// The position of the volume that is chosen among these live and dead bytes.
    fn chosen(volumes: &[(u64, u64)], pressure: Pressure) -> Option<u64> {
        let volumes = volumes.iter().zip(0..).map(|((live, dead), id)| Candidate {
            id: VolumeId(id),
            live: *live,
            dead: *dead,
        });
        choose(&volumes.collect::<Vec<_>>(), VOLUME_BYTES, pressure).map(|id| id.0)
    }

    #[test]
    fn the_emptiest_volume_is_rewritten_once_too_much_is_dead_in_all() {
        let full = (25_600, 0);
        assert_eq!(chosen(&[(9000, 9000), (600, 25_000)], NO_PRESSURE), Some(1));
        // Retention is about to take the rest of it.
        assert_eq!(
            chosen(&[(600, 25_000), full, full, full, full], NO_PRESSURE),
            None
        );
        assert_eq!(chosen(&[(10, 1600)], NO_PRESSURE), None);
        assert_eq!(chosen(&[(10, 1601)], NO_PRESSURE), Some(0));
    }

    #[test]
    fn a_short_disk_tolerates_less_but_needs_room_for_the_copy() {
        let short = |spare_bytes| Pressure {
            spare_bytes,
            is_short: true,
        };
        let volumes = [(25_000, 600), (20_000, 5600)];
        assert_eq!(chosen(&volumes, NO_PRESSURE), None);
        assert_eq!(chosen(&volumes, short(30_000)), Some(1));
        assert_eq!(chosen(&volumes, short(20_000)), None);
        assert_eq!(chosen(&volumes[..1], short(30_000)), None);
    }
}

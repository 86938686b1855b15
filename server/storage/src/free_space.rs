//! Checks the free disk space on demand, and notifies subscribers when it crosses the floor.

use std::{
    io,
    path::Path,
    sync::Mutex,
    time::{Duration, Instant},
};

use kelda_types::lock::Locked as _;
use tokio::sync::watch;

use super::{Config, Error, Statistics, Status, Storage, open};

/// How long the result of a disk check stays valid. Writes in that time are subtracted from it.
const MAX_AGE: Duration = Duration::from_millis(250);
/// A disk that was below the floor must have this part of it more before that is over: else a disk right at the floor
/// would fill the log.
const MARGIN: u64 = 16;
/// After so long above the floor, it needs no margin: a small disk may lack it even when all records are deleted.
const STEADY: Duration = Duration::from_secs(10);

/// The result of the last disk check.
pub(super) struct FreeSpace {
    last: Mutex<Option<(Instant, Status)>>,
    short: watch::Sender<bool>,
    /// When the disk was last seen below the floor.
    below: Mutex<Option<Instant>>,
}

impl FreeSpace {
    pub(super) fn new() -> Self {
        Self {
            last: Mutex::default(),
            short: watch::Sender::new(false),
            below: Mutex::default(),
        }
    }

    fn note(&self, status: &Status, checked: Instant) {
        let mut below = self.below.locked();
        if !status.writable() {
            *below = Some(checked);
        }
        let needs_margin = below.is_some_and(|it| checked < it + STEADY);
        self.short.send_if_modified(|short| {
            let floor_bytes = match *short && needs_margin {
                true => status
                    .floor_bytes
                    .saturating_add(status.floor_bytes / MARGIN),
                false => status.floor_bytes,
            };
            let now = !Status {
                floor_bytes,
                ..*status
            }
            .writable();
            let changed = now != *short;
            *short = now;
            if changed {
                log(now, status);
            }
            changed
        });
    }
}

fn log(short: bool, status: &Status) {
    let Status {
        free_bytes,
        reusable_bytes,
        floor_bytes,
        ..
    } = *status;
    if short {
        tracing::warn!(
            free_bytes,
            reusable_bytes,
            floor_bytes,
            "free disk space is below the floor, so this node takes no records: free space, or lower --free-floor-bytes"
        );
    } else {
        tracing::info!(
            free_bytes,
            reusable_bytes,
            floor_bytes,
            "free disk space is above the floor again: this node takes records"
        );
    }
}

impl Storage {
    /// The files and their caches.
    pub fn statistics(&self) -> Statistics {
        let each = self.handles.iter();
        let each = each.map(|handle| handle.shared.backend.statistics());
        each.fold(Statistics::default(), |sum, more| Statistics {
            volumes: sum.volumes + more.volumes,
            metadata_bytes: sum.metadata_bytes + more.metadata_bytes,
            cache_hits: sum.cache_hits + more.cache_hits,
            cache_misses: sum.cache_misses + more.cache_misses,
        })
    }

    /// Measures the free space of the fullest disk, and the bytes used on all disks. Blocks for a moment.
    pub(super) fn status(&self) -> Result<Status, Error> {
        let (mut least, mut used_bytes) = (None::<Status>, 0);
        for handle in self.handles.iter() {
            handle.check_open()?;
            let config = &handle.shared.config;
            let status = open::status(config, &handle.shared.backend);
            let status = status.unwrap_or_else(|error| self.unknown(config, &error));
            if status.free_bytes < status.floor_bytes && status.reusable_bytes > 0 {
                // Other programs fill the disk, or free space for a rewrite, even while storage writes nothing.
                handle.shared.backend.set_reclaims(true);
                handle.shared.queue.nudge();
            }
            used_bytes += status.used_bytes;
            let both = least.into_iter().chain([status]);
            least = both.min_by_key(|it| (it.replicable(), it.writable(), it.free_bytes));
        }
        let least = least.ok_or(Error::Closed)?;
        Ok(Status {
            used_bytes,
            ..least
        })
    }

    /// A disk that cannot be checked counts as full, so the node takes no records and reports that.
    fn unknown(&self, config: &Config, error: &io::Error) -> Status {
        if self.takes_records() {
            let directory = config.data_dir.as_deref().map(Path::display);
            let directory = directory.map(tracing::field::display);
            tracing::error!(directory, %error, "a data directory cannot be reached: check its disk");
        }
        Status {
            used_bytes: 0,
            free_bytes: 0,
            reusable_bytes: 0,
            floor_bytes: config.free_floor_bytes.max(1),
        }
    }

    /// Returns the free disk space as of a recent check.
    pub fn free_space(&self) -> Result<Status, Error> {
        self.free_space_after(0)
    }

    /// Returns the disk space that stays free after `bytes` more are written. They count as used until the next check.
    /// Blocks for a moment.
    pub fn free_space_after(&self, bytes: u64) -> Result<Status, Error> {
        let free_space = &self.free_space;
        let mut last = free_space.last.locked();
        let known = last.filter(|(when, _)| when.elapsed() < MAX_AGE);
        let (when, status) = match known {
            Some(known) => known,
            None => (Instant::now(), self.status()?),
        };
        let status = status.without(bytes);
        *last = Some((when, status));
        free_space.note(&status, when);
        Ok(status)
    }

    /// Whether the last check found enough free space for records that clients send.
    pub fn takes_records(&self) -> bool {
        !*self.free_space.short.borrow()
    }

    /// Whether a disk has so little left, reserves included, that it must be kept for votes, trims and deletions. Blocks for a
    /// moment.
    pub fn is_full(&self) -> bool {
        self.handles
            .iter()
            .any(|handle| handle.shared.backend.is_full())
    }

    /// Bytes that every writer can still store after its next checkpoint, reserves included. Blocks for a moment.
    pub fn room_bytes(&self) -> u64 {
        let each = self.handles.iter().map(|it| it.shared.backend.room_bytes());
        each.min().unwrap_or_default()
    }

    /// Whether the last check found the disk below its floor.
    pub fn is_short(&self) -> watch::Receiver<bool> {
        self.free_space.short.subscribe()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn with_free(free_bytes: u64) -> Status {
        Status {
            used_bytes: 0,
            free_bytes,
            reusable_bytes: 0,
            floor_bytes: 1600,
        }
    }

    #[test]
    fn a_disk_that_stays_just_above_the_floor_takes_records_again() {
        let (free_space, start) = (FreeSpace::new(), Instant::now());
        for (second, free_bytes, is_short) in [
            (0, 1599, true),
            (5, 1599, true),
            (14, 1601, true),
            (15, 1601, false),
        ] {
            free_space.note(&with_free(free_bytes), start + Duration::from_secs(second));
            assert_eq!(*free_space.short.borrow(), is_short, "at second {second}");
        }
    }

    #[test]
    fn a_disk_right_at_the_floor_crosses_it_once() {
        let (free_space, now) = (FreeSpace::new(), Instant::now());
        let mut crossings = free_space.short.subscribe();
        let mut crossed = |free_bytes| {
            free_space.note(&with_free(free_bytes), now);
            let changed = crossings.has_changed().expect("open");
            changed.then(|| *crossings.borrow_and_update())
        };
        assert_eq!(crossed(1600), None);
        assert_eq!(crossed(1599), Some(true));
        assert_eq!(crossed(1600), None);
        assert_eq!(crossed(1500), None);
        assert_eq!(crossed(1699), None);
        assert_eq!(crossed(1700), Some(false));
        assert_eq!(crossed(1600), None);
    }
}

//! Room on the disk: looked at when somebody asks, and told when it crosses the floor.

use std::{
    io,
    path::Path,
    sync::Mutex,
    time::{Duration, Instant},
};

use kelda_types::lock::Locked as _;
use tokio::sync::watch;

use super::{Config, Error, Statistics, Status, Storage, open};

/// How old a look at the disk may be. What is taken meanwhile is counted.
const MAX_AGE: Duration = Duration::from_millis(250);
/// A disk that was below the floor must have this part of it more before that is over: else a disk right at the floor
/// would fill the log.
const MARGIN: u64 = 16;

/// What was seen of the disk.
pub(super) struct Room {
    last: Mutex<Option<(Instant, Status)>>,
    short: watch::Sender<bool>,
}

impl Room {
    pub(super) fn new() -> Self {
        Self {
            last: Mutex::default(),
            short: watch::Sender::new(false),
        }
    }

    fn note(&self, status: &Status) {
        self.short.send_if_modified(|short| {
            let floor_bytes = match *short {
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

    /// Room now, on the disk that has least, and the bytes used on all. Blocks for a moment.
    pub(super) fn status(&self) -> Result<Status, Error> {
        let (mut least, mut used_bytes) = (None::<Status>, 0);
        for handle in self.handles.iter() {
            handle.check_open()?;
            let config = &handle.shared.config;
            let status = open::status(config, &handle.shared.backend);
            let status = status.unwrap_or_else(|error| self.unknown(config, &error));
            if status.free_bytes < status.floor_bytes && status.reusable_bytes > 0 {
                // Others fill the disk, or make room for a rewrite, also while nothing is written.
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

    /// A disk that cannot be looked at has no room: so the node takes no records, and says so to everybody.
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

    /// Room on the disk, a moment ago.
    pub fn room(&self) -> Result<Status, Error> {
        self.room_after(0)
    }

    /// Room on the disk once `bytes` more are written, which are counted as taken until the next look. Blocks for a moment.
    pub fn room_after(&self, bytes: u64) -> Result<Status, Error> {
        let room = &self.room;
        let mut last = room.last.locked();
        let known = last.filter(|(when, _)| when.elapsed() < MAX_AGE);
        let (when, status) = match known {
            Some(known) => known,
            None => (Instant::now(), self.status()?),
        };
        let status = status.without(bytes);
        *last = Some((when, status));
        room.note(&status);
        Ok(status)
    }

    /// Whether there is room for records that clients send, as of the last look.
    pub fn takes_records(&self) -> bool {
        !*self.room.short.borrow()
    }

    /// Whether the disk is below its floor, as of the last look.
    pub fn is_short(&self) -> watch::Receiver<bool> {
        self.room.short.subscribe()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_disk_right_at_the_floor_crosses_it_once() {
        let room = Room::new();
        let mut crossings = room.short.subscribe();
        let mut crossed = |free_bytes| {
            room.note(&Status {
                used_bytes: 0,
                free_bytes,
                reusable_bytes: 0,
                floor_bytes: 1600,
            });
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

//! Shrinks the metadata database and its mirror when most of their rows have gone, as after a burst of idempotency keys.

use std::ops::ControlFlow;

use kelda_types::lock::Shared as _;

use super::{Engine, METADATA_FILE};
use crate::Error;
use crate::backend::{Order, Read as _};
use crate::keys::{KEYS_END, Table};

/// A smaller file stays as it is.
const FILE_BYTES_MIN: u64 = 2 << 20;
/// A file is compacted when its rows are at most this part of it. A file in steady use has a third or more.
const LIVE_PART: u64 = 8;
/// The rows are measured again when this part of the file has been freed.
const FREED_PART: u64 = 64;

impl Engine {
    /// Reads and small commits go on meanwhile.
    pub(super) fn compact_metadata(&mut self) -> Result<(), Error> {
        let databases = &self.backend.databases;
        let file_bytes = databases.size(METADATA_FILE);
        let is_due = file_bytes >= FILE_BYTES_MIN
            && self.metadata.freed_bytes >= file_bytes / FREED_PART
            && self.metadata.is_mirrored()
            // Pages may move into holes of the files.
            && databases.reserve.free_bytes() >= file_bytes / 2;
        if !is_due {
            return Ok(());
        }
        self.metadata.freed_bytes = 0;
        if !self.has_metadata_within(file_bytes / LIVE_PART) {
            return Ok(());
        }
        // Each file in turn, while readers use the other. The second turn restores their roles.
        for _ in 0..2 {
            let Some(unread) = self.metadata.swap().map_err(Error::into_failed)? else {
                break;
            };
            let mut commits = self.commits.lock();
            (commits.view.metadata, commits.view.mirror) = (self.metadata.snapshot(), None);
            commits.publish();
            self.view = commits.view.clone();
            drop(commits);
            // Reads that began with the former view.
            drop(self.backend.gate.writing());
            unread.compact().map_err(Error::into_failed)?;
        }
        self.publish();
        Ok(())
    }

    /// Whether all rows can be read, and have at most so many bytes.
    fn has_metadata_within(&self, bytes_max: u64) -> bool {
        let (snapshot, mut bytes) = (self.metadata.snapshot(), 0);
        Table::METADATA.iter().all(|table| {
            let mut count = |key: &[u8], value: &[u8]| {
                bytes += (key.len() + value.len()) as u64;
                match bytes > bytes_max {
                    true => ControlFlow::Break(()),
                    false => ControlFlow::Continue(()),
                }
            };
            let scanned = snapshot.scan(*table, &[], &KEYS_END, Order::Ascending, &mut count);
            scanned.is_ok() && bytes <= bytes_max
        })
    }
}

//! Reserves disk space for the votes, trims and deletions that a node must write after others have filled the disk.
//!
//! It is a file that holds nothing. It is deleted when nothing else is left, and made again once there is plenty.

use std::{
    fs, io,
    path::{Path, PathBuf},
};

use rustix::fs::{FallocateFlags, fallocate, statvfs};

use super::{marker::private, types::Config};

pub(super) const RESERVE_FILE: &str = "kelda.reserve";

/// The part of the floor that is kept, and the most.
const FLOOR_PART: u64 = 8;
const BYTES_MAX: u64 = 64 << 20;
/// The part of it that must be free for any write. A transaction also copies what it changes of the tables.
const MARGIN_PART: u64 = 8;
const COPIES: u64 = 2;

pub(super) struct Reserve {
    dir: PathBuf,
    bytes: u64,
    held: bool,
    /// The file system cannot allocate space for a file that holds nothing.
    refused: bool,
}

impl Reserve {
    /// That of a data directory. None in memory, and without a floor: then the disk may run full.
    pub(super) fn of(config: &Config) -> Option<Self> {
        let dir = config.data_dir.clone()?;
        let bytes = (config.free_floor_bytes / FLOOR_PART).min(BYTES_MAX);
        let file = fs::metadata(dir.join(RESERVE_FILE));
        (bytes > 0).then(|| Self {
            dir,
            bytes,
            held: file.is_ok_and(|file| file.len() > 0),
            refused: false,
        })
    }

    /// Whether the disk has free space for so many bytes. Gives up the reserve if they need its space.
    pub(super) fn has_free_space_for(&mut self, bytes: u64) -> bool {
        let needed = bytes
            .saturating_mul(COPIES)
            .saturating_add(self.bytes / MARGIN_PART);
        // If the disk does not say, the write will.
        let free = || free_bytes(&self.dir).unwrap_or(u64::MAX);
        let left = free().checked_sub(needed);
        if left.is_none() && self.held {
            tracing::warn!(
                "the disk is full: using the reserved space for essential writes; free disk space"
            );
            self.held = false;
            return fs::remove_file(self.file()).is_ok() && free() >= needed;
        }
        if !self.held && !self.refused && left.is_some_and(|left| left / 2 >= self.bytes) {
            match self.take() {
                Ok(()) => self.held = true,
                Err(error) => {
                    tracing::debug!(%error, "cannot reserve space on this disk");
                    // The signal of the profiler says nothing about the disk.
                    self.refused = error.kind() != io::ErrorKind::Interrupted;
                    // A partial file may exist, and a later check would take it for a whole reserve.
                    let _ = fs::remove_file(self.file());
                }
            }
        }
        left.is_some()
    }

    fn take(&self) -> io::Result<()> {
        let file = private().truncate(true).open(self.file())?;
        Ok(fallocate(&file, FallocateFlags::empty(), 0, self.bytes)?)
    }

    fn file(&self) -> PathBuf {
        self.dir.join(RESERVE_FILE)
    }
}

/// Bytes of the disk of a directory.
pub(super) fn disk_bytes(dir: &Path) -> io::Result<u64> {
    let disk = statvfs(dir)?;
    Ok(disk.f_blocks.saturating_mul(disk.f_frsize))
}

/// Bytes free on the disk of a directory.
pub(super) fn free_bytes(dir: &Path) -> io::Result<u64> {
    let disk = statvfs(dir)?;
    Ok(disk.f_bavail.saturating_mul(disk.f_frsize))
}

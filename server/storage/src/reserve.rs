//! Keeps disk space for the votes, trims and deletions that a node must write after others have filled the disk.
//!
//! Two files hold nothing. The *reserve* is deleted before the disk is quite full, since some file systems need free space
//! even to overwrite a block. Whoever filled the disk may take that space at once. So the *spare* shrinks only by what a
//! failed write needs. Both are made again once there is plenty.

use std::cell::Cell;
use std::io::{self, ErrorKind};
use std::path::Path;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use kelda_types::lock::Locked as _;
use rustix::fs::statvfs;

use super::{Config, Directory};

pub(super) const RESERVE_FILE: &str = "kelda.reserve";
pub(super) const SPARE_FILE: &str = "kelda.spare";
/// The pause between two attempts of a write that waits for the system.
pub(super) const RETRY_INTERVAL: Duration = Duration::from_millis(200);

/// The part of the floor that each file keeps, and the most.
const FLOOR_PART: u64 = 8;
const BYTES_MAX: u64 = 64 << 20;
/// The reserve goes when less than this part of it would stay free.
const MARGIN_PART: u64 = 8;
/// The spare shrinks in steps of this size: the file system needs blocks of its own for a write.
const STEP_BYTES: u64 = 64 << 10;

thread_local! {
    /// Whether this thread's writes fail when no space is left. Those of the writer's other thread must still wait.
    static IS_IN_A_HURRY: Cell<bool> = const { Cell::new(false) };
}

pub(super) struct Reserve {
    directory: Arc<dyn Directory>,
    /// Of each file. 0 without a floor: then a write to a full disk fails.
    bytes: u64,
    held: Mutex<Held>,
    /// Reasons why no write may wait. A start and a stop are such reasons, since they must end.
    hurries: AtomicUsize,
}

struct Held {
    reserve: u64,
    spare: u64,
    /// The file system cannot allocate space for a file that holds nothing.
    is_refused: bool,
}

pub(super) fn is_out_of_space(error: &io::Error) -> bool {
    matches!(
        error.kind(),
        ErrorKind::StorageFull | ErrorKind::QuotaExceeded
    )
}

/// Runs work whose writes fail when no space is left.
pub(super) fn without_waiting<T>(work: impl FnOnce() -> T) -> T {
    let before = IS_IN_A_HURRY.replace(true);
    let result = work();
    IS_IN_A_HURRY.set(before);
    result
}

impl Reserve {
    /// Writes nothing.
    pub(super) fn new(directory: Arc<dyn Directory>, config: &Config) -> Self {
        let length = |name| directory.open_read_only(name).and_then(|file| file.len());
        let held = Held {
            reserve: length(RESERVE_FILE).unwrap_or_default(),
            spare: length(SPARE_FILE).unwrap_or_default(),
            is_refused: false,
        };
        Self {
            directory,
            bytes: (config.free_floor_bytes / FLOOR_PART).min(BYTES_MAX),
            held: held.into(),
            hurries: 1.into(),
        }
    }

    pub(super) fn forbid_waiting(&self) {
        self.hurries.fetch_add(1, Ordering::AcqRel);
    }

    /// Ends the start.
    pub(super) fn allow_waiting(&self) {
        self.hurries.fetch_sub(1, Ordering::AcqRel);
    }

    pub(super) fn free_bytes(&self) -> u64 {
        // If the disk does not say, the write will.
        self.directory.free_bytes().unwrap_or(u64::MAX)
    }

    /// Bytes that can be written, with both files given up.
    pub(super) fn room(&self) -> u64 {
        let held = self.held.locked();
        self.free_bytes().saturating_add(held.reserve + held.spare)
    }

    /// Whether less than half of the spare would be left after so many bytes.
    pub(super) fn is_used_up_by(&self, bytes: u64) -> bool {
        self.room() < bytes + self.bytes / 2
    }

    /// Whether so many bytes, and a transaction more, would not use both files up. True without a floor, which promises nothing.
    pub(super) fn would_cover(&self, bytes: u64) -> bool {
        self.bytes == 0 || bytes <= self.bytes + self.bytes / 4
    }

    /// Gives the reserve up if the disk is about to lack so many bytes, and makes both files if it has plenty.
    pub(super) fn prepare_for(&self, bytes: u64) {
        let held = &mut *self.held.locked();
        let Some(mut left) = self
            .free_bytes()
            .checked_sub(bytes + self.bytes / MARGIN_PART)
        else {
            self.release_reserve(held);
            return;
        };
        for (name, has) in [
            (SPARE_FILE, &mut held.spare),
            (RESERVE_FILE, &mut held.reserve),
        ] {
            let lacks = self.bytes.saturating_sub(*has);
            if held.is_refused || lacks > left / 2 {
                return;
            }
            if lacks > 0
                && let Err(error) = self.directory.allocate(name, self.bytes)
            {
                tracing::debug!(%error, "cannot reserve space on this disk");
                // The signal of the profiler says nothing about the disk.
                held.is_refused =
                    error.kind() != ErrorKind::Interrupted && !is_out_of_space(&error);
                return;
            }
            *has += lacks;
            left -= lacks;
        }
    }

    fn release_reserve(&self, held: &mut Held) -> bool {
        if std::mem::take(&mut held.reserve) == 0 {
            return false;
        }
        tracing::warn!(
            "the disk is full: using the reserved space for essential writes; free disk space"
        );
        // The blocks of a deleted file are freed in the background. If either call fails, the spare is left.
        let _ = self.directory.allocate(RESERVE_FILE, 0);
        let _ = self.directory.remove(&[RESERVE_FILE.to_owned()]);
        true
    }

    /// Frees space for a write, and says whether there was any.
    fn release(&self, bytes: u64) -> bool {
        let held = &mut *self.held.locked();
        if self.release_reserve(held) {
            return true;
        }
        let rest = held
            .spare
            .saturating_sub((bytes + 1).next_multiple_of(STEP_BYTES));
        let has_shrunk = held.spare > 0 && self.directory.allocate(SPARE_FILE, rest).is_ok();
        if has_shrunk {
            held.spare = rest;
        }
        has_shrunk
    }

    /// Repeats a write of so many bytes until the disk has space for it. Not for a sync: a repeated one may lie.
    pub(super) fn write<T>(&self, bytes: u64, write: impl Fn() -> io::Result<T>) -> io::Result<T> {
        let mut waits = false;
        loop {
            let error = match write() {
                Err(error) if is_out_of_space(&error) => error,
                Ok(written) if waits => {
                    tracing::info!("the disk has free space again: writes continue");
                    return Ok(written);
                }
                written => return written,
            };
            if self.release(bytes) {
                continue;
            }
            if self.bytes == 0 || IS_IN_A_HURRY.get() || self.hurries.load(Ordering::Acquire) > 0 {
                return Err(error);
            }
            if !std::mem::replace(&mut waits, true) {
                tracing::error!(
                    bytes,
                    "the disk is full: writes wait until there is free space; free disk space"
                );
            }
            std::thread::sleep(RETRY_INTERVAL);
        }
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

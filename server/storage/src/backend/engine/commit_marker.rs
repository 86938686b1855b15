//! The commit marker: a file that records how many transactions were durable at least.
//!
//! A last frame that has lost several blocks looks like a torn one, and a log that was zeroed like an empty one. So each
//! commit writes its sequence number here afterwards, without a sync. The number survives a killed process, and a power cut
//! unless it was written in the last half minute. The file is never ahead of the commits, so a failure of the file only
//! disables this check.

use std::io;

use crate::directory::{Directory, File};
use crate::keys::Table;
use crate::rows;

/// Name of the file.
pub(crate) const COMMIT_MARKER_FILE: &str = "kelda.age";
/// A seal and two numbers.
const BYTES: usize = 20;

/// How far a directory has come.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Reached {
    pub(super) commit_sequence: u64,
    /// Of the metadata database: an older copy of it must not pass for a damaged log.
    pub(super) generation: u64,
}

pub(super) struct CommitMarker(Option<File>);

impl CommitMarker {
    /// Opens or makes the file.
    pub(super) fn open(directory: &dyn Directory) -> Self {
        let file = directory
            .open(COMMIT_MARKER_FILE)
            .or_else(|error| match error.kind() {
                io::ErrorKind::NotFound => directory.create(COMMIT_MARKER_FILE),
                _ => Err(error),
            });
        let file = file.and_then(|file| file.set_len(BYTES as u64).map(|()| file));
        Self(file.ok())
    }

    pub(super) fn read(directory: &dyn Directory) -> Reached {
        let file = directory.open_read_only(COMMIT_MARKER_FILE);
        let reached = file.ok().and_then(|file| {
            let mut bytes = [0; BYTES];
            file.read(0, &mut bytes).ok()?;
            let body = rows::unseal(Table::Format, COMMIT_MARKER_FILE.as_bytes(), &bytes)?;
            Some(Reached {
                commit_sequence: u64::from_be_bytes(*body.first_chunk()?),
                generation: u64::from_be_bytes(*body.last_chunk()?),
            })
        });
        reached.unwrap_or_default()
    }

    /// Notes what is durable.
    pub(super) fn note(&self, reached: Reached) {
        let body = [reached.commit_sequence, reached.generation]
            .map(u64::to_be_bytes)
            .concat();
        let seal = rows::seal(Table::Format, COMMIT_MARKER_FILE.as_bytes(), &body);
        if let Some(file) = &self.0 {
            let _ = file.write(0, &[&seal[..], &body].concat());
        }
    }
}

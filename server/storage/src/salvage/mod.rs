//! Reads what remains of a stopped node's Raft groups, past any damage.
//!
//! `reader` stops in front of damage; this module steps over it. It returns only bytes that pass their checksum, and knows
//! nothing of their meaning. A Raft group whose metadata or commits are lost is also read from the leaves of the volumes
//! (`scan`). Every call blocks, and fails only for errors that say nothing about the content of a file, such as its permissions.

mod entry;
mod log;
mod scan;

use std::collections::BTreeSet;
use std::path::Path;

use kelda_types::RaftGroupId;

use crate::backend::{Backend, WAL_FILE};
use crate::{Error, Finding, OpenError, Problem, Storage, Writers, reader};
pub use entry::FoundEntry;
pub use log::Log;
use scan::Scan;

/// The files of a stopped node. No node can start on them while this is open.
pub struct Remains {
    storage: Storage,
    writers: Vec<Writer>,
}

struct Writer {
    /// Of all files.
    scan: Scan,
    /// Of the files that lost commits may have written to.
    recent: Scan,
    has_metadata: bool,
    has_lost_commits: bool,
}

impl Remains {
    /// Opens the files as [`Storage::inspect`] does.
    pub fn open(dir: &Path, writers: &Writers) -> Result<Self, OpenError> {
        let storage = Storage::inspect(dir, writers)?;
        let findings = storage.findings();
        let writers = storage.handles.iter().map(|handle| {
            let own_dir = handle.shared.config.data_dir.as_deref();
            Writer::new(own_dir.unwrap_or(dir), &findings, &handle.shared.backend)
        });
        let writers = writers.collect();
        Ok(Self { storage, writers })
    }

    /// The damaged files.
    pub fn findings(&self) -> Vec<Finding> {
        let writers = self.writers.iter().filter(|it| !it.has_metadata);
        let foreign = writers.flat_map(|it| &it.scan.skipped).map(|path| Finding {
            path: path.clone(),
            problem: Problem::Foreign,
        });
        self.storage.findings().into_iter().chain(foreign).collect()
    }

    /// Every Raft group of which anything is left. After a loss of metadata or commits, deleted ones may be among them.
    pub fn groups(&self) -> Result<BTreeSet<RaftGroupId>, Error> {
        let mut groups = BTreeSet::new();
        for (handle, writer) in self.storage.handles.iter().zip(&self.writers) {
            let places = readable(handle.shared.backend.read(reader::places))?;
            if places.is_none() || !writer.has_metadata {
                groups.extend(writer.scan.spans()?.keys());
            } else if writer.has_lost_commits {
                groups.extend(writer.recent.spans()?.keys());
            }
            groups.extend(places.into_iter().flatten().map(|place| place.group()));
        }
        Ok(groups)
    }

    /// What remains of one Raft group, which may be nothing.
    pub fn log(&self, group: RaftGroupId) -> Result<Log<'_>, Error> {
        let number = group.among(self.writers.len());
        let shared = &self.storage.handles[number].shared;
        let place = shared.group(group).place;
        Log::open(&shared.backend, &self.writers[number], place)
    }
}

impl Writer {
    fn new(dir: &Path, findings: &[Finding], backend: &Backend) -> Self {
        let own = || findings.iter().filter(|it| it.path.parent() == Some(dir));
        let foreign = own().filter(|it| matches!(it.problem, Problem::Foreign));
        let has_metadata = !own().any(|it| matches!(it.problem, Problem::NoMetadata));
        let mut scan = Scan::new(dir, foreign.map(|it| it.path.clone()).collect());
        let known = backend.known_volumes().ok().filter(|_| has_metadata);
        let newest = scan.skip_foreign(known.as_ref().and_then(|it| it.storage));
        let sealed = known.iter().flat_map(|it| &it.sealed);
        let skipped = sealed.map(|it| dir.join(it)).chain(scan.skipped.clone());
        let recent = Scan::new(dir, skipped.collect());
        let lacks_frames = own().any(|it| match it.problem {
            Problem::LostTransactions(_) | Problem::UnknownEnd => true,
            Problem::Repairable(_) => false,
            _ => it.path.ends_with(WAL_FILE),
        });
        // A commit enters each volume before its file is made.
        let has_unknown_volume = known.is_some_and(|it| newest > Some(dir.join(it.newest)));
        Self {
            scan,
            recent,
            has_metadata,
            has_lost_commits: lacks_frames || has_unknown_volume,
        }
    }
}

/// Turns damage into `None`.
fn readable<T>(read: Result<T, Error>) -> Result<Option<T>, Error> {
    match read {
        Err(error) if error.is_corrupt() => Ok(None),
        read => read.map(Some),
    }
}

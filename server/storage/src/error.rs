//! What can go wrong in storage, and what to do about it.

use std::fmt;
use std::io;
use std::path::PathBuf;
use std::sync::Arc;

use kelda_types::{LogIndex, RaftGroupId};
use rustix::io::Errno;

/// What is wrong with stored bytes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Damage {
    /// The disk gives an error in their place.
    Unreadable,
    /// They are not there.
    Missing,
    /// They are not what was written.
    Changed,
    /// The store of a tier has moved them to an archive.
    Archived,
}

impl fmt::Display for Damage {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Damage::Unreadable => "cannot be read from the disk",
            Damage::Missing => "is missing",
            Damage::Changed => "fails its checksum",
            Damage::Archived => "is archived",
        })
    }
}
/// What to do about stored bytes that are wrong. Never go back to a copy where others have replicas: the node would have
/// forgotten what it promised them.
pub const RECOVERY: &str = "keep the data directory: `kelda storage check` shows what is damaged, and `kelda storage salvage` saves all that can be read. If other nodes have replicas of all its partitions, the node can also join again with an empty --data-dir and --seeds; see docs/run/recovery.md";

/// Why an operation on an open storage failed.
#[derive(Clone, Debug, thiserror::Error)]
pub enum Error {
    /// [`Storage::close`](super::Storage::close) was called.
    #[error("storage is closed")]
    Closed,
    /// The group was deleted through this handle.
    #[error("Raft group {0} was deleted")]
    Deleted(RaftGroupId),
    /// A write, commit or sync failed, now or earlier. Final: nothing is acknowledged any more.
    #[error("writing to the disk failed: {0}: restart the node on a healthy disk")]
    Failed(Arc<io::Error>),
    /// The disk cannot read what was asked for.
    #[error("reading from the disk failed: {0}")]
    Read(Arc<io::Error>),
    /// A file cannot be opened or read, for a reason that says nothing about its content.
    #[error("cannot use a file of the data directory: {0}")]
    Unavailable(Arc<io::Error>),
    /// A file cannot be opened until others are closed.
    #[error("the process has too many open files: raise ulimit -n, or lower --connections-max")]
    NoDescriptor,
    /// A node of format 6 found after a crash that the volume that the group wrote to last was damaged.
    #[error("the last writes of Raft group {0} are lost: their volume was damaged")]
    Lost(RaftGroupId),
    /// An entry, or a piece of it, is not there.
    #[error("entry {index} of Raft group {group} is missing from the disk")]
    Missing {
        /// The group.
        group: RaftGroupId,
        /// The entry.
        index: LogIndex,
    },
    /// An entry does not match its checksum.
    #[error("entry {index} of Raft group {group} is damaged: its checksum does not match")]
    Corrupt {
        /// The group.
        group: RaftGroupId,
        /// The entry.
        index: LogIndex,
    },
    /// A row beside the log does not match its checksum.
    #[error("{row} of Raft group {group} is damaged: its checksum does not match")]
    CorruptRow {
        /// The group.
        group: RaftGroupId,
        /// Which kind of row.
        row: &'static str,
    },
    /// A volume or the metadata database itself is damaged.
    #[error("a storage file is damaged ({0})")]
    Damaged(Arc<str>),
    /// An append of an entry that cannot be stored: a mistake of the caller.
    #[error("an entry for Raft group {group} is longer than {bytes_max} bytes")]
    EntryTooLarge {
        /// The group.
        group: RaftGroupId,
        /// The longest that can be stored, encoded.
        bytes_max: usize,
    },
    /// An append that does not continue the log: a mistake of the caller.
    #[error("append to Raft group {group} starts at {got}, but its log continues at {expected}")]
    NotContiguous {
        /// The group.
        group: RaftGroupId,
        /// Where the log continues.
        expected: LogIndex,
        /// Where the append starts.
        got: LogIndex,
    },
}

impl From<Error> for io::Error {
    fn from(error: Error) -> Self {
        Self::other(error)
    }
}

impl Error {
    /// What is wrong with stored bytes, if it is them, and not the caller or the end of storage.
    pub fn damage(&self) -> Option<Damage> {
        match self {
            Error::Read(_) => Some(Damage::Unreadable),
            Error::Missing { .. } | Error::Lost(_) => Some(Damage::Missing),
            Error::Corrupt { .. } | Error::CorruptRow { .. } | Error::Damaged(_) => {
                Some(Damage::Changed)
            }
            _ => None,
        }
    }

    /// Whether [`Error::damage`] has something to say: trying again does not help.
    pub fn is_corrupt(&self) -> bool {
        self.damage().is_some()
    }

    /// Returns the error that all callers get after this error has stopped the writer.
    pub(super) fn into_failed(self) -> Error {
        match self {
            Error::Read(source) | Error::Unavailable(source) => Error::Failed(source),
            failed @ (Error::Failed(_) | Error::Closed) => failed,
            other => Error::Failed(Arc::new(io::Error::other(other.to_string()))),
        }
    }

    pub(super) fn failed(error: io::Error) -> Error {
        Error::Failed(Arc::new(error))
    }

    pub(super) fn is_out_of_space(&self) -> bool {
        matches!(self, Error::Failed(source) if crate::reserve::is_out_of_space(source))
    }

    pub(super) fn unreadable(error: io::Error) -> Error {
        match error.kind() {
            io::ErrorKind::UnexpectedEof => Error::damaged("the file is shorter than it should be"),
            io::ErrorKind::InvalidData => Error::damaged(&error),
            _ => Error::of_file(Errno::from_io_error(&error), error),
        }
    }

    pub(super) fn unopened(name: &str, error: &io::Error) -> Error {
        let named = io::Error::new(error.kind(), format!("{name}: {error}"));
        Error::of_file(Errno::from_io_error(error), named)
    }

    /// Only a lack of file descriptors passes by itself, and leaves nothing half made.
    pub(super) fn uncreated(name: &str, error: &io::Error) -> Error {
        match Error::unopened(name, error) {
            Error::NoDescriptor => Error::NoDescriptor,
            other => other.into_failed(),
        }
    }

    /// A file that is gone, or that the disk or its file system cannot read, is damage. A lack of memory or of permissions
    /// must not cost a replica.
    fn of_file(errno: Option<Errno>, error: io::Error) -> Error {
        match errno {
            Some(Errno::MFILE | Errno::NFILE) => Error::NoDescriptor,
            None | Some(Errno::NOENT | Errno::IO | Errno::BADMSG) => Error::Read(Arc::new(error)),
            #[cfg(target_os = "linux")]
            Some(Errno::UCLEAN) => Error::Read(Arc::new(error)),
            Some(_) => Error::Unavailable(Arc::new(error)),
        }
    }

    /// Whether it is about what some group has stored, so that the others can write on.
    pub fn spares_others(&self) -> bool {
        self.is_corrupt() || matches!(self, Error::Unavailable(_))
    }

    pub(super) fn damaged(detail: &(impl ToString + ?Sized)) -> Error {
        Error::Damaged(detail.to_string().into())
    }
}

/// Why a storage could not be opened.
#[derive(Debug, thiserror::Error)]
pub enum OpenError {
    /// Another process works on this directory.
    #[error("{} is in use by another process: stop it, or choose another --data-dir", path.display())]
    InUse {
        /// The directory.
        path: PathBuf,
    },
    /// The directory holds something else.
    #[error("{} contains files that are not Kelda's: choose an empty --data-dir", path.display())]
    ForeignDirectory {
        /// The directory.
        path: PathBuf,
    },
    /// The file is no database of Kelda.
    #[error("{} is not a Kelda database: if it was one, `kelda storage salvage` saves all that can be read; otherwise choose another --data-dir", path.display())]
    NotADatabase {
        /// The file.
        path: PathBuf,
    },
    /// The file was Kelda's and is damaged.
    #[error(
        "{} is damaged ({detail}): {}",
        path.display(),
        RECOVERY
    )]
    Corrupt {
        /// The file.
        path: PathBuf,
        /// What was found.
        detail: String,
    },
    /// A file is missing, unreadable or foreign. Nothing was changed, since that may pass.
    #[error(
        "{} {problem}. Nothing was changed: check the disk and its mount, put the right file back, and start again. If that does not help, `kelda storage check` shows what it costs, `kelda storage salvage` saves the rest, and --allow-damaged-storage starts with what can be read, unless commits or both metadata files are lost; see docs/run/recovery.md",
        path.display()
    )]
    Unusable {
        /// The file.
        path: PathBuf,
        /// What is wrong with it.
        problem: crate::Problem,
    },
    /// Written in a format that no release had.
    #[error(
        "{} has format version {found}, but this program reads {supported} and has no upgrade for it: read it with the kelda that wrote it, or choose another --data-dir. If that was a release, the file is damaged",
        path.display()
    )]
    OlderFormat {
        /// The file.
        path: PathBuf,
        /// Its version.
        found: u32,
        /// The oldest version that this program knows.
        supported: u32,
    },
    /// The disk cannot hold the upgraded data beside the old. Nothing was changed.
    #[error(
        "{} has format version {found}, and its upgrade needs {} MiB of free disk space, but {} MiB are free: free more, move the directory to a larger disk, or trim topics with the kelda that wrote it. Nothing was changed",
        path.display(),
        needed_bytes.div_ceil(1 << 20),
        free_bytes >> 20
    )]
    NoRoomToUpgrade {
        /// The directory.
        path: PathBuf,
        /// Its version.
        found: u32,
        /// What the upgrade needs.
        needed_bytes: u64,
        /// What the disk has.
        free_bytes: u64,
    },
    /// An upgrade failed before it replaced anything.
    #[error(
        "cannot upgrade {} from format version {found}: {detail}. Its data are unchanged, and the kelda that wrote them still reads them; see docs/run/upgrading.md",
        path.display()
    )]
    Upgrade {
        /// The directory.
        path: PathBuf,
        /// Its version.
        found: u32,
        /// Why.
        detail: String,
    },
    /// Written by a later version of Kelda.
    #[error(
        "{} has format version {found}, but this program reads up to {supported}: use a newer kelda",
        path.display()
    )]
    NewerFormat {
        /// The file.
        path: PathBuf,
        /// Its version.
        found: u32,
        /// The newest version that this program knows.
        supported: u32,
    },
    /// The number of writers cannot change, since it decides where each group is.
    #[error(
        "{} belongs to a node whose number of storage writers is {found}: give the same --data-dir and --storage-writers as at its first start, or replace this node by a new one. If they are the same, its kelda.writer is damaged",
        path.display()
    )]
    WriterCount {
        /// The first data directory.
        path: PathBuf,
        /// Its number of writers.
        found: usize,
    },
    /// The files of a writer are not where they were.
    #[error(
        "a storage writer's data is not in {}: give every --data-dir of this node's first start, in the same order and no others, and check that their disks are mounted. If data is lost, or a file kelda.writer is damaged or lost, `kelda storage salvage` saves the rest. To change the disks, replace this node by a new one",
        path.display()
    )]
    WriterMissing {
        /// The writer's directory.
        path: PathBuf,
    },
    /// They are older than those of the other writers.
    #[error(
        "{} is an old copy: the node's other directories are newer. Restore all of them from the same moment, save their records with `kelda storage salvage`, or replace this node by a new one",
        path.display()
    )]
    WriterBehind {
        /// The writer's directory.
        path: PathBuf,
    },
    /// They are another writer's.
    #[error(
        "{} holds the data of another node or writer: give the same --data-dir as before, or empty ones for a new node. If they are the same, a file kelda.writer is damaged",
        path.display()
    )]
    ForeignWriter {
        /// The writer's directory.
        path: PathBuf,
    },
    /// The operating system refused.
    #[error("cannot open {}, which --data-dir sets: {source}", path.display())]
    Io {
        /// The file or directory.
        path: PathBuf,
        /// Why.
        source: io::Error,
    },
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_what_the_disk_says_about_a_file_is_damage() {
        let of = |errno: Errno| Error::unopened("file", &errno.into());
        for errno in [Errno::NOENT, Errno::IO, Errno::BADMSG] {
            assert!(of(errno).is_corrupt(), "{errno}");
        }
        for errno in [Errno::ACCESS, Errno::NOMEM, Errno::STALE] {
            assert!(matches!(of(errno), Error::Unavailable(_)), "{errno}");
            assert!(!Error::unreadable(errno.into()).is_corrupt(), "{errno}");
        }
        assert!(matches!(of(Errno::MFILE), Error::NoDescriptor));
    }
}

//! Why a command cannot do its work. Damage is no error: it goes into the report.

use std::{io, path::PathBuf};

/// Why a data directory cannot be read, or a new one cannot be written.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// A directory cannot be opened.
    #[error(transparent)]
    Open(#[from] kelda_storage::OpenError),
    /// A file cannot be used, or a write has failed.
    #[error(transparent)]
    Storage(#[from] kelda_storage::Error),
    /// Rows that pass their checksums contradict each other.
    #[error(transparent)]
    Invalid(#[from] kelda_machine::Invalid),
    /// The directory has no files of a node.
    #[error("{} holds no data of a node: give the --data-dir of kelda serve", .0.display())]
    NoData(PathBuf),
    /// The first release wrote the directory.
    #[error("{} has storage format 2: start kelda serve on a copy of it, which upgrades the copy", .0.display())]
    NeedsUpgrade(PathBuf),
    /// This version would drop what it does not understand.
    #[error("the data use protocol version {0}: use the newest kelda of the cluster")]
    NewerProtocol(u32),
    /// The target has files.
    #[error("{} is not empty: give --to a new or empty directory", .0.display())]
    TargetNotEmpty(PathBuf),
    /// Writing the target would change the original.
    #[error("{} is inside a data directory: give --to a directory outside of it", .0.display())]
    TargetInSource(PathBuf),
    /// The target's disk is nearly full.
    #[error("the disk of {} is nearly full: delete that directory, and give --to one on a larger disk", .0.display())]
    NoRoom(PathBuf),
    /// The operating system refused.
    #[error("cannot write {}: {source}", path.display())]
    Target {
        /// The target.
        path: PathBuf,
        /// Why.
        source: io::Error,
    },
}

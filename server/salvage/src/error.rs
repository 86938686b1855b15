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
    /// No directory has a catalog.
    #[error(
        "none of these directories has the catalog of a cluster: give the --data-dir of the old nodes"
    )]
    NoCluster,
    /// No directory is given, and the store does not have exactly one cluster that is meant.
    #[error("{}", match .0.as_slice() {
        [] => "the tier has no folder with the marker of that cluster: give the --tier of kelda serve".to_owned(),
        all => format!("the tier has the folders of several clusters: give --tier-folder with one of {}", all.join(", ")),
    })]
    NoTierFolder(Vec<String>),
    /// Their logs have nothing to do with each other.
    #[error("{} and {} belong to different clusters: leave one of them out", .0.display(), .1.display())]
    TwoClusters(PathBuf, PathBuf),
    /// The first directory of a node is named as a further one.
    #[error("{} is the first directory of a node: separate nodes with spaces, not with commas", .0.display())]
    NotAFurtherDirectory(PathBuf),
    /// The operator has agreed to other losses.
    #[error(
        "the directories gave other data when they were read again: copy them to a sound disk, and recover from the copies"
    )]
    Unsteady,
    /// The target's disk cannot take the records.
    #[error("{} needs about {} MiB, but its disk has {} MiB free: give --to a directory on a larger disk", path.display(), needed_bytes >> 20, free_bytes >> 20)]
    TooSmall {
        /// The target.
        path: PathBuf,
        /// An estimate.
        needed_bytes: u64,
        /// On its disk.
        free_bytes: u64,
    },
    /// A topic has records in a tier, and none is given.
    #[error(
        "topic {0} is tiered: give the --tier of kelda serve, or --skip-tier to leave its objects unread"
    )]
    NeedsTier(String),
    /// The store lacks the cluster's marker.
    #[error(
        "this is not the tier of that cluster, since its marker is missing: give the --tier of kelda serve, or --skip-tier to leave the objects unread"
    )]
    OtherTier,
    /// The store refused a request, or did not answer.
    #[error(
        "cannot read the tier: {0}; try again, or give --skip-tier to leave the objects unread"
    )]
    TierFailed(String),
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

//! Why a command fails.

use kelda_proto::v1::ErrorReason;

/// Why a command fails. Each message says all, so no variant has a source.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// The cluster refused a call, or did not answer.
    #[error("cannot {action}: {cause}")]
    Cluster {
        action: String,
        cause: Box<kelda_client::Error>,
    },
    /// The directory or the bucket refused a request, or did not answer.
    #[error("cannot {action} {place}: {cause}")]
    Store {
        action: &'static str,
        place: String,
        cause: String,
    },
    /// A variable of the environment is missing or wrong.
    #[error("{variable} {problem}")]
    Setting {
        variable: String,
        problem: &'static str,
    },
    /// An object is not as it was written.
    #[error("the object {object} is {damage}")]
    Damaged { object: String, damage: Damage },
    /// The bucket has the object, but lets nobody read it yet.
    #[error(
        "the object {object} is archived: thaw it and the other objects of its backup, and run the command again; see docs/run/backup.md#archived-objects"
    )]
    Archived { object: String },
    /// A later version has written the manifest.
    #[error("backup {id} was written by a later version of kelda: use that version")]
    TooNew { id: String },
    /// No backup fits the options.
    #[error("{location} has no {wanted}")]
    NoBackup { location: String, wanted: String },
    /// The location is that of a tier, or lies above or below it.
    #[error(
        "{tier} is the --tier of a cluster: give backups a location that is neither inside nor around it"
    )]
    SharedWithTier { tier: String },
    /// A prune found the lock of another command.
    #[error(
        "another kelda backup is running here, and holds {lock}: try again when it has ended; the lock of a killed one expires after 5 minutes"
    )]
    Locked { lock: String },
    /// The command stood still for so long that others may have taken it for dead.
    #[error("the lock of this command has expired, since it stood still: run it again")]
    LockExpired,
    /// A restore of everything would mix two clusters.
    #[error(
        "the cluster is not empty, it has topic {topic}: restore into an empty cluster, or restore one topic with --topic"
    )]
    NotEmpty { topic: String },
    /// A restore never overwrites a topic.
    #[error("topic {topic} exists: restore it under another name with --as, or delete it first")]
    TopicExists { topic: String },
    /// Another restore has begun the topic.
    #[error(
        "topic {topic} belongs to an unfinished restore with other options: repeat that command, or delete the topic"
    )]
    OtherRestore { topic: String },
    /// Passes have kept the copy of a partition from becoming a whole table.
    #[error(
        "compaction keeps overtaking the backup of partition {partition} of topic {topic}: raise --rate, or the topic's --tombstone-retention and --compact-after"
    )]
    Outrun { topic: String, partition: i32 },
    /// An older node would drop the settings, and number the records wrongly.
    #[error(
        "topic {topic} is compacted or has a key index, which this cluster does not know: upgrade its nodes first"
    )]
    NoTables { topic: String },
    /// The cluster cannot take a topic as a tiered one.
    #[error(
        "cannot restore topic {topic} as a tiered one: {cause}; to keep all its records on the nodes' disks, repeat the command with --untiered"
    )]
    NoTier { topic: String, cause: String },
    /// The cluster sent batches that do not continue the log, or have a wrong checksum.
    #[error(
        "partition {partition} of topic {topic} did not return a sound batch at offset {offset}: run the command again"
    )]
    BrokenLog {
        topic: String,
        partition: i32,
        offset: i64,
    },
}

/// How an object is damaged.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error, serde::Serialize)]
#[serde(rename_all = "snake_case")]
pub enum Damage {
    #[error("missing")]
    Missing,
    #[error("damaged: its size is wrong")]
    Size,
    #[error("damaged: its checksum is wrong")]
    Checksum,
    #[error("damaged: it cannot be decoded")]
    Malformed,
    /// Only in the report of `verify`. Elsewhere it is [`Error::Archived`], which no option skips.
    #[error("archived: a restore cannot read it before it is thawed")]
    Archived,
}

impl Error {
    /// For `map_err`, after a call to the cluster.
    pub(crate) fn cannot(action: impl Into<String>) -> impl FnOnce(kelda_client::Error) -> Self {
        |cause| Self::Cluster {
            action: action.into(),
            cause: Box::new(cause),
        }
    }

    /// Whether a partition could not be read, although a node was reached.
    pub fn is_unavailable(&self) -> bool {
        matches!(self, Self::Cluster { cause, .. } if is_unavailable(cause))
    }

    /// Why the cluster refused.
    pub(crate) fn reason(&self) -> Option<ErrorReason> {
        match self {
            Self::Cluster { cause, .. } => cause.reason(),
            _ => None,
        }
    }
}

fn is_unavailable(error: &kelda_client::Error) -> bool {
    match error {
        kelda_client::Error::GaveUp { cause, .. } => is_unavailable(cause),
        // A node may look for the leader until the call ends.
        kelda_client::Error::Timeout { .. } => true,
        _ => matches!(
            error.reason(),
            Some(ErrorReason::NoLeader | ErrorReason::NotLeader | ErrorReason::CorruptData)
        ),
    }
}

impl From<kelda_tier::Damage> for Damage {
    fn from(damage: kelda_tier::Damage) -> Self {
        match damage {
            kelda_tier::Damage::Size => Self::Size,
            kelda_tier::Damage::Checksum => Self::Checksum,
            kelda_tier::Damage::Malformed => Self::Malformed,
        }
    }
}

impl Damage {
    pub(crate) fn of(self, object: &str) -> Error {
        Error::Damaged {
            object: object.to_owned(),
            damage: self,
        }
    }
}

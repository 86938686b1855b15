//! What a recovery keeps, and what it may lose. The field names are those of its JSON.

use serde::Serialize;

use crate::{FileReport, OffsetRange, Source, TransactionsReport};

/// For the metadata, the write-ahead log, and the room that writing leaves free.
const BASE_BYTES: u64 = 96 << 20;

/// The new cluster.
#[derive(Debug, Default, Serialize)]
pub struct Plan {
    /// Whether anything is known to be lost. More may be: see each [`Risk`].
    pub lost: bool,
    /// The name of its node.
    pub node_name: String,
    /// The disk space that it needs, about.
    pub needed_bytes: u64,
    /// The old directories.
    pub directories: Vec<DirectoryPlan>,
    /// Where its topics, quotas, tokens and grants come from.
    pub catalog: Origin,
    /// Topics that only other catalogs have. As a rule, they were deleted.
    pub omitted_topics: Vec<String>,
    /// Topics that are made up for logs which the catalog does not know.
    pub unnamed_topics: Vec<String>,
    /// Topics that are made up for objects without a description, as release 0.4 wrote them. They have unlimited retention.
    pub topics_without_settings: Vec<String>,
    /// Whether two clusters have written to the tier, so that it may have records of both.
    pub has_tier_conflict: bool,
    /// Whether any topic may have objects in a tier.
    pub has_tier: bool,
    /// The missing and damaged objects of the tier.
    pub damaged_objects: Vec<FileReport>,
    /// Every partition of records.
    pub partitions: Vec<PartitionPlan>,
    /// Every partition of `__groups`.
    pub consumer_groups: Vec<GroupsPlan>,
    /// Transactions and schedules.
    pub transactions: TransactionsReport,
    /// The committed transactions that are known to lack a share.
    pub torn_transactions: Vec<TornTransaction>,
}

/// A committed transaction of which the new cluster has only a part.
#[derive(Debug, PartialEq, Eq, Serialize)]
pub struct TornTransaction {
    /// As its producer got it.
    pub id: String,
    /// The partitions and consumer groups that lack their share, for people.
    pub lost_shares: Vec<String>,
}

/// An old directory.
#[derive(Debug, Serialize)]
pub struct DirectoryPlan {
    /// As it was given.
    pub path: String,
    /// Its node.
    pub node_name: String,
    /// Its damaged files.
    pub damaged_files: Vec<FileReport>,
}

/// Where the state of a Raft group comes from.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub struct Origin {
    /// The directory with the best log, if any has one.
    pub directory: Option<String>,
    /// Number of replicas that it had.
    pub replicas: usize,
    /// Those of them that are in the directories.
    pub replicas_found: usize,
    /// What may be lost.
    pub risk: Risk,
}

/// Which acknowledged writes a Raft group may lack.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum Risk {
    /// Only those after the directories were copied: most replicas are here.
    Majority,
    /// Also those that only the missing replicas had.
    Minority,
    /// Those that were not uploaded: the tier has more than any directory.
    Tier,
    /// Also those in a damaged part of its log.
    Damaged,
    /// Those of another directory or of the tier, which has other entries at the same places.
    Diverged,
    /// All.
    #[default]
    NoReplica,
}

/// A partition of records.
#[derive(Debug, Default, PartialEq, Eq, Serialize)]
pub struct PartitionPlan {
    /// Its topic.
    pub topic: String,
    /// Its number.
    pub partition: u32,
    /// Its log.
    #[serde(flatten)]
    pub origin: Origin,
    /// Its oldest offset.
    pub log_start_offset: u64,
    /// The offset that its next record gets.
    pub end_offset: u64,
    /// Number of readable records.
    pub records: u64,
    /// The last of these, which are not known to be committed: their producers may have got an error.
    pub unconfirmed_records: u64,
    /// When the last one was appended.
    pub last_append_time_ms: Option<i64>,
    /// The disk space that it needs, about.
    pub needed_bytes: u64,
    /// The offsets whose records no directory has, ascending.
    pub ranges: Vec<OffsetRange>,
    /// Number of further records that are sound, but whose offsets are lost.
    pub unplaced_records: u64,
    /// The topic in which the new cluster has those, if there are any.
    pub unplaced_topic: Option<String>,
    /// Number of segments in the tier whose records it lacks, since they are damaged or do not fit its history.
    pub omitted_objects: u64,
}

/// A partition of `__groups`.
#[derive(Debug, Default, PartialEq, Eq, Serialize)]
pub struct GroupsPlan {
    /// Its number.
    pub partition: u32,
    /// Its log.
    #[serde(flatten)]
    pub origin: Origin,
    /// The consumer groups that the new cluster has.
    pub kept: Vec<String>,
    /// Those of which too little is left.
    pub lost: Vec<String>,
    /// The positions that were beyond the end of their log.
    pub rewinds: Vec<Rewind>,
}

/// A consumer group has seen records that no directory has, and moves back to the end of the log.
#[derive(Debug, PartialEq, Eq, Serialize)]
pub struct Rewind {
    /// The consumer group.
    pub group: String,
    /// The topic.
    pub topic: String,
    /// The partition.
    pub partition: i32,
    /// Its old position.
    pub from_offset: i64,
    /// Its new one.
    pub to_offset: i64,
}

impl Plan {
    pub(super) fn sum_up(&mut self) {
        let (logs, tables) = (&self.partitions, &self.consumer_groups);
        self.needed_bytes = BASE_BYTES + logs.iter().map(|it| it.needed_bytes).sum::<u64>();
        let origins = logs.iter().map(|it| &it.origin);
        let mut origins = origins
            .chain(tables.iter().map(|it| &it.origin))
            .chain([&self.catalog]);
        self.lost = origins
            .clone()
            .any(|it| !matches!(it.risk, Risk::Majority | Risk::Minority | Risk::Tier))
            || tables
                .iter()
                .any(|it| !it.lost.is_empty() || !it.rewinds.is_empty())
            || !self.transactions.incomplete_partitions.is_empty()
            || !self.torn_transactions.is_empty()
            || self.has_tier_conflict
            || logs.iter().any(|it| it.omitted_objects > 0)
            || !self.unnamed_topics.is_empty();
        // Nothing shows that several directories are of one moment.
        let is_one_moment =
            self.directories.len() == 1 && origins.all(|it| it.risk == Risk::Majority);
        self.transactions.may_tear &= self.lost || !is_one_moment;
    }
}

impl DirectoryPlan {
    pub(super) fn of(source: &Source) -> Self {
        Self {
            path: source.dirs[0].display().to_string(),
            node_name: source.node_name.clone(),
            damaged_files: source.damaged_files(),
        }
    }
}

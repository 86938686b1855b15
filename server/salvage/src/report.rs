//! What `check` and `salvage` have found. The field names are those of their JSON.

use std::ops::Range;

use serde::Serialize;

/// The state of a data directory.
#[derive(Debug, Default, Serialize)]
pub struct Report {
    /// Whether anything is damaged, even if nothing is lost by it.
    pub damaged: bool,
    /// Whether records, topics or the progress of consumer groups are lost, or may be.
    pub lost: bool,
    /// The node's name.
    pub node_name: String,
    /// Whether topics or changes of their settings may be missing.
    pub catalog_damaged: bool,
    /// The damaged files.
    pub files: Vec<FileReport>,
    /// Whether any topic may have objects in a tier.
    pub has_tier: bool,
    /// The missing and damaged objects of the tier.
    pub damaged_objects: Vec<FileReport>,
    /// Every partition of records.
    pub partitions: Vec<PartitionReport>,
    /// The partitions of `__groups` that have lost anything.
    pub consumer_groups: Vec<GroupsReport>,
    /// Transactions and schedules.
    pub transactions: TransactionsReport,
}

/// What a new cluster may lack of transactions and schedules.
#[derive(Debug, Default, Serialize)]
pub struct TransactionsReport {
    /// Whether it may have only a part of some transaction.
    pub may_tear: bool,
    /// The partitions of `__transactions~state` that have lost entries, or have no replica here. Their schedules may be missing.
    pub incomplete_partitions: Vec<u32>,
}

/// A damaged file.
#[derive(Debug, Serialize)]
pub struct FileReport {
    /// The file.
    pub path: String,
    /// What is wrong with it, for people.
    pub problem: String,
}

/// A partition of records.
#[derive(Debug, Default, Serialize)]
pub struct PartitionReport {
    /// Its topic.
    pub topic: String,
    /// Its number.
    pub partition: u32,
    /// Whether this node has a replica of it.
    pub has_replica: bool,
    /// Its oldest offset.
    pub log_start_offset: u64,
    /// The offset after its last record or hole.
    pub end_offset: u64,
    /// Number of readable records.
    pub records: u64,
    /// Whether any entry or row of it is damaged, even one without records.
    pub damaged: bool,
    /// The offsets that a node cannot serve, ascending.
    pub ranges: Vec<OffsetRange>,
    /// Number of further records that are sound, but whose offsets are lost.
    pub unplaced_records: u64,
    /// The topic in which `salvage` and `dump` give those, if there are any.
    pub unplaced_topic: Option<String>,
}

/// The offsets `[start_offset, end_offset)`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
pub struct OffsetRange {
    /// The first.
    pub start_offset: u64,
    /// The offset after the last.
    pub end_offset: u64,
    /// What is wrong with them.
    pub cause: Cause,
}

/// Why a node cannot serve some offsets.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum Cause {
    /// Their records are lost.
    Lost,
    /// The end of the log is lost, so they may have been given out.
    UnknownEnd,
    /// An earlier salvage has marked them as lost.
    LostBefore,
    /// Only their offset rows are lost: `salvage` and `dump` have the records.
    Recoverable,
    /// They are in the tier, which the command was told not to read.
    Unread,
}

/// A partition of `__groups` that has lost entries, or is on other nodes.
#[derive(Debug, Default, Serialize)]
pub struct GroupsReport {
    /// Its number.
    pub partition: u32,
    /// Whether this node has a replica of it.
    pub has_replica: bool,
    /// Consumer groups that are readable, but may lack changes.
    pub kept: Vec<String>,
    /// Consumer groups of which too little is left. Others may be gone without a trace.
    pub lost: Vec<String>,
}

impl Report {
    /// Whether records or consumer groups are certainly lost.
    pub fn has_known_losses(&self) -> bool {
        let mut ranges = self.partitions.iter().flat_map(|it| &it.ranges);
        ranges.any(|it| it.cause == Cause::Lost)
            || self.consumer_groups.iter().any(|it| !it.lost.is_empty())
    }

    /// Whether records may be lost beyond the ranges with the cause [`Cause::Lost`].
    pub fn has_uncounted_losses(&self) -> bool {
        let mut ranges = self.partitions.iter().flat_map(|it| &it.ranges);
        self.catalog_damaged || ranges.any(|it| it.cause == Cause::UnknownEnd)
    }
}

impl PartitionReport {
    /// Adds a range after the others, and joins it with the last if they are alike.
    pub(crate) fn note(&mut self, range: OffsetRange) {
        match self.ranges.last_mut() {
            Some(last) if (last.end_offset, last.cause) == (range.start_offset, range.cause) => {
                last.end_offset = range.end_offset;
            }
            _ => self.ranges.push(range),
        }
        self.damaged |= range.cause.is_damage();
    }
}

impl Cause {
    /// Whether damage in this directory has cost records, or may have.
    pub fn is_loss(self) -> bool {
        matches!(self, Self::Lost | Self::UnknownEnd)
    }

    /// Whether the command has found anything wrong with these offsets.
    pub fn is_damage(self) -> bool {
        !matches!(self, Self::LostBefore | Self::Unread)
    }

    pub(crate) fn of(self, offsets: Range<u64>) -> OffsetRange {
        OffsetRange {
            start_offset: offsets.start,
            end_offset: offsets.end,
            cause: self,
        }
    }
}

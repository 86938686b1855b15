//! Ids, offsets and rows that all parts of the server share. No logic beyond conversions, also from text.

pub mod access;
mod address;
pub mod lock;
mod node_names;
pub mod parse;
pub mod quota;

use std::fmt;

pub use address::{Address, NotAnAddress};
pub use node_names::{NamedNode, NodeNames};

/// A number of records, and the bytes of their payload.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Amount {
    /// Records.
    pub records: u64,
    /// Bytes as a batch has them: compressed, if they travel so.
    pub bytes: u64,
}

/// Makes a newtype over an integer that orders, hashes and prints like it.
macro_rules! id {
    ($(#[$doc:meta])* $name:ident($inner:ty)) => {
        $(#[$doc])*
        #[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
        pub struct $name(pub $inner);

        impl fmt::Display for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                self.0.fmt(f)
            }
        }

        impl From<$inner> for $name {
            fn from(value: $inner) -> Self {
                Self(value)
            }
        }
    };
}

id!(
    /// A node of the cluster. Given by the catalog at join, never reused; 0 is no node.
    NodeId(u64)
);
id!(
    /// A Raft group. 0 is the catalog, every partition has its own. Never reused.
    RaftGroupId(u64)
);
id!(
    /// Number of an entry in a group's log. Entries that carry no records have one too.
    LogIndex(u64)
);
id!(
    /// Number of a record in its partition, from 0 without gaps.
    Offset(u64)
);
id!(
    /// A topic. Given by the catalog at its creation, never reused; 0 is no topic.
    TopicId(u64)
);
id!(
    /// Partition of a topic, as the contract has it.
    PartitionNumber(i32)
);

impl PartitionNumber {
    /// Its position among the partitions of its topic. None is at that of a negative number.
    pub fn index(self) -> usize {
        usize::try_from(self.0).unwrap_or(usize::MAX)
    }
}

/// An offset as the contract has it.
impl From<Offset> for i64 {
    fn from(offset: Offset) -> Self {
        // Offsets are given out by `machine::partition`, which stops below `i64::MAX`.
        Self::try_from(offset.0).unwrap_or(Self::MAX)
    }
}

/// Highest term, index, id, offset and count of bytes that is taken from another node or from the disk. No counter gets
/// near it by counting, and what is added to one below it overflows neither 64 bits nor the signed numbers of the
/// contract.
pub const COUNTER_MAX: u64 = 1 << 62;
/// Terms, and ids of nodes, by which another node may be ahead of this one. A group that elects ten leaders a second needs 13
/// years for as many, so that whoever was away, however long, still follows.
pub const AHEAD_MAX: u64 = 1 << 32;

impl RaftGroupId {
    /// Which of `count` writers or threads has the group; the first has the catalog. Stored data depends on it.
    ///
    /// Fibonacci hashing: a node often has every second or third group, which a remainder would not spread.
    pub fn among(self, count: usize) -> usize {
        let fraction = self.0.wrapping_mul(0x9e37_79b9_7f4a_7c15);
        ((u128::from(fraction) * count as u128) >> 64) as usize
    }
}

/// The catalog's Raft group.
pub const CATALOG_GROUP: RaftGroupId = RaftGroupId(0);

/// Where an accepted batch is, and running totals of its partition up to and with it.
///
/// Every field but `part` and `record_count` never falls from row to row, so that each can be searched by bisection. The
/// times may fall where a clock was wrong, see [`Since`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct OffsetRow {
    /// Offset of the batch's first record.
    pub base_offset: Offset,
    /// Number of records: the batch holds `[base_offset, base_offset + record_count)`.
    pub record_count: u32,
    /// Entry of the log that holds it.
    pub index: LogIndex,
    /// Which part of that entry it is.
    pub part: u32,
    /// The leader's clock when it was appended.
    pub append_time_ms: i64,
    /// Highest record timestamp in the partition so far.
    pub max_timestamp_ms: i64,
    /// Bytes of all batches of the partition so far, this one and those of aborted transactions included.
    pub end_bytes: u64,
}

/// The first batch of a time, in a log whose times fall where a clock was wrong.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Since {
    /// The time.
    pub time_ms: i64,
    /// What is in front of this offset is older, whatever time it has.
    pub not_before: Offset,
    /// What is at or behind this offset is as late, whatever time it has.
    pub at_latest: Offset,
}

/// Of a log whose times never fall.
impl From<i64> for Since {
    fn from(time_ms: i64) -> Self {
        Self {
            time_ms,
            not_before: Offset(0),
            at_latest: Offset(u64::MAX),
        }
    }
}

impl Since {
    /// Whether a batch at this offset, of this time, is as late. Then so are all behind it.
    pub fn matches(&self, offset: Offset, time_ms: i64) -> bool {
        offset >= self.not_before && (time_ms >= self.time_ms || offset >= self.at_latest)
    }
}

impl OffsetRow {
    /// Offset behind the batch.
    pub fn end_offset(&self) -> Offset {
        Offset(self.base_offset.0 + u64::from(self.record_count))
    }
}

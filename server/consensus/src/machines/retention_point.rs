//! The state of a partition up to which its log is purged.

use bytes::Bytes;
use kelda_machine::partition::{LogPosition, Partition};
use kelda_proto::internal::v1::PartitionSnapshot;
use kelda_types::{LogIndex, Offset};
use prost::Message as _;

use crate::{
    LogId, StoredMembership,
    encode::{self, Invalid, whole},
};

/// Memory of an encoded idempotency key, about.
const KEY_BYTES: u64 = 64;
/// Fewer keys are neither counted nor shed.
const KEYS_MIN: u64 = 64;

/// A partition's state after one entry, up to which its log is purged or could be.
///
/// A snapshot is of such a point and not of the newest entry, because a replica that starts from a snapshot must still
/// get every retained record from the log after it.
#[derive(Clone, Debug, Default)]
pub(crate) struct RetentionPoint {
    pub(crate) at: Option<LogId>,
    pub(crate) membership: StoredMembership,
    /// A `PartitionSnapshot`. It shares its memory with the Raft group's snapshot, and only a purge decodes it.
    pub(crate) machine: Bytes,
    pub(crate) end: Offset,
    pub(crate) end_bytes: u64,
    pub(crate) carried_bytes: u64,
    pub(crate) claim_count: u64,
    pub(crate) key_count: u64,
    /// See [`Partition::keys_due_ms`].
    pub(crate) keys_due_ms: i64,
}

impl RetentionPoint {
    pub(crate) fn new(
        at: Option<LogId>,
        membership: StoredMembership,
        partition: &Partition,
    ) -> Self {
        let machine = partition.snapshot().encode_to_vec().into();
        Self::encoded(at, membership, partition, machine)
    }

    /// `machine` is the encoding of `partition`.
    pub(super) fn encoded(
        at: Option<LogId>,
        membership: StoredMembership,
        partition: &Partition,
        machine: Bytes,
    ) -> Self {
        Self {
            at,
            membership,
            machine,
            end: partition.next_offset(),
            end_bytes: partition.end_bytes(),
            carried_bytes: partition.carried_bytes(),
            claim_count: partition.claim_count().unwrap_or(0),
            key_count: partition.key_count(),
            keys_due_ms: partition.keys_due_ms(),
        }
    }

    pub(crate) fn decode(snapshot: &Bytes) -> Result<Self, Invalid> {
        let (meta, machine) = encode::decode_snapshot(snapshot)?;
        let (at, membership) = (meta.last_log_id, meta.last_membership);
        Ok(Self::encoded(at, membership, &decode(&machine)?, machine))
    }

    pub(crate) fn position(&self) -> LogPosition {
        position_after(self.at.as_ref(), self.end)
    }

    pub(crate) fn partition(&self) -> Result<Partition, Invalid> {
        decode(&self.machine)
    }

    /// Memory that its idempotency keys take, about; 0 for a few.
    pub(crate) fn key_bytes(&self) -> u64 {
        match self.key_count {
            ..KEYS_MIN => 0,
            count => count * KEY_BYTES,
        }
    }
}

/// The position after an entry, at which the records end at `offset`.
pub(super) fn position_after(at: Option<&LogId>, offset: Offset) -> LogPosition {
    let index = LogIndex(at.map_or(0, |id| id.index + 1));
    LogPosition { index, offset }
}

fn decode(machine: &Bytes) -> Result<Partition, Invalid> {
    let snapshot: PartitionSnapshot = whole(machine, "partition snapshot")?;
    Partition::from_snapshot(snapshot).map_err(|_| Invalid::new("partition snapshot"))
}

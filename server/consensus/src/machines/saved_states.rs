//! States that a partition saves as its log grows, so that a purge finds its snapshot without reading the log (ADR 0036).
//!
//! Each replica saves its own, as rows beside the producer sessions. None of them is needed for correctness.

use std::collections::VecDeque;

use bytes::Bytes;
use kelda_machine::partition::{LogPosition, Partition};
use kelda_storage::Applied;
use kelda_types::{LogIndex, Offset};
use prost::Message as _;

use super::RetentionPoint;
use crate::{LogId, SnapshotMeta, StoredMembership, encode};

/// First byte of their keys. The key of a session is UTF-8, which never has it.
pub(super) const KEY_PREFIX: &[u8] = &[0xff];
/// Two states are at least so many bytes of batches apart,
const DISTANCE_MIN: u64 = 256 << 10;
/// and this part of the log, so that their number grows with the logarithm of its size,
const LOG_PART: u64 = 32;
/// and so many times the memory of the state rows that each of them copies, so that saving costs producers nothing.
const SESSIONS_FACTOR: u64 = 512;
/// No state is saved while those of the partition take so much memory.
const BYTES_MAX: usize = 4 << 20;

/// Those of one partition.
#[derive(Debug, Default)]
pub(super) struct SavedStates {
    /// Oldest first.
    states: VecDeque<Saved>,
    bytes: usize,
    /// Rows to delete with the next applied entry.
    obsolete: Vec<Bytes>,
}

#[derive(Debug)]
struct Saved {
    index: u64,
    end: Offset,
    end_bytes: u64,
    snapshot: Bytes,
}

impl Saved {
    fn is_at_most(&self, position: LogPosition) -> bool {
        let (index, offset) = (LogIndex(self.index + 1), self.end);
        LogPosition { index, offset }.is_at_most(position)
    }
}

impl SavedStates {
    /// Finds them among the rows of a partition, which are in the order of their keys.
    pub(super) fn restore(rows: &[(Bytes, Bytes)]) -> Self {
        let mut saved = Self::default();
        for (key, row) in rows.iter().filter(|(key, _)| key.starts_with(KEY_PREFIX)) {
            match RetentionPoint::decode(row) {
                Ok(RetentionPoint {
                    at: Some(at),
                    end,
                    end_bytes,
                    ..
                }) => saved.push(at.index, (end, end_bytes), row.clone()),
                _ => saved.obsolete.push(key.clone()),
            }
        }
        saved
    }

    /// Saves the state after an entry, if the log has grown enough. The log starts after `start_bytes`.
    pub(super) fn offer(
        &mut self,
        (at, membership): (LogId, &StoredMembership),
        partition: &Partition,
        start_bytes: u64,
        applied: &mut Applied,
    ) {
        applied
            .state_rows
            .extend(self.obsolete.drain(..).map(|key| (key, None)));
        let since = |bytes| partition.end_bytes().saturating_sub(bytes);
        let row_bytes = partition.session_bytes()
            + partition.idempotency_bytes()
            + partition.stage_bytes()
            + partition.tier_row_bytes();
        let distance = DISTANCE_MIN
            .max(since(start_bytes) / LOG_PART)
            .max(row_bytes * SESSIONS_FACTOR);
        let last = self.states.back().map_or(start_bytes, |it| it.end_bytes);
        if since(last) < distance || self.bytes >= BYTES_MAX {
            return;
        }
        let meta = SnapshotMeta {
            last_log_id: Some(at),
            last_membership: membership.clone(),
        };
        let machine = Bytes::from(partition.snapshot().encode_to_vec());
        let snapshot = encode::encode_snapshot(&meta, &machine);
        applied
            .state_rows
            .push((key(at.index), Some(snapshot.clone())));
        let ends = (partition.next_offset(), partition.end_bytes());
        self.push(at.index, ends, snapshot);
    }

    fn push(&mut self, index: u64, (end, end_bytes): (Offset, u64), snapshot: Bytes) {
        self.bytes += snapshot.len();
        self.states.push_back(Saved {
            index,
            end,
            end_bytes,
            snapshot,
        });
    }

    /// The newest state that does not pass a position.
    pub(super) fn before(&self, position: LogPosition) -> Option<RetentionPoint> {
        let saved = self.states.iter().rfind(|it| it.is_at_most(position))?;
        RetentionPoint::decode(&saved.snapshot).ok()
    }

    /// The oldest state that passes it.
    pub(super) fn after(&self, position: LogPosition) -> Option<RetentionPoint> {
        let saved = self.states.iter().find(|it| !it.is_at_most(position))?;
        RetentionPoint::decode(&saved.snapshot).ok()
    }

    /// Forgets the states up to and with an entry, for which a snapshot is stored.
    pub(super) fn forget(&mut self, upto: Option<LogId>) {
        let count = self
            .states
            .partition_point(|it| Some(it.index) <= upto.map(|id| id.index));
        for saved in self.states.drain(..count) {
            self.bytes -= saved.snapshot.len();
            self.obsolete.push(key(saved.index));
        }
    }
}

fn key(index: u64) -> Bytes {
    [KEY_PREFIX, &index.to_be_bytes()].concat().into()
}

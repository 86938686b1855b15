//! A replica as `consensus` keeps it: the real machine, its rows, and a snapshot of the last purged entry.

use std::collections::BTreeMap;

use bytes::Bytes;
use kelda_machine::partition::{Effects, LogPosition, Partition};
use kelda_proto::internal::v1::{PartitionCommand, PartitionSnapshot, TierObject};
use kelda_types::{LogIndex, Offset};
use prost::Message as _;

/// A command, and the lengths of its parts.
pub(super) type Entry = (PartitionCommand, Vec<u64>);

#[derive(Default)]
pub(super) struct Replica {
    pub(super) partition: Partition,
    /// Number of applied entries.
    pub(super) applied: u64,
    /// Number of purged entries.
    pub(super) purged: u64,
    pub(super) superseded: LogPosition,
    point: Partition,
    rows: BTreeMap<Bytes, Option<Bytes>>,
}

fn apply(partition: &mut Partition, log: &[Entry], index: u64) -> Effects {
    let (command, parts) = &log[index as usize];
    partition.apply(LogIndex(index), command, parts)
}

fn position(index: u64, partition: &Partition) -> LogPosition {
    LogPosition {
        index: LogIndex(index),
        offset: partition.next_offset(),
    }
}

impl Replica {
    pub(super) fn apply(&mut self, log: &[Entry], count: u64) {
        for index in self.applied..(self.applied + count).min(log.len() as u64) {
            self.rows
                .extend(apply(&mut self.partition, log, index).tier_rows);
            self.applied = index + 1;
        }
    }

    /// A new replica that starts from the snapshot of this one.
    pub(super) fn copy(&self) -> Self {
        Self {
            partition: Partition::from_snapshot(self.point.snapshot()).unwrap(),
            applied: self.purged,
            purged: self.purged,
            superseded: position(self.purged, &self.point),
            point: self.point.clone(),
            rows: self.point.tier_rows().collect(),
        }
    }

    pub(super) fn restart(&mut self) {
        let rows = self.rows.values().flatten().cloned();
        let stored = PartitionSnapshot {
            tier_objects: rows.map(|it| TierObject::decode(it).unwrap()).collect(),
            ..self.partition.snapshot()
        };
        assert_eq!(Partition::from_snapshot(stored).unwrap(), self.partition);
        self.superseded = position(self.purged, &self.point);
    }

    pub(super) fn keep_from(&self) -> LogPosition {
        self.partition.keep_from(self.superseded)
    }

    /// Gives up the records before an offset, and purges all that it may.
    pub(super) fn purge(&mut self, log: &[Entry], before: Offset) {
        let before = before.min(self.partition.next_offset());
        self.superseded.offset = self.superseded.offset.max(before);
        while self.purged < self.applied {
            let mut next = self.point.clone();
            apply(&mut next, log, self.purged);
            if !position(self.purged + 1, &next).is_at_most(self.keep_from()) {
                break;
            }
            self.point = next;
            self.purged += 1;
        }
        self.superseded.index = LogIndex(self.purged);
    }
}

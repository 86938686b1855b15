//! A replica of a committed log. It reads only the entries that it has applied and not purged.

use std::collections::BTreeMap;

use kelda_proto::internal::v1::CarryRow;
use kelda_types::{LogIndex, OffsetRow};

use super::*;
use crate::partition::{LogPosition, Partition, idempotency::Row};

/// A command with its part, if it has one.
pub(super) type Entry = (Command, Option<Bytes>);
/// Offset, append time and bytes of a record.
pub(super) type Read = (u64, i64, Bytes);

#[derive(Default)]
pub(super) struct Replica {
    pub(super) partition: Partition,
    pub(super) applied: u64,
    pub(super) superseded: LogPosition,
    /// Its log is purged up to here.
    pub(super) purged: LogPosition,
    snapshot: Partition,
    offset_rows: Vec<OffsetRow>,
    carries: CarryRows,
    state_rows: BTreeMap<Bytes, Bytes>,
}

fn apply(partition: &mut Partition, log: &[Entry], index: u64) -> crate::partition::Effects {
    let (command, part) = &log[index as usize];
    let lengths = Vec::from_iter(part.iter().map(|it| it.len() as u64));
    let command = Some(command.clone());
    partition.apply(LogIndex(index), &PartitionCommand { command }, &lengths)
}

impl Replica {
    pub(super) fn follow(&mut self, log: &[Entry], count: usize) {
        for index in (self.applied..log.len() as u64).take(count) {
            let (effects, mut changes) = (apply(&mut self.partition, log, index), Vec::new());
            self.offset_rows.extend(effects.rows);
            self.carries
                .update(&self.partition, effects.carry_row, &mut changes);
            self.store(changes);
            self.applied += 1;
        }
    }

    fn store(&mut self, changes: Vec<Row>) {
        for (key, row) in changes {
            match row {
                Some(row) => self.state_rows.insert(key, row),
                None => self.state_rows.remove(&key),
            };
        }
    }

    /// Purges all that `keep_from` allows.
    pub(super) fn purge(&mut self, log: &[Entry], keep_from: LogPosition) {
        for at in self.purged.index.0..self.applied {
            let mut next = self.snapshot.clone();
            apply(&mut next, log, at);
            let position = LogPosition {
                index: LogIndex(at + 1),
                offset: next.next_offset(),
            };
            if !position.is_at_most(keep_from) {
                break;
            }
            (self.purged, self.snapshot) = (position, next);
        }
    }

    pub(super) fn keep_from(&self) -> LogPosition {
        self.partition.keep_from(self.superseded)
    }

    pub(super) fn install(&mut self, leader: &Self) {
        self.partition = Partition::from_snapshot(leader.snapshot.snapshot()).unwrap();
        self.snapshot = self.partition.clone();
        (self.purged, self.superseded) = (leader.purged, leader.purged);
        self.applied = leader.purged.index.0;
        let mut changes = Vec::new();
        self.carries.clear(&mut changes);
        self.store(changes);
    }

    pub(super) fn restart(&mut self) {
        self.partition = Partition::from_snapshot(self.partition.snapshot()).unwrap();
        self.superseded = self.purged;
        let rows = self
            .state_rows
            .values()
            .map(|it| CarryRow::decode(&**it).unwrap());
        assert_eq!(
            CarryRows::restore(&self.partition, rows.collect()),
            self.carries
        );
        let has_carries = self.partition.base().or(self.partition.pass()).is_some();
        assert!(has_carries || self.state_rows.is_empty());
    }

    pub(super) fn start(&self) -> Offset {
        self.partition.readable_from(self.superseded)
    }

    pub(super) fn compaction(&self) -> CompactionState {
        self.partition.compaction().cloned().unwrap_or_default()
    }

    pub(super) fn source(&self, log: &[Entry], offset: Offset) -> Result<Source, String> {
        let missing = || format!("the entry of offset {offset} is purged");
        let part = |index: u64| {
            let part = log[index as usize].1.clone();
            part.filter(|_| index >= self.purged.index.0)
                .ok_or_else(missing)
        };
        if offset < self.keep_from().offset {
            let row = self.carries.find(offset).ok_or_else(missing)?;
            return Ok(Source::Carry(row, part(row.index)?));
        }
        let has_it = |row: &&OffsetRow| (row.base_offset..row.end_offset()).contains(&offset);
        let row = self.offset_rows.iter().find(has_it).ok_or_else(missing)?;
        let (records, count) = (part(row.index.0)?, row.record_count as usize);
        Ok(Source::Batch {
            base_offset: row.base_offset,
            append_time_ms: row.append_time_ms,
            batch: batch::pack_encoded(&records, count, Compression::None).unwrap(),
        })
    }

    /// The records from an offset to the end.
    pub(super) fn read(&self, log: &[Entry], mut from: Offset) -> Result<Vec<Read>, String> {
        let mut records = Vec::new();
        while from < self.partition.next_offset() {
            let source = self.source(log, from)?;
            let reading = source.for_each(|it| {
                if it.offset >= from {
                    records.push((it.offset.0, it.append_time_ms, it.encoded.to_vec().into()));
                }
            });
            reading.unwrap();
            from = source.offsets().end;
        }
        Ok(records)
    }
}

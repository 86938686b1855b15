//! The records that a member holds, and the order in which they may run.

use std::collections::{HashSet, VecDeque};

use bytes::Bytes;
use kelda_proto::v1::{ConsumedRecord, GroupMode, GroupRecords};
use prost::Message as _;

use crate::member::{Job, JobRecord};

/// Topic and partition.
pub(super) type Place = (String, i32);

/// Records that run one job at a time: those of a partition, or of a key in it.
type Sequence = (Place, Option<Bytes>);

/// Records that wait, oldest first, and the sum of those that run.
#[derive(Default)]
pub(super) struct Backlog {
    waiting: VecDeque<Chunk>,
    /// The broker keeps the order, too, but it may deliver a record again while a handler that lost it still runs.
    busy: HashSet<Sequence>,
    job_count: usize,
    waiting_records: usize,
    running_records: usize,
    bytes: usize,
}

/// The waiting records of one message, at least one.
pub(super) struct Chunk {
    pub(super) place: Place,
    pub(super) lease_id: u64,
    pub(super) records: VecDeque<ConsumedRecord>,
}

/// Stands for a job while it runs.
pub(in crate::member) struct Ticket {
    pub(super) place: Place,
    pub(super) lease_id: u64,
    /// At least one.
    pub(super) offsets: Vec<i64>,
    sequences: Vec<Sequence>,
    bytes: usize,
}

impl Backlog {
    pub(super) fn job_count(&self) -> usize {
        self.job_count
    }

    pub(super) fn waiting_records(&self) -> usize {
        self.waiting_records
    }

    /// Number of the records that wait or run.
    pub(super) fn records(&self) -> usize {
        self.waiting_records + self.running_records
    }

    /// Their size.
    pub(super) fn bytes(&self) -> usize {
        self.bytes
    }

    pub(super) fn push(&mut self, message: GroupRecords) {
        if message.records.is_empty() {
            return;
        }
        self.waiting_records += message.records.len();
        self.bytes += size(&message.records);
        self.waiting.push_back(Chunk {
            place: (message.topic, message.partition),
            lease_id: message.lease_id,
            records: message.records.into(),
        });
    }

    /// Drops waiting records.
    pub(super) fn remove(&mut self, mut is_dropped: impl FnMut(&Chunk) -> bool) {
        self.waiting.retain(|chunk| {
            let is_dropped = is_dropped(chunk);
            if is_dropped {
                self.waiting_records -= chunk.records.len();
                self.bytes -= size(&chunk.records);
            }
            !is_dropped
        });
    }

    /// Makes a job of the oldest records that may run.
    pub(super) fn start(&mut self, mode: GroupMode, records_max: usize) -> Option<(Job, Ticket)> {
        let mut chunks = self.waiting.iter().enumerate();
        let (index, free) = chunks
            .find_map(|(index, chunk)| Some((index, self.free(chunk, mode, records_max)?)))?;
        let chunk = &mut self.waiting[index];
        let records: Vec<_> = chunk.records.drain(free).collect();
        let sequences = match mode {
            GroupMode::Log => vec![(chunk.place.clone(), None)],
            GroupMode::QueueByKey => records.iter().filter_map(|it| chunk.key(it)).collect(),
            _ => Vec::new(),
        };
        let ticket = Ticket {
            place: chunk.place.clone(),
            lease_id: chunk.lease_id,
            offsets: records.iter().map(|record| record.offset).collect(),
            sequences,
            bytes: size(&records),
        };
        if chunk.records.is_empty() {
            self.waiting.remove(index);
        }
        self.busy.extend(ticket.sequences.iter().cloned());
        self.job_count += 1;
        self.waiting_records -= records.len();
        self.running_records += records.len();
        let records = records.into_iter().map(|consumed| JobRecord {
            offset: consumed.offset.unsigned_abs(),
            attempt: consumed.delivery_count.max(1).unsigned_abs(),
            record: consumed.record.unwrap_or_default(),
        });
        let job = Job {
            topic: ticket.place.0.clone(),
            partition: ticket.place.1.unsigned_abs(),
            records: records.collect(),
        };
        Some((job, ticket))
    }

    pub(super) fn finish(&mut self, ticket: &Ticket) {
        for sequence in &ticket.sequences {
            self.busy.remove(sequence);
        }
        self.job_count -= 1;
        self.running_records -= ticket.offsets.len();
        self.bytes -= ticket.bytes;
    }

    /// Indexes of the first records of a chunk that may run.
    fn free(
        &self,
        chunk: &Chunk,
        mode: GroupMode,
        records_max: usize,
    ) -> Option<std::ops::Range<usize>> {
        if mode == GroupMode::Log && self.busy.contains(&(chunk.place.clone(), None)) {
            return None;
        }
        let is_free = |record: &ConsumedRecord| {
            mode != GroupMode::QueueByKey
                || chunk
                    .key(record)
                    .is_none_or(|key| !self.busy.contains(&key))
        };
        let first = chunk.records.iter().position(is_free)?;
        let rest = chunk.records.range(first..).take(records_max);
        Some(first..first + rest.take_while(|record| is_free(record)).count())
    }
}

impl Chunk {
    fn key(&self, consumed: &ConsumedRecord) -> Option<Sequence> {
        let key = consumed.record.as_ref()?.key.clone()?;
        Some((self.place.clone(), Some(key)))
    }
}

impl Ticket {
    /// Offset after its last record.
    pub(super) fn end_offset(&self) -> i64 {
        self.offsets.last().expect("a job has records") + 1
    }
}

fn size<'a>(records: impl IntoIterator<Item = &'a ConsumedRecord>) -> usize {
    records.into_iter().map(ConsumedRecord::encoded_len).sum()
}

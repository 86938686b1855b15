//! The records that a member holds, and the order in which they may run.

use std::collections::{HashMap, HashSet, VecDeque};
use std::sync::Arc;

use bytes::Bytes;
use kelda_proto::v1::{ConsumedRecord, GroupMode, GroupRecords, RedeliveryCause};
use prost::Message as _;
use tokio::time::Instant;

use crate::member::context::Source;
use crate::member::{Job, JobContext, JobRecord};

/// Topic and partition.
pub(super) type Place = (String, i32);

/// Records that run one job at a time: those of a partition, or of a key in it.
type Sequence = (Place, Option<Bytes>);

/// Records that wait, oldest first, and the jobs that run.
#[derive(Default)]
pub(super) struct Backlog {
    waiting: VecDeque<Chunk>,
    /// The broker keeps the order, too, but it may deliver a record again while a handler that lost it still runs.
    busy: HashSet<Sequence>,
    /// In a queue, the same for single records.
    busy_offsets: HashMap<Place, HashSet<i64>>,
    /// Oldest first.
    running: VecDeque<Ticket>,
    waiting_records: usize,
    running_records: usize,
    bytes: usize,
}

/// The waiting records of one message, at least one.
pub(super) struct Chunk {
    pub(super) place: Place,
    pub(super) lease_id: u64,
    pub(super) records: VecDeque<ConsumedRecord>,
    epoch: u64,
    source: Source,
    received_at: Instant,
}

/// Stands for a job while it runs.
pub(in crate::member) type Ticket = Arc<RunningJob>;

pub(in crate::member) struct RunningJob {
    pub(in crate::member) context: JobContext,
    pub(super) started_at: Instant,
    pub(super) place: Place,
    pub(super) lease_id: u64,
    /// At least one.
    pub(super) offsets: Vec<i64>,
    sequences: Vec<Sequence>,
    bytes: usize,
}

impl Backlog {
    pub(super) fn running(&self) -> &VecDeque<Ticket> {
        &self.running
    }

    /// When the oldest waiting record came.
    pub(super) fn waiting_since(&self) -> Option<Instant> {
        self.waiting.front().map(|chunk| chunk.received_at)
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

    pub(super) fn push(&mut self, message: GroupRecords, now: Instant) {
        if message.records.is_empty() {
            return;
        }
        self.waiting_records += message.records.len();
        self.bytes += size(&message.records);
        self.waiting.push_back(Chunk {
            place: (message.topic, message.partition),
            lease_id: message.lease_id,
            records: message.records.into(),
            epoch: message.epoch,
            source: Source {
                topic_id: message.topic_id,
                schema_version: message.schema_version,
            },
            received_at: now,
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

    /// Takes out up to `count` waiting records.
    pub(super) fn take_newest(&mut self, mut count: usize) -> Vec<Chunk> {
        let mut taken = Vec::new();
        while count > 0
            && let Some(chunk) = self.waiting.back_mut()
        {
            let kept = chunk.records.len().saturating_sub(count);
            let records = chunk.records.split_off(kept);
            count -= records.len();
            self.waiting_records -= records.len();
            self.bytes -= size(&records);
            taken.push(Chunk {
                place: chunk.place.clone(),
                records,
                ..*chunk
            });
            if kept == 0 {
                self.waiting.pop_back();
            }
        }
        taken
    }

    /// Makes a job of the oldest records that may run.
    pub(super) fn start(
        &mut self,
        mode: GroupMode,
        records_max: usize,
        now: Instant,
    ) -> Option<(Job, Ticket)> {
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
        let causes = records
            .iter()
            .map(|it| (it.offset.unsigned_abs(), it.last_cause()));
        let causes = causes.filter(|it| it.1 != RedeliveryCause::Unspecified);
        let epoch = (mode == GroupMode::Log).then_some(chunk.epoch);
        let ticket = Arc::new(RunningJob {
            context: JobContext::new(chunk.source, epoch, causes.collect()),
            started_at: now,
            place: chunk.place.clone(),
            lease_id: chunk.lease_id,
            offsets: records.iter().map(|record| record.offset).collect(),
            sequences,
            bytes: size(&records),
        });
        if chunk.records.is_empty() {
            self.waiting.remove(index);
        }
        self.busy.extend(ticket.sequences.iter().cloned());
        if mode != GroupMode::Log {
            let busy = self.busy_offsets.entry(ticket.place.clone()).or_default();
            busy.extend(&ticket.offsets);
        }
        self.running.push_back(Arc::clone(&ticket));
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
        if let Some(busy) = self.busy_offsets.get_mut(&ticket.place) {
            for offset in &ticket.offsets {
                busy.remove(offset);
            }
            if busy.is_empty() {
                self.busy_offsets.remove(&ticket.place);
            }
        }
        let index = self.running.iter().position(|it| Arc::ptr_eq(it, ticket));
        self.running.remove(index.expect("a job ends once"));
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
        let busy = self.busy_offsets.get(&chunk.place);
        let is_free = |record: &ConsumedRecord| {
            if busy.is_some_and(|it| it.contains(&record.offset)) {
                return false;
            }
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

impl RunningJob {
    /// Topic, partition and offset of its first record.
    pub(super) fn first(&self) -> (String, u32, u64) {
        let (topic, partition) = self.place.clone();
        (
            topic,
            partition.unsigned_abs(),
            self.offsets[0].unsigned_abs(),
        )
    }

    /// Offset after its last record.
    pub(super) fn end_offset(&self) -> i64 {
        self.offsets.last().expect("a job has records") + 1
    }
}

fn size<'a>(records: impl IntoIterator<Item = &'a ConsumedRecord>) -> usize {
    records.into_iter().map(ConsumedRecord::encoded_len).sum()
}

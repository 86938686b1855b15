//! Collects records into one open batch a partition and seals batches when they are full or due.
//!
//! Pure bookkeeping: time is an argument. What it holds is bounded by `window` sealed batches without a result
//! and by `buffer_bytes_max` bytes in all; a record that does not fit is refused, and its sender waits.

mod sticky;

use std::collections::{BTreeMap, HashMap, VecDeque};
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use kelda_proto::v1::LogRecord;
use kelda_proto::{batch, limits, partitioner};
use tokio::time::Instant;

use super::ProducerOptions;
use super::delivery::{Completion, Delivery};
use sticky::Sticky;

/// With fewer records in flight, a common batch saves little and costs a sync.
const BUSY_RECORDS: u32 = 16;

/// When a batch is full or due, and how much may be held.
#[derive(Clone, Copy, Debug)]
pub(super) struct Bounds {
    /// Bytes of a full batch, not compressed. A larger record gets a batch of its own.
    pub(super) batch_bytes: usize,
    /// Records of a full batch.
    pub(super) batch_records: usize,
    /// Age at which a batch is sealed though it is not full.
    pub(super) linger: Duration,
    /// Only sequences keep the order of batches that are in flight together, if one of them is repeated.
    pub(super) has_session: bool,
    /// With so many sealed batches without a result, only a partition that has none may seal one.
    pub(super) batches_max: usize,
    /// Most sealed batches without a result.
    pub(super) window: usize,
    /// Most bytes held, open batches included.
    pub(super) buffer_bytes_max: usize,
}

impl Bounds {
    fn lingers_for_acks(&self) -> bool {
        self.linger == ProducerOptions::LINGER_AUTO
    }

    fn is_full(&self, open: &Open) -> bool {
        open.encoded.len() >= self.batch_bytes || open.record_count as usize >= self.batch_records
    }
}

/// A batch that takes no more records.
#[derive(Debug)]
pub(super) struct Sealed {
    /// Rises with the time at which batches were opened.
    pub(super) id: u64,
    pub(super) partition: u32,
    /// An encoded `RecordSet`.
    pub(super) records: Bytes,
    pub(super) record_count: u32,
    /// When its first record came.
    pub(super) born: Instant,
    pub(super) completion: Option<Completion>,
}

struct Open {
    id: u64,
    encoded: BytesMut,
    record_count: u32,
    born: Instant,
    completion: Option<Completion>,
}

/// A record is in a batch.
#[derive(Debug)]
pub(super) struct Taken {
    /// If it was asked for.
    pub(super) delivery: Option<Delivery>,
    /// There is something new to wait for or to send.
    pub(super) news: bool,
}

/// Open and sealed batches.
pub(super) struct Accumulator {
    bounds: Bounds,
    open: HashMap<u32, Open>,
    /// Partitions of the open batches by their id, which is by age.
    by_age: BTreeMap<u64, u32>,
    /// Those of them that wait for no ack.
    ready: BTreeMap<u64, u32>,
    sealed: VecDeque<Sealed>,
    /// Partitions of all batches without a result, by their id.
    unresolved: BTreeMap<u64, u32>,
    /// Record counts of the sealed batches without a result, by their id.
    sealed_records: BTreeMap<u64, u32>,
    /// Ids of the sealed batches of each partition, from its oldest without a result on. None is empty.
    in_flight: HashMap<u32, VecDeque<u64>>,
    buffered_bytes: usize,
    next_id: u64,
    /// Open batches with lower ids are due at once.
    due_below: u64,
    partition_count: u32,
    fixed_partition: Option<u32>,
    sticky: Sticky,
    /// Size of the batch sealed last: spares the next one most of its growing.
    size_hint: usize,
}

impl Accumulator {
    pub(super) fn new(bounds: Bounds, partition_count: u32, fixed_partition: Option<u32>) -> Self {
        Accumulator {
            bounds,
            open: HashMap::new(),
            by_age: BTreeMap::new(),
            ready: BTreeMap::new(),
            sealed: VecDeque::new(),
            unresolved: BTreeMap::new(),
            sealed_records: BTreeMap::new(),
            in_flight: HashMap::new(),
            buffered_bytes: 0,
            next_id: 0,
            due_below: 0,
            partition_count,
            fixed_partition,
            sticky: Sticky::new(partition_count),
            size_hint: 0,
        }
    }

    /// Takes `record`, of `record_bytes` encoded bytes, into the open batch of its partition, or of the `chosen`
    /// one. Nothing: there is no room until a batch gets its result.
    pub(super) fn push(
        &mut self,
        record: &LogRecord,
        chosen: Option<u32>,
        record_bytes: usize,
        wants_delivery: bool,
        now: Instant,
    ) -> Option<Taken> {
        let size = batch::framed_len(record_bytes);
        let partition = loop {
            let partition = chosen.unwrap_or_else(|| self.partition_for(record, now));
            let full = self.open.get(&partition).is_some_and(|open| {
                open.encoded.len() + size > self.bounds.batch_bytes || self.bounds.is_full(open)
            });
            if !full {
                break partition;
            }
            // Behind a sealed batch, a record without a key goes on to the next partition.
            if !self.seal(partition, true) {
                return None;
            }
        };
        if self.buffered_bytes > 0 && self.buffered_bytes + size > self.bounds.buffer_bytes_max {
            // Only results make room, so nothing may linger.
            self.press();
            return None;
        }
        let opened = !self.open.contains_key(&partition);
        if opened {
            self.open_batch(partition, size, now);
        }
        let open = self.open.get_mut(&partition)?;
        // The record would not wait for an ack on another partition, so staying must not make it wait.
        let is_sticky = chosen.or(self.fixed_partition).is_none() && record.key.is_none();
        if opened && is_sticky && self.partition_count > 1 {
            self.ready.insert(open.id, partition);
        }
        batch::append_record(&mut open.encoded, record);
        let index = open.record_count;
        open.record_count += 1;
        let delivery = wants_delivery.then(|| {
            let completion = open.completion.get_or_insert_with(Completion::new);
            completion.delivery(index)
        });
        self.buffered_bytes += size;
        let full = self.bounds.is_full(open);
        let sealed = full && self.seal(partition, true);
        Some(Taken {
            delivery,
            news: opened || sealed,
        })
    }

    /// Seals the batches that are due, as far as there is room for them.
    pub(super) fn seal_due(&mut self, now: Instant) {
        while let Some((due, partition)) = self.first_due() {
            if due > now || !self.seal(partition, false) {
                return;
            }
        }
    }

    /// When [`Accumulator::seal_due`] has something to do, if it is not results that it waits for.
    pub(super) fn next_due(&self) -> Option<Instant> {
        self.first_due().map(|(due, _)| due)
    }

    /// The partition of the sealed batch that [`Accumulator::take_sealed`] takes next.
    pub(super) fn next_sealed_partition(&self) -> Option<u32> {
        self.sealed.front().map(|sealed| sealed.partition)
    }

    /// Takes the sealed batches, in the order in which they were sealed.
    pub(super) fn take_sealed(&mut self) -> Option<Sealed> {
        self.sealed.pop_front()
    }

    /// The batch `id`, of `bytes` not compressed bytes, has got its result.
    pub(super) fn resolve(&mut self, id: u64, bytes: usize) {
        let partition = self.unresolved.remove(&id);
        let partition = partition.expect("a batch gets one result");
        let ids = self.in_flight.entry(partition).or_default();
        while ids
            .front()
            .is_some_and(|it| !self.unresolved.contains_key(it))
        {
            ids.pop_front();
        }
        if ids.is_empty() {
            self.in_flight.remove(&partition);
            let next = self.open.get(&partition);
            self.ready.extend(next.map(|open| (open.id, partition)));
        }
        self.sealed_records.remove(&id);
        self.buffered_bytes -= bytes;
    }

    /// Makes every open batch due, and returns what to pass to [`Accumulator::resolved_below`] to learn whether all
    /// records taken until now have a result.
    pub(super) fn press(&mut self) -> u64 {
        self.due_below = self.next_id;
        self.next_id
    }

    /// Whether every batch opened before `id` has its result.
    pub(super) fn resolved_below(&self, id: u64) -> bool {
        self.unresolved
            .keys()
            .next()
            .is_none_or(|first| *first >= id)
    }

    /// Whether nothing is held.
    pub(super) fn is_empty(&self) -> bool {
        self.unresolved.is_empty()
    }

    pub(super) fn partition_count(&self) -> u32 {
        self.partition_count
    }

    /// The topic has these bounds and this many partitions now.
    pub(super) fn adapt(&mut self, bounds: Bounds, partition_count: u32) {
        self.bounds = bounds;
        // A node that is behind may tell of fewer, but a topic never shrinks.
        self.partition_count = self.partition_count.max(partition_count);
    }

    /// Another topic has the name now, perhaps with fewer partitions. It MUST hold nothing.
    pub(super) fn replace_topic(&mut self, partition_count: u32) {
        self.partition_count = partition_count;
        self.sticky = Sticky::new(partition_count);
    }

    /// Stops waiting for the results of batches that were taken: a panic has lost them.
    pub(super) fn forget_taken(&mut self) {
        self.unresolved.clear();
    }

    /// Seals everything, whatever the bounds: for giving up.
    pub(super) fn seal_all(&mut self) {
        let batches_max = std::mem::replace(&mut self.bounds.batches_max, usize::MAX);
        while let Some((_, partition)) = self.oldest_open() {
            self.seal(partition, false);
        }
        self.bounds.batches_max = batches_max;
    }

    fn partition_for(&mut self, record: &LogRecord, now: Instant) -> u32 {
        match (self.fixed_partition, &record.key) {
            (Some(partition), _) => partition,
            (None, Some(key)) => partitioner::partition_for_key(key, self.partition_count),
            (None, None) => self.sticky.choose(self.partition_count, now),
        }
    }

    fn open_batch(&mut self, partition: u32, size: usize, now: Instant) {
        let id = self.next_id;
        self.next_id += 1;
        self.by_age.insert(id, partition);
        self.unresolved.insert(id, partition);
        if !self.bounds.lingers_for_acks() || !self.in_flight.contains_key(&partition) {
            self.ready.insert(id, partition);
        }
        // Many partitions must not reserve a full batch each.
        let share = self.bounds.buffer_bytes_max / self.unresolved.len();
        let open = Open {
            id,
            encoded: BytesMut::with_capacity(self.size_hint.min(share).max(size)),
            record_count: 0,
            born: now,
            completion: None,
        };
        self.open.insert(partition, open);
    }

    fn oldest_open(&self) -> Option<(u64, u32)> {
        self.by_age
            .first_key_value()
            .map(|(id, partition)| (*id, *partition))
    }

    /// The time and partition of the oldest open batch that waits for no ack.
    fn first_due(&self) -> Option<(Instant, u32)> {
        if self.sealed_records.len() >= self.bounds.window {
            return None;
        }
        let counts = self.sealed_records.values().take(BUSY_RECORDS as usize);
        let is_light = self.bounds.lingers_for_acks()
            && self.bounds.has_session
            && counts.sum::<u32>() < BUSY_RECORDS;
        let due_below = if is_light {
            self.next_id
        } else {
            self.due_below
        };
        let pressed = self.by_age.range(..due_below).take(1);
        let mut oldest = pressed.chain(&self.ready);
        let (id, partition) = oldest.find(|(_, partition)| self.has_room(**partition))?;
        let mut due = self.open.get(partition)?.born;
        if *id >= self.due_below && !self.bounds.lingers_for_acks() {
            due += self.bounds.linger;
        }
        Some((due, *partition))
    }

    fn has_room(&self, partition: u32) -> bool {
        let is_below_max = self.sealed_records.len() < self.bounds.batches_max;
        if self.bounds.window <= self.bounds.batches_max {
            return is_below_max;
        }
        match self.in_flight.get(&partition) {
            // A wide window leaves it to the client to stay among the sequences that the broker remembers.
            Some(ids) => is_below_max && ids.len() < limits::SESSION_RECENT_MAX,
            None => self.sealed_records.len() < self.bounds.window,
        }
    }

    /// Seals the open batch of `partition`, unless there is no room for it.
    fn seal(&mut self, partition: u32, is_full: bool) -> bool {
        if !self.has_room(partition) {
            return false;
        }
        let Some(open) = self.open.remove(&partition) else {
            return false;
        };
        self.by_age.remove(&open.id);
        self.ready.remove(&open.id);
        self.sealed_records.insert(open.id, open.record_count);
        self.in_flight
            .entry(partition)
            .or_default()
            .push_back(open.id);
        self.size_hint = open.encoded.len();
        self.sticky
            .note_sealed(partition, is_full || self.bounds.is_full(&open));
        self.sealed.push_back(Sealed {
            id: open.id,
            partition,
            records: open.encoded.freeze(),
            record_count: open.record_count,
            born: open.born,
            completion: open.completion,
        });
        true
    }
}

#[cfg(test)]
mod tests;

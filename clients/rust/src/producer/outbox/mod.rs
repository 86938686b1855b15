//! Batches on their way: in which order they are sent, which of them wait for an ack, and which sequences they have.
//!
//! Pure bookkeeping: time is an argument. A batch gets its sequence when it is first sent, and keeps it when it
//! is sent again, which is what lets the broker recognise it.
//!
//! A batch with invalid records is not written, and so neither are those behind it in its partition. They give their
//! sequences back, and wait with all new batches until the others have their results.

use std::collections::{BTreeMap, HashMap, HashSet, VecDeque};
use std::time::Duration;

use kelda_proto::v1::ProduceAppend;
use kelda_proto::{payload, v1::RecordBatch};
use tokio::time::Instant;

use super::accumulator::Sealed;
use crate::error::Error;

/// A partition idle for this long starts over in a new epoch: half the time after which the broker may forget its
/// session, and then could not tell a lost session from a lost batch.
const SESSION_IDLE_MAX: Duration = Duration::from_secs(12 * 60 * 60);
/// How long quotas may renew the timeouts of a batch. With the longest timeout after it, the broker still knows the session.
const RENEWAL_MAX: Duration = Duration::from_secs(6 * 60 * 60);
/// A batch that was refused so many times is not late for a quota, though its repeats may use one up for ever.
const REFUSALS_MAX: u32 = 3;
/// For so many acks after invalid records, a partition has one batch in flight. Otherwise each refusal would waste a window.
const CAUTIOUS_ACKS: u32 = 32;

/// A batch without a result.
#[derive(Debug)]
pub(super) struct Entry {
    /// Without its records, which are in the batch.
    pub(super) sealed: Sealed,
    /// Size of its records, not compressed.
    pub(super) bytes: usize,
    pub(super) batch: RecordBatch,
    /// The records that were taken out of it, by their first index. `sealed` does not count them.
    pub(super) invalid: BTreeMap<u32, Error>,
    sequence: Option<i64>,
    /// Of its present stream.
    correlation_id: u64,
    /// How many times it was put on a stream.
    pub(super) sends: u32,
    /// How many acks of it had an error.
    pub(super) refusals: u32,
    admitted_at: Instant,
}

/// Where the numbering of a partition is.
struct Lane {
    next_sequence: i64,
    used_at: Instant,
}

/// Batches, each partition's in the order of their sealing. The first `sent` of them are on the present stream.
pub(super) struct Outbox {
    entries: VecDeque<Entry>,
    sent: usize,
    next_correlation_id: u64,
    lanes: HashMap<u32, Lane>,
    epoch: i32,
    renewed_at: Option<Instant>,
    silent_since: Option<Instant>,
    /// The lowest sequence that each partition has given back.
    rewinds: HashMap<u32, i64>,
    /// An earlier stream carried one of those sequences, and that copy may still arrive.
    has_stray_copy: bool,
    cautious_acks: u32,
}

impl Outbox {
    /// An outbox of a session that is in `epoch`.
    pub(super) fn new(epoch: i32) -> Self {
        Outbox {
            entries: VecDeque::new(),
            sent: 0,
            next_correlation_id: 0,
            lanes: HashMap::new(),
            epoch,
            renewed_at: None,
            silent_since: None,
            rewinds: HashMap::new(),
            has_stray_copy: false,
            cautious_acks: 0,
        }
    }

    pub(super) fn epoch(&self) -> i32 {
        self.epoch
    }

    pub(super) fn is_empty(&self) -> bool {
        self.entries.is_empty()
    }

    /// Whether the session has to change its epoch before a batch of `partition` can be admitted.
    pub(super) fn is_stale(&self, partition: u32, now: Instant) -> bool {
        self.lanes
            .get(&partition)
            .is_some_and(|lane| now.saturating_duration_since(lane.used_at) > SESSION_IDLE_MAX)
    }

    /// Queues a batch.
    pub(super) fn admit(&mut self, mut sealed: Sealed, batch: RecordBatch, now: Instant) {
        let bytes = std::mem::take(&mut sealed.records).len();
        self.lane(sealed.partition, now);
        sealed.born = self
            .renewed_at
            .map_or(sealed.born, |at| at.max(sealed.born));
        self.entries.push_back(Entry {
            sealed,
            bytes,
            batch,
            invalid: BTreeMap::new(),
            sequence: None,
            correlation_id: 0,
            sends: 0,
            refusals: 0,
            admitted_at: now,
        });
    }

    /// The next append to put on the stream and the size of its batch, unless `window` of them are on it without an ack, or that
    /// size is above `room`.
    pub(super) fn next(
        &mut self,
        window: usize,
        room: usize,
        now: Instant,
    ) -> Option<(ProduceAppend, usize)> {
        if self.sent >= window {
            return None;
        }
        let index = self.next_index()?;
        let bytes = self.entries[index].batch.records.len();
        if bytes > room {
            return None;
        }
        let mut entry = self.entries.remove(index)?;
        let sequence = *entry.sequence.get_or_insert_with(|| {
            let lane = self.lane(entry.sealed.partition, now);
            lane.next_sequence += 1;
            lane.next_sequence - 1
        });
        self.entries.insert(self.sent, entry);
        let entry = &mut self.entries[self.sent];
        if self.sent == 0 {
            self.silent_since = Some(now);
        }
        self.sent += 1;
        entry.correlation_id = self.next_correlation_id;
        self.next_correlation_id += 1;
        entry.sends = entry.sends.saturating_add(1);
        let append = ProduceAppend {
            correlation_id: entry.correlation_id,
            partition: Some(crate::topics::wire_partition(entry.sealed.partition)),
            payload: payload::batch(entry.batch.clone()),
            sequence,
            expected_offset: None,
        };
        Some((append, bytes))
    }

    /// The batch that an answer on the present stream is about.
    pub(super) fn find(&mut self, correlation_id: u64) -> Option<&mut Entry> {
        self.position(correlation_id)
            .map(|index| &mut self.entries[index])
    }

    /// Takes out the batch that an answer on the present stream is about.
    pub(super) fn settle(&mut self, correlation_id: u64) -> Option<Entry> {
        let index = self.position(correlation_id)?;
        self.sent -= 1;
        self.cautious_acks = self.cautious_acks.saturating_sub(1);
        self.entries.remove(index)
    }

    /// Whether a batch is behind one with invalid records.
    pub(super) fn is_behind_invalid(&self, correlation_id: u64) -> bool {
        self.position(correlation_id).is_some_and(|index| {
            let entry = &self.entries[index];
            let refused = self.rewinds.get(&entry.sealed.partition);
            refused.is_some_and(|refused| entry.sequence > Some(*refused))
        })
    }

    /// Takes back the sequence of a batch that is certainly not written. Returns the batch if no record is left in it.
    pub(super) fn recall(&mut self, correlation_id: u64) -> Option<Entry> {
        let mut entry = self.settle(correlation_id)?;
        let sequence = entry.sequence.take().expect("it was sent");
        self.rewinds
            .entry(entry.sealed.partition)
            .or_insert(sequence);
        self.has_stray_copy |= entry.sends > 1;
        self.cautious_acks = CAUTIOUS_ACKS;
        if entry.sealed.record_count == 0 {
            return Some(entry);
        }
        (entry.sends, entry.refusals) = (0, 0);
        self.entries.push_back(entry);
        None
    }

    /// Lets recalled batches go on once no batch has a sequence. True if that has begun a new epoch, which needs a new stream.
    pub(super) fn rewind(&mut self, has_session: bool, now: Instant) -> bool {
        if self.rewinds.is_empty() || self.entries.iter().any(|it| it.sequence.is_some()) {
            return false;
        }
        let needs_epoch = self.has_stray_copy && has_session;
        self.end_rewinds(now);
        if needs_epoch {
            self.epoch += 1;
            self.lanes.clear();
        }
        needs_epoch
    }

    /// Whether an earlier batch of the same partition has no result, so that a broker which misses that one must
    /// refuse this one.
    pub(super) fn has_predecessor(&self, correlation_id: u64) -> bool {
        self.position(correlation_id).is_some_and(|index| {
            let partition = self.entries[index].sealed.partition;
            let mut earlier = self.entries.iter().take(index);
            earlier.any(|entry| entry.sealed.partition == partition)
        })
    }

    /// The stream has said something.
    pub(super) fn heard(&mut self, now: Instant) {
        self.silent_since = Some(now);
    }

    /// Lets the delivery timeouts begin anew, also for batches that are not admitted yet.
    pub(super) fn renew(&mut self, now: Instant) {
        self.renewed_at = Some(now);
        for entry in &mut self.entries {
            if entry.refusals < REFUSALS_MAX && now < entry.admitted_at + RENEWAL_MAX {
                entry.sealed.born = now;
            }
        }
    }

    /// The stream is gone: everything has to be sent again, in order and with the same sequences.
    pub(super) fn restart(&mut self) {
        self.sent = 0;
    }

    /// Takes out the batches whose first record is `age` old, without a change of epoch: for a producer without a
    /// session.
    pub(super) fn take_expired(&mut self, age: Duration, now: Instant) -> Vec<Entry> {
        let sent_before = self.sent;
        let mut kept = VecDeque::with_capacity(self.entries.len());
        let mut expired = Vec::new();
        for (index, entry) in self.entries.drain(..).enumerate() {
            if entry.sealed.born + age > now {
                kept.push_back(entry);
                continue;
            }
            if index < sent_before {
                self.sent -= 1;
            }
            expired.push(entry);
        }
        self.entries = kept;
        expired
    }

    /// Gives up every batch that may have been written and those whose first record is `age` old, and starts over
    /// in the next epoch with the rest. In it the broker refuses whatever is still on its way from this one.
    pub(super) fn abandon(&mut self, age: Duration, now: Instant) -> Vec<Entry> {
        let (lost, kept): (Vec<_>, Vec<_>) = self
            .entries
            .drain(..)
            .partition(|entry| entry.sends > 0 || entry.sealed.born + age <= now);
        self.sent = 0;
        self.epoch += 1;
        self.entries = kept.into();
        self.end_rewinds(now);
        self.lanes.clear();
        lost
    }

    /// Takes out everything.
    pub(super) fn take_all(&mut self) -> Vec<Entry> {
        self.sent = 0;
        self.entries.drain(..).collect()
    }

    /// Since when the stream owes acks and has said nothing.
    pub(super) fn silent_since(&self) -> Option<Instant> {
        self.silent_since.filter(|_| self.sent > 0)
    }

    /// When the oldest batch got its first record, or its timeout began anew.
    pub(super) fn oldest_born(&self) -> Option<Instant> {
        self.entries.iter().map(|entry| entry.sealed.born).min()
    }

    fn position(&self, correlation_id: u64) -> Option<usize> {
        // Ids rise with the order of sending.
        let sent = self.entries.iter().take(self.sent);
        sent.enumerate()
            .find(|(_, entry)| entry.correlation_id == correlation_id)
            .map(|(index, _)| index)
    }

    /// The first batch that may be sent. Repeats stand before the other batches of their partition.
    fn next_index(&self) -> Option<usize> {
        let is_cautious = self.cautious_acks > 0 && self.sent < self.entries.len();
        let sent = self
            .entries
            .range(..if is_cautious { self.sent } else { 0 });
        let busy: HashSet<_> = sent.map(|it| it.sealed.partition).collect();
        let may_go = |entry: &Entry| {
            entry.sequence.is_some()
                || (self.rewinds.is_empty() && !busy.contains(&entry.sealed.partition))
        };
        Some(self.sent + self.entries.range(self.sent..).position(may_go)?)
    }

    fn end_rewinds(&mut self, now: Instant) {
        self.has_stray_copy = false;
        self.entries
            .make_contiguous()
            .sort_by_key(|it| it.sealed.id);
        for (partition, sequence) in std::mem::take(&mut self.rewinds) {
            self.lane(partition, now).next_sequence = sequence;
        }
    }

    /// The lane of a partition that is used now.
    fn lane(&mut self, partition: u32, now: Instant) -> &mut Lane {
        let lane = self.lanes.entry(partition).or_insert(Lane {
            next_sequence: 0,
            used_at: now,
        });
        lane.used_at = now;
        lane
    }
}

#[cfg(test)]
mod tests;

//! The unsettled records of a queue, without their bytes, and indexes by state. Records that are settled are simply absent.
//!
//! ```text
//! scheduled --> blocked --> ready --> leased --> acked
//!                             ^        |  |
//!                             delayed -+  +--> dead --> dead letter written
//! ```
//!
//! From `ready` on, a record holds its key: all others of that key are scheduled or blocked. A row may still call a ready
//! record blocked, if it is the first of its key: see [`Queue::unblock_first`].

use std::{
    collections::{BTreeMap, BTreeSet, HashMap},
    ops::Range,
};

use kelda_proto::internal::v1::QueueSummary;

pub(super) use super::record::{Class, Lease, Past, Record, State};
use super::{
    PartitionId,
    cooldowns::Cooldowns,
    offset_set::{OffsetSet, Offsets},
    runs::{Run, Runs},
};

/// Offsets that share a row. A change rewrites its row, and a row costs as much as some records.
pub(super) const CHUNK_RECORDS: i64 = 32;
/// Records that a summary passes over.
const SEARCH_RECORDS_MAX: usize = 10_000;

/// Partition and offset of a record.
pub(super) type At = (PartitionId, i64);

#[derive(Clone, Debug, Default)]
pub(super) struct Queue {
    records: BTreeMap<At, Record>,
    /// By when they are due.
    scheduled: BTreeSet<(i64, At)>,
    /// All that are neither scheduled nor cancelled.
    due: OffsetSet<PartitionId>,
    /// By key.
    blocked: BTreeSet<(u64, At)>,
    /// With the offset of the record that holds each. Only looked up, so its order decides nothing.
    held_keys: HashMap<(u64, PartitionId), i64>,
    ready: OffsetSet<(PartitionId, Class)>,
    ready_count: usize,
    /// Number of ready suspects.
    suspects: usize,
    /// Number of ready records outside the default class.
    retries: usize,
    /// Number of those that are cancelled or unread.
    ahead: usize,
    /// Those that were dead letters, by their offset in that topic.
    letters: BTreeSet<(i64, At)>,
    leased: OffsetSet<(Lease, PartitionId)>,
    /// Ends of leases and delays.
    timers: OffsetSet<(i64, PartitionId)>,
    dead: BTreeSet<At>,
    tallies: BTreeMap<PartitionId, Tally>,
    pub(super) cooldowns: Cooldowns,
    /// Partitions whose log has records that the queue has not read.
    pub(super) unread: BTreeSet<PartitionId>,
    /// The first offsets of the rows that have changed.
    pub(super) changed: BTreeSet<At>,
    /// The same for the rows in which records have only become ready. Protocol version 1 must write them too.
    pub(super) unblocked: BTreeSet<At>,
}

/// The records of a partition by state.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Tally {
    pub(super) scheduled: i64,
    pub(super) blocked: i64,
    pub(super) ready: i64,
    pub(super) ready_bytes: i64,
    pub(super) leased: i64,
    pub(super) delayed: i64,
    pub(super) dead: i64,
}

impl Tally {
    /// Those that are neither scheduled nor cancelled.
    pub(super) fn due(&self) -> i64 {
        self.blocked + self.ready + self.leased + self.delayed + self.dead
    }
}

fn chunk_of((id, offset): At) -> At {
    (id, offset - offset % CHUNK_RECORDS)
}

fn mark<T: Ord>(set: &mut BTreeSet<T>, item: T, is_in: bool) {
    if is_in {
        set.insert(item);
    } else {
        set.remove(&item);
    }
}

impl Queue {
    pub(super) fn insert(&mut self, at: At, record: Record) {
        self.index(at, &record, true);
        let old = self.records.insert(at, record);
        assert!(old.is_none(), "a record is in the queue once");
    }

    /// Takes a record out, to put it back in another state.
    pub(super) fn take(&mut self, at: At) -> Record {
        let record = self.records.remove(&at).expect("the caller has found it");
        self.index(at, &record, false);
        record
    }

    fn index(&mut self, at: At, record: &Record, is_in: bool) {
        self.changed.insert(chunk_of(at));
        self.index_record(at, record, is_in);
        self.index_run(&Run::of(at, record), is_in);
    }

    /// Completes the addition or the removal of these records.
    pub(super) fn index_runs(&mut self, runs: &Runs, is_in: bool) {
        for run in &runs.0 {
            self.changed.insert(run.chunk());
            self.index_run(run, is_in);
        }
    }

    /// The indexes in which neighbours have nothing in common.
    fn index_record(&mut self, at: At, record: &Record, is_in: bool) {
        if let Some(letter) = record.past().letter {
            mark(&mut self.letters, (letter, at), is_in);
        }
        if matches!(record.state, State::Dead(_)) {
            mark(&mut self.dead, at, is_in);
        }
        match (&record.state, record.key) {
            (State::Scheduled, _) => mark(&mut self.scheduled, (record.due_ms, at), is_in),
            (State::Cancelled | State::Unread, _) | (_, None) => {}
            (State::Blocked, Some(key)) => mark(&mut self.blocked, (key, at), is_in),
            (_, Some(key)) if is_in => _ = self.held_keys.insert((key, at.0), at.1),
            (_, Some(key)) => _ = self.held_keys.remove(&(key, at.0)),
        }
    }

    fn index_run(&mut self, run: &Run, is_in: bool) {
        let (id, offsets, sign) = (run.id, &run.offsets, if is_in { 1 } else { -1 });
        let count = sign * i64::from(offsets.bits.count_ones());
        let add_count = |sum: &mut usize| *sum = sum.saturating_add_signed(count as isize);
        let tally = self.tallies.entry(id).or_default();
        match run.state {
            State::Cancelled | State::Unread => return add_count(&mut self.ahead),
            State::Scheduled => {
                tally.scheduled += count;
                return;
            }
            State::Blocked => tally.blocked += count,
            State::Ready => {
                tally.ready += count;
                tally.ready_bytes += sign * run.size_bytes;
                self.ready.mark((id, run.class), offsets, is_in);
                add_count(&mut self.ready_count);
                if run.class != Class::default() {
                    add_count(&mut self.retries);
                }
                if run.class.is_suspect {
                    add_count(&mut self.suspects);
                }
            }
            State::Leased { lease, until_ms } => {
                tally.leased += count;
                self.leased.mark((lease, id), offsets, is_in);
                self.timers.mark((until_ms, id), offsets, is_in);
            }
            State::Delayed { until_ms } => {
                tally.delayed += count;
                self.timers.mark((until_ms, id), offsets, is_in);
            }
            State::Dead(_) => tally.dead += count,
        }
        self.due.mark(id, offsets, is_in);
    }

    pub(super) fn set_state(&mut self, at: At, state: State) {
        let record = self.take(at);
        self.insert(at, Record { state, ..record });
    }

    /// Leases a ready record, and the ready ones after it in its chunk while `takes` agrees. Counts their attempts.
    pub(super) fn lease(
        &mut self,
        first: At,
        lease: Lease,
        until_ms: i64,
        mut takes: impl FnMut(&Record) -> bool,
    ) {
        let (end, mut runs) = (
            (first.0, chunk_of(first).1 + CHUNK_RECORDS),
            Runs::default(),
        );
        let ready = self
            .records
            .range_mut(first..)
            .take_while(|(at, _)| **at < end)
            .filter(|(_, it)| it.state == State::Ready);
        for (at, record) in ready.take_while(|(at, it)| **at == first || takes(it)) {
            runs.add(*at, record);
            record.state = State::Leased { lease, until_ms };
            record.attempts = record.attempts.saturating_add(1);
        }
        assert!(!runs.0.is_empty(), "the record is ready");
        self.index_runs(&runs, false);
        for mut run in runs.0 {
            run.state = State::Leased { lease, until_ms };
            self.index_run(&run, true);
        }
    }

    /// Adds a record that is due.
    pub(super) fn line_up(&mut self, at: At, record: Record) {
        let mut added = Runs::default();
        self.line_up_with(&mut added, at, record);
        self.index_runs(&added, true);
    }

    /// As [`Queue::line_up`], but the caller MUST pass `added` to [`Queue::index_runs`]. Returns whether the record is ready.
    pub(super) fn line_up_with(&mut self, added: &mut Runs, at: At, mut record: Record) -> bool {
        let holder = record
            .key
            .and_then(|key| self.held_keys.get(&(key, at.0)).copied());
        // The holder is no longer the first of its key, so its row must say that it is ready.
        if let Some(later) = holder.filter(|offset| *offset > at.1) {
            self.changed.insert(chunk_of((at.0, later)));
        }
        record.state = holder.map_or(State::Ready, |_| State::Blocked);
        let is_held = holder.is_some() || self.cooldowns.delay(at.0, &mut record);
        added.add(at, &record);
        self.index_record(at, &record, true);
        let old = self.records.insert(at, record);
        assert!(old.is_none(), "a record is in the queue once");
        !is_held
    }

    /// Removes a record for good. If it held its key, the next one of that key is ready.
    pub(super) fn finish(&mut self, at: At) -> Record {
        let finished = self.take(at);
        self.unblock_next(at, &finished);
        finished
    }

    /// As [`Queue::finish`], but the caller MUST pass `removed` to [`Queue::index_runs`].
    pub(super) fn finish_with(&mut self, removed: &mut Runs, at: At) -> Record {
        let finished = self.records.remove(&at).expect("the caller has found it");
        removed.add(at, &finished);
        self.index_record(at, &finished, false);
        self.unblock_next(at, &finished);
        finished
    }

    fn unblock_next(&mut self, at: At, finished: &Record) {
        self.cooldowns.begin(at.0, finished);
        if let Some(key) = finished.key
            && let Some(&(next_key, next)) = self.blocked.range((key, (at.0, 0))..).next()
            && (next_key, next.0) == (key, at.0)
        {
            self.unblock(key, next, finished.waited_until_ms());
        }
    }

    /// After the rows are loaded: makes the first blocked record of each free key ready.
    pub(super) fn unblock_first(&mut self) {
        for (key, at) in self.blocked.clone() {
            self.unblock(key, at, None);
        }
    }

    /// Does nothing if another record holds the key.
    fn unblock(&mut self, key: u64, at: At, waited_until_ms: Option<i64>) {
        if *self.held_keys.entry((key, at.0)).or_insert(at.1) != at.1 {
            return;
        }
        let record = self.records.get_mut(&at).expect("an index has it");
        // It has waited as long as the one before it.
        if waited_until_ms > record.waited_until_ms() {
            record.past_mut().waited_until_ms = waited_until_ms;
            self.changed.insert(chunk_of(at));
        }
        let mut run = Run::of(at, record);
        record.state = State::Ready;
        if self.cooldowns.delay(at.0, record) {
            self.changed.insert(chunk_of(at));
        }
        let state = record.state.clone();
        self.index_run(&run, false);
        run.state = state;
        self.index_run(&run, true);
        self.blocked.remove(&(key, at));
        self.unblocked.insert(run.chunk());
    }

    pub(super) fn clear(&mut self, id: PartitionId) {
        for at in self.offsets(id, 0..i64::MAX) {
            self.take(at);
        }
        self.tallies.remove(&id);
        self.cooldowns.clear(id);
        self.unread.remove(&id);
    }

    pub(super) fn len(&self) -> usize {
        self.records.len()
    }

    /// Without those that go only when the queue reads on.
    pub(super) fn read_count(&self) -> usize {
        self.records.len() - self.ahead
    }

    /// Has the rows written again whose records have a [`Past`].
    pub(super) fn rewrite_pasts(&mut self) {
        let records = self.records.iter().filter(|(_, it)| it.past.is_some());
        self.changed.extend(records.map(|(at, _)| chunk_of(*at)));
    }

    pub(super) fn state(&self, at: At) -> Option<&State> {
        self.records.get(&at).map(|record| &record.state)
    }

    /// A record that an index names.
    pub(super) fn record(&self, at: At) -> &Record {
        &self.records[&at]
    }

    pub(super) fn range(
        &self,
        id: PartitionId,
        offsets: Range<i64>,
    ) -> impl Iterator<Item = (At, &Record)> {
        let records = self
            .records
            .range((id, offsets.start)..(id, offsets.end.max(offsets.start)));
        records.map(|(at, record)| (*at, record))
    }

    /// As [`Queue::range`], for a caller that changes the records.
    pub(super) fn offsets(&self, id: PartitionId, offsets: Range<i64>) -> Vec<At> {
        self.range(id, offsets).map(|(at, _)| at).collect()
    }

    pub(super) fn tally(&self, id: PartitionId) -> Tally {
        self.tallies.get(&id).copied().unwrap_or_default()
    }

    /// `None` if the partition has no records.
    pub(super) fn summary(&self, id: PartitionId) -> Option<QueueSummary> {
        self.range(id, 0..i64::MAX).next()?;
        // Each write asks, so the search is short. Too low an offset only keeps more of the log.
        let first = (0..)
            .zip(self.range(id, 0..i64::MAX))
            .find(|(passed, (_, it))| it.needs_log() || *passed == SEARCH_RECORDS_MAX);
        let first_offset = first.map(|(_, (at, _))| at.1);
        let due = self.due.iter_from(id, 0).next().filter(|at| at.0 == id);
        Some(QueueSummary {
            first_offset,
            due_records: self.tally(id).due(),
            due_offset: due.map_or(0, |at| at.1),
            due_ms: due.map_or(0, |at| self.records[&at].due_ms),
        })
    }

    pub(super) fn ready_count(&self) -> usize {
        self.ready_count
    }

    pub(super) fn has_ready_suspects(&self) -> bool {
        self.suspects > 0
    }

    /// The offset of the first ready record of each class in a partition.
    pub(super) fn first_ready(&self, id: PartitionId) -> impl Iterator<Item = (Class, i64)> {
        let after = move |class, offset| {
            let ((partition, class), offset) = self.ready.iter_from((id, class), offset).next()?;
            (partition == id).then_some((class, offset))
        };
        std::iter::successors(after(Class::default(), 0), move |(class, _)| {
            // Each lease of a record asks, and mostly there is no other class.
            (self.retries > 0).then(|| after(*class, i64::MAX))?
        })
    }

    /// The partitions after this one that have a ready record.
    pub(super) fn ready_after(&self, id: PartitionId) -> impl Iterator<Item = PartitionId> {
        let next = |id: &PartitionId| {
            let following = PartitionId::new(id.topic.0, id.number.0.checked_add(1)?);
            self.ready
                .iter_from((following, Class::default()), 0)
                .next()
                .map(|((id, _), _)| id)
        };
        std::iter::successors(next(&id), next)
    }

    /// The records that were dead letters, in order of their offsets in that topic.
    pub(super) fn letters(&self) -> impl Iterator<Item = (i64, At)> {
        self.letters.iter().copied()
    }

    /// The records whose lease or delay ends by this time.
    pub(super) fn timers_until(&self, now_ms: i64) -> impl Iterator<Item = (i64, At)> {
        self.timers
            .iter_from((i64::MIN, PartitionId::default()), 0)
            .map(|((until_ms, id), offset)| (until_ms, (id, offset)))
            .take_while(move |it| it.0 <= now_ms)
    }

    pub(super) fn has_leases(&self) -> bool {
        !self.leased.is_empty()
    }

    /// The records of a holder's leases after the lease `after`, in order of lease and offset.
    pub(super) fn held_by(&self, holder: u64, after: u64) -> impl Iterator<Item = At> {
        self.held_chunks(holder, after)
            .flat_map(|(id, offsets)| offsets.map(move |offset| (id, offset)))
    }

    /// As [`Queue::held_by`], with one search for each chunk.
    pub(super) fn held_records(
        &self,
        holder: u64,
        after: u64,
    ) -> impl Iterator<Item = (At, &Record)> {
        self.held_chunks(holder, after)
            .flat_map(move |(id, offsets)| {
                let mut records = self.records.range((id, offsets.base)..);
                offsets.filter_map(move |offset| {
                    let (at, record) = records.find(|(at, _)| at.1 == offset)?;
                    Some((*at, record))
                })
            })
    }

    fn held_chunks(&self, holder: u64, after: u64) -> impl Iterator<Item = (PartitionId, Offsets)> {
        let first = Lease {
            holder,
            id: after.saturating_add(1),
        };
        let later = self.leased.chunks_from((first, PartitionId::default()), 0);
        later.map_while(move |((lease, id), offsets)| {
            (lease.holder == holder).then_some((id, offsets))
        })
    }

    pub(super) fn held_in(&self, lease: Lease, id: PartitionId, offsets: Range<i64>) -> Vec<At> {
        let later = self.leased.iter_from((lease, id), offsets.start);
        let held = later.take_while(|(key, offset)| *key == (lease, id) && *offset < offsets.end);
        held.map(|(_, offset)| (id, offset)).collect()
    }

    pub(super) fn first_timer(&self) -> Option<(i64, At)> {
        self.timers_until(i64::MAX).next()
    }

    pub(super) fn first_scheduled(&self) -> Option<(i64, At)> {
        self.scheduled.first().copied()
    }

    pub(super) fn dead(&self) -> impl Iterator<Item = At> {
        self.dead.iter().copied()
    }

    pub(super) fn dead_in(&self, id: PartitionId, offsets: Range<i64>) -> impl Iterator<Item = At> {
        let end = offsets.end.max(offsets.start);
        self.dead.range((id, offsets.start)..(id, end)).copied()
    }
}

//! The unsettled records of a queue, without their bytes, and indexes by state. Records that are settled are simply absent.
//!
//! ```text
//! scheduled --> blocked --> ready --> leased --> acked
//!                             ^        |  |
//!                             delayed -+  +--> dead --> dead letter written
//! ```
//!
//! From `ready` on, a record holds its key: all others of that key are scheduled or blocked.

use std::{
    collections::{BTreeMap, BTreeSet, HashSet},
    ops::Range,
};

use kelda_proto::{internal::v1::QueueSummary, v1::RedeliveryCause};

use super::{Death, PartitionId};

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
    due: BTreeSet<At>,
    /// By key.
    blocked: BTreeSet<(u64, At)>,
    /// Only looked up, so its order decides nothing.
    held_keys: HashSet<(u64, PartitionId)>,
    ready: BTreeSet<(PartitionId, Class, i64)>,
    /// Number of ready suspects.
    suspects: usize,
    /// Number of ready records outside the default class.
    retries: usize,
    /// Number of those that are cancelled or unread.
    ahead: usize,
    /// Those that were dead letters, by their offset in that topic.
    letters: BTreeSet<(i64, At)>,
    leased: BTreeSet<(Lease, At)>,
    /// Ends of leases and delays.
    timers: BTreeSet<(i64, At)>,
    dead: BTreeSet<At>,
    tallies: BTreeMap<PartitionId, Tally>,
    /// Partitions whose log has records that the queue has not read.
    pub(super) unread: BTreeSet<PartitionId>,
    /// The first offsets of the rows that have changed.
    pub(super) changed: BTreeSet<At>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Record {
    pub(super) state: State,
    /// Hash of its key. Two keys with the same hash are only more ordered than they need to be.
    pub(super) key: Option<u64>,
    pub(super) size_bytes: u32,
    pub(super) attempts: u32,
    /// By the wall clock.
    pub(super) due_ms: i64,
    /// 0: none.
    pub(super) ttl_ms: i64,
    /// Boxed, as most records have none.
    pub(super) past: Option<Box<Past>>,
}

/// What a record that has waited or come back carries along.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Past {
    pub(super) cause: RedeliveryCause,
    /// The holder that failed it last.
    pub(super) failed_by: u64,
    /// Whether it has failed together with others, and so is delivered alone.
    pub(super) is_suspect: bool,
    /// When its last wait ends, by the wall clock.
    pub(super) waited_until_ms: Option<i64>,
    /// Offset of the dead letter that has its bytes.
    pub(super) letter: Option<i64>,
}

/// The ready records of one class may go to the same members.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Class {
    pub(super) is_suspect: bool,
    /// `None` if no delivery has failed.
    pub(super) failed_by: Option<u64>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) enum State {
    #[default]
    Scheduled,
    Blocked,
    Ready,
    Leased {
        lease: Lease,
        until_ms: i64,
    },
    Delayed {
        until_ms: i64,
    },
    Dead(Box<Death>),
    /// Before the queue came to it.
    Cancelled,
    /// It had waited, and a reset has moved the queue back before it. Retention must still spare it.
    Unread,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Lease {
    /// The epoch in which its member joined; 0: it has no member.
    pub(super) holder: u64,
    pub(super) id: u64,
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

impl Record {
    pub(super) fn past(&self) -> Past {
        self.past.as_deref().copied().unwrap_or_default()
    }

    pub(super) fn past_mut(&mut self) -> &mut Past {
        self.past.get_or_insert_default()
    }

    /// When its last wait ends. `None`: the queue has not made it wait.
    pub(super) fn waited_until_ms(&self) -> Option<i64> {
        let scheduled = (self.state == State::Scheduled).then_some(self.due_ms);
        scheduled.or(self.past().waited_until_ms)
    }

    /// Whether it is scheduled, or waits for a retry.
    pub(super) fn is_waiting(&self) -> bool {
        matches!(self.state, State::Scheduled | State::Delayed { .. })
            || (self.state == State::Ready && self.attempts > 0)
    }

    pub(super) fn has_expired(&self, wall_ms: i64) -> bool {
        self.ttl_ms > 0 && self.due_ms.saturating_add(self.ttl_ms) <= wall_ms
    }

    /// Whether its bytes may still be read from its partition.
    pub(super) fn needs_log(&self) -> bool {
        self.state != State::Cancelled && self.past().letter.is_none()
    }

    fn class(&self) -> Class {
        let past = self.past();
        Class {
            is_suspect: past.is_suspect,
            failed_by: (self.attempts > 0).then_some(past.failed_by),
        }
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
        if let Some(letter) = record.past().letter {
            mark(&mut self.letters, (letter, at), is_in);
        }
        let tally = self.tallies.entry(at.0).or_default();
        let one = if is_in { 1 } else { -1 };
        match record.state {
            State::Cancelled | State::Unread => {
                self.ahead = self.ahead.saturating_add_signed(one as isize);
                return;
            }
            State::Scheduled => {
                tally.scheduled += one;
                return mark(&mut self.scheduled, (record.due_ms, at), is_in);
            }
            State::Blocked => tally.blocked += one,
            State::Ready => {
                tally.ready += one;
                tally.ready_bytes += one * i64::from(record.size_bytes);
                let class = record.class();
                mark(&mut self.ready, (at.0, class, at.1), is_in);
                if class != Class::default() {
                    self.retries = self.retries.saturating_add_signed(one as isize);
                }
                if class.is_suspect {
                    self.suspects = self.suspects.saturating_add_signed(one as isize);
                }
            }
            State::Leased { lease, until_ms } => {
                tally.leased += one;
                mark(&mut self.leased, (lease, at), is_in);
                mark(&mut self.timers, (until_ms, at), is_in);
            }
            State::Delayed { until_ms } => {
                tally.delayed += one;
                mark(&mut self.timers, (until_ms, at), is_in);
            }
            State::Dead(_) => {
                tally.dead += one;
                mark(&mut self.dead, at, is_in);
            }
        }
        mark(&mut self.due, at, is_in);
        match record.key {
            Some(key) if record.state == State::Blocked => {
                mark(&mut self.blocked, (key, at), is_in);
            }
            Some(key) if is_in => _ = self.held_keys.insert((key, at.0)),
            Some(key) => _ = self.held_keys.remove(&(key, at.0)),
            None => {}
        }
    }

    pub(super) fn set_state(&mut self, at: At, state: State) {
        let record = self.take(at);
        self.insert(at, Record { state, ..record });
    }

    /// Leases a ready record, and counts the attempt. Every record takes this step, so it spares the indexes that do not change.
    pub(super) fn lease(&mut self, at: At, lease: Lease, until_ms: i64) -> &Record {
        let record = self.records.get_mut(&at).expect("the caller has found it");
        let class = record.class();
        assert!(
            self.ready.remove(&(at.0, class, at.1)),
            "the record is ready"
        );
        self.suspects -= usize::from(class.is_suspect);
        self.retries -= usize::from(class != Class::default());
        let tally = self.tallies.entry(at.0).or_default();
        (tally.ready, tally.leased) = (tally.ready - 1, tally.leased + 1);
        tally.ready_bytes -= i64::from(record.size_bytes);
        self.leased.insert((lease, at));
        self.timers.insert((until_ms, at));
        self.changed.insert(chunk_of(at));
        record.state = State::Leased { lease, until_ms };
        record.attempts = record.attempts.saturating_add(1);
        record
    }

    /// Adds a record that is due.
    pub(super) fn line_up(&mut self, at: At, mut record: Record) {
        let is_held = record
            .key
            .is_some_and(|key| self.held_keys.contains(&(key, at.0)));
        record.state = if is_held {
            State::Blocked
        } else {
            State::Ready
        };
        self.insert(at, record);
    }

    /// Removes a record for good. If it held its key, the next one of that key is ready.
    pub(super) fn finish(&mut self, at: At) -> Record {
        let finished = self.take(at);
        if let Some(key) = finished.key
            && !self.held_keys.contains(&(key, at.0))
            && let Some(&(_, next)) = self
                .blocked
                .range((key, (at.0, 0))..(key, (at.0, i64::MAX)))
                .next()
        {
            let mut record = self.take(next);
            // It has waited as long as the one before it.
            if finished.waited_until_ms() > record.waited_until_ms() {
                record.past_mut().waited_until_ms = finished.waited_until_ms();
            }
            self.line_up(next, record);
        }
        finished
    }

    pub(super) fn clear(&mut self, id: PartitionId) {
        for at in self.offsets(id, 0..i64::MAX) {
            self.take(at);
        }
        self.tallies.remove(&id);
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
        let due = self.due.range((id, 0)..(id, i64::MAX)).next();
        Some(QueueSummary {
            first_offset,
            due_records: self.tally(id).due(),
            due_offset: due.map_or(0, |at| at.1),
            due_ms: due.map_or(0, |at| self.records[at].due_ms),
        })
    }

    pub(super) fn ready_count(&self) -> usize {
        self.ready.len()
    }

    pub(super) fn has_ready_suspects(&self) -> bool {
        self.suspects > 0
    }

    /// The offset of the first ready record of each class in a partition.
    pub(super) fn first_ready(&self, id: PartitionId) -> impl Iterator<Item = (Class, i64)> {
        let after = move |class, offset| {
            let (partition, class, offset) = self.ready.range((id, class, offset)..).next()?;
            (*partition == id).then_some((*class, *offset))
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
                .range((following, Class::default(), 0)..)
                .next()
                .map(|it| it.0)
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
            .iter()
            .copied()
            .take_while(move |it| it.0 <= now_ms)
    }

    pub(super) fn has_leases(&self) -> bool {
        !self.leased.is_empty()
    }

    /// The records of a holder's leases after the lease `after`, in order of lease and offset.
    pub(super) fn held_by(&self, holder: u64, after: u64) -> impl Iterator<Item = At> {
        let first = Lease {
            holder,
            id: after.saturating_add(1),
        };
        let later = self.leased.range((first, At::default())..);
        later.map_while(move |(lease, at)| (lease.holder == holder).then_some(*at))
    }

    pub(super) fn held_in(&self, lease: Lease, id: PartitionId, offsets: Range<i64>) -> Vec<At> {
        let end = offsets.end.max(offsets.start);
        let held = self
            .leased
            .range((lease, (id, offsets.start))..(lease, (id, end)));
        held.map(|(_, at)| *at).collect()
    }

    pub(super) fn first_timer(&self) -> Option<(i64, At)> {
        self.timers.first().copied()
    }

    pub(super) fn first_scheduled(&self) -> Option<(i64, At)> {
        self.scheduled.first().copied()
    }

    pub(super) fn dead(&self) -> impl Iterator<Item = At> {
        self.dead.iter().copied()
    }
}

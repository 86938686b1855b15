//! How records come into a queue: it reads a little ahead of its members, as far as its windows and its budget allow.

use std::{
    collections::BTreeMap,
    ops::{Bound, Range},
};

use kelda_proto::v1::{GroupMode, RecordState, StallReason};

use super::{
    ConsumerGroup, PartitionId, Refusal, STALL_PATIENCE_MS, TAKE_BYTES_MAX, TAKE_RECORDS_MAX,
    queue::{Record, State},
    runs::Runs,
};

/// Ready records of all partitions at which reading pauses.
const READY_MAX: usize = 32_768;
/// Ready records of a partition below which it is read past any number of blocked ones.
const READY_MIN: i64 = 128;

/// What a queue needs to know of a record.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Found {
    /// Hash of its key.
    pub key: Option<u64>,
    /// Its encoded size.
    pub size_bytes: u32,
    /// When it was appended.
    pub append_time_ms: i64,
    /// As in the record.
    pub deliver_at_ms: Option<i64>,
    /// As in the record.
    pub ttl_ms: Option<i64>,
}

impl Found {
    /// Whether its producer has asked for a delay.
    pub(super) fn is_scheduled(&self) -> bool {
        self.deliver_at_ms > Some(self.append_time_ms)
    }

    /// As a scheduled record without a key.
    pub(super) fn record(&self) -> Record {
        Record {
            size_bytes: self.size_bytes,
            due_ms: self
                .append_time_ms
                .max(self.deliver_at_ms.unwrap_or(i64::MIN)),
            ttl_ms: self.ttl_ms.unwrap_or(0),
            ..Record::default()
        }
    }
}

impl ConsumerGroup {
    /// Takes note of the offsets that a partition's log has. Records before them are lost, unless a member has them.
    pub fn observe(&mut self, id: PartitionId, log: Range<i64>) {
        self.lose_before(id, log.start);
        let is_queue = self.is_queue();
        let Some(partition) = self.partitions.get_mut(&id).filter(|_| is_queue) else {
            return;
        };
        if log.end > partition.end {
            partition.end = log.end;
            self.revisions.progress += 1;
        }
        if !self.queue.unread.contains(&id) {
            self.await_read(id);
        }
        self.note_unread(id);
    }

    pub(super) fn note_unread(&mut self, id: PartitionId) {
        let partition = &self.partitions[&id];
        if partition
            .stored
            .offset
            .is_some_and(|next| next < partition.end)
        {
            self.queue.unread.insert(id);
        } else {
            self.queue.unread.remove(&id);
        }
    }

    /// Says why a partition cannot be read, or that it can. A failure that lasts becomes a stall.
    pub fn set_failure(&mut self, id: PartitionId, failure: Option<String>) {
        let failing = self.partitions.get(&id).filter(|it| it.failure.is_some());
        let has_lasted =
            failing.is_some_and(|it| self.now.steady_ms - it.failed_ms >= STALL_PATIENCE_MS);
        let stall = match failure {
            Some(_) if has_lasted => StallReason::Unavailable,
            _ => StallReason::Unspecified,
        };
        self.store_failure(id, failure, stall);
    }

    /// As [`ConsumerGroup::set_failure`], where the filter does not fit the topic.
    pub fn set_misfit(&mut self, id: PartitionId, cause: String) {
        self.store_failure(id, Some(cause), StallReason::Filter);
    }

    /// Marks the failure that was just set as an outage of tiered storage.
    pub fn blame_tier(&mut self, id: PartitionId) {
        if let Some(partition) = self.partitions.get_mut(&id) {
            partition.awaits_tier = true;
        }
    }

    fn store_failure(&mut self, id: PartitionId, failure: Option<String>, stall: StallReason) {
        if let Some(partition) = self.partitions.get_mut(&id)
            && (partition.failure != failure || partition.stall != stall)
        {
            if partition.failure.is_none() || partition.stall == StallReason::Filter {
                partition.failed_ms = self.now.steady_ms;
            }
            (partition.failure, partition.stall) = (failure, stall);
            partition.awaits_tier = false;
            self.revisions.progress += 1;
        }
    }

    /// As [`ConsumerGroup::set_failure`], where none of its records can be read.
    pub fn set_unreachable(&mut self, id: PartitionId, failure: Option<String>) {
        if let Some(partition) = self.partitions.get_mut(&id) {
            partition.is_unreachable = failure.is_some();
        }
        self.set_failure(id, failure);
    }

    /// The partitions to read now, from the one after `last` on, each with its topic and first offset.
    pub fn to_read(&self, last: PartitionId) -> impl Iterator<Item = (PartitionId, &str, i64)> {
        let later = self
            .queue
            .unread
            .range((Bound::Excluded(last), Bound::Unbounded));
        let unread = later.chain(self.queue.unread.range(..=last));
        let mut can_lease = BTreeMap::new();
        let has_enough = self.queue.ready_count() >= READY_MAX;
        let has_budget = !self.is_budget_full();
        unread
            .take_while(move |_| has_budget)
            .filter_map(move |id| {
                let (partition, tally) = (&self.partitions[id], self.queue.tally(*id));
                // The further it reads, the more records are blocked, and each of these costs a step more.
                let has_few =
                    tally.ready < READY_MIN || tally.ready + tally.blocked < TAKE_RECORDS_MAX;
                // Records that a full window holds back, or that other members wait for, must not keep a topic from being read.
                let is_low = has_few
                    && tally.ready_bytes < TAKE_BYTES_MAX
                    && !(has_enough
                        && *can_lease
                            .entry(id.topic)
                            .or_insert_with(|| self.can_lease_of(id.topic)));
                (is_low && !self.is_full(*id) && !self.unpaid.pauses(&partition.topic)).then_some((
                    *id,
                    &*partition.topic,
                    partition.stored.offset?,
                ))
            })
    }

    /// Whether the window of a partition is full.
    pub(super) fn is_full(&self, id: PartitionId) -> bool {
        self.window_left(id) <= 0
    }

    /// How many more due records the window of a partition takes.
    pub fn window_left(&self, id: PartitionId) -> i64 {
        let (tally, window) = (
            self.queue.tally(id),
            i64::from(self.config().window_records()),
        );
        // Users choose a window of 1 to keep a partition in order.
        let delayed = if window == 1 { tally.delayed } else { 0 };
        window - (tally.ready + tally.leased + tally.dead + delayed)
    }

    /// Adds the records from offset `from` on while they fit, if the queue is still there.
    pub fn admit(&mut self, id: PartitionId, from: i64, found: &[Found]) {
        if !self.is_queue()
            || self
                .partitions
                .get(&id)
                .is_none_or(|it| it.stored.offset != Some(from))
        {
            return;
        }
        // Very many that are due at once line up in steps, and later records must not pass them.
        if self
            .queue
            .first_scheduled()
            .is_some_and(|(due_ms, _)| due_ms <= self.now.wall_ms)
        {
            return;
        }
        let is_by_key = self.settings.mode() == GroupMode::QueueByKey;
        let (mut next, mut left, mut added) = (from, self.window_left(id), Runs::default());
        let has_later = self.queue.range(id, from..i64::MAX).next().is_some();
        for found in found {
            if left <= 0 || self.is_budget_full() {
                break;
            }
            let mut record = Record {
                key: found.key.filter(|_| is_by_key),
                ..found.record()
            };
            if has_later && self.queue.state((id, next)) == Some(&State::Unread) {
                record.past = self.queue.take((id, next)).past;
            }
            match has_later.then(|| self.queue.state((id, next))).flatten() {
                Some(State::Cancelled) => self.end((id, next), RecordState::Cancelled),
                // Its dead letter is back in the queue.
                Some(_) => {}
                None if found.deliver_at_ms > Some(self.now.wall_ms) => {
                    self.queue.insert((id, next), record);
                }
                None => {
                    if found.is_scheduled() {
                        record.past_mut().waited_until_ms =
                            record.past().waited_until_ms.max(Some(record.due_ms));
                    }
                    let is_ready = self.queue.line_up_with(&mut added, (id, next), record);
                    // As in `window_left`, for a record that waits for the interval of its key.
                    left -= i64::from(is_ready || self.config().window_records() == 1);
                }
            }
            next += 1;
        }
        self.queue.index_runs(&added, true);
        if next > from {
            self.forget_damage(id, from..next);
            self.position_mut(id).offset = Some(next);
            self.note_unread(id);
        }
    }

    /// Keeps a record with this `deliver_at_ms` from being delivered.
    pub fn cancel(
        &mut self,
        id: PartitionId,
        offset: i64,
        deliver_at_ms: Option<i64>,
    ) -> Result<(), Refusal> {
        self.check_mode(self.is_queue())?;
        let partition = self.partitions.get(&id).ok_or(Refusal::NotRead)?;
        if deliver_at_ms <= Some(self.now.wall_ms) {
            return Err(Refusal::NotScheduled);
        }
        let is_read = Some(offset) < partition.stored.offset;
        match self.queue.state((id, offset)) {
            Some(State::Scheduled) if is_read => self.end((id, offset), RecordState::Cancelled),
            Some(State::Cancelled) => {}
            Some(state) if !matches!(state, State::Scheduled | State::Unread) => {
                return Err(Refusal::NotScheduled);
            }
            None if is_read => {}
            _ if self.is_table_full() => return Err(Refusal::TABLE_FULL),
            state => {
                if state.is_some() {
                    self.queue.finish((id, offset));
                }
                let cancelled = Record {
                    state: State::Cancelled,
                    ..Record::default()
                };
                self.queue.insert((id, offset), cancelled);
                // Its partition may have no row yet.
                self.position_mut(id);
            }
        }
        Ok(())
    }
}

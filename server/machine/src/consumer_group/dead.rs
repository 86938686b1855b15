//! Dead letters: which are still to be written, the breaker, and which were redriven.

use kelda_proto::{
    internal::v1::Redriven,
    v1::{DeadLetterReason, OffsetRange, ThrottleReason},
};

use super::{
    ConsumerGroup, Key, PartitionId, Refusal,
    queue::{At, State},
};

/// The breaker checks so many records, so that their number is a percentage.
const BREAKER_RECORDS: u32 = 100;
/// Separate ranges of redriven dead letters.
pub const REDRIVEN_RANGES_MAX: usize = 50_000;

/// Why a record is given up.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Death {
    /// Reason.
    pub reason: DeadLetterReason,
    /// The member's words.
    pub detail: String,
}

/// A record whose dead letter is to be written.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Dead {
    /// Name of its topic.
    pub topic: String,
    /// Its partition.
    pub partition: PartitionId,
    /// Its offset.
    pub offset: i64,
    /// Its encoded size.
    pub size_bytes: u32,
    /// How many times it was delivered.
    pub attempts: u32,
    /// Since when it was due.
    pub due_ms: i64,
    /// Why.
    pub death: Death,
}

impl From<DeadLetterReason> for Death {
    fn from(reason: DeadLetterReason) -> Self {
        Self {
            reason,
            detail: String::new(),
        }
    }
}

impl Refusal {
    /// More than [`REDRIVEN_RANGES_MAX`].
    pub const TOO_MANY_RANGES: Self = Self::Limit {
        what: "ranges of redriven dead letters",
        limit: REDRIVEN_RANGES_MAX,
    };
}

impl ConsumerGroup {
    pub(super) fn give_up(&mut self, at: At, death: &Death) {
        self.queue
            .set_state(at, State::Dead(Box::new(death.clone())));
        self.count_for_breaker(true);
    }

    pub(super) fn count_for_breaker(&mut self, is_dead: bool) {
        self.deaths = (self.deaths << 1 | u128::from(is_dead)) & ((1 << BREAKER_RECORDS) - 1);
        self.changed.insert(Key::Counters);
        let is_too_many = self.deaths.count_ones() > self.config().breaker_percent().unsigned_abs();
        if is_too_many && self.paused().is_none() {
            self.set_paused(ThrottleReason::Breaker);
        }
    }

    /// Whether dead letters are still to be written.
    pub fn has_dead(&self) -> bool {
        self.queue.dead().next().is_some()
    }

    /// The records whose dead letters are to be written, in order of partition and offset, from the partition after `last` on.
    pub fn dead(&self, last: PartitionId) -> impl Iterator<Item = Dead> {
        let later = self.queue.dead().skip_while(move |at| at.0 <= last);
        let turns = later.chain(self.queue.dead().take_while(move |at| at.0 <= last));
        turns.filter_map(|at| {
            let record = self.queue.record(at);
            let State::Dead(death) = &record.state else {
                return None;
            };
            Some(Dead {
                topic: self.partitions[&at.0].topic.clone(),
                partition: at.0,
                offset: at.1,
                size_bytes: record.size_bytes,
                attempts: record.attempts,
                due_ms: record.due_ms,
                death: Death::clone(death),
            })
        })
    }

    /// The dead letters of these records are committed, or why not.
    pub fn dead_letters_written(&mut self, written: Result<&[Dead], String>) {
        for dead in written.iter().copied().flatten() {
            let at = (dead.partition, dead.offset);
            // A reset may have come in between.
            if matches!(self.queue.state(at), Some(State::Dead(_))) {
                self.queue.finish(at);
                self.counts_mut().dead_letters += 1;
            }
        }
        self.dead_letter_failure = written.err();
        self.revisions.progress += 1;
    }

    /// Adds to the dead letters that are redriven, and returns all of that dead-letter topic. Those of an older one are forgotten.
    pub fn add_redriven(&mut self, added: &Redriven) -> Result<Redriven, Refusal> {
        self.check_mode(self.is_queue())?;
        let mut all = added.clone();
        if added.topic_id == self.redriven.topic_id {
            all.ranges.extend(&self.redriven.ranges);
        }
        join_ranges(&mut all.ranges);
        if all.ranges.len() > REDRIVEN_RANGES_MAX {
            return Err(Refusal::TOO_MANY_RANGES);
        }
        if !all.ranges.is_empty() && all.topic_id >= self.redriven.topic_id && all != self.redriven
        {
            self.redriven = all.clone();
            self.changed.insert(Key::Redriven);
        }
        Ok(all)
    }
}

/// Sorts ranges, and joins those that touch.
pub fn join_ranges(ranges: &mut Vec<OffsetRange>) {
    ranges.retain(|range| range.start_offset < range.end_offset);
    ranges.sort_by_key(|range| range.start_offset);
    ranges.dedup_by(|next, last| {
        let touches = next.start_offset <= last.end_offset;
        if touches {
            last.end_offset = last.end_offset.max(next.end_offset);
        }
        touches
    });
}

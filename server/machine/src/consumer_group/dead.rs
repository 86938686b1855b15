//! Dead letters: which are still to be written, and the breaker.

use kelda_proto::v1::{DeadLetterReason, RecordState, ThrottleReason};

use super::{
    ConsumerGroup, DETAIL_BYTES_MAX, Key, PartitionId,
    queue::{At, Record, State},
};

/// The breaker checks so many records, so that their number is a percentage.
const BREAKER_RECORDS: u32 = 100;
/// Dead records of a partition that keep their detail while they wait for their dead letters.
const DETAILS_MAX: i64 = 10_000;

/// Why a record is given up.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Death {
    /// Reason.
    pub reason: DeadLetterReason,
    /// The member's words, or why the filter failed.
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
    /// If it was a dead letter before: where that is, which has its bytes.
    pub letter: Option<(PartitionId, i64)>,
}

impl From<DeadLetterReason> for Death {
    fn from(reason: DeadLetterReason) -> Self {
        Self {
            reason,
            detail: String::new(),
        }
    }
}

impl ConsumerGroup {
    /// With as much of the detail as there is room for.
    pub(super) fn death(&self, id: PartitionId, reason: DeadLetterReason, detail: &str) -> Death {
        let is_kept = !self.is_budget_full() && self.queue.tally(id).dead < DETAILS_MAX;
        let fits = |(start, c): &(usize, char)| is_kept && start + c.len_utf8() <= DETAIL_BYTES_MAX;
        let kept = detail.char_indices().take_while(fits);
        Death {
            reason,
            detail: kept.map(|(_, c)| c).collect(),
        }
    }

    /// Gives up a record that may not be the one that holds its key. The breaker does not count it, since no member has failed.
    pub(super) fn withdraw(&mut self, at: At, death: Death) {
        // Without its detail, which may quote the filter.
        self.note_cause(death.reason, "");
        let record = Record {
            state: State::Dead(Box::new(death)),
            key: None,
            ..self.queue.finish(at)
        };
        self.queue.insert(at, record);
    }

    pub(super) fn give_up(&mut self, at: At, death: &Death) {
        self.note_failure(death);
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
        turns
            .filter(|at| !self.transactions.pins_dead(*at))
            .filter_map(|at| {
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
                    letter: record.past().letter.map(|it| (self.letter_partition(), it)),
                })
            })
    }

    /// The dead letters of these records are committed, or why not.
    pub fn dead_letters_written(&mut self, written: Result<&[Dead], String>) {
        for dead in written.iter().copied().flatten() {
            self.end_dead((dead.partition, dead.offset), dead.letter.map(|it| it.1));
        }
        self.dead_letter_failure = written.err();
        self.are_dead_letters_refused = false;
        self.revisions.progress += 1;
    }

    /// False if a reset has come since this death, or a retry and another death.
    pub(super) fn awaits_letter(&self, at: At, earlier_letter: Option<i64>) -> bool {
        matches!(self.queue.state(at), Some(State::Dead(_)))
            && self.queue.record(at).past().letter == earlier_letter
    }

    pub(super) fn end_dead(&mut self, at: At, earlier_letter: Option<i64>) {
        if self.awaits_letter(at, earlier_letter) {
            self.end(at, RecordState::DeadLetter);
            self.counts_mut().dead_letters += 1;
        }
    }

    /// Dead letters cannot be written until somebody acts, for this reason.
    pub fn dead_letters_refused(&mut self, cause: String) {
        self.dead_letters_written(Err(cause));
        self.are_dead_letters_refused = true;
    }
}

//! Recognises the retries of a connection's producers.
//!
//! A partition cannot tell a producer that it has forgotten from a new one whose first batch is delayed. It must accept any sequence
//! of the former, and none but 0 of the latter. So it asks both to retry: clients do that from their oldest unacknowledged batch on,
//! and that batch can overtake no other.

use std::{
    collections::HashMap,
    hash::BuildHasher as _,
    sync::Mutex,
    time::{Duration, Instant},
};

use kelda_broker::RecordSession;
use kelda_kafka::ErrorCode;
use kelda_types::lock::Locked as _;

/// A producer whose failure is not remembered only needs more retries.
const FAILING_MAX: usize = 3072;
/// A full table is cleared at most so often, since its producers may have given up.
const CLEAR_INTERVAL: Duration = Duration::from_secs(10);

/// See the module.
#[derive(Default)]
pub(crate) struct State(Mutex<Failing>);

#[derive(Default)]
struct Failing {
    /// The sequence that came last, for each producer and partition that owes a retry. Keys are hashes, so names take no memory.
    sequences: HashMap<u64, u32>,
    cleared: Option<Instant>,
}

/// One arrival of a batch.
pub(super) struct Attempt {
    key: u64,
    pub(super) session: Option<RecordSession>,
}

impl State {
    /// Call it in the order in which the batches have come.
    pub(super) fn begin(
        &self,
        topic: &str,
        partition: i32,
        mut session: Option<RecordSession>,
    ) -> Attempt {
        let failing = &mut self.0.locked().sequences;
        let producer = session.map(|it| (it.producer_id, it.epoch));
        let key = failing.hasher().hash_one((topic, partition, producer));
        if let Some((session, last)) = session.as_mut().zip(failing.get_mut(&key)) {
            session.is_oldest = !session.is_after(*last);
            *last = session.sequence;
        }
        Attempt { key, session }
    }

    /// Whether the producer was asked to retry a batch of this partition, and has stored none since.
    pub(super) fn is_failing(&self, attempt: &Attempt) -> bool {
        self.0.locked().sequences.contains_key(&attempt.key)
    }

    /// Notes the code that a batch has got.
    pub(super) fn end(&self, attempt: &Attempt, code: ErrorCode) {
        let mut failing = self.0.locked();
        if code == ErrorCode::NONE {
            failing.sequences.remove(&attempt.key);
        } else if is_retried(code) && failing.make_room() {
            let sequence = attempt.session.map_or(0, |it| it.sequence);
            failing.sequences.entry(attempt.key).or_insert(sequence);
        }
    }
}

impl Failing {
    fn make_room(&mut self) -> bool {
        let is_due = |cleared: Instant| cleared.elapsed() >= CLEAR_INTERVAL;
        if self.sequences.len() >= FAILING_MAX && self.cleared.is_none_or(is_due) {
            self.sequences.clear();
            self.cleared = Some(Instant::now());
        }
        self.sequences.len() < FAILING_MAX
    }
}

fn is_retried(code: ErrorCode) -> bool {
    matches!(
        code,
        ErrorCode::NOT_ENOUGH_REPLICAS
            | ErrorCode::NOT_LEADER_OR_FOLLOWER
            | ErrorCode::REQUEST_TIMED_OUT
            | ErrorCode::KAFKA_STORAGE_ERROR
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Whether a partition that does not know the producer accepts the batch.
    fn send(state: &State, partition: i32, sequence: u32) -> bool {
        let session = RecordSession {
            producer_id: 1,
            epoch: 0,
            sequence,
            is_oldest: false,
        };
        let attempt = state.begin("orders", partition, Some(session));
        let is_oldest = attempt.session.unwrap().is_oldest;
        state.end(
            &attempt,
            if is_oldest {
                ErrorCode::NONE
            } else {
                ErrorCode::NOT_ENOUGH_REPLICAS
            },
        );
        is_oldest
    }

    #[test]
    fn the_wrap_of_sequences_is_no_retry() {
        let (state, last) = (State::default(), i32::MAX.cast_unsigned());
        let accepted = [last, 1, 3, last].map(|it| send(&state, 0, it));
        assert_eq!(accepted, [false, false, false, true]);
    }

    #[test]
    fn more_partitions_than_are_remembered_all_go_on() {
        let (state, mut left) = (State::default(), Vec::from_iter(0..10_000));
        for _ in 0..6 {
            left.retain(|partition| !send(&state, *partition, 7));
            assert!(state.0.locked().sequences.len() <= FAILING_MAX);
        }
        assert_eq!(left.len(), 0);
    }
}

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
use tokio_util::sync::{CancellationToken, DropGuard};

/// A producer whose failure is not remembered only needs more retries.
const FAILING_MAX: usize = 3072;
/// A full table is cleared at most so often, since its producers may have given up.
const CLEAR_INTERVAL: Duration = Duration::from_secs(10);

/// See the module.
#[derive(Default)]
pub(crate) struct State {
    failing: Mutex<Failing>,
    /// Cancelled once the newest request has chosen its codes.
    newest: Mutex<Option<CancellationToken>>,
}

#[derive(Default)]
struct Failing {
    /// For each producer and partition that owes a retry. Keys are hashes, so names take no memory.
    sequences: HashMap<u64, Owed>,
    cleared: Option<Instant>,
}

struct Owed {
    /// The sequence at which the next retry should begin.
    first: u32,
    /// The sequence that came last.
    last: u32,
}

/// One arrival of a batch.
pub(super) struct Attempt {
    key: u64,
    pub(super) session: Option<RecordSession>,
}

impl State {
    /// Waits until the request before this call has dropped its guard. A batch's code depends on those of earlier batches.
    pub(super) fn turn(&self) -> impl Future<Output = DropGuard> + use<> {
        let own = CancellationToken::new();
        let earlier = self.newest.locked().replace(own.clone());
        let guard = own.drop_guard();
        async move {
            if let Some(earlier) = earlier {
                earlier.cancelled().await;
            }
            guard
        }
    }

    /// Call it in the order in which the batches have come.
    pub(super) fn begin(
        &self,
        topic: &str,
        partition: i32,
        mut session: Option<RecordSession>,
    ) -> Attempt {
        let failing = &mut self.failing.locked().sequences;
        let producer = session.map(|it| (it.producer_id, it.epoch));
        let key = failing.hasher().hash_one((topic, partition, producer));
        if let Some((session, owed)) = session.as_mut().zip(failing.get_mut(&key)) {
            if !session.is_after(owed.last) {
                // If a retry begins late, its first batch may have been refused before it got here. The next retry shows that.
                session.is_oldest = !session.is_after(owed.first);
                owed.first = session.sequence;
            }
            owed.last = session.sequence;
        }
        Attempt { key, session }
    }

    /// Whether the producer was asked to retry a batch of this partition, and has stored neither it nor a later one.
    pub(super) fn is_failing(&self, attempt: &Attempt) -> bool {
        self.failing.locked().sequences.contains_key(&attempt.key)
    }

    /// Notes the code that a batch has got.
    pub(super) fn end(&self, attempt: &Attempt, code: ErrorCode) {
        let mut failing = self.failing.locked();
        // A refusal is quicker than a commit, so an earlier batch may end later.
        let is_earlier = |owed: &Owed| {
            let precedes =
                |it: RecordSession| it.sequence != owed.first && !it.is_after(owed.first);
            attempt.session.is_some_and(precedes)
        };
        if code == ErrorCode::NONE {
            if !failing.sequences.get(&attempt.key).is_some_and(is_earlier) {
                failing.sequences.remove(&attempt.key);
            }
        } else if is_retried(code) && failing.make_room() {
            let sequence = attempt.session.map_or(0, |it| it.sequence);
            let owed = failing.sequences.entry(attempt.key).or_insert(Owed {
                first: sequence,
                last: sequence,
            });
            if is_earlier(owed) {
                owed.first = sequence;
            }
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
    use futures::FutureExt as _;

    use super::*;

    #[test]
    fn requests_choose_their_codes_in_order() {
        let state = State::default();
        let (first, mut second) = (state.turn(), Box::pin(state.turn()));
        let first = first.now_or_never().unwrap();
        assert!((&mut second).now_or_never().is_none());
        drop(first);
        assert!(second.now_or_never().is_some());
    }

    fn begin(state: &State, partition: i32, sequence: u32) -> Attempt {
        let session = RecordSession {
            producer_id: 1,
            epoch: 0,
            sequence,
            is_oldest: false,
        };
        state.begin("orders", partition, Some(session))
    }

    /// Whether a partition that does not know the producer accepts the batch.
    fn send(state: &State, partition: i32, sequence: u32) -> bool {
        let attempt = begin(state, partition, sequence);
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
    fn the_late_ack_of_an_earlier_batch_leaves_a_retry_owed() {
        let state = State::default();
        let [stored, refused, next] = [0, 1, 2].map(|it| begin(&state, 0, it));
        state.end(&refused, ErrorCode::NOT_ENOUGH_REPLICAS);
        state.end(&stored, ErrorCode::NONE);
        assert!(state.is_failing(&next));
        assert!(send(&state, 0, 1));
        assert!(!state.is_failing(&next));
    }

    #[test]
    fn a_retry_that_lacks_its_first_batch_must_come_again() {
        let state = State::default();
        let accepted = [1, 2, 3, 2, 3, 2].map(|it| send(&state, 0, it));
        assert_eq!(accepted, [false, false, false, false, false, true]);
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
            assert!(state.failing.locked().sequences.len() <= FAILING_MAX);
        }
        assert_eq!(left.len(), 0);
    }
}

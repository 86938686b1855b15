//! What becomes of the batches of a request: each gets its response, or is tried again.

use std::collections::{HashSet, VecDeque};

use kelda_consensus::ProposeError;
use kelda_machine::partition::Rejection;
use kelda_proto::{
    internal::v1::{ForwardResponse, forward_response::outcome::Outcome},
    v1::{self, ErrorReason},
};
use kelda_types::{NodeId, Offset};

use crate::{
    Error,
    log::pending::{Failure, Pending, Placed},
    peer::{is_passing, not_leader},
};

pub(super) fn is_locked(outcome: Option<&Outcome>) -> bool {
    let Some(Outcome::Error(status)) = outcome else {
        return false;
    };
    Error::from_peer(status).reason() == ErrorReason::TransactionConflict
}

/// Nobody knows what became of batches whose answer was lost. A session or an idempotency key makes a repeat harmless;
/// otherwise it is the client's to decide.
pub(super) fn give_up_unknown_ones(batches: &mut VecDeque<Pending>) {
    let (kept, gone): (Vec<_>, Vec<_>) = batches.drain(..).partition(Pending::may_repeat);
    let failure = Failure::Propose(ProposeError::Indefinite);
    gone.into_iter().for_each(|it| it.fail(failure.clone()));
    batches.extend(kept);
}

/// What becomes of a batch that was sent.
pub(super) enum Verdict {
    /// It is answered.
    Done(Result<Placed, Failure>),
    /// It was not taken, for this reason, and may be tried again.
    Again(Box<Error>),
}

/// Answers what has an outcome. Batches that the node did not take because it does not lead stay, in order; then the
/// leader that it names, if any, is returned. A request that `is_behind` others may have overtaken them.
pub(super) fn settle(
    batches: &mut VecDeque<Pending>,
    response: ForwardResponse,
    is_behind: bool,
) -> Option<Option<NodeId>> {
    let mut leader = None;
    let sessions = batches
        .iter()
        .filter(|_| is_behind)
        .flat_map(|it| &it.session);
    let mut again: HashSet<_> = sessions.map(|it| it.id.clone()).collect();
    let mut outcomes = response.outcomes.into_iter();
    let mut judged = Vec::with_capacity(batches.len());
    for pending in batches.drain(..) {
        let session = pending.session.as_ref().map(|it| it.id.clone());
        let outcome = outcomes.next().and_then(|it| it.outcome);
        let was_locked = is_locked(outcome.as_ref());
        let verdict = judge(outcome, &pending, &again);
        if let Verdict::Again(error) = &verdict {
            leader = not_leader(error).or(leader);
            again.extend(session);
        }
        judged.push((pending, verdict, was_locked));
    }
    // Sequences keep the order of a session. Without one, a batch that was refused must not end up behind a later one:
    // unless all of those were refused too, it is the client's to decide whether it is still wanted.
    let mut overtaken = false;
    for (pending, verdict, was_locked) in judged.into_iter().rev() {
        let in_order = pending.session.is_some();
        match verdict {
            Verdict::Again(_) if in_order || !overtaken => batches.push_front(pending),
            Verdict::Again(error) => pending.fail(Failure::Broker(error)),
            Verdict::Done(result) => {
                overtaken |= !in_order && !was_locked;
                pending.respond(result);
            }
        }
    }
    leader
}

/// `again` are the sessions whose earlier batches may still come.
pub(super) fn judge(
    outcome: Option<Outcome>,
    pending: &Pending,
    again: &HashSet<String>,
) -> Verdict {
    let session = pending.session.as_ref().map(|it| &it.id);
    let unknown = Verdict::Done(Err(Failure::Propose(ProposeError::Indefinite)));
    match outcome {
        Some(Outcome::Produced(produced)) => match produced.partitions.first() {
            Some(ack) => Verdict::Done(Ok(placed(ack))),
            None => unknown,
        },
        Some(Outcome::OtherPartitionCount(partition_count)) => {
            let rejection = Rejection::OtherPartitionCount { partition_count };
            Verdict::Done(Err(Failure::Rejected(rejection)))
        }
        Some(Outcome::ClaimsDiverted(_)) => {
            Verdict::Done(Err(Failure::Rejected(Rejection::ClaimsDiverted)))
        }
        Some(Outcome::StaleSchema(_)) => {
            Verdict::Done(Err(Failure::Rejected(Rejection::StaleSchema)))
        }
        Some(Outcome::Error(status)) => {
            let error = Box::new(Error::from_peer(&status));
            // What is missing may be in front of it.
            let gap = error.reason() == ErrorReason::SequenceOutOfOrder;
            let goes_along = gap && session.is_some_and(|id| again.contains(id));
            let repeats = pending.may_repeat() && is_passing(&error);
            let waits = pending.is_acked && error.reason() == ErrorReason::TransactionConflict;
            if not_leader(&error).is_some() || goes_along || repeats || waits {
                Verdict::Again(error)
            } else {
                Verdict::Done(Err(Failure::Broker(error)))
            }
        }
        None => unknown,
    }
}

fn placed(ack: &v1::PartitionAck) -> Placed {
    Placed {
        base_offset: Offset(u64::try_from(ack.base_offset.unwrap_or_default()).unwrap_or_default()),
        append_time_ms: ack.append_time_ms.unwrap_or_default(),
        duplicate: ack.duplicate,
    }
}

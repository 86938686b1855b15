//! What becomes of a request's batches when the node that was asked takes some of them and not others.

use std::{collections::HashSet, sync::Arc, time::Duration};

use kelda_admission::reply::Reply;
use kelda_machine::partition::Rejection;
use kelda_proto::{
    batch::Summary,
    internal::v1::{SessionStamp, forward_response, forward_response::outcome::Outcome},
    v1::{self, ErrorReason},
};
use tokio::sync::{Semaphore, oneshot};

use super::{
    verdict::{Verdict, judge},
    *,
};
use crate::log::pending::{Checked, Origin, ResponseReceiver};

fn pending(session: Option<SessionStamp>) -> (Pending, ResponseReceiver) {
    let (sender, response) = oneshot::channel();
    let permits = Arc::new(Semaphore::new(1));
    let pending = Pending {
        trace: Default::default(),
        batch: Checked {
            compression: v1::Compression::None,
            crc32c: 0,
            records: bytes::Bytes::new(),
            summary: Summary {
                record_count: 1,
                max_timestamp_ms: None,
                timestamp_missing: true,
                largest_record_bytes: 0,
                queue_times: Default::default(),
            },
        },
        session,
        expected_offset: None,
        idempotency: None,
        key_condition: None,
        transaction: None,
        schema_revision: 0,
        response: sender,
        permit: Arc::new(permits.try_acquire_owned().expect("there is room")),
        deadline: Instant::now() + Duration::from_secs(60),
        origin: Origin::Node,
        is_acked: false,
    };
    (pending, response)
}

fn key() -> Key {
    Key {
        topic: "t".to_owned(),
        topic_id: kelda_types::TopicId(1),
        number: PartitionNumber(0),
    }
}

fn stamp(id: &str, sequence: i64) -> Option<SessionStamp> {
    Some(SessionStamp {
        owner: 0,
        records: None,
        id: id.to_owned(),
        epoch: 0,
        sequence,
    })
}

fn produced(base_offset: i64) -> Outcome {
    Outcome::Produced(v1::ProduceResponse {
        partitions: vec![v1::PartitionAck {
            base_offset: Some(base_offset),
            record_count: 1,
            ..v1::PartitionAck::default()
        }],
        ..v1::ProduceResponse::default()
    })
}

fn refused(reason: ErrorReason) -> Outcome {
    Outcome::Error(Reply::new(reason, "no").into_item())
}

/// Settles batches of these sessions with these outcomes. Returns which of them are to be tried again, in order, and
/// the answers of all.
fn settled(
    sessions: Vec<Option<SessionStamp>>,
    outcomes: Vec<Outcome>,
) -> (Vec<usize>, Vec<ResponseReceiver>) {
    let (mut batches, responses): (VecDeque<_>, Vec<_>) = sessions.into_iter().map(pending).unzip();
    // Told apart by their deadlines.
    let first = batches[0].deadline;
    let after = |index: usize| first + Duration::from_secs(index as u64);
    for (index, pending) in batches.iter_mut().enumerate() {
        pending.deadline = after(index);
    }
    let outcomes = outcomes.into_iter().map(Some);
    let outcomes = outcomes.map(|outcome| forward_response::Outcome { outcome });
    let response = ForwardResponse {
        outcomes: outcomes.collect(),
    };
    settle(&mut batches, response, false);
    let index = |pending: &Pending| (0..).find(|index| after(*index) == pending.deadline);
    let again = batches.iter().filter_map(index).collect();
    (again, responses)
}

fn offset_of(response: &mut ResponseReceiver) -> Option<u64> {
    let placed = response.try_recv().ok()?.ok()?;
    Some(placed.base_offset.0)
}

fn reason_of(response: &mut ResponseReceiver) -> Option<ErrorReason> {
    match response.try_recv().ok()?.err()? {
        Failure::Broker(error) => match *error {
            Error::Remote(remote) => Some(remote.reason()),
            _ => None,
        },
        _ => None,
    }
}

#[test]
fn a_batch_that_an_older_schema_has_passed_goes_back_to_its_client() {
    let (again, mut responses) = settled(vec![stamp("a", 0)], vec![Outcome::StaleSchema(true)]);
    assert!(again.is_empty());
    let stale = Failure::Rejected(Rejection::StaleSchema);
    assert_eq!(responses[0].try_recv(), Ok(Err(stale)));
}

#[test]
fn what_the_node_does_not_lead_is_tried_again_in_order() {
    let refusal = || refused(ErrorReason::NotLeader);
    let outcomes = vec![produced(7), refusal(), refusal()];
    let (again, mut responses) = settled(vec![None, None, None], outcomes);
    assert_eq!(again, [1, 2]);
    assert_eq!(offset_of(&mut responses[0]), Some(7));
}

#[test]
fn a_refused_batch_is_not_sent_again_behind_one_that_was_taken() {
    let refusal = || refused(ErrorReason::NotLeader);
    let outcomes = vec![refusal(), produced(7), refusal()];
    let (again, mut responses) = settled(vec![None, None, None], outcomes);
    assert_eq!(again, [2]);
    assert_eq!(reason_of(&mut responses[0]), Some(ErrorReason::NotLeader));
    assert_eq!(offset_of(&mut responses[1]), Some(7));
}

#[test]
fn a_refused_batch_is_not_sent_again_behind_one_that_may_have_been_taken() {
    let outcomes = vec![
        refused(ErrorReason::NotLeader),
        refused(ErrorReason::NoLeader),
    ];
    let (again, mut responses) = settled(vec![None, None], outcomes);
    assert!(again.is_empty(), "{again:?}");
    assert_eq!(reason_of(&mut responses[0]), Some(ErrorReason::NotLeader));
    assert_eq!(reason_of(&mut responses[1]), Some(ErrorReason::NoLeader));
}

#[test]
fn batches_of_sessions_and_those_without_do_not_stand_in_each_others_way() {
    let refusal = || refused(ErrorReason::NotLeader);
    let outcomes = vec![refusal(), refusal(), produced(7), produced(8)];
    let sessions = vec![stamp("a", 0), None, stamp("b", 0), None];
    let (again, mut responses) = settled(sessions, outcomes);
    assert_eq!(again, [0], "its sequence keeps its place");
    assert_eq!(reason_of(&mut responses[1]), Some(ErrorReason::NotLeader));
}

#[test]
fn what_its_session_refuses_behind_a_batch_that_is_tried_again_is_tried_again_too() {
    let gap = || refused(ErrorReason::SequenceOutOfOrder);
    let outcomes = vec![refused(ErrorReason::NotLeader), gap(), gap()];
    let sessions = vec![stamp("a", 0), stamp("a", 1), stamp("b", 1)];
    let (again, mut responses) = settled(sessions, outcomes);
    assert_eq!(again, [0, 1]);
    let gap = Some(ErrorReason::SequenceOutOfOrder);
    assert_eq!(reason_of(&mut responses[2]), gap, "of another session");
}

#[test]
fn without_a_session_nothing_is_repeated_whose_answer_was_lost() {
    let (with, _answer) = pending(stamp("a", 0));
    let (without, mut response) = pending(None);
    let mut batches = VecDeque::from([without, with]);
    give_up_unknown_ones(&mut batches);
    assert!(batches.len() == 1 && batches[0].session.is_some());
    let failure = response
        .try_recv()
        .expect("answered")
        .expect_err("not known");
    assert_eq!(failure, Failure::Propose(ProposeError::Indefinite));
}

#[test]
fn a_batch_with_an_idempotency_key_is_sent_again_when_its_outcome_is_unknown() {
    let (mut with_key, _response) = pending(None);
    with_key.idempotency = Some(Default::default());
    let verdict = judge(
        Some(refused(ErrorReason::NoLeader)),
        &with_key,
        &HashSet::new(),
    );
    assert!(matches!(verdict, Verdict::Again(_)));
    let mut batches = VecDeque::from([pending(None).0, with_key]);
    give_up_unknown_ones(&mut batches);
    assert!(batches.iter().map(|it| it.idempotency.is_some()).eq([true]));
}

#[test]
fn only_acked_batches_outlast_a_lock_at_the_leader() {
    let late = |is_acked| Pending {
        is_acked,
        deadline: Instant::now(),
        ..pending(None).0
    };
    let key = key();
    let (forwarding, mut sent) = (
        Forwarding::default(),
        VecDeque::from([true, false].map(late)),
    );
    forwarding
        .write()
        .insert(key.clone(), Queue::from_iter([true, false].map(late)));
    let outcome = Some(refused(ErrorReason::TransactionConflict));
    let response = ForwardResponse {
        outcomes: vec![forward_response::Outcome { outcome }; 2],
    };
    forwarding.note_lock(&key, &mut sent, &response);
    settle(&mut sent, response, false);
    give_up_late_ones(&mut sent);
    for left in [sent, forwarding.take(&key).expect("one is left")] {
        assert!(left.iter().map(|it| it.is_acked).eq([true]));
    }
}

#[test]
fn a_gap_is_final_only_in_a_request_that_cannot_have_overtaken_another() {
    for is_behind in [false, true] {
        let mut batches = VecDeque::from([pending(stamp("a", 1)).0]);
        let outcome = Some(refused(ErrorReason::SequenceOutOfOrder));
        let outcomes = vec![forward_response::Outcome { outcome }];
        settle(&mut batches, ForwardResponse { outcomes }, is_behind);
        assert_eq!(batches.len(), usize::from(is_behind));
    }
}

#[test]
fn only_a_few_batches_with_sequences_follow_a_request_under_way() {
    let following = |sessions: Vec<Option<SessionStamp>>| {
        let (forwarding, key) = (Forwarding::default(), key());
        let batches = sessions.into_iter().map(|it| pending(it).0);
        forwarding.write().insert(key.clone(), batches.collect());
        let taken = forwarding.take_light(&key).now_or_never();
        taken.map(|it| it.map_or(0, |it| it.len()))
    };
    let of_kafka = stamp("a", 0).map(|it| SessionStamp {
        records: Some(Default::default()),
        ..it
    });
    assert_eq!(following(vec![]), None);
    assert_eq!(following(vec![stamp("a", 0), stamp("b", 0)]), Some(2));
    assert_eq!(following(vec![stamp("a", 0), None]), Some(0));
    assert_eq!(following(vec![of_kafka]), Some(0));
    assert_eq!(following(vec![stamp("a", 0); LOADED_BATCHES]), Some(0));
}

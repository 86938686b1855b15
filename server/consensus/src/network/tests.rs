//! The pipeline, with a follower whose answers the test gives.

use std::{
    pin::pin,
    sync::{Mutex, atomic::Ordering},
};

use futures::{FutureExt as _, StreamExt as _, future::BoxFuture, stream};
use kelda_types::lock::Locked as _;
use openraft::{EntryPayload, vote::leader_id_adv::CommittedLeaderId};
use tokio::sync::oneshot;

use super::{
    pipeline::{Answer, Link, outcomes},
    *,
};
use crate::{Command, RaftEntry};

#[derive(Default)]
struct Follower {
    /// Index of the leader's last entry.
    last: u64,
    asked: Mutex<Vec<Option<oneshot::Sender<Answer>>>>,
    lanes: Mutex<Vec<Lane>>,
    in_flight: LaneBytes,
}

impl Follower {
    fn of(last: u64) -> Self {
        Self {
            last,
            ..Self::default()
        }
    }

    fn asked(&self) -> usize {
        self.asked.locked().len()
    }

    fn answer(&self, number: usize, answer: wire::Appended) {
        let asked = self.asked.locked()[number].take().expect("once");
        assert!(asked.send(Ok(answer)).is_ok(), "it is awaited");
    }
}

impl Link for Follower {
    fn send(&self, _: &Append, lane: Lane) -> BoxFuture<'_, Answer> {
        self.lanes.locked().push(lane);
        let (sender, answer) = oneshot::channel();
        self.asked.locked().push(Some(sender));
        async { answer.await.expect("it is answered") }.boxed()
    }

    async fn has_more(&self, sent: Option<LogId>) {
        if sent >= Some(id(self.last)) {
            std::future::pending::<()>().await;
        }
    }

    fn in_flight(&self) -> &LaneBytes {
        &self.in_flight
    }
}

fn id(index: u64) -> LogId {
    let (term, node_id) = (1, NodeId(1));
    LogId::new(CommittedLeaderId { term, node_id }, index)
}

fn conflict(index: u64) -> wire::Appended {
    Err(AppendError::Conflict {
        log_id: id(index),
        hint: None,
    })
}

fn heartbeat(previous: u64) -> Append {
    Append {
        vote: Vote::new_committed(1, NodeId(1)),
        prev_log_id: Some(id(previous)),
        entries: Vec::new(),
        leader_commit: None,
    }
}

fn append_of(index: u64, bytes: usize) -> Append {
    let command = Command {
        header: vec![0; bytes].into(),
        parts: Vec::new(),
        trace: Default::default(),
    };
    let entry = RaftEntry {
        log_id: id(index),
        payload: EntryPayload::Normal(command),
    };
    Append {
        entries: vec![entry],
        ..heartbeat(index - 1)
    }
}

fn appends(last: u64) -> impl Stream<Item = Append> + Unpin {
    stream::iter((1..=last).map(|index| append_of(index, 1)))
}

/// What the pipeline gives without waiting.
fn ready<T>(outcomes: &mut (impl Stream<Item = T> + Unpin)) -> Vec<T> {
    std::iter::from_fn(|| outcomes.next().now_or_never().flatten()).collect()
}

#[test]
fn sixteen_appends_go_without_an_answer_and_their_outcomes_keep_the_order() {
    let follower = Follower::of(20);
    let mut outcomes = pin!(outcomes(&follower, appends(20)));
    assert!(ready(&mut outcomes).is_empty());
    assert_eq!(follower.asked(), 16);
    follower.answer(1, Ok(Some(id(2))));
    assert!(ready(&mut outcomes).is_empty(), "the first has no answer");
    follower.answer(0, Ok(Some(id(1))));
    let stored = [1, 2].map(|index| Ok(Ok(Some(id(index)))));
    assert_eq!(ready(&mut outcomes), stored);
    assert_eq!(follower.asked(), 18);
}

#[test]
fn a_node_with_many_bytes_on_their_way_gets_one_append_of_each_group() {
    let follower = Follower::of(9);
    {
        let large = || stream::iter((1..=9).map(|index| append_of(index, 4 << 20)));
        let mut first = pin!(outcomes(&follower, large()));
        let mut second = pin!(outcomes(&follower, large()));
        ready(&mut first);
        assert_eq!(follower.asked(), 4);
        ready(&mut second);
        assert_eq!(follower.asked(), 5);
        ready(&mut pin!(outcomes(&follower, appends(9))));
        assert_eq!(
            follower.lanes.locked()[5..],
            [Lane::Append; 9],
            "small ones have their own room"
        );
    }
    assert_eq!(
        follower.in_flight.of(Lane::Large).load(Ordering::Relaxed),
        0
    );
}

#[test]
fn a_group_changes_its_lane_only_when_it_has_nothing_on_the_way() {
    let follower = Follower::of(4);
    let (more, appends) = futures::channel::mpsc::unbounded();
    let mut outcomes = pin!(outcomes(&follower, appends));
    let mut lanes_after = |new: &[(u64, usize)], answered: &[u64]| {
        for index in answered {
            follower.answer(*index as usize - 1, Ok(Some(id(*index))));
        }
        for (index, bytes) in new {
            more.unbounded_send(append_of(*index, *bytes))
                .expect("it is read");
        }
        ready(&mut outcomes);
        std::mem::take(&mut *follower.lanes.locked())
    };
    assert_eq!(
        lanes_after(&[(1, 1), (2, 1 << 20), (3, 1)], &[]),
        [Lane::Append]
    );
    assert_eq!(lanes_after(&[], &[1]), [Lane::Large; 2]);
    assert_eq!(lanes_after(&[(4, 1)], &[2]), []);
    assert_eq!(lanes_after(&[], &[3]), [Lane::Append]);
}

#[test]
fn a_replica_that_is_far_behind_gets_one_append_at_a_time() {
    let follower = Follower::of(5000);
    let late = appends(5).map(|append| Append {
        leader_commit: Some(id(5000)),
        ..append
    });
    ready(&mut pin!(outcomes(&follower, late)));
    assert_eq!(follower.asked(), 1);
}

#[test]
fn only_an_append_that_went_alone_can_conflict() {
    let follower = Follower::of(3);
    let mut overtaken = pin!(outcomes(&follower, appends(3)));
    ready(&mut overtaken);
    follower.answer(0, Ok(Some(id(1))));
    follower.answer(1, conflict(1));
    follower.answer(2, Ok(Some(id(3))));
    let found = ready(&mut overtaken);
    assert!(matches!(found[..], [Ok(Ok(_)), Err(_)]), "{found:?}");

    let mut alone = pin!(outcomes(&follower, appends(3)));
    ready(&mut alone);
    follower.answer(3, conflict(0));
    follower.answer(4, Ok(Some(id(2))));
    let found = ready(&mut alone);
    assert!(matches!(found[..], [Ok(Err(_))]), "{found:?}");
}

#[test]
fn nothing_counts_after_an_append_that_is_stored_in_part() {
    let follower = Follower::of(2);
    let mut outcomes = pin!(outcomes(&follower, appends(2)));
    ready(&mut outcomes);
    follower.answer(0, Ok(Some(id(0))));
    follower.answer(1, Ok(Some(id(2))));
    assert_eq!(ready(&mut outcomes), [Ok(Ok(Some(id(0))))]);
}

#[test]
fn an_append_without_entries_is_not_taken_before_all_earlier_ones_are_answered() {
    let follower = Follower::of(1);
    let input = || appends(1).chain(stream::iter([heartbeat(1)]));
    let mut waiting = pin!(outcomes(&follower, input()));
    assert!(ready(&mut waiting).is_empty());
    assert_eq!(follower.asked(), 1);
    follower.answer(0, Ok(Some(id(1))));
    assert_eq!(ready(&mut waiting).len(), 1);
    assert_eq!(follower.asked(), 2);

    // The log has grown, and openraft has not noticed yet.
    let follower = Follower::of(2);
    let found = ready(&mut pin!(outcomes(&follower, input())));
    assert!(matches!(found[..], [Err(_)]), "{found:?}");
}

#[test]
fn a_read_that_has_begun_ends_although_the_room_is_gone() {
    let (follower, (read, reading)) = (Follower::of(3), oneshot::channel());
    let slow = stream::once(reading.map(|_| append_of(3, 1)));
    let mut outcomes = pin!(outcomes(&follower, appends(2).chain(slow)));
    ready(&mut outcomes);
    follower
        .in_flight
        .of(Lane::Append)
        .store(1 << 30, Ordering::Relaxed);
    follower.answer(0, Ok(Some(id(1))));
    assert_eq!((ready(&mut outcomes).len(), follower.asked()), (1, 2));
    read.send(()).expect("it is awaited");
    ready(&mut outcomes);
    assert_eq!(follower.asked(), 3);
}

//! Calls to a queue that are polled by hand, to stop them at a chosen point.

use std::time::Duration;

use futures::{FutureExt as _, poll};
use kelda_consensus::Groups;
use kelda_machine::consumer_group::{Found, PartitionId};
use kelda_proto::{
    internal::v1::{GroupSubmit, GroupTake, GroupTerms, MemberStream, StoredMember},
    v1::{self, subscribe_request::Message},
};
use kelda_types::RaftGroupId;
use tokio::{task::yield_now, time::timeout};

use super::{calls::ConsumerGroupCall as _, *};
use crate::{
    consumer_groups::wire::Header,
    testing::{TOPIC, broker_with_partitions, found_catalog, raft_groups_with_gate},
};

/// Shorter than a lease.
const WAIT: Duration = Duration::from_secs(20);

/// A queue with one record, and what keeps it running.
async fn queue() -> (Arc<Running>, impl Sized) {
    queue_in(&raft_groups_with_gate().0).await
}

async fn queue_in(raft_groups: &Groups) -> (Arc<Running>, impl Sized + use<>) {
    let (broker, mut tasks) = broker_with_partitions(1).await;
    // They would delete a table that the catalog lacks.
    tasks.shutdown().await;
    let context = Arc::clone(&broker.consumer_groups().coordinators);
    found_catalog(raft_groups).await;
    let table = raft_groups
        .open_table(RaftGroupId(99), &[NodeId(1)])
        .await
        .expect("a new table opens");
    let (stop, stopped) = watch::channel(Stopped::No);
    let mut coordinator = Coordinator::start(table, NodeId(1), &Handle::current(), stopped);
    let leads = timeout(WAIT, coordinator.tenure.wait_for(Option::is_some))
        .await
        .is_ok();
    assert!(leads);
    let tenure = coordinator.tenure().await.expect("it leads");
    let running = tenure.run(&context, "queue", true).expect("it may run");
    let terms = GroupTerms {
        topics: Some(v1::GroupTopics {
            names: vec![TOPIC.to_owned()],
            prefix: String::new(),
        }),
        ..GroupTerms::default()
    };
    running
        .when_loaded(|| running.open(&terms, v1::GroupMode::Queue, None).boxed())
        .await
        .expect("created");
    add_record(&running, 0);
    (running, (broker, stop, raft_groups.clone()))
}

fn add_record(running: &Running, offset: i64) {
    let id = PartitionId::new(1, 0);
    running.change(|state, _| {
        state.group.observe(id, 0..offset + 1);
        state.group.admit(id, offset, &[Found::default()]);
    });
}

fn one_record() -> GroupTake {
    GroupTake {
        terms: None,
        credit: Some(v1::Credit {
            records: 1,
            bytes: 1,
        }),
        last_lease_id: u64::MAX,
        ahead_topic: String::new(),
    }
}

/// The call of a member that asks again after each delivery.
fn two_after(last_lease_id: u64) -> GroupTake {
    GroupTake {
        terms: None,
        credit: Some(v1::Credit {
            records: 2,
            bytes: 100,
        }),
        last_lease_id,
        ahead_topic: TOPIC.to_owned(),
    }
}

async fn join(running: &Running) -> MemberStream {
    let stream = MemberStream {
        member_id: "a".to_owned(),
        session: 1,
        stream: 1,
    };
    let stored = StoredMember {
        stream: Some(stream.clone()),
        session_timeout_ms: 3_600_000,
        ..StoredMember::default()
    };
    running
        .call(|group, _| group.join(stored, false))
        .await
        .unwrap();
    stream
}

fn ack(lease_id: u64) -> GroupSubmit {
    let settlement = v1::Settlement {
        topic: TOPIC.to_owned(),
        lease_id,
        action: v1::SettleAction::Ack.into(),
        ..Default::default()
    };
    let message = Some(Message::Settle(v1::SubscribeSettle {
        correlation_id: 0,
        settlements: vec![settlement],
    }));
    GroupSubmit {
        requests: vec![v1::SubscribeRequest { message }],
        ..GroupSubmit::default()
    }
}

#[tokio::test]
async fn a_receive_that_is_cancelled_during_or_after_the_write_of_its_lease_costs_no_attempt() {
    let ((running, _alive), take) = (queue().await, one_record());
    for is_committed in [false, true] {
        let mut taking = running.take(None, None, &take, WAIT).boxed();
        assert!(poll!(&mut taking).is_pending());
        let leased = async {
            while !running.change(|state, _| state.takers.is_empty()) {
                yield_now().await;
            }
        };
        timeout(WAIT, leased).await.unwrap();
        if is_committed {
            running.commit().await;
        }
    }
    let taken = running.take(None, None, &take, WAIT).await.unwrap();
    assert_eq!(taken.leases[0].attempts, [1]);
}

#[tokio::test]
async fn with_a_commit_blocked_the_next_lease_is_proposed_and_none_is_delivered() {
    let (raft_groups, commits) = raft_groups_with_gate();
    let ((running, _alive), take) = (queue_in(&raft_groups).await, one_record());
    running.commit().await;
    let (blocked, mut takes) = (commits.lock().await, Vec::new());
    let before = running.with_state(|state, _| state.writes);
    for offset in 1..=2 {
        let mut taking = running.take(None, None, &take, WAIT).boxed();
        assert!(poll!(&mut taking).is_pending());
        let proposed = async {
            while running.change(|state, _| state.writes) < before + offset {
                yield_now().await;
            }
        };
        timeout(WAIT, proposed)
            .await
            .expect("it does not wait for the commit");
        add_record(&running, offset.cast_signed());
        takes.push(taking);
    }
    for taking in &mut takes {
        assert!(poll!(taking).is_pending());
    }
    drop(blocked);
    for (taking, offset) in takes.into_iter().zip(0..) {
        assert_eq!(taking.await.unwrap().leases[0].offsets, [offset]);
    }
}

#[tokio::test]
async fn a_member_that_asks_again_gets_leases_ahead_within_its_credit_and_after_their_commit() {
    let (raft_groups, commits) = raft_groups_with_gate();
    let (running, _alive) = queue_in(&raft_groups).await;
    let stream = join(&running).await;
    let last_lease_id = || running.change(|state, _| state.group.last_lease_id());
    let base = last_lease_id();
    let (first, second) = (two_after(base), two_after(base + 1));
    let blocked = commits.lock().await;
    // Busy tasks keep it from running on by itself.
    tokio::time::pause();
    let mut taking = running.take(Some(&stream), None, &first, WAIT).boxed();
    assert!(poll!(&mut taking).is_pending());
    while last_lease_id() == base {
        yield_now().await;
    }
    add_record(&running, 1);
    add_record(&running, 2);
    for _ in 0..100 {
        yield_now().await;
    }
    assert_eq!(last_lease_id(), base + 2);
    tokio::time::resume();
    let mut taking_again = running.take(Some(&stream), None, &second, WAIT).boxed();
    for _ in 0..100 {
        assert!(poll!(&mut taking_again).is_pending());
        yield_now().await;
    }
    drop(blocked);
    assert_eq!(taking.await.unwrap().leases[0].offsets, [0]);
    let leases = taking_again.await.unwrap().leases;
    assert!(leases.iter().map(|it| &it.offsets).eq([&[1]]));
}

#[tokio::test]
async fn a_lease_ahead_goes_back_without_an_attempt_unless_its_call_comes() {
    for comes in [false, true] {
        let (raft_groups, commits) = raft_groups_with_gate();
        let (running, _alive) = queue_in(&raft_groups).await;
        let stream = join(&running).await;
        let last_lease_id = || running.change(|state, _| state.group.last_lease_id());
        let (base, blocked) = (last_lease_id(), commits.lock().await);
        let (first, second) = (two_after(base), two_after(base + 1));
        tokio::time::pause();
        let mut taking = running.take(Some(&stream), None, &first, WAIT).boxed();
        assert!(poll!(&mut taking).is_pending());
        while last_lease_id() == base {
            yield_now().await;
        }
        add_record(&running, 1);
        while last_lease_id() == base + 1 {
            yield_now().await;
        }
        let mut taking_again = running.take(Some(&stream), None, &second, WAIT).boxed();
        if comes {
            assert!(poll!(&mut taking_again).is_pending());
            while !running.change(|state, _| state.takers.is_empty()) {
                yield_now().await;
            }
        }
        tokio::time::advance(Duration::from_secs(2)).await;
        tokio::time::resume();
        drop(blocked);
        taking.await.unwrap();
        let other = one_record();
        let wait = if comes { Duration::ZERO } else { WAIT };
        let taken = running.take(None, None, &other, wait).await.unwrap();
        let found = taken
            .leases
            .iter()
            .map(|it| (it.offsets[0], it.attempts[0]));
        assert!(found.eq((!comes).then_some((1, 1))), "{taken:?}");
    }
}

#[tokio::test]
async fn the_last_ack_of_a_waiting_member_shares_the_next_write_or_gets_its_own() {
    let ((running, _alive), take) = (queue().await, one_record());
    let stream = join(&running).await;
    let member = Some(&stream);
    let header = Header {
        member,
        ..Header::default()
    };
    let mut taken = running.take(member, None, &take, WAIT).await.unwrap();
    for has_next in [true, false] {
        let before = running.with_state(|state, _| state.writes);
        let submit = ack(taken.leases[0].id);
        let mut taking = running.take(member, None, &take, WAIT).boxed();
        let mut acking = submit.apply(&running, header).boxed();
        assert!(poll!(&mut taking).is_pending());
        assert!(poll!(&mut acking).is_pending());
        assert!(running.with_state(|state, _| state.awaited <= before));
        if has_next {
            add_record(&running, 1);
            taken = taking.await.unwrap();
        }
        assert_eq!(acking.await.unwrap().outcomes[0].accepted_count, 1);
        assert_eq!(running.with_state(|state, _| state.writes), before + 1);
    }
}

#[tokio::test]
async fn a_refusal_of_dead_letters_is_forgotten_once_none_waits() {
    let (running, _alive) = queue().await;
    running.change(|state, _| state.dead_letters_refused_from = Some(Instant::now()));
    let forgotten = async {
        while running.with_state(|state, _| state.dead_letters_refused_from.is_some()) {
            yield_now().await;
        }
    };
    timeout(WAIT, forgotten).await.unwrap();
}

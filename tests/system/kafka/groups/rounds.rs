//! Joining, rebalancing and leaving.

use std::{
    net::SocketAddr,
    time::{Duration, Instant},
};

use bytes::Bytes;
use kelda_kafka::{ErrorCode, messages::*};
use support::{
    kafka::{self, Kafka},
    wait::soon,
};

use super::member::*;

/// The index of the coordinator's address.
async fn coordinator(kafka: &mut Kafka, addresses: &[SocketAddr]) -> usize {
    let find = FindCoordinatorRequest {
        key: GROUP.to_owned(),
        key_type: 0,
    };
    let port = kafka.call(find).await.port;
    addresses
        .iter()
        .position(|it| i32::from(it.port()) == port)
        .unwrap()
}

/// The second member joins, and gets partition 1 from the leader, which commits offset 7 on the way.
async fn rebalance(leader: &mut Member, second: &mut Member) {
    let (led, joined) = tokio::join!(
        async {
            leader.await_rebalance().await;
            assert_eq!(leader.commit(7).await, OK);
            leader.join().await
        },
        second.join()
    );
    assert_eq!((led.members.len(), joined.members.len()), (2, 0));
    assert_eq!((joined.generation_id, &joined.leader), (2, &led.member_id));
    assert_eq!(leader.commit(8).await, ErrorCode::REBALANCE_IN_PROGRESS);
    let plan = [(joined.member_id.as_str(), assignment(&[1]))];
    let synced = tokio::join!(second.sync(&[]), leader.sync(&plan));
    assert_eq!(synced, (assignment(&[1]), Bytes::new()));
}

#[tokio::test]
async fn members_rebalance_when_one_joins_or_leaves() {
    let (node, mut first) = start().await;
    assert_eq!(first.describe().await.group_state, "Dead");
    assert_eq!(first.heartbeat().await, ErrorCode::UNKNOWN_MEMBER_ID);
    first.lead().await;
    let mut second = Member::of(&node).await;
    rebalance(&mut first, &mut second).await;
    first.generation_id -= 1;
    assert_eq!(first.commit(9).await, ErrorCode::ILLEGAL_GENERATION);
    first.leave().await;
    second.await_rebalance().await;
    second.lead().await;
    assert_eq!(second.committed().await, Ok(7));

    let described = first.describe().await;
    assert_eq!(
        [described.group_state, described.protocol_data],
        ["Stable", "range"]
    );
    assert_eq!(described.members[0].member_assignment, assignment(&[0]));
    assert_eq!(first.delete_group().await, ErrorCode::NON_EMPTY_GROUP);
    second.leave().await;
    assert_eq!(first.delete_group().await, OK);
    assert_eq!(first.committed().await, Ok(-1));
}

#[tokio::test]
async fn a_round_goes_on_without_a_member_that_does_not_join() {
    let (node, mut silent) = start().await;
    let mut other = Member::of(&node).await;
    (
        silent.join.rebalance_timeout_ms,
        other.join.rebalance_timeout_ms,
    ) = (200, 200);
    assert_eq!(silent.join().await.error_code, OK);
    assert_eq!(other.join().await.members.len(), 1);
    assert_eq!(silent.heartbeat().await, ErrorCode::UNKNOWN_MEMBER_ID);
}

#[tokio::test]
async fn a_static_member_with_an_opaque_protocol_gets_its_assignment_back() {
    let (node, mut old) = start().await;
    old.join.group_instance_id = Some("worker".to_owned());
    old.join.protocol_type = "connect".to_owned();
    let mut new = Member::of(&node).await;
    new.join = old.join.clone();
    let id = old.join().await.member_id;
    old.sync(&[(&id, "tasks".into())]).await;
    assert_eq!(new.join().await.generation_id, old.generation_id);
    assert_eq!(new.sync(&[]).await, "tasks");
    assert_eq!(old.heartbeat().await, ErrorCode::FENCED_INSTANCE_ID);
    assert_eq!(old.delete_offset().await, ErrorCode::NON_EMPTY_GROUP);
}

#[tokio::test]
async fn a_refused_join_does_not_disturb_the_members() {
    let (_node, mut member) = start().await;
    let good = member.join.clone();
    member.lead().await;
    let inconsistent = ErrorCode::INCONSISTENT_GROUP_PROTOCOL;
    let cases: [(fn(&mut JoinGroupRequest), _); 8] = [
        (|it| it.group_id.push(' '), ErrorCode::INVALID_GROUP_ID),
        (
            |it| it.session_timeout_ms = 1,
            ErrorCode::INVALID_SESSION_TIMEOUT,
        ),
        (|it| it.member_id.push('x'), ErrorCode::UNKNOWN_MEMBER_ID),
        (|it| it.protocol_type.push('x'), inconsistent),
        (|it| it.protocols[0].name.push('x'), inconsistent),
        (|it| it.protocols.clear(), inconsistent),
        (
            |it| it.protocols.resize(17, Default::default()),
            ErrorCode::INVALID_REQUEST,
        ),
        (
            |it| it.group_instance_id = Some("\n".to_owned()),
            ErrorCode::INVALID_REQUEST,
        ),
    ];
    for (spoil, code) in cases {
        let mut join = good.clone();
        spoil(&mut join);
        assert_eq!(member.kafka.call(join).await.error_code, code);
    }
    assert_eq!(member.heartbeat().await, OK);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_new_coordinator_keeps_the_generation_and_the_offsets() {
    let mut cluster = kafka::cluster(3, &[]).await;
    cluster.create_topic(TOPIC, 2, 3).await;
    let addresses = kafka::addresses(&cluster);
    let mut first = Member::new(Kafka::connect(addresses[0]).await);
    let mut second = Member::new(Kafka::connect(addresses[1]).await);
    first.lead().await;
    rebalance(&mut first, &mut second).await;
    let mut listed = Vec::new();
    for address in &addresses {
        let mut kafka = Kafka::connect(*address).await;
        listed.extend(kafka.call(ListGroupsRequest::default()).await.groups);
    }
    assert_eq!(listed.len(), 1, "{listed:?}");

    let at = coordinator(&mut first.kafka, &addresses).await;
    cluster.nodes()[at].kill();
    second.kafka = Kafka::connect(addresses[(at + 1) % 3]).await;
    let fetching = async {
        loop {
            match second.committed().await {
                Err(ErrorCode::NOT_COORDINATOR) => {}
                fetched => break fetched,
            }
        }
    };
    assert_eq!(soon("another node coordinates", fetching).await, Ok(7));
    assert_eq!(second.heartbeat().await, OK);
    assert_eq!(second.sync(&[]).await, assignment(&[1]));

    cluster.nodes()[(at + 2) % 3].kill();
    assert!(matches!(
        second.committed().await,
        Ok(7) | Err(ErrorCode::NOT_COORDINATOR)
    ));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_join_that_was_given_up_at_a_frozen_node_fences_nobody() {
    let mut cluster = kafka::cluster(3, &[]).await;
    cluster.create_topic(TOPIC, 1, 3).await;
    let addresses = kafka::addresses(&cluster);
    let mut member = Member::new(Kafka::connect(addresses[0]).await);
    member.join.group_instance_id = Some("worker".to_owned());
    let first_join = member.join.clone();
    member.lead().await;
    let at = coordinator(&mut member.kafka, &addresses).await;
    let gateway = (at + 1) % 3;
    member.kafka = Kafka::connect(addresses[gateway]).await;
    assert_eq!(member.heartbeat().await, OK);

    cluster.nodes()[at].pause();
    member.kafka.send(first_join).await;
    // During these round trips, the gateway forwards the join. Once it is frozen, it cannot cancel that call.
    let mut other = Kafka::connect(addresses[gateway]).await;
    for _ in 0..20 {
        other.call(ApiVersionsRequest::default()).await;
    }
    cluster.nodes()[gateway].pause();
    member.kafka = Kafka::connect(addresses[at]).await;
    cluster.nodes()[at].resume();
    for offset in 1..4 {
        let committing = async {
            loop {
                match member.commit(offset).await {
                    ErrorCode::NOT_COORDINATOR => {}
                    code => break code,
                }
            }
        };
        assert_eq!(soon("a coordinator responds", committing).await, OK);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn sessions_count_from_the_takeover_and_not_from_the_first_call() {
    const SESSION: Duration = Duration::from_secs(6);
    let mut cluster = kafka::cluster(1, &[]).await;
    cluster.create_topic(TOPIC, 1, 1).await;
    let mut old = Member::new(Kafka::connect(kafka::addresses(&cluster)[0]).await);
    old.join.session_timeout_ms = SESSION.as_millis().try_into().unwrap();
    old.lead().await;
    cluster.nodes()[0].kill();
    cluster.nodes()[0].start();
    cluster.ready().await;
    // Any question would load the consumer group.
    tokio::time::sleep(SESSION).await;
    let mut new = Member::new(Kafka::connect(kafka::addresses(&cluster)[0]).await);
    let started = Instant::now();
    new.lead().await;
    assert!(started.elapsed() < SESSION.mul_f32(0.9));
}

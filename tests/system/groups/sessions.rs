//! Proof of life: heartbeats, resumed streams, silent and stalled members.

use std::time::{Duration, Instant};

use futures::future::{LocalBoxFuture, join_all};
use kelda_proto::v1::{
    self, ErrorReason,
    GroupMode::{Log, Queue},
    MemberState,
    SettleAction::Ack,
    subscribe_request::Message,
    subscribe_response::Event,
};
use prost::Message as _;
use tokio::net::TcpStream;
use tonic::transport::Channel;

use super::{
    calls::*,
    member::{HOUR_MS, Member, hello},
};
use support::{cluster::Proxy, connect, wait::soon};

#[tokio::test]
async fn a_resumed_owner_keeps_its_epoch_and_starts_at_its_commit() {
    let (node, group) = start(1, 5).await;
    let mut first = Member::join(&node.channel, hello(Log)).await;
    let partition = first.owns(1).await.remove(0);
    let _rival = Member::join(&node.channel, hello(Log)).await;
    first.take(4).await;
    first.commit(vec![owned(&partition, 2)]).await;
    let mut second = Member::join(&node.channel, first.resuming()).await;
    assert_reason(&first.error().await, ErrorReason::SessionEnded);
    assert!(second.welcome.resumed);
    assert_eq!(second.welcome.member_id, first.welcome.member_id);
    assert_eq!(
        second.assign().await.partitions,
        [v1::AssignedPartition {
            offset: Some(2),
            ..partition
        }]
    );
    assert_eq!(offsets(&second.take(3).await), [2, 3, 4]);
    assert_eq!(group.describe().await.members.len(), 2);
    second.leave().await;
    assert!(
        !Member::join(&node.channel, second.resuming())
            .await
            .welcome
            .resumed
    );
}

#[tokio::test]
async fn a_broken_connection_keeps_the_leases_and_those_that_did_not_arrive_are_sent_again() {
    let (node, group) = start(1, 3).await;
    group.create(Queue, patient()).await;
    let proxy = Proxy::start(node.node.address()).await;
    let channel = connect(proxy.address()).await;
    let mut first = Member::join(&channel, hello(Queue)).await;
    let (arrived, lost) = (first.take_one().await, first.take_one().await);
    assert!(arrived.lease_id < lost.lease_id);
    proxy.reset();
    let away = group
        .until("it is away", |it| {
            it.members[0].state() == MemberState::Disconnected
        })
        .await;
    assert_eq!(away.members[0].leased_records, 2);
    let resuming = v1::SubscribeHello {
        last_lease_id: arrived.lease_id,
        config: Some(v1::QueueConfig {
            attempts_max: Some(9),
            ..patient()
        }),
        ..first.resuming()
    };
    let mut second = Member::join(&node.channel, resuming).await;
    assert_eq!(second.welcome.config, first.welcome.config);
    let again = second.take(2).await;
    assert_eq!(deliveries(&again), [(1, 1), (2, 1)]);
    assert_eq!(again[0].lease_id, lost.lease_id);
    assert_eq!(second.settle(all(&[arrived, lost], Ack)).await, taken(2));
}

/// A client that has heard nothing cancels its call before it resumes; so does a proxy whose client is lost.
#[tokio::test]
async fn a_member_whose_call_is_cancelled_has_not_left() {
    let (node, group) = start(1, 0).await;
    let socket = TcpStream::connect(node.node.address()).await.unwrap();
    let (mut calls, connection) = h2::client::handshake(socket).await.unwrap();
    tokio::spawn(connection);
    let first = v1::SubscribeRequest {
        message: Some(Message::Hello(hello(Log))),
    }
    .encode_to_vec();
    let framed = [&[0][..], &(first.len() as u32).to_be_bytes(), &first].concat();
    // The broker may notice either side of the stream first.
    for _ in 0..10 {
        let request = http::Request::post("http://localhost/kelda.v1.ConsumeService/Subscribe")
            .header("content-type", "application/grpc")
            .body(());
        calls = calls.ready().await.unwrap();
        let (response, mut body) = calls.send_request(request.unwrap(), false).unwrap();
        body.send_data(framed.clone().into(), false).unwrap();
        let mut response = soon("a response", response).await.unwrap().into_body();
        soon("the welcome", response.data()).await.unwrap().unwrap();
        body.send_reset(h2::Reason::CANCEL);
    }
    let away = group.until("all are away", |it| {
        it.members
            .iter()
            .all(|it| it.state() == MemberState::Disconnected)
    });
    assert_eq!(away.await.members.len(), 10);
}

#[tokio::test]
async fn a_member_that_leaves_releases_its_leases_at_once() {
    let (node, group) = start(1, 2).await;
    group
        .create(
            Queue,
            v1::QueueConfig {
                retry_delay_ms: Some(HOUR_MS),
                ..patient()
            },
        )
        .await;
    let mut member = Member::join(&node.channel, hello(Queue)).await;
    member.take(2).await;
    member.leave().await;
    assert_eq!(group.describe().await.members, []);
    assert_eq!(deliveries(&group.take(2).await), [(0, 1), (1, 1)]);
}

/// These wait for seconds and compute nothing, so they share a test.
#[tokio::test]
async fn silence_and_stalls_end_a_stream_and_heartbeats_keep_it() {
    let (node, _) = start(1, 5).await;
    node.create_topic("wide", 101).await;
    let channel = &node.channel;
    join_all::<[LocalBoxFuture<'_, ()>; 10]>([
        Box::pin(a_heartbeat_has_the_hundred_partitions_with_most_lag(
            channel,
        )),
        Box::pin(a_stream_without_a_hello_ends(channel)),
        Box::pin(a_silent_stream_ends_and_its_session_goes_on(channel)),
        Box::pin(a_silent_owner_loses_its_partition(channel)),
        Box::pin(the_leases_of_a_lost_member_count_as_failed(channel)),
        Box::pin(a_stalled_member_is_named_and_then_removed(channel, Log)),
        Box::pin(a_stalled_member_is_named_and_then_removed(channel, Queue)),
        Box::pin(an_idle_member_stays(channel)),
        Box::pin(heartbeats_tell_position_lag_and_lease(channel, Log)),
        Box::pin(heartbeats_tell_position_lag_and_lease(channel, Queue)),
    ])
    .await;
}

fn of_group(name: &str, mode: v1::GroupMode) -> v1::SubscribeHello {
    v1::SubscribeHello {
        group: name.to_owned(),
        config: (mode != Log).then(patient),
        ..hello(mode)
    }
}

async fn a_heartbeat_has_the_hundred_partitions_with_most_lag(channel: &Channel) {
    produce(channel, "wide", 100, numbered(1)).await;
    for mode in [Log, Queue] {
        let hello = v1::SubscribeHello {
            topics: named(&["wide"]),
            ..of_group(&format!("wide-{mode:?}"), mode)
        };
        let has_lag = |it: &v1::GroupPosition| (it.partition, it.lag_records) == (100, 1);
        let pick = |event: &Event| {
            matches!(event, Event::Heartbeat(it) if it.positions.len() == 100 && it.positions.iter().any(has_lag)).then_some(())
        };
        Member::join(channel, hello)
            .await
            .until("such a heartbeat", pick)
            .await;
    }
}

async fn a_stream_without_a_hello_ends(channel: &Channel) {
    let started = Instant::now();
    assert_fails(
        Member::open(channel, None).await.map(drop),
        ErrorReason::InvalidField,
    );
    assert!(started.elapsed() >= Duration::from_secs(9));
}

async fn a_silent_stream_ends_and_its_session_goes_on(channel: &Channel) {
    let (started, mut hello) = (Instant::now(), of_group("silent", Log));
    let mut member = Member::join(channel, hello.clone()).await;
    member.fall_silent();
    let partitions = member.owns(1).await;
    assert_reason(&member.error().await, ErrorReason::SessionEnded);
    assert_eq!(member.welcome.silence_ms_max, 9000);
    // With time to spare for a loaded machine.
    assert!((9..18).contains(&started.elapsed().as_secs()));
    hello.resume_token = member.welcome.resume_token;
    let mut member = Member::join(channel, hello).await;
    assert!(member.welcome.resumed);
    assert_eq!(member.owns(1).await, partitions);
}

async fn a_silent_owner_loses_its_partition(channel: &Channel) {
    let started = Instant::now();
    let mut hello = v1::SubscribeHello {
        session_timeout_ms: 5000,
        ..of_group("lost-owner", Log)
    };
    let mut member = Member::join(channel, hello.clone()).await;
    let partition = member.owns(1).await.remove(0);
    member.fall_silent();
    let mut heir = Member::join(channel, of_group("lost-owner", Log)).await;
    heir.owns(1).await;
    assert!(started.elapsed() >= Duration::from_millis(4990));
    assert_reason(&member.error().await, ErrorReason::SessionEnded);
    hello.resume_token = member.welcome.resume_token;
    let mut member = Member::join(channel, hello).await;
    assert!(!member.welcome.resumed);
    assert_outcome(
        &member.commit(vec![owned(&partition, 1)]).await,
        0,
        &[0],
        ErrorReason::StaleEpoch,
    );
}

async fn the_leases_of_a_lost_member_count_as_failed(channel: &Channel) {
    let hello = v1::SubscribeHello {
        session_timeout_ms: 5000,
        ..of_group("lost-worker", Queue)
    };
    let mut member = Member::join(channel, hello).await;
    member.take(5).await;
    member.fall_silent();
    let group = Group::new(channel, "lost-worker");
    assert_eq!(deliveries(&group.take(1).await), [(0, 2)]);
    assert_eq!(group.describe().await.members, []);
}

async fn a_stalled_member_is_named_and_then_removed(channel: &Channel, mode: v1::GroupMode) {
    let group = Group::new(channel, &format!("stalled-{mode:?}"));
    let hello = v1::SubscribeHello {
        processing_timeout_ms: 6000,
        ..of_group(&group.name, mode)
    };
    let started = Instant::now();
    let mut member = Member::join(channel, hello).await;
    group
        .until("it is stalled", |it| {
            it.members[0].state() == MemberState::Stalled
        })
        .await;
    assert!(started.elapsed() >= Duration::from_secs(3));
    let started = Instant::now();
    let messages = member.take(1).await;
    // A member is not stalled while it holds a lease.
    if mode == Queue {
        member.settle(all(&messages, Ack)).await;
    }
    group
        .until("it is active again", |it| {
            it.members[0].state() == MemberState::Active
        })
        .await;
    assert_reason(&member.error().await, ErrorReason::SessionEnded);
    assert!(started.elapsed() >= Duration::from_secs(6));
    group
        .until("it is removed", |it| it.members.is_empty())
        .await;
}

async fn an_idle_member_stays(channel: &Channel) {
    let hello = v1::SubscribeHello {
        session_timeout_ms: 6000,
        processing_timeout_ms: 1000,
        start: Some(v1::StartPosition::latest()),
        ..of_group("idle", Log)
    };
    let mut member = Member::join(channel, hello).await;
    let started = Instant::now();
    while started.elapsed() < Duration::from_secs(7) {
        member.heartbeat().await;
    }
    let described = Group::new(channel, "idle").describe().await;
    assert_eq!(described.members[0].state(), MemberState::Active);
}

async fn heartbeats_tell_position_lag_and_lease(channel: &Channel, mode: v1::GroupMode) {
    let mut member = Member::join(channel, of_group(&format!("lag-{mode:?}"), mode)).await;
    let messages = member.take(2).await;
    if mode == Queue {
        member.take(1).await;
        member.settle(all(&messages, Ack)).await;
    }
    let is_there = |it: &v1::GroupPosition| it.offset == 2 && it.lag_ms >= Some(1000);
    let heartbeat = member
        .until("a heartbeat with the lag", |event| match event {
            Event::Heartbeat(it) if it.positions.iter().any(is_there) => Some(it.clone()),
            _ => None,
        })
        .await;
    let position = &heartbeat.positions[0];
    assert_eq!(
        (&*position.topic, position.end_offset, position.lag_records),
        (TOPIC, 5, 3)
    );
    assert!(position.lag_ms < Some(600_000));
    let is_most = |left| (3_000_000..=i64::from(HOUR_MS)).contains(&left);
    assert_eq!(
        heartbeat.lease_left_ms.map(is_most),
        (mode == Queue).then_some(true)
    );
    member.assert_no_records();
}

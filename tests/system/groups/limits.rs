//! Windows, the limit of members, and quotas.

use futures::{StreamExt as _, stream};
use kelda_proto::{
    batch, payload,
    v1::{
        self, ErrorReason,
        GroupMode::{Log, Queue, QueueByKey},
        QuotaKind,
        SettleAction::Ack,
        ThrottleReason::{BudgetFull, Quota, WindowFull},
        subscribe_request::Message,
    },
};
use kelda_server::config::Config;

use super::{
    calls::*,
    member::{Member, hello},
};
use support::{TestNode, config, connect, wait::soon};

#[tokio::test]
async fn a_full_window_is_told_again_and_again_and_any_ack_makes_room() {
    let (node, group) = start(2, 10).await;
    let config = Some(v1::QueueConfig {
        window_records: Some(3),
        ..patient()
    });
    let mut member = Member::join(
        &node.channel,
        v1::SubscribeHello {
            config,
            session_timeout_ms: 6000,
            ..hello(Queue)
        },
    )
    .await;
    assert_eq!(member.welcome.config.unwrap().window_records, Some(3));
    member.take(2).await;
    let third = member.take(1).await;
    member.credit(100).await;
    assert_eq!(group.nothing().await, [WindowFull]);
    assert_eq!(group.describe().await.throttles[0].reason(), WindowFull);
    for _ in 0..2 {
        let throttle = member.throttled().await;
        assert!(
            throttle.reason() == WindowFull && throttle.message.contains(TOPIC),
            "{throttle:?}"
        );
    }
    produce(&node.channel, TOPIC, 1, numbered(1)).await;
    assert_eq!(member.records().await.partition, 1);
    member.settle(all(&third, Ack)).await;
    assert_eq!(offsets(&[member.records().await]), [3]);
}

#[tokio::test]
async fn of_a_million_unsettled_records_most_stay_in_the_log() {
    let (node, group) = start(1, 0).await;
    let one_key = v1::LogRecord {
        value: None,
        ..keyed("a")
    };
    let packed = batch::pack(&vec![one_key; 5000], v1::Compression::None).unwrap();
    let request = v1::ProduceRequest {
        topic: TOPIC.to_owned(),
        partition: Some(0),
        payload: payload::batch(packed),
        ..Default::default()
    };
    for _ in 0..200 {
        node.produce().produce(request.clone()).await.unwrap();
    }
    group.create(Queue, patient()).await;
    let mut member = Member::join(&node.channel, hello(Queue)).await;
    member.take(10_000).await;
    member.credit(990_000).await;
    assert_eq!(member.throttled().await.reason(), WindowFull);
    assert_eq!(group.nothing().await, [WindowFull]);
    let described = group.describe().await;
    assert_eq!(described.partitions[0].leased_records, 10_000);
    assert_eq!(position(&described), (0, 1_000_000, 1_000_000));

    let by_key = Group::new(&node.channel, "by-key");
    by_key.create(QueueByKey, patient()).await;
    let first = by_key.take(1).await;
    let mut blocked = 0;
    // Each step has its own patience: this takes long on a busy machine.
    while by_key.nothing().await != [BudgetFull] {
        let further = by_key.until("it reads on", |it| {
            it.partitions[0].blocked_records > blocked
                || it.throttles.iter().any(|it| it.reason() == BudgetFull)
        });
        blocked = further.await.partitions[0].blocked_records;
    }
    let blocked = by_key.describe().await.partitions[0].blocked_records;
    // The budget is 7 MiB, and each takes 21 to 28 bytes.
    assert!((260_000..=350_000).contains(&blocked), "{blocked}");
    by_key.settle(&first, Ack).await;
    assert_eq!(offsets(&by_key.take(1).await), [1]);
}

#[tokio::test]
async fn a_consumer_group_takes_a_thousand_members_and_no_more() {
    let node = TestNode::start(Config {
        streams_max: 4096,
        ..config(None)
    })
    .await;
    node.create_topic(TOPIC, 1).await;
    let mut channels = Vec::new();
    for _ in 0..6 {
        channels.push(connect(node.node.address()).await);
    }
    let joins = channels
        .iter()
        .cycle()
        .take(1020)
        .map(|it| Member::open(it, Some(Message::Hello(hello(Log)))));
    let mut joins = stream::iter(joins).buffer_unordered(60);
    let mut members = Vec::new();
    while let Some(joined) = joins.next().await {
        match joined {
            Ok(member) => members.push(member),
            Err(status) => assert_reason(&status, ErrorReason::LimitReached),
        }
    }
    assert_eq!(members.len(), 1000);
    assert_eq!(
        Group::new(&node.channel, GROUP)
            .describe()
            .await
            .members
            .len(),
        1000
    );
    let mut resumed = Member::join(&node.channel, members[7].resuming()).await;
    assert!(resumed.welcome.resumed);
    resumed.leave().await;
    Member::join(&node.channel, hello(Log)).await;
    node.node.shutdown().await;
}

/// Allows one a second of `TOPIC`, and returns the request that takes this back.
async fn restrict(node: &TestNode, kind: QuotaKind) -> v1::DeleteQuotaRequest {
    let key = Some(v1::QuotaKey {
        scope: v1::QuotaScope::Topic.into(),
        name: Some(TOPIC.to_owned()),
        kind: kind.into(),
    });
    let quota = Some(v1::Quota {
        key: key.clone(),
        per_second: 1,
    });
    node.cluster()
        .set_quota(v1::SetQuotaRequest { quota })
        .await
        .expect("set");
    v1::DeleteQuotaRequest { key }
}

#[tokio::test]
async fn a_stream_over_a_quota_waits_and_says_so() {
    let check = async |mode| {
        let (node, _) = start(1, 0).await;
        produce(&node.channel, TOPIC, 0, vec![keyed(&"x".repeat(1000)); 2]).await;
        let undo = restrict(&node, QuotaKind::BytesOut).await;
        let mut member = Member::join(&node.channel, hello(mode)).await;
        let first = member.take(1).await;
        member.credit(1).await;
        assert_eq!(member.throttled().await.reason(), Quota);
        if mode == Queue {
            assert_eq!(member.settle(all(&first, Ack)).await, taken(1));
        }
        member.assert_no_records();
        node.cluster().delete_quota(undo).await.unwrap();
        assert_eq!(
            deliveries(&[member.records().await]),
            [(1, i32::from(mode == Queue))]
        );
    };
    tokio::join!(check(Log), check(Queue));
}

#[tokio::test]
async fn members_join_and_resume_while_a_quota_is_used_up() {
    let (node, _) = start(1, 0).await;
    produce(&node.channel, TOPIC, 0, vec![keyed(&"x".repeat(1000)); 2]).await;
    restrict(&node, QuotaKind::BytesOut).await;
    let mut first = Member::join(&node.channel, hello(Log)).await;
    first.take(1).await;
    let resumed = Member::join(&node.channel, first.resuming());
    let mut resumed = soon("it resumes", resumed).await;
    assert!(resumed.welcome.resumed);
    resumed.credit(1).await;
    soon("another joins", Member::join(&node.channel, hello(Log))).await;
    assert_eq!(resumed.throttled().await.reason(), Quota);
    resumed.assert_no_records();
}

#[tokio::test]
async fn a_receive_over_a_quota_is_refused_and_has_no_effect() {
    let (node, group) = start(1, 0).await;
    produce(&node.channel, TOPIC, 0, vec![keyed(&"x".repeat(1000)); 2]).await;
    group.create(Queue, patient()).await;
    let undo = restrict(&node, QuotaKind::BytesOut).await;
    let first = group.take(1).await;
    let request = v1::ReceiveRequest {
        wait_ms_max: 20_000,
        ..group.asking(1)
    };
    assert_fails(group.receive(request).await, ErrorReason::QuotaExceeded);
    group.settle(&first, Ack).await;
    node.cluster().delete_quota(undo).await.unwrap();
    assert_eq!(deliveries(&group.take(1).await), [(1, 1)]);
}

#[tokio::test]
async fn an_ack_of_a_whole_lease_spares_the_records_that_a_quota_held_back() {
    let (node, group) = start(1, 0).await;
    produce(&node.channel, TOPIC, 0, vec![keyed(&"x".repeat(1000)); 3]).await;
    group.create(Queue, patient()).await;
    let undo = restrict(&node, QuotaKind::BytesOut).await;
    let request = v1::ReceiveRequest {
        wait_ms_max: 20_000,
        ..group.asking(3)
    };
    let first = group.receive(request).await.unwrap().leases;
    assert_eq!(deliveries(&first), [(0, 1)]);
    group.settle(&first, Ack).await;
    node.cluster().delete_quota(undo).await.unwrap();
    assert_eq!(deliveries(&group.take(2).await), [(1, 1), (2, 1)]);
}

#[tokio::test]
async fn the_quota_of_one_topic_stops_no_other_partition_of_an_owner() {
    let (node, _) = start(1, 0).await;
    node.create_topic("free", 1).await;
    produce(&node.channel, TOPIC, 0, vec![keyed(&"x".repeat(1000)); 2]).await;
    restrict(&node, QuotaKind::BytesOut).await;
    let both = v1::SubscribeHello {
        topics: named(&[TOPIC, "free"]),
        ..hello(Log)
    };
    let mut member = Member::join(&node.channel, both).await;
    member.take(1).await;
    member.credit(1).await;
    assert_eq!(member.throttled().await.reason(), Quota);
    produce(&node.channel, "free", 0, numbered(1)).await;
    assert_eq!(member.records().await.topic, "free");
}

#[tokio::test]
async fn a_member_may_work_for_its_whole_lease_but_not_let_leases_run_out() {
    let (node, _) = start(1, 2).await;
    let join = async |group: &str, lease_ms, processing_timeout_ms| {
        let config = Some(v1::QueueConfig {
            lease_ms,
            attempts_max: Some(1000),
            ..patient()
        });
        let hello = v1::SubscribeHello {
            group: group.to_owned(),
            config,
            processing_timeout_ms,
            ..hello(Queue)
        };
        Member::join(&node.channel, hello).await
    };
    let mut slow = join("slow", patient().lease_ms, 4000).await;
    let lease = slow.take(1).await;
    // It starts later and has more time, so it is the clock for the other.
    let mut deaf = join("deaf", Some(2000), 5000).await;
    deaf.credit(1000).await;
    assert_reason(&deaf.error().await, ErrorReason::SessionEnded);
    assert_eq!(slow.settle(all(&lease, Ack)).await, taken(1));
}

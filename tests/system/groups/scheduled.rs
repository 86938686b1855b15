//! Records that are scheduled, cancelled, or expire.

use kelda_proto::v1::{
    self, ErrorReason,
    GroupMode::{Log, Queue, QueueByKey},
    SettleAction::{Ack, Nack},
};
use kelda_server::telemetry::clock::now_ms;

use super::{
    calls::*,
    member::{HOUR_MS, Member, hello},
};

fn due_at(time_ms: i64) -> v1::LogRecord {
    v1::LogRecord {
        deliver_at_ms: Some(time_ms),
        ..keyed("a")
    }
}

#[tokio::test]
async fn a_scheduled_record_comes_at_its_time_and_holds_up_neither_its_key_nor_the_window() {
    let (node, group) = start(1, 0).await;
    let forever = v1::TopicConfig {
        retention_ms: Some(400 * 86_400_000),
        ..Default::default()
    };
    let request = v1::UpdateTopicRequest {
        name: TOPIC.to_owned(),
        config: Some(forever),
        ..Default::default()
    };
    node.topics().update_topic(request).await.unwrap();
    group
        .create(
            QueueByKey,
            v1::QueueConfig {
                window_records: Some(2),
                ..patient()
            },
        )
        .await;
    produce(
        &node.channel,
        TOPIC,
        0,
        vec![due_at(now_ms() + 365 * 86_400_000); 50],
    )
    .await;
    let time_ms = now_ms() + 700;
    produce(&node.channel, TOPIC, 0, vec![due_at(1), due_at(time_ms)]).await;
    let past = group.take(1).await;
    assert_eq!(offsets(&past), [50]);
    group.settle(&past, Ack).await;
    assert_eq!(deliveries(&group.take(1).await), [(51, 1)]);
    assert!(now_ms() >= time_ms);
    let described = group.describe().await;
    assert_eq!(
        (
            position(&described),
            described.partitions[0].scheduled_records
        ),
        ((51, 52, 1), 50)
    );

    let reader = v1::SubscribeHello {
        group: "log".to_owned(),
        ..hello(Log)
    };
    Member::join(&node.channel, reader).await.take(52).await;
}

#[tokio::test]
async fn a_record_whose_time_to_live_has_passed_is_dropped_and_counted() {
    let (node, group) = start(1, 0).await;
    let living = |ttl_ms, record| v1::LogRecord {
        ttl_ms: Some(ttl_ms),
        ..record
    };
    // Neither an old timestamp nor an old deliver_at_ms makes a record older.
    let old = v1::LogRecord {
        timestamp_ms: Some(1),
        ..due_at(1)
    };
    produce(
        &node.channel,
        TOPIC,
        0,
        vec![living(1, keyed("a")), living(HOUR_MS.into(), old)],
    )
    .await;
    group.create(Queue, patient()).await;
    assert_eq!(offsets(&group.take(1).await), [1]);
    assert_eq!(counts(&group.describe().await).expired, 1);

    let records = vec![
        living(1, due_at(now_ms() + i64::from(HOUR_MS))),
        living(500, keyed("a")),
    ];
    produce(&node.channel, TOPIC, 0, records).await;
    // On a slow machine it expires before its first delivery, otherwise before its second.
    for lease in group.receive(group.asking(1)).await.unwrap().leases {
        group
            .try_settle(vec![lasting(&lease, Nack, 600)])
            .await
            .unwrap();
    }
    let member = Member::join(&node.channel, hello(Queue)).await;
    member.credit(1).await;
    let described = group
        .until("it expires", |it| counts(it).expired == 2)
        .await;
    assert_eq!(
        (
            described.partitions[0].scheduled_records,
            counts(&described).dead_letters
        ),
        (1, 0)
    );
}

#[tokio::test]
async fn a_cancelled_record_is_kept_from_one_consumer_group_only() {
    let (node, group) = start(1, 0).await;
    let (behind, other) = (
        Group::new(&node.channel, "behind"),
        Group::new(&node.channel, "other"),
    );
    group.create(Queue, patient()).await;
    other.create(Queue, patient()).await;
    // This one has not read the record when it is cancelled.
    behind
        .create(
            Queue,
            v1::QueueConfig {
                window_records: Some(1),
                ..patient()
            },
        )
        .await;
    let later = due_at(now_ms() + i64::from(HOUR_MS));
    produce(
        &node.channel,
        TOPIC,
        0,
        vec![keyed("a"), due_at(1), later.clone(), later, keyed("a")],
    )
    .await;
    assert_eq!(offsets(&group.take(3).await), [0, 1, 4]);
    for group in [&group, &group, &behind, &behind] {
        group.cancel(2).await.unwrap();
    }
    assert_fails(group.cancel(0).await, ErrorReason::NotScheduled);
    assert_fails(group.cancel(1).await, ErrorReason::NotScheduled);
    assert_fails(group.cancel(9).await, ErrorReason::OffsetOutOfRange);
    other.take(3).await;
    for _ in 0..3 {
        behind.settle(&behind.take(1).await, Ack).await;
    }
    for (group, scheduled) in [(group, 1), (behind, 1), (other, 2)] {
        assert_eq!(
            group.describe().await.partitions[0].scheduled_records,
            scheduled,
            "{}",
            group.name
        );
        group.nothing().await;
    }
}

//! Retention and trims beside consumer groups: what they spare, and how they report a loss.

use std::time::Duration;

use kelda_proto::{
    payload,
    v1::{
        self, DeadLetterReason, ErrorReason,
        GroupMode::{Log, Queue, QueueByKey},
        RecordState,
        SettleAction::{Ack, Nack},
    },
};
use kelda_server::{config::Config, telemetry::clock::now_ms};
use support::{TestNode, assert_refused, config, record, wait::eventually};
use tonic::{Code, Status, transport::Channel};

use super::{
    calls::*,
    dead_letters::{DEAD, kill, peek},
    member::{HOUR_MS, Member, hello},
    retry::{describe_record, retry},
};

pub(super) async fn impatient() -> (TestNode, Group) {
    let node = TestNode::start(Config {
        retention_interval: Duration::from_millis(50),
        ..config(None)
    })
    .await;
    node.create_topic(TOPIC, 1).await;
    let group = Group::new(&node.channel, GROUP);
    (node, group)
}

pub(super) async fn configure(channel: &Channel, change: impl FnOnce(&mut v1::TopicConfig)) {
    let mut request = v1::UpdateTopicRequest {
        name: TOPIC.to_owned(),
        ..Default::default()
    };
    change(request.config.get_or_insert_default());
    let mut service = v1::topic_service_client::TopicServiceClient::new(channel.clone());
    service.update_topic(request).await.expect("updated");
}

pub(super) fn in_an_hour() -> v1::LogRecord {
    v1::LogRecord {
        deliver_at_ms: Some(now_ms() + i64::from(HOUR_MS)),
        ..record("later")
    }
}

/// Waits until the log starts here, and asserts that it has not gone further. It asks no consumer group.
pub(super) async fn starts_at(node: &TestNode, topic: &str, offset: i64) {
    let request = v1::GetTopicRequest {
        name: topic.to_owned(),
        topic_id: None,
    };
    let start = eventually("records are deleted", async || {
        let topic = node
            .topics()
            .get_topic(request.clone())
            .await
            .ok()?
            .into_inner()
            .topic?;
        topic.partitions[0]
            .log_start_offset
            .filter(|it| *it >= offset)
    });
    assert_eq!(start.await, offset);
}

pub(super) async fn try_produce(node: &TestNode) -> Result<(), Status> {
    let request = v1::ProduceRequest {
        topic: TOPIC.to_owned(),
        payload: payload::records(vec![record(&"x".repeat(600))]),
        ..Default::default()
    };
    node.produce().produce(request).await.map(drop)
}

#[tokio::test]
async fn a_lowered_retention_spares_a_lease_a_scheduled_record_and_a_waiting_retry() {
    let (node, group) = impatient().await;
    group.create(Queue, patient()).await;
    produce(
        &node.channel,
        TOPIC,
        0,
        vec![
            record("done"),
            record("leased"),
            in_an_hour(),
            record("retried"),
        ],
    )
    .await;
    group.settle(&group.take(1).await, Ack).await;
    let (leased, retried) = (group.take(1).await, group.take_one().await);
    group
        .try_settle(vec![lasting(&retried, Nack, HOUR_MS)])
        .await
        .unwrap();
    configure(&node.channel, |it| it.retention_ms = Some(1)).await;
    starts_at(&node, TOPIC, 1).await;
    group.settle(&leased, Ack).await;
    starts_at(&node, TOPIC, 2).await;
    group.cancel(2).await.unwrap();
    starts_at(&node, TOPIC, 3).await;
    let described = group.describe().await;
    assert_eq!(
        (
            counts(&described).skipped,
            counts(&described).dead_letters,
            described.partitions[0].delayed_records
        ),
        (0, 0, 1)
    );
}

#[tokio::test]
async fn retention_finds_a_scheduled_record_that_the_queue_has_not_read() {
    let (node, group) = impatient().await;
    group
        .create(
            Queue,
            v1::QueueConfig {
                window_records: Some(1),
                ..patient()
            },
        )
        .await;
    produce(
        &node.channel,
        TOPIC,
        0,
        [numbered(3000), vec![in_an_hour()], numbered(2)].concat(),
    )
    .await;
    configure(&node.channel, |it| it.retention_ms = Some(1)).await;
    starts_at(&node, TOPIC, 3000).await;
    let mut member = Member::join(&node.channel, hello(Queue)).await;
    assert_eq!(offsets(&member.take(1).await), [3001]);
    let described = group.describe().await;
    assert_eq!(
        (
            counts(&described).skipped,
            described.partitions[0].scheduled_records
        ),
        (3000, 1)
    );
}

#[tokio::test]
async fn waiting_records_beyond_the_size_limit_become_dead_letters_that_can_come_back() {
    let (node, group) = impatient().await;
    group.create(QueueByKey, patient()).await;
    produce(
        &node.channel,
        TOPIC,
        0,
        vec![keyed("a"), keyed("a"), in_an_hour()],
    )
    .await;
    group
        .try_settle(vec![lasting(&group.take_one().await, Nack, HOUR_MS)])
        .await
        .unwrap();
    try_produce(&node).await.unwrap();
    group.settle(&group.take(1).await, Ack).await;
    configure(&node.channel, |it| it.retention_bytes = Some(100)).await;
    starts_at(&node, TOPIC, 3).await;
    for offset in 0..3 {
        let letter = peek(&group, offset).await.unwrap();
        assert_eq!(
            (letter.source_offset, letter.reason()),
            (offset, DeadLetterReason::Retention)
        );
    }
    assert_eq!(retry(&group).await.unwrap(), 3);
    assert_eq!(position(&group.describe().await), (0, 4, 2));
    for _ in 0..2 {
        assert_eq!(group.reset(|_| {}).await.unwrap()[0].kept_records, 3);
    }

    for offset in 0..2 {
        let lease = group.take(1).await;
        assert_eq!(
            (offsets(&lease), values(&lease)),
            (vec![offset], vec!["a".to_owned()])
        );
        group.settle(&lease, Ack).await;
    }
    assert_eq!(
        describe_record(&group, 2).await.unwrap().state(),
        RecordState::Scheduled
    );
    group.cancel(2).await.unwrap();
    assert_eq!(counts(&group.describe().await).skipped, 0);
}

#[tokio::test]
async fn an_overtaken_consumer_group_shows_its_stored_offset_and_counts_each_loss_once() {
    let (node, queue) = impatient().await;
    let [committed, fresh] = ["committed", "fresh"].map(|it| Group::new(&node.channel, it));
    queue.create(Queue, patient()).await;
    Member::join(
        &node.channel,
        v1::SubscribeHello {
            group: fresh.name.clone(),
            ..hello(Log)
        },
    )
    .await
    .leave()
    .await;
    produce(&node.channel, TOPIC, 0, numbered(10)).await;
    committed.commit(vec![stored(0, 3)]).await.unwrap();
    configure(&node.channel, |it| it.retention_ms = Some(1)).await;
    for end in [10, 20] {
        for (group, offset, lost) in [
            (&fresh, 0, end),
            (&committed, 3, end - 3),
            (&queue, end, end),
        ] {
            let described = group
                .until("it is overtaken", |it| {
                    it.partitions[0].log_start_offset == Some(end)
                })
                .await;
            assert_eq!(
                (
                    position(&described),
                    counts(&described).skipped,
                    described.partitions[0].lost_records
                ),
                ((offset, end, 0), lost, lost),
                "{}",
                group.name
            );
        }
        produce(&node.channel, TOPIC, 0, numbered(10)).await;
    }
    let mut member = Member::join(
        &node.channel,
        v1::SubscribeHello {
            group: fresh.name.clone(),
            ..hello(Log)
        },
    )
    .await;
    member.credit(1).await;
    assert_eq!(member.gap().await.from_offset, 0);
}

#[tokio::test]
async fn a_trim_costs_what_its_preview_says() {
    let (node, queue) = start(1, 0).await;
    let [behind, done] = ["behind", "done"].map(|it| Group::new(&node.channel, it));
    queue.create(Queue, patient()).await;
    produce(
        &node.channel,
        TOPIC,
        0,
        [vec![in_an_hour()], numbered(5)].concat(),
    )
    .await;
    queue.settle(&queue.take(2).await, Ack).await;
    behind.commit(vec![stored(0, 1)]).await.unwrap();
    done.commit(vec![stored(0, 5)]).await.unwrap();
    let request = v1::PreviewTrimRequest {
        topic: TOPIC.to_owned(),
        partitions: vec![v1::PartitionTrim::before(0, 5).into()],
        topic_id: None,
    };
    let losses = queue
        .service()
        .preview_trim(request)
        .await
        .unwrap()
        .into_inner()
        .losses;
    assert_eq!(
        Vec::from_iter(
            losses
                .iter()
                .map(|it| (&*it.group, it.records, it.waiting_records))
        ),
        [("behind", 4, 0), (GROUP, 3, 1)]
    );
    assert_eq!(counts(&queue.describe().await).skipped, 0);
    trim(&node, TOPIC, 5).await.unwrap();
    for (group, lost) in [(behind, 4), (queue, 3), (done, 0)] {
        assert_eq!(counts(&group.describe().await).skipped, lost);
    }
}

#[tokio::test]
async fn a_topic_keeps_records_until_its_slowest_consumer_group_has_passed_them() {
    let (node, queue) = impatient().await;
    let log = Group::new(&node.channel, "readers");
    configure(&node.channel, |it| {
        (it.keep_until_settled, it.retention_ms) = (Some(true), Some(1));
    })
    .await;
    produce(
        &node.channel,
        TOPIC,
        0,
        [numbered(3), vec![in_an_hour()], numbered(1)].concat(),
    )
    .await;
    queue.create(Queue, patient()).await;
    log.commit(vec![stored(0, 2)]).await.unwrap();
    queue.settle(&queue.take(1).await, Ack).await;
    starts_at(&node, TOPIC, 1).await;
    queue.settle(&queue.take(3).await, Ack).await;
    starts_at(&node, TOPIC, 2).await;
    log.delete().await.unwrap();
    starts_at(&node, TOPIC, 3).await;
    queue.cancel(3).await.unwrap();
    starts_at(&node, TOPIC, 5).await;
}

#[tokio::test]
async fn a_full_backlog_refuses_produces_and_names_the_slowest_consumer_group() {
    // The regular check never comes, so the produces themselves must get the space back.
    let node = TestNode::start(Config {
        retention_interval: Duration::from_secs(3600),
        ..config(None)
    })
    .await;
    node.create_topic(TOPIC, 1).await;
    configure(&node.channel, |it| {
        (it.keep_until_settled, it.retention_bytes) = (Some(true), Some(1000));
    })
    .await;
    let slowest = async || {
        let status = try_produce(&node).await.expect_err("it is full");
        assert_refused(&status, Code::ResourceExhausted, ErrorReason::BacklogFull).remove("group")
    };
    for _ in 0..2 {
        try_produce(&node).await.unwrap();
    }
    assert_eq!(slowest().await, None);
    let [fast, slow] = ["fast", "slow"].map(|it| Group::new(&node.channel, it));
    slow.commit(vec![stored(0, 0)]).await.unwrap();
    fast.commit(vec![stored(0, 2)]).await.unwrap();
    assert_eq!(
        eventually("a consumer group is named", &slowest).await,
        "slow"
    );
    slow.commit(vec![stored(0, 1)]).await.unwrap();
    eventually("there is space", async || try_produce(&node).await.ok()).await;
    starts_at(&node, TOPIC, 1).await;
    assert_eq!(slowest().await.as_deref(), Some("slow"));
}

#[tokio::test]
async fn a_reset_back_keeps_waiting_records_even_if_it_is_repeated_and_one_to_latest_counts_them() {
    let (node, group) = start(1, 1).await;
    group.create(Queue, patient()).await;
    produce(
        &node.channel,
        TOPIC,
        0,
        [vec![in_an_hour()], numbered(2)].concat(),
    )
    .await;
    group
        .try_settle(vec![lasting(&group.take_one().await, Nack, HOUR_MS)])
        .await
        .unwrap();
    group.settle(&group.take(2).await, Ack).await;
    let (back, latest) = (v1::StartPosition::at(3), v1::StartPosition::latest());
    for (start, dry_run, expected) in [
        (back, false, (2, 0, 0)),
        (back, false, (2, 0, 0)),
        (latest, true, (0, 3, 2)),
        (latest, false, (0, 3, 2)),
    ] {
        let target = Some(v1::reset_offsets_request::Target::Position(start));
        let reset = group
            .reset(|it| (it.target, it.dry_run) = (target, dry_run))
            .await
            .unwrap()
            .remove(0);
        assert_eq!(
            (
                reset.kept_records,
                reset.dropped_records,
                reset.dropped_waiting_records
            ),
            expected
        );
    }
    assert_eq!(counts(&group.describe().await).dropped, 3);
}

#[tokio::test]
async fn the_retention_of_a_dead_letter_topic_spares_the_records_that_are_back_in_the_queue() {
    let (node, group) = impatient().await;
    group.create(Queue, patient()).await;
    kill(&group, 0, numbered(3)).await;
    retry(&group).await.unwrap();
    group.settle(&group.take(2).await, Ack).await;
    let config = Some(v1::TopicConfig {
        retention_ms: Some(1),
        ..Default::default()
    });
    let change = v1::UpdateTopicRequest {
        name: DEAD.to_owned(),
        config,
        ..Default::default()
    };
    node.topics().update_topic(change).await.unwrap();
    starts_at(&node, DEAD, 1).await;
    assert_eq!(values(&group.take(1).await), ["2"]);
}

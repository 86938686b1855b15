//! How records become dead letters, as the dead-letter topic shows it, and the breaker.

use kelda_proto::v1::{
    self,
    GroupMode::Queue,
    SettleAction::{Ack, Nack, Reject},
    ThrottleReason,
};
use kelda_server::telemetry::clock::now_ms;

use super::{
    calls::*,
    member::{Member, hello},
};
use support::{TestNode, record, wait::eventually};

const DEAD: &str = "workers.dlq";

async fn dead_letter(node: &TestNode, offset: i64) -> v1::LogRecord {
    let request = v1::GetRecordRequest {
        topic: DEAD.to_owned(),
        offset,
        ..Default::default()
    };
    let found = node
        .consume()
        .get_record(request)
        .await
        .expect("it is there");
    found
        .into_inner()
        .record
        .and_then(|it| it.record)
        .expect("a record")
}

fn header(record: &v1::LogRecord, name: &str) -> String {
    let key = format!("kelda-dlq-{name}");
    let header = record.headers.iter().find(|it| it.key == key).expect(&key);
    String::from_utf8_lossy(&header.value).to_lowercase()
}

#[tokio::test]
async fn after_its_last_attempt_a_record_goes_to_the_dead_letter_topic_unchanged() {
    let (node, group) = start(2, 0).await;
    let headers = vec![v1::Header {
        key: "trace".to_owned(),
        value: vec![0, 255].into(),
        null_value: false,
    }];
    let poison = v1::LogRecord {
        headers,
        timestamp_ms: Some(77),
        value: Some("poison".into()),
        ..keyed("a")
    };
    let started_ms = now_ms();
    produce(
        &node.channel,
        TOPIC,
        1,
        [numbered(2), vec![poison.clone()]].concat(),
    )
    .await;
    group
        .create(
            Queue,
            v1::QueueConfig {
                attempts_max: Some(3),
                ..patient()
            },
        )
        .await;
    group.settle(&group.take(2).await, Ack).await;
    for attempt in 1..=3 {
        let leases = group.take(1).await;
        assert_eq!(deliveries(&leases), [(2, attempt)]);
        // The limit falls into the middle of a character.
        let nack = v1::Settlement {
            detail: format!("{attempt}{}", "é".repeat(200)),
            ..whole(&leases[0], Nack)
        };
        group.try_settle(vec![nack]).await.unwrap();
    }
    group.dead_letters(1).await;
    group.nothing().await;
    let mut dead = dead_letter(&node, 0).await;
    let told = ["reason", "attempts", "topic", "partition", "offset"].map(|it| header(&dead, it));
    assert_eq!(told, ["nacked", "3", TOPIC, "1", "2"]);
    assert_eq!(header(&dead, "detail"), format!("3{}", "é".repeat(127)));
    let [due_ms, dead_ms] =
        ["due-time-ms", "dead-time-ms"].map(|it| header(&dead, it).parse().unwrap());
    assert!([started_ms, due_ms, dead_ms, now_ms()].is_sorted());
    dead.headers.truncate(1);
    assert_eq!(dead, poison);
    group.delete().await.unwrap();
    assert_eq!(node.values(DEAD, 0, 0).await, ["poison"]);
}

#[tokio::test]
async fn a_last_lease_that_runs_out_makes_a_dead_letter() {
    let (node, group) = start(1, 1).await;
    group
        .create(
            Queue,
            v1::QueueConfig {
                attempts_max: Some(1),
                lease_ms: Some(300),
                ..patient()
            },
        )
        .await;
    let member = Member::join(&node.channel, hello(Queue)).await;
    member.credit(1).await;
    // No call about the consumer group wakes it.
    eventually("the dead letter is written", async || {
        let request = v1::GetRecordRequest {
            topic: DEAD.to_owned(),
            ..Default::default()
        };
        node.consume().get_record(request).await.ok()
    })
    .await;
    assert_eq!(
        header(&dead_letter(&node, 0).await, "reason"),
        "lease_expired"
    );
}

#[tokio::test]
async fn a_record_that_kills_its_last_member_becomes_a_dead_letter() {
    let (node, group) = start(1, 1).await;
    let config = Some(v1::QueueConfig {
        attempts_max: Some(1),
        ..patient()
    });
    let hello = v1::SubscribeHello {
        instance_id: "one".to_owned(),
        config,
        ..hello(Queue)
    };
    let mut member = Member::join(&node.channel, hello.clone()).await;
    member.take(1).await;
    Member::join(&node.channel, hello).await;
    group.dead_letters(1).await;
    assert_eq!(
        header(&dead_letter(&node, 0).await, "reason"),
        "member_lost"
    );
}

#[tokio::test]
async fn a_deleted_dead_letter_topic_is_created_again() {
    let (node, group) = start(1, 2).await;
    group.create(Queue, patient()).await;
    for (count, value) in [(1, "0"), (2, "1")] {
        group.settle(&group.take(1).await, Reject).await;
        group.dead_letters(count).await;
        assert_eq!(node.values(DEAD, 0, 0).await, [value]);
        assert_eq!(header(&dead_letter(&node, 0).await, "reason"), "rejected");
        delete_topic(&node, DEAD).await.unwrap();
    }
}

#[tokio::test]
async fn a_record_stays_unsettled_while_its_dead_letter_cannot_be_written() {
    let (node, group) = start(1, 0).await;
    node.create_topic(DEAD, 1).await;
    let limit = async |bytes| {
        let config = Some(v1::TopicConfig {
            record_bytes_max: Some(bytes),
            ..Default::default()
        });
        let request = v1::UpdateTopicRequest {
            name: DEAD.to_owned(),
            config,
            ..Default::default()
        };
        node.topics().update_topic(request).await.unwrap();
    };
    limit(2000).await;
    produce(&node.channel, TOPIC, 0, vec![record(&"x".repeat(5000))]).await;
    group.create(Queue, patient()).await;
    group.settle(&group.take(1).await, Reject).await;
    let described = group
        .until("it says so", |it| !it.throttles.is_empty())
        .await;
    assert_eq!(described.throttles[0].reason(), ThrottleReason::Unavailable);
    assert_eq!(position(&described), (0, 1, 1));
    limit(20_000).await;
    group.dead_letters(1).await;
    let described = group.describe().await;
    assert_eq!(
        (position(&described), described.throttles),
        ((1, 1, 0), vec![])
    );
}

#[tokio::test]
async fn the_breaker_pauses_when_too_many_of_the_last_hundred_records_die() {
    let (node, group) = start(1, 120).await;
    group
        .create(
            Queue,
            v1::QueueConfig {
                breaker_percent: Some(3),
                ..patient()
            },
        )
        .await;
    for (count, action) in [(3, Reject), (100, Ack), (3, Reject), (1, Ack), (1, Reject)] {
        assert!(!group.describe().await.group.unwrap().paused);
        group.settle(&group.take(count).await, action).await;
    }
    group.dead_letters(7).await;
    assert!(group.describe().await.group.unwrap().paused);
    assert_eq!(group.nothing().await, [ThrottleReason::Breaker]);
    let mut member = Member::join(&node.channel, hello(Queue)).await;
    member.credit(1).await;
    assert_eq!(member.throttled().await.reason(), ThrottleReason::Breaker);
    member.assert_no_records();
    group.update(|it| it.paused = Some(false)).await.unwrap();
    let lease = member.records().await;
    member.settle(all(&[lease], Ack)).await;
    assert_eq!(offsets(&group.take(1).await), [109]);
}

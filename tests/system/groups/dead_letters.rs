//! Dead letters: their form in the topic, and how they are listed, peeked at and purged.

use kelda_proto::{
    limits::RECORD_BYTES_MAX,
    v1::{self, DeadLetterFilter, DeadLetterReason, ErrorReason, GroupMode, SettleAction},
};
use prost::Message as _;
use tonic::Status;

use super::calls::{
    Group, TOPIC, assert_fails, counts, delete_topic, keyed, numbered, patient, produce, start,
    stored, whole,
};
use support::{TestNode, record};

pub(super) const DEAD: &str = "workers.dlq";

/// A queue on two empty partitions, whose records have one attempt.
pub(super) async fn queue() -> (TestNode, Group) {
    let (node, group) = start(2, 0).await;
    group
        .create(
            GroupMode::Queue,
            v1::QueueConfig {
                attempts_max: Some(1),
                ..patient()
            },
        )
        .await;
    (node, group)
}

/// Produces records to a partition, and makes dead letters of them.
pub(super) async fn kill(group: &Group, partition: i32, records: Vec<v1::LogRecord>) {
    let count = records.len() as i32;
    produce(&group.channel, TOPIC, partition, records).await;
    reject(group, count).await;
}

pub(super) async fn reject(group: &Group, count: i32) {
    let before = counts(&group.describe().await).dead_letters;
    group
        .settle(&group.take(count).await, SettleAction::Reject)
        .await;
    group.dead_letters(before + i64::from(count)).await;
}

pub(super) async fn list(
    group: &Group,
    change: impl FnOnce(&mut v1::ListDeadLettersRequest),
) -> Result<v1::ListDeadLettersResponse, Status> {
    let mut request = v1::ListDeadLettersRequest {
        group: group.name.clone(),
        ..Default::default()
    };
    change(&mut request);
    Ok(group
        .service()
        .list_dead_letters(request)
        .await?
        .into_inner())
}

/// The offsets on all pages, which have at most two each.
pub(super) async fn listed(group: &Group, filter: Option<DeadLetterFilter>) -> Vec<i64> {
    let (mut offsets, mut next) = (Vec::new(), Some(0));
    while let Some(start) = next {
        let page = list(group, |it| {
            (it.start_offset, it.page_size, it.filter) = (start, 2, filter.clone());
        })
        .await
        .expect("listed");
        assert!(
            page.dead_letters.len() <= 2 && page.next_offset != next,
            "{page:?}"
        );
        offsets.extend(page.dead_letters.iter().map(|it| it.offset));
        next = page.next_offset;
    }
    offsets
}

pub(super) async fn peek(group: &Group, offset: i64) -> Result<v1::DeadLetter, Status> {
    let request = v1::PeekDeadLetterRequest {
        topic_id: None,
        group: group.name.clone(),
        offset,
    };
    let peeked = group
        .service()
        .peek_dead_letter(request)
        .await?
        .into_inner();
    Ok(peeked.dead_letter.expect("a dead letter"))
}

pub(super) async fn purge(group: &Group, end_offset: Option<i64>) -> Result<i64, Status> {
    let request = v1::PurgeDeadLettersRequest {
        topic_id: None,
        group: group.name.clone(),
        end_offset,
    };
    Ok(group
        .service()
        .purge_dead_letters(request)
        .await?
        .into_inner()
        .purged_count)
}

/// The first records that partition 0 of a topic still has.
pub(super) async fn raw(node: &TestNode, topic: &str) -> Vec<v1::LogRecord> {
    let request = v1::FetchRequest {
        topic: topic.to_owned(),
        start: Some(v1::StartPosition::earliest()),
        ..Default::default()
    };
    let fetched = node
        .consume()
        .fetch(request)
        .await
        .expect("fetched")
        .into_inner();
    fetched
        .records
        .into_iter()
        .filter_map(|it| it.record)
        .collect()
}

pub(super) async fn limit_batches(node: &TestNode, topic: &str, bytes: i32) {
    let config = v1::TopicConfig {
        batch_bytes_max: Some(bytes),
        ..Default::default()
    };
    let request = v1::UpdateTopicRequest {
        name: topic.to_owned(),
        config: Some(config),
        ..Default::default()
    };
    node.topics().update_topic(request).await.expect("updated");
}

pub(super) fn filter(change: impl FnOnce(&mut DeadLetterFilter)) -> Option<DeadLetterFilter> {
    let mut filter = DeadLetterFilter::default();
    change(&mut filter);
    Some(filter)
}

pub(super) fn with_headers(count: usize) -> v1::LogRecord {
    let header = v1::Header {
        key: "own".to_owned(),
        value: "1".into(),
        null_value: false,
    };
    v1::LogRecord {
        headers: vec![header; count],
        timestamp_ms: Some(7),
        ..keyed("a")
    }
}

/// It has no room even for a timestamp.
pub(super) fn largest() -> v1::LogRecord {
    let largest = record(&"x".repeat(RECORD_BYTES_MAX - 4));
    assert_eq!(largest.encoded_len(), RECORD_BYTES_MAX);
    largest
}

#[tokio::test]
async fn a_dead_letter_is_its_record_with_reason_and_origin_and_filters_select_by_these() {
    let (node, group) = queue().await;
    kill(&group, 1, vec![keyed("b"), record("no key"), keyed("")]).await;
    let timed = v1::LogRecord {
        deliver_at_ms: Some(1),
        ttl_ms: Some(3_600_000),
        ..with_headers(1)
    };
    produce(&node.channel, TOPIC, 1, vec![timed]).await;
    let nack = v1::Settlement {
        detail: "no stock".to_owned(),
        ..whole(&group.take_one().await, SettleAction::Nack)
    };
    group.try_settle(vec![nack]).await.expect("settled");
    group.dead_letters(4).await;

    let mut letter = peek(&group, 3).await.expect("peeked");
    let (due, dead) = (letter.due_time_ms, letter.dead_time_ms);
    assert!(1 << 40 < due && due <= dead, "{letter:?}");
    assert_eq!(letter.record, Some(with_headers(1)));
    assert_eq!(
        (letter.reason(), &*letter.detail, letter.attempts),
        (DeadLetterReason::Nacked, "no stock", 1)
    );
    assert_eq!(
        (
            &*letter.source_topic,
            letter.source_partition,
            letter.source_offset
        ),
        (TOPIC, 1, 3)
    );
    let mut written = raw(&node, DEAD).await.remove(3);
    let added = written
        .headers
        .drain(1..)
        .map(|it| format!("{}={}", it.key, it.value.escape_ascii()));
    let expected = format!(
        "ttl-ms=3600000,reason=NACKED,detail=no stock,attempts=1,topic=orders,partition=1,offset=3,due-time-ms={due},dead-time-ms={dead}"
    );
    let expected = expected.split(',').map(|it| format!("kelda-dlq-{it}"));
    assert_eq!(added.collect::<Vec<_>>(), expected.collect::<Vec<_>>());
    assert_eq!(written, with_headers(1));
    letter.record = Some(v1::LogRecord {
        value: None,
        ..with_headers(0)
    });
    assert_eq!(
        list(&group, |_| ()).await.expect("listed").dead_letters[3],
        letter
    );

    let selected = async |filter| listed(&group, filter).await;
    assert_eq!(
        selected(filter(|it| it.set_reason(DeadLetterReason::Rejected))).await,
        [0, 1, 2]
    );
    assert_eq!(selected(filter(|it| it.key = Some("".into()))).await, [2]);
    for (time_ms, is_later) in [(dead, false), (dead + 1, true)] {
        assert_eq!(
            selected(filter(|it| it.start_time_ms = Some(time_ms)))
                .await
                .contains(&3),
            !is_later
        );
        assert_eq!(
            selected(filter(|it| it.end_time_ms = Some(time_ms)))
                .await
                .contains(&3),
            is_later
        );
    }
}

#[tokio::test]
async fn headers_that_do_not_fit_are_detached_and_a_records_own_are_not_mistaken_for_them() {
    let (node, group) = queue().await;
    kill(&group, 0, vec![with_headers(56), with_headers(57)]).await;
    let written = raw(&node, DEAD).await;
    assert_eq!((&written[1].key, &written[1].value), (&None, &None));
    assert_eq!(written[1].headers[8].key, "kelda-dlq-detached");
    assert_eq!(written[2], with_headers(57));
    // The records of a dead-letter topic die in turn, after detached headers that belong to no record.
    produce(
        &node.channel,
        DEAD,
        0,
        vec![written[1].clone(), record("foreign")],
    )
    .await;
    kill(&group, 1, written.clone()).await;
    assert_eq!(listed(&group, None).await, [0, 2, 6, 7, 9]);
    for (offset, record) in [6, 7, 9].into_iter().zip(written) {
        let letter = peek(&group, offset).await.expect("peeked");
        assert_eq!((letter.source_partition, letter.record), (1, Some(record)));
    }
    for offset in [i64::MIN, 1, 3, 4, 10, i64::MAX] {
        assert_fails(peek(&group, offset).await, ErrorReason::OffsetOutOfRange);
    }
    assert_eq!(purge(&group, Some(2)).await.expect("purged"), 1);
    assert_eq!(listed(&group, None).await, [2, 6, 7, 9]);
    assert_eq!(purge(&group, None).await.expect("purged"), 9);
    assert_eq!(raw(&node, DEAD).await, []);
}

#[tokio::test]
async fn a_topic_that_is_too_limited_holds_dead_letters_up_and_a_deleted_one_is_created_again() {
    let (node, group) = queue().await;
    node.create_topic(DEAD, 1).await;
    limit_batches(&node, DEAD, 600).await;
    produce(
        &node.channel,
        TOPIC,
        0,
        [numbered(4), vec![with_headers(57)]].concat(),
    )
    .await;
    group
        .settle(&group.take(5).await, SettleAction::Reject)
        .await;
    group
        .until("it says why", |it| {
            it.throttles
                .iter()
                .any(|it| it.message.contains("batch_bytes_max"))
        })
        .await;
    assert_fails(group.delete().await, ErrorReason::GroupActive);
    // The detached headers would fit into the second batch, but not their record.
    limit_batches(&node, DEAD, 900).await;
    group.dead_letters(5).await;
    assert_eq!(listed(&group, None).await, [0, 1, 2, 3, 5]);
    peek(&group, 5).await.expect("peeked");

    delete_topic(&node, DEAD).await.expect("deleted");
    assert!(listed(&group, None).await.is_empty());
    assert_fails(peek(&group, 0).await, ErrorReason::OffsetOutOfRange);
    assert_eq!(purge(&group, None).await.expect("purged"), 0);
    kill(&group, 0, numbered(1)).await;
    assert_eq!(listed(&group, None).await, [0]);
    let topics = node
        .topics()
        .list_topics(v1::ListTopicsRequest::default())
        .await
        .expect("listed")
        .into_inner()
        .topics;
    let config = topics
        .iter()
        .find(|it| it.name == DEAD)
        .and_then(|it| it.config);
    assert_eq!(config.expect("created").retention_ms, Some(-1));
}

#[tokio::test]
async fn a_page_ends_after_much_reading_or_a_megabyte() {
    let (node, group) = queue().await;
    node.create_topic(DEAD, 1).await;
    produce(&node.channel, DEAD, 0, numbered(5000)).await;
    let long_key = v1::LogRecord {
        value: None,
        ..keyed(&"k".repeat(530_000))
    };
    kill(&group, 0, vec![long_key; 2]).await;
    let mut next = Some(0);
    for count in [0, 1, 1] {
        let page = list(&group, |it| it.start_offset = next.expect("more"))
            .await
            .expect("listed");
        assert_eq!(page.dead_letters.len(), count);
        next = page.next_offset;
    }
    assert_eq!(next, None);
}

#[tokio::test]
async fn wrong_fields_and_consumer_groups_that_are_no_queues_are_refused() {
    let (node, group) = queue().await;
    let changes: [fn(&mut v1::ListDeadLettersRequest); 4] = [
        |it| it.page_size = -1,
        |it| it.page_size = 1001,
        |it| it.start_offset = -1,
        |it| it.filter = filter(|it| it.reason = 99),
    ];
    for change in changes {
        assert_fails(list(&group, change).await, ErrorReason::InvalidField);
    }
    assert_fails(purge(&group, Some(-1)).await, ErrorReason::InvalidField);
    let other = Group::new(&node.channel, "other");
    for reason in [ErrorReason::UnknownGroup, ErrorReason::GroupMismatch] {
        assert_fails(list(&other, |_| ()).await, reason);
        assert_fails(peek(&other, 0).await, reason);
        assert_fails(purge(&other, None).await, reason);
        other.commit(vec![stored(0, 0)]).await.expect("committed");
    }
}

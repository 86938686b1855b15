//! Dead letters that go back to their own queue, and what a consumer group says of one record.

use kelda_proto::{
    limits::RECORD_BYTES_MAX,
    v1::{
        self, ErrorReason,
        GroupMode::Queue,
        RecordState, RedeliveryCause,
        SettleAction::{Ack, Nack, Reject, Release},
    },
};
use support::record;
use tonic::Status;

use super::{
    calls::*,
    dead_letters::{DEAD, kill, list, listed, peek, purge, queue},
    member::{HOUR_MS, Member, hello},
    retention::in_an_hour,
};

/// Retries all dead letters, and returns their number.
pub(super) async fn retry(group: &Group) -> Result<i64, Status> {
    let mut request = v1::RetryDeadLettersRequest {
        group: group.name.clone(),
        ..Default::default()
    };
    let mut count = 0;
    loop {
        let step = group
            .service()
            .retry_dead_letters(request.clone())
            .await?
            .into_inner();
        count += step.retried_count;
        let Some(next) = step.next_offset else {
            return Ok(count);
        };
        (request.start_offset, request.end_offset) = (next, Some(step.end_offset));
    }
}

pub(super) async fn describe_record(
    group: &Group,
    offset: i64,
) -> Result<v1::DescribeRecordResponse, Status> {
    let request = v1::DescribeRecordRequest {
        group: group.name.clone(),
        topic: TOPIC.to_owned(),
        offset,
        ..Default::default()
    };
    Ok(group.service().describe_record(request).await?.into_inner())
}

#[tokio::test]
async fn a_retried_dead_letter_reaches_only_its_queue_and_outlasts_a_trim_and_a_purge() {
    let (node, group) = queue().await;
    // The headers of the first are detached.
    let records =
        [record(&"x".repeat(RECORD_BYTES_MAX - 20)), keyed("a")].map(|it| v1::LogRecord {
            timestamp_ms: Some(7),
            ..it
        });
    kill(&group, 0, records.to_vec()).await;
    trim(&node, TOPIC, 2).await.unwrap();
    assert_eq!(
        (retry(&group).await.unwrap(), retry(&group).await.unwrap()),
        (2, 0)
    );
    assert_eq!(purge(&group, None).await.unwrap(), 0);
    assert_eq!(
        position(&group.describe().await),
        (0, 2, 2),
        "nothing is produced"
    );
    for (offset, action) in [(0, Ack), (1, Reject)] {
        let lease = group.take_one().await;
        let expected = v1::ConsumedRecord {
            offset,
            record: Some(records[offset as usize].clone()),
            delivery_count: 1,
            last_cause: RedeliveryCause::Redriven.into(),
        };
        assert!(lease.topic == TOPIC && lease.records == [expected]);
        group.settle(&[lease], action).await;
    }
    group.dead_letters(3).await;
    assert_eq!(listed(&group, None).await, [3]);
    let again = peek(&group, 3).await.unwrap();
    assert_eq!(
        (again.source_offset, again.record.as_ref()),
        (1, records.last())
    );
    assert_eq!(
        describe_record(&group, 0).await.unwrap().state(),
        RecordState::Done
    );
}

#[tokio::test]
async fn a_retried_record_counts_as_lost_if_its_dead_letter_is_deleted() {
    let (node, group) = queue().await;
    kill(&group, 0, numbered(3)).await;
    retry(&group).await.unwrap();
    let preview = v1::PreviewTrimRequest {
        topic: DEAD.to_owned(),
        partitions: vec![v1::PartitionTrim::before(0, 1).into()],
        topic_id: None,
    };
    assert_eq!(
        group
            .service()
            .preview_trim(preview)
            .await
            .unwrap()
            .into_inner()
            .losses[0]
            .records,
        1
    );
    trim(&node, DEAD, 1).await.unwrap();
    let mut member = Member::join(&node.channel, hello(Queue)).await;
    let lease = member.take(1).await;
    assert_eq!(
        (values(&lease), member.gap().await.to_offset),
        (vec!["1".to_owned()], 1)
    );
    member.settle(all(&lease, Ack)).await;
    delete_topic(&node, DEAD).await.unwrap();
    let described = group
        .until("the last one is lost", |it| counts(it).skipped == 2)
        .await;
    assert_eq!(position(&described), (3, 3, 0));
}

#[tokio::test]
async fn no_call_takes_an_offset_of_a_replaced_topic() {
    let (node, group) = queue().await;
    kill(&group, 0, numbered(1)).await;
    let topic_id = Some(group.describe().await.partitions[0].topic_id);
    delete_topic(&node, TOPIC).await.unwrap();
    let new_id = node.create_topic(TOPIC, 1).await.id;
    produce(&node.channel, TOPIC, 0, vec![in_an_hour()]).await;
    assert_fails(retry(&group).await, ErrorReason::GroupMismatch);

    let (log, replaced) = (
        Group::new(&node.channel, "readers"),
        ErrorReason::TopicReplaced,
    );
    assert_fails(
        log.commit(vec![v1::GroupOffset {
            topic_id,
            ..stored(0, 1)
        }])
        .await,
        replaced,
    );
    log.commit(vec![v1::GroupOffset {
        topic_id: Some(new_id),
        ..stored(0, 1)
    }])
    .await
    .unwrap();
    assert_fails(
        log.reset(|it| (it.topic, it.topic_id) = (TOPIC.to_owned(), topic_id))
            .await,
        replaced,
    );
    let cancel = v1::CancelScheduledRequest {
        group: GROUP.to_owned(),
        topic: TOPIC.to_owned(),
        topic_id,
        ..Default::default()
    };
    assert_fails(group.service().cancel_scheduled(cancel).await, replaced);

    let topic_id = Some(list(&group, |_| {}).await.unwrap().topic_id);
    delete_topic(&node, DEAD).await.unwrap();
    kill(&group, 0, numbered(1)).await;
    let purge = v1::PurgeDeadLettersRequest {
        group: GROUP.to_owned(),
        end_offset: Some(1),
        topic_id,
    };
    assert_fails(group.service().purge_dead_letters(purge).await, replaced);
    assert_eq!(listed(&group, None).await, [0]);
}

#[tokio::test]
async fn a_queue_says_why_a_record_came_again_and_what_became_of_each() {
    let (node, group) = start(1, 3).await;
    group.create(Queue, patient()).await;
    let mut lease = group.take_one().await;
    for (action, cause) in [
        (Nack, RedeliveryCause::Nacked),
        (Release, RedeliveryCause::Released),
    ] {
        group.settle(&[lease], action).await;
        lease = group.take_one().await;
        assert_eq!(lease.records[0].last_cause(), cause);
    }
    group.settle(&[lease], Reject).await;
    group.settle(&group.take(1).await, Ack).await;
    group
        .try_settle(vec![lasting(&group.take_one().await, Nack, HOUR_MS)])
        .await
        .unwrap();
    produce(&node.channel, TOPIC, 0, vec![in_an_hour()]).await;
    group.cancel(3).await.unwrap();
    group.dead_letters(1).await;
    let states = [
        (RecordState::DeadLetter, 2),
        (RecordState::Done, 0),
        (RecordState::Delayed, 1),
        (RecordState::Cancelled, 0),
    ];
    for (offset, expected) in (0..).zip(states) {
        let described = describe_record(&group, offset).await.unwrap();
        assert_eq!((described.state(), described.attempts), expected);
        assert_eq!(described.dead_letter.is_some(), offset == 0);
    }
    assert_fails(
        describe_record(&group, 4).await,
        ErrorReason::OffsetOutOfRange,
    );
    let counts = counts(&group.describe().await);
    assert_eq!(
        (counts.redeliveries_nacked, counts.redeliveries_released),
        (1, 1)
    );
}

#[tokio::test]
async fn a_record_that_is_described_as_a_dead_letter_can_be_retried_at_once() {
    let (node, group) = queue().await;
    produce(&node.channel, TOPIC, 0, numbered(1)).await;
    group.settle(&group.take(1).await, Reject).await;
    assert!(
        describe_record(&group, 0)
            .await
            .unwrap()
            .dead_letter
            .is_some()
    );
    assert_eq!(retry(&group).await.unwrap(), 1);
}

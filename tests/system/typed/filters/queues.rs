//! Queues, their dead letters, and retention.

use std::time::Duration;

use kelda_proto::v1::{DeadLetterReason, RecordState};
use kelda_server::config::Config;

use super::*;

async fn letters(group: &Group) -> Vec<v1::DeadLetter> {
    let request = v1::ListDeadLettersRequest {
        group: GROUP.to_owned(),
        ..Default::default()
    };
    group
        .service()
        .list_dead_letters(request)
        .await
        .expect("listed")
        .into_inner()
        .dead_letters
}

async fn state(group: &Group, offset: i64) -> RecordState {
    let request = v1::DescribeRecordRequest {
        group: GROUP.to_owned(),
        topic: TOPIC.to_owned(),
        offset,
        ..Default::default()
    };
    group
        .service()
        .describe_record(request)
        .await
        .expect("described")
        .into_inner()
        .state()
}

async fn with_retention(config: v1::TopicConfig) -> (TestNode, Group) {
    let node = TestNode::start(Config {
        retention_interval: Duration::from_millis(50),
        ..support::config(None)
    })
    .await;
    let request = v1::CreateTopicRequest {
        name: TOPIC.to_owned(),
        partition_count: 1,
        config: Some(config),
        ..Default::default()
    };
    node.topics().create_topic(request).await.expect("created");
    let group = Group::new(&node.channel, GROUP);
    (node, group)
}

async fn log_starts_at(node: &TestNode, end: i64) {
    eventually("the records are deleted", async || {
        let fetched = fetch(&node.channel, end, |it| it.filter.clear())
            .await
            .expect("fetched");
        (fetched.log_start_offset == end).then_some(())
    })
    .await;
}

#[tokio::test]
async fn a_queue_delivers_matches_counts_the_others_and_makes_dead_letters_of_failures() {
    for mode in [GroupMode::Queue, GroupMode::QueueByKey] {
        let (node, group) = start(1, 0).await;
        let mut records = orders("-+!-+--");
        records
            .iter_mut()
            .for_each(|it| it.key = Some("same".into()));
        produce(&node.channel, TOPIC, 0, records).await;
        let request = v1::ReceiveRequest {
            topics: named(&[TOPIC]),
            mode: mode.into(),
            filter: LARGE.to_owned(),
            wait_ms_max: 30_000,
            ..group.asking(1)
        };
        let received = group.receive(request).await.unwrap();
        assert_eq!(
            (received.filtered, offsets(&received.leases)),
            (true, vec![1])
        );
        group.settle(&received.leases, SettleAction::Ack).await;
        let mut member = Member::join(&node.channel, hello(mode)).await;
        let leases = member.take(1).await;
        assert_eq!(offsets(&leases), [4]);
        member.settle(all(&leases, SettleAction::Ack)).await;
        assert_eq!(finishes(&group, 7).await, 4);
        let letter = letters(&group).await.remove(0);
        assert_eq!(
            (letter.reason(), letter.source_offset, letter.attempts),
            (DeadLetterReason::FilterFailed, 2, 0)
        );
        assert!(letter.detail.contains("JSON"), "{letter:?}");
        for (offset, expected) in (0..).zip([
            RecordState::Filtered,
            RecordState::Done,
            RecordState::DeadLetter,
        ]) {
            assert_eq!(state(&group, offset).await, expected);
        }
        trim(&node, TOPIC, 1).await.unwrap();
        assert_eq!(state(&group, 0).await, RecordState::Passed);
    }
}

#[tokio::test]
async fn only_a_scheduled_record_that_matches_waits_for_its_time() {
    let (node, group) = start_with("+").await;
    let first = fetch(&node.channel, 0, |_| {})
        .await
        .unwrap()
        .records
        .remove(0);
    let later_ms = first.record.unwrap().timestamp_ms() + i64::from(member::HOUR_MS);
    let mut records = orders("+-!");
    records
        .iter_mut()
        .for_each(|it| it.deliver_at_ms = Some(later_ms));
    produce(&node.channel, TOPIC, 0, records).await;
    create(&node.channel, GroupMode::Queue).await;
    group.settle(&group.take(1).await, SettleAction::Ack).await;
    assert_eq!(finishes(&group, 4).await, 1);
    assert_eq!(state(&group, 1).await, RecordState::Scheduled);
    set_filter(&group, "").await.unwrap();
    let redrive = v1::RedriveDeadLettersRequest {
        group: GROUP.to_owned(),
        ..Default::default()
    };
    group.service().redrive_dead_letters(redrive).await.unwrap();
    group
        .until("the failure keeps its time", |it| {
            it.partitions[0].scheduled_records == 2
        })
        .await;
}

#[tokio::test]
async fn a_retry_applies_the_present_filter_only_to_the_records_on_which_one_failed() {
    let (node, group) = start(1, 0).await;
    node.produce_values(
        TOPIC,
        &[
            r#"{"total":500}"#,
            r#"{"sum":500}"#,
            r#"{"sum":5}"#,
            "no JSON",
        ],
    )
    .await;
    create(&node.channel, GroupMode::Queue).await;
    group
        .settle(&group.take(1).await, SettleAction::Reject)
        .await;
    group.dead_letters(4).await;
    set_filter(&group, "value.sum > 100").await.unwrap();
    let mut next = Some(0);
    while let Some(start_offset) = next {
        let retry = v1::RetryDeadLettersRequest {
            group: GROUP.to_owned(),
            start_offset,
            end_offset: Some(4),
            ..Default::default()
        };
        next = group
            .service()
            .retry_dead_letters(retry)
            .await
            .unwrap()
            .into_inner()
            .next_offset;
    }
    let leases = group.take(2).await;
    assert_eq!(offsets(&leases), [0, 1]);
    group.settle(&leases, SettleAction::Ack).await;
    assert_eq!(finishes(&group, 4).await, 1);
    assert_eq!(
        Vec::from_iter(letters(&group).await.iter().map(|it| it.source_offset)),
        [3]
    );
}

#[tokio::test]
async fn a_redrive_stops_at_a_dead_letter_that_the_schema_refuses_and_names_it() {
    let (node, group) = start(1, 0).await;
    produce(
        &node.channel,
        TOPIC,
        0,
        vec![order("a", 1), order("b", -1), order("c", 1)],
    )
    .await;
    update_schema(&node.channel, TOPIC, order_schema())
        .await
        .unwrap();
    group.create(GroupMode::Queue, patient()).await;
    let leases = group.take(3).await;
    assert_eq!(leases[0].schema_version, 1);
    group.settle(&leases, SettleAction::Reject).await;
    group.dead_letters(3).await;
    for _ in 0..2 {
        let redrive = v1::RedriveDeadLettersRequest {
            group: GROUP.to_owned(),
            ..Default::default()
        };
        let status = group
            .service()
            .redrive_dead_letters(redrive)
            .await
            .unwrap_err();
        assert_reason(&status, ErrorReason::InvalidRecord);
        assert!(
            status.message().contains("dead letter at offset 1"),
            "{status:?}"
        );
        assert_eq!(
            Vec::from_iter(
                letters(&group)
                    .await
                    .iter()
                    .map(|it| (it.offset, it.schema_version))
            ),
            [(1, 1), (2, 1)]
        );
        assert_eq!(node.values(TOPIC, 0, 3).await.len(), 1);
    }
}

#[tokio::test]
async fn a_redrive_splits_dead_letters_that_take_more_steps_than_one_request_has() {
    let rule = |it| format!("optional bool f{it} = {it} [(buf.validate.field).bool.const = true];");
    let source = format!(
        "syntax = 'proto3'; import 'buf/validate/validate.proto';
        message M {{ repeated M list = 1; string id = 2; {} }}",
        String::from_iter((3..1003).map(rule))
    );
    let records = Vec::from_iter((0..100).map(|it| {
        let mut value = b"\x0a\0".repeat(800);
        // Each byte gives a value more steps.
        prost::encoding::string::encode(2, &format!("{it:6000}"), &mut value);
        fixtures::raw(value)
    }));
    let (node, group) = start(1, 0).await;
    produce(&node.channel, TOPIC, 0, records.clone()).await;
    update_schema(&node.channel, TOPIC, fixtures::compile(&source, "M"))
        .await
        .unwrap();
    let at_once = fixtures::produce(&node.channel, fixtures::request(TOPIC, records)).await;
    assert_reason(&at_once.unwrap_err(), ErrorReason::TooManyRecords);

    group.create(GroupMode::Queue, patient()).await;
    group
        .settle(&group.take(100).await, SettleAction::Reject)
        .await;
    group.dead_letters(100).await;
    let redrive = v1::RedriveDeadLettersRequest {
        group: GROUP.to_owned(),
        ..Default::default()
    };
    group.service().redrive_dead_letters(redrive).await.unwrap();
    let values = node.values(TOPIC, 0, 0).await;
    assert_eq!(values.len(), 200);
    assert_eq!(values[..100], values[100..]);
}

#[tokio::test]
async fn a_topic_that_keeps_records_until_they_are_settled_deletes_unmatched_ones() {
    for mode in [GroupMode::Log, GroupMode::Queue] {
        let (node, _) = with_retention(v1::TopicConfig {
            keep_until_settled: Some(true),
            ..Default::default()
        })
        .await;
        let member = Member::join(&node.channel, filtering(mode)).await;
        member.credit(1).await;
        produce(&node.channel, TOPIC, 0, orders("---")).await;
        log_starts_at(&node, 3).await;
    }
}

#[tokio::test]
async fn retention_of_an_unread_backlog_loses_only_matches_and_passes_a_filter_that_does_not_fit() {
    let (node, group) = with_retention(v1::TopicConfig {
        retention_ms: Some(1000),
        ..Default::default()
    })
    .await;
    create(&node.channel, GroupMode::Queue).await;
    let config = v1::QueueConfig {
        window_records: Some(1),
        ..patient()
    };
    group.update(|it| it.config = Some(config)).await.unwrap();
    produce(&node.channel, TOPIC, 0, orders("++--+-")).await;
    log_starts_at(&node, 6).await;
    assert_eq!(finishes(&group, 6).await, 3);
    force_schema(&node.channel, TOPIC, order_schema_with("total", "sum")).await;
    produce(&node.channel, TOPIC, 0, vec![order("a", 1)]).await;
    log_starts_at(&node, 7).await;
    assert_eq!(counts(&group.describe().await).skipped, 4);
}

#[tokio::test]
async fn unmatched_bytes_count_for_quotas_in_a_queue() {
    let (node, group) = start(1, 0).await;
    limit_bytes_out(&node, 1000).await;
    for _ in 0..12 {
        produce(
            &node.channel,
            TOPIC,
            0,
            vec![record(&"x".repeat(1_000_000))],
        )
        .await;
    }
    let joining = v1::SubscribeHello {
        filter: "offset == 12".to_owned(),
        processing_timeout_ms: 4000,
        ..hello(GroupMode::Queue)
    };
    let mut member = Member::join(&node.channel, joining).await;
    member.credit(1).await;
    while member.throttled().await.reason() != v1::ThrottleReason::Quota {}
    member.leave().await;
    let refused = eventually("a call is refused", async || {
        group.receive(group.asking(1)).await.err()
    })
    .await;
    assert_reason(&refused, ErrorReason::QuotaExceeded);
    limit_bytes_out(&node, 1 << 30).await;
    produce(&node.channel, TOPIC, 0, orders("+")).await;
    let mut member = Member::join(&node.channel, hello(GroupMode::Queue)).await;
    assert_eq!(offsets(&member.take(1).await), [12]);
}

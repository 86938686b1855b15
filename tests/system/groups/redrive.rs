//! Dead letters are produced again: each once, in order, and no faster than asked.

use std::time::{Duration, Instant};

use kelda_proto::{
    partitioner::partition_for_key,
    v1::{self, ErrorReason, RedriveDeadLettersRequest as Request},
};
use kelda_server::types::quota::Key;
use tonic::Status;

use super::{
    calls::{Group, TOPIC, assert_fails, delete_topic, keyed, numbered, produce},
    dead_letters::{
        DEAD, filter, kill, largest, limit_batches, list, listed, peek, purge, queue, raw, reject,
        with_headers,
    },
};
use support::{TestNode, record, wait::eventually};

const TARGET: &str = "again";

async fn step(group: &Group, request: Request) -> Result<v1::RedriveDeadLettersResponse, Status> {
    let request = Request {
        group: group.name.clone(),
        ..request
    };
    Ok(group
        .service()
        .redrive_dead_letters(request)
        .await?
        .into_inner())
}

/// Takes steps to the end, and returns how many were redriven and skipped.
async fn redrive(group: &Group, change: impl FnOnce(&mut Request)) -> Result<(i64, i64), Status> {
    let (mut request, mut counts) = (Request::default(), (0, 0));
    change(&mut request);
    loop {
        let done = step(group, request.clone()).await?;
        counts = (
            counts.0 + done.redriven_count,
            counts.1 + done.skipped_count,
        );
        let Some(next) = done.next_offset else {
            return Ok(counts);
        };
        (request.start_offset, request.end_offset) = (next, Some(done.end_offset));
    }
}

fn to_target(request: &mut Request) {
    request.topic = TARGET.to_owned();
}

async fn allow_one_a_second(node: &TestNode, topic: &str, kind: &str) {
    let key = Key {
        subject: format!("topic/{topic}").parse().expect("a subject"),
        kind: kind.parse().expect("a kind"),
    };
    let quota = Some(v1::Quota {
        key: Some((&key).into()),
        per_second: 1,
    });
    node.cluster()
        .set_quota(v1::SetQuotaRequest { quota })
        .await
        .expect("set");
}

#[tokio::test]
async fn dead_letters_return_unchanged_to_their_partitions_and_leave_their_topic() {
    let (node, group) = queue().await;
    let records = vec![with_headers(1), with_headers(64)];
    kill(&group, 0, records.clone()).await;
    kill(&group, 1, vec![keyed("a"), largest()]).await;
    let letter = peek(&group, 5).await.expect("peeked");
    assert_eq!(
        letter.record.expect("a record").timestamp_ms,
        Some(letter.due_time_ms)
    );
    assert_eq!(redrive(&group, |_| ()).await.expect("redriven"), (4, 0));
    assert_eq!(raw(&node, TOPIC).await[2..], records);
    let values = node.values(TOPIC, 1, 2).await;
    assert!(
        values
            .iter()
            .map(String::as_bytes)
            .eq([&b"a"[..], largest().value()])
    );
    assert_eq!(raw(&node, DEAD).await, []);

    // A new topic has the same offsets, which are not redriven.
    delete_topic(&node, DEAD).await.expect("deleted");
    assert_eq!(redrive(&group, |_| ()).await.expect("redriven"), (0, 0));
    reject(&group, 4).await;
    assert_eq!(listed(&group, None).await.len(), 4);
}

#[tokio::test]
async fn a_redrive_keeps_the_time_to_live_and_the_dead_letter_has_none() {
    let (node, group) = queue().await;
    // The second has no room for more headers.
    let records = [with_headers(1), with_headers(64)].map(|it| v1::LogRecord {
        ttl_ms: Some(3_600_000),
        ..it
    });
    kill(&group, 0, records.to_vec()).await;
    assert!(raw(&node, DEAD).await.iter().all(|it| it.ttl_ms.is_none()));
    assert_eq!(redrive(&group, |_| ()).await.expect("redriven"), (2, 0));
    assert_eq!(raw(&node, TOPIC).await[2..], records);
}

#[tokio::test]
async fn a_filtered_redrive_is_remembered_and_deletes_no_other_record() {
    let (node, group) = queue().await;
    kill(&group, 0, ["a", "b", "a"].map(keyed).into()).await;
    produce(&node.channel, DEAD, 0, vec![record("foreign")]).await;
    kill(&group, 0, ["c", "a"].map(keyed).into()).await;
    let only = |key: &'static str| {
        move |it: &mut Request| it.filter = filter(|it| it.key = Some(key.into()))
    };
    assert_eq!(redrive(&group, only("a")).await.expect("redriven"), (3, 2));
    assert_eq!(redrive(&group, only("a")).await.expect("redriven"), (0, 2));
    assert_eq!(listed(&group, None).await, [1, 4]);
    assert_fails(peek(&group, 2).await, ErrorReason::OffsetOutOfRange);
    assert_eq!(redrive(&group, only("b")).await.expect("redriven"), (1, 1));
    assert_eq!(raw(&node, DEAD).await[0].value(), b"foreign");
    assert_eq!(node.values(TOPIC, 0, 5).await, ["a", "a", "a", "b"]);
    assert_eq!(purge(&group, Some(99)).await.expect("purged"), 2);
}

#[tokio::test]
async fn another_topic_gets_each_key_in_order_and_a_failed_redrive_may_start_over() {
    let (node, group) = queue().await;
    let mut values: Vec<_> = (0..20).map(|it| it.to_string()).collect();
    values[13] = "x".repeat(200);
    kill(
        &group,
        0,
        values
            .iter()
            .map(|it| v1::LogRecord {
                key: Some("a".into()),
                ..record(it)
            })
            .collect(),
    )
    .await;
    let changes: [fn(&mut Request); 5] = [
        |it| it.records_per_second = -1,
        |it| it.records_per_second = 1_000_001,
        |it| it.start_offset = -1,
        |it| it.end_offset = Some(-1),
        |it| it.topic = DEAD.to_owned(),
    ];
    for change in changes {
        assert_fails(redrive(&group, change).await, ErrorReason::InvalidField);
    }
    assert_fails(redrive(&group, to_target).await, ErrorReason::UnknownTopic);
    node.create_topic(TARGET, 3).await;
    limit_batches(&node, TARGET, 100).await;
    assert_fails(redrive(&group, to_target).await, ErrorReason::BatchTooLarge);
    limit_batches(&node, TARGET, 250).await;
    assert_eq!(redrive(&group, to_target).await.expect("redriven"), (7, 0));
    assert_eq!(
        node.values(TARGET, partition_for_key(b"a", 3).cast_signed(), 0)
            .await,
        values
    );
}

#[tokio::test]
async fn the_rate_holds_across_steps_and_a_record_that_dies_again_is_not_redriven_again() {
    let (_node, group) = queue().await;
    kill(&group, 0, numbered(2)).await;
    let (started, slowly) = (
        Instant::now(),
        Request {
            records_per_second: 1,
            ..Default::default()
        },
    );
    let first = step(&group, slowly).await.expect("a step");
    assert!(started.elapsed() >= Duration::from_secs(1));
    assert_eq!(
        (first.redriven_count, first.next_offset, first.end_offset),
        (1, Some(1), 2)
    );
    reject(&group, 1).await;
    let rest = redrive(&group, |it| (it.start_offset, it.end_offset) = (1, Some(2))).await;
    assert_eq!(rest.expect("redriven"), (1, 0));
    assert_eq!(listed(&group, None).await, [2]);
}

#[tokio::test]
async fn redrives_side_by_side_produce_each_dead_letter_once_and_in_order() {
    let (node, group) = queue().await;
    node.create_topic(TARGET, 1).await;
    kill(&group, 0, numbered(50)).await;
    let (small_rounds, one_round) = tokio::try_join!(
        redrive(&group, |it| {
            (it.topic, it.records_per_second) = (TARGET.to_owned(), 100);
        }),
        redrive(&group, to_target),
    )
    .expect("both end");
    assert_eq!(small_rounds.0 + one_round.0, 50);
    let values = |records: Vec<v1::LogRecord>| records.into_iter().map(|it| it.value);
    assert!(values(raw(&node, TARGET).await).eq(values(numbered(50))));
}

#[tokio::test]
async fn what_a_cancelled_redrive_has_produced_is_marked() {
    let (node, group) = queue().await;
    node.create_topic(TARGET, 1).await;
    kill(&group, 0, numbered(100)).await;
    let first = v1::FetchRequest {
        topic: TARGET.to_owned(),
        start: Some(v1::StartPosition::at(0)),
        wait_ms_max: 20_000,
        ..Default::default()
    };
    let mut consume = node.consume();
    tokio::select! {
        ended = redrive(&group, |it| (it.topic, it.records_per_second) = (TARGET.to_owned(), 1)) => panic!("{ended:?}"),
        fetched = consume.fetch(first) => assert_ne!(fetched.expect("fetched").into_inner().records, []),
    }
    eventually("each is either produced or listed", async || {
        let left = list(&group, |_| ())
            .await
            .expect("listed")
            .dead_letters
            .len();
        (left + raw(&node, TARGET).await.len() == 100).then_some(())
    })
    .await;
}

#[tokio::test]
async fn quotas_limit_redrives_lists_and_peeks() {
    let (node, group) = queue().await;
    kill(&group, 0, vec![record(&"x".repeat(1000)); 3]).await;
    limit_batches(&node, TOPIC, 1500).await;
    // One record uses each quota up for many minutes.
    allow_one_a_second(&node, TOPIC, "bytes-in").await;
    let first = step(&group, Request::default()).await.expect("a step");
    assert_eq!((first.redriven_count, first.next_offset), (1, Some(1)));
    assert_fails(redrive(&group, |_| ()).await, ErrorReason::QuotaExceeded);
    assert_eq!(listed(&group, None).await, [1, 2]);
    allow_one_a_second(&node, DEAD, "bytes-out").await;
    peek(&group, 1).await.expect("peeked");
    assert_fails(list(&group, |_| ()).await, ErrorReason::QuotaExceeded);
}

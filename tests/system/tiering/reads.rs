//! Every kind of reader gets cold records, and none holds up a live one.

use std::{fs, ops::Range};

use kelda_proto::v1::{
    self, ErrorReason, group_service_client::GroupServiceClient, start_position::Position,
};
use support::{
    TestNode, assert_refused, kafka, queue,
    reader::{Reader, follow, start, to_end},
    wait::{eventually, soon},
};
use tonic::Code;

use crate::tiering::fixtures::{
    Bucket, Fault, Operation, TOPIC, VALUE_BYTES, alter, assert_reads, assert_values, cold, create,
    fetch, kelda, produce, tiered, trim,
};

const COLD_END: i64 = 320;
const END: i64 = COLD_END + 16;

/// Partition 0 gets cold records, and then local ones. Partition 1 stays empty.
async fn fill(node: &TestNode) {
    create(&node.channel, 2, tiered()).await;
    produce(&node.channel, 0, 0..COLD_END).await;
    cold(&node.channel, 0, COLD_END).await;
    stop_uploads(node).await;
    produce(&node.channel, 0, COLD_END..END).await;
}

async fn stop_uploads(node: &TestNode) {
    let config = v1::TopicConfig {
        tiered: Some(false),
        ..Default::default()
    };
    alter(&node.channel, config).await.unwrap();
}

async fn history() -> (Bucket, TestNode) {
    let bucket = Bucket::new();
    let node = bucket.node().await;
    fill(&node).await;
    (bucket, node)
}

async fn assert_streams(reader: &mut Reader, partition: i32, mut offsets: Range<i64>) {
    while !offsets.is_empty() {
        let message = reader.records().await;
        assert_eq!(message.partition, partition);
        offsets.start = assert_values(message.records, offsets.start, VALUE_BYTES);
    }
}

fn skipping(offset: i64) -> v1::FetchRequest {
    v1::FetchRequest {
        topic: TOPIC.into(),
        start: start(Position::Offset(offset)),
        skip_damaged: true,
        ..Default::default()
    }
}

async fn next_leases(node: &TestNode) -> Vec<v1::GroupRecords> {
    let request = v1::ReceiveRequest {
        group: "workers".into(),
        topics: Some(v1::GroupTopics {
            names: vec![TOPIC.into()],
            prefix: String::new(),
        }),
        start: start(Position::Boundary(v1::Boundary::Earliest.into())),
        records_max: 100,
        wait_ms_max: 200,
        ..Default::default()
    };
    eventually("the queue delivers", || async {
        let mut service = GroupServiceClient::new(node.channel.clone());
        let response = service.receive(request.clone()).await.unwrap();
        Some(response.into_inner().leases).filter(|it| !it.is_empty())
    })
    .await
}

/// The partitions and offsets of a queue's next records, sorted.
async fn receive(node: &TestNode, count: usize) -> Vec<(i32, i64)> {
    let mut received = Vec::new();
    while received.len() < count {
        for lease in next_leases(node).await {
            received.extend(lease.records.iter().map(|it| (lease.partition, it.offset)));
        }
    }
    received.sort_unstable();
    received
}

#[tokio::test]
async fn a_frozen_store_holds_up_no_live_partition_of_a_stream_or_a_queue() {
    let (bucket, node) = history().await;
    bucket.inject(&[Operation::Get], Fault::Freeze);
    let mut reader = Reader::open(&node.channel, follow(TOPIC)).await.unwrap();
    eventually("the stream waits for the store", || async {
        (bucket.struck() > 0).then_some(())
    })
    .await;
    produce(&node.channel, 1, 0..2).await;
    assert_streams(&mut reader, 1, 0..2).await;
    assert_eq!(receive(&node, 2).await, [(1, 0), (1, 1)]);
    bucket.heal();
    assert_streams(&mut reader, 0, 0..END).await;
    assert_eq!(
        receive(&node, END as usize).await,
        Vec::from_iter((0..END).map(|it| (0, it)))
    );
}

#[tokio::test]
async fn a_fetch_of_kafka_gets_its_live_partition_while_the_cold_one_waits() {
    let bucket = Bucket::new();
    let (node, mut client) = kafka::node_with(bucket.config(None)).await;
    fill(&node).await;
    produce(&node.channel, 1, 0..2).await;
    bucket.inject(&[Operation::Get], Fault::Freeze);
    let mut both = kafka::fetch_request(TOPIC, 0, 0);
    let mut live = kafka::fetch_request(TOPIC, 1, 0);
    both.topics[0]
        .partitions
        .append(&mut live.topics[0].partitions);
    let response = client.call(both).await;
    let partitions = response.topics[0].partitions.iter();
    assert_eq!(partitions.flat_map(kafka::records).count(), 2);
    bucket.heal();
    let mut offsets = Vec::new();
    while offsets.len() < END as usize {
        let records = kafka::records(&client.fetch(TOPIC, 0, offsets.len() as i64).await);
        assert!(!records.is_empty());
        offsets.extend(records.iter().map(|it| it.0));
    }
    assert_eq!(offsets, Vec::from_iter(0..END));
}

#[tokio::test]
async fn a_member_in_the_mode_log_reads_both_tiers_in_order() {
    let (_bucket, node) = history().await;
    let max = format!("--max={END}");
    let arguments = [
        "consume",
        TOPIC,
        "--group=audit",
        "--from=earliest",
        "--format=%o,",
        &max,
    ];
    let output = soon("the member ends", kelda(node.node.address(), &arguments)).await;
    assert!(output.status.success(), "{output:?}");
    let printed = String::from_utf8(output.stdout).unwrap();
    let offsets = printed
        .split_terminator(',')
        .map(|it| it.parse::<i64>().unwrap());
    assert_eq!(Vec::from_iter(offsets), Vec::from_iter(0..END));
}

#[tokio::test]
async fn a_filter_finds_records_in_both_tiers() {
    let (_bucket, node) = history().await;
    let request = v1::ConsumeRequest {
        filter: "offset == 200 || offset == 330".into(),
        ..to_end(TOPIC)
    };
    let mut reader = Reader::open(&node.channel, request).await.unwrap();
    let mut offsets = Vec::new();
    while offsets.len() < 2 {
        offsets.extend(reader.records().await.records.iter().map(|it| it.offset));
    }
    assert_eq!(offsets, [200, 330]);
}

#[tokio::test]
async fn a_seek_by_time_is_exact_in_both_tiers_and_after_a_trim() {
    let bucket = Bucket::new();
    let node = bucket.node().await;
    create(&node.channel, 1, tiered()).await;
    for (end, times) in [(2, [10, 65]), (4, [30, 40]), (6, [50, 70])] {
        node.produce_at(TOPIC, 0, &times).await;
        cold(&node.channel, 0, end).await;
    }
    stop_uploads(&node).await;
    node.produce_at(TOPIC, 0, &[80, 90]).await;
    let seek = async |time_ms| {
        let request = v1::ListOffsetsRequest {
            topic: TOPIC.into(),
            position: start(Position::TimestampMs(time_ms)),
            ..Default::default()
        };
        let found = node.topics().list_offsets(request).await.unwrap();
        found.into_inner().offsets[0].offset
    };
    for (time_ms, offset) in [(1, 0), (40, 1), (66, 5), (71, 6), (90, 7), (91, 8)] {
        assert_eq!(seek(time_ms).await, offset, "{time_ms}");
    }
    // The running maximum now belongs to a deleted record.
    trim(&node.channel, 0, 3).await;
    for (time_ms, offset) in [(1, 3), (41, 4), (60, 5)] {
        assert_eq!(seek(time_ms).await, offset, "{time_ms}");
    }
}

#[tokio::test]
async fn an_outage_is_retryable_and_never_a_gap() {
    let (bucket, node) = history().await;
    bucket.inject(&[Operation::Get], Fault::Fail);
    let mut reader = Reader::open(&node.channel, to_end(TOPIC)).await.unwrap();
    let of_stream = reader.news().await.unwrap_err();
    let of_fetch = node.consume().fetch(skipping(0)).await.unwrap_err();
    for status in [of_stream, of_fetch] {
        assert_refused(&status, Code::Unavailable, ErrorReason::TierUnavailable);
    }
    let arguments = ["consume", TOPIC, "-p0", "-n1", "--timeout=3s"];
    let output = soon(
        "the reader gives up",
        kelda(node.node.address(), &arguments),
    )
    .await;
    let said = String::from_utf8_lossy(&output.stderr);
    assert!(
        !output.status.success() && said.contains("tiered storage"),
        "{output:?}"
    );
    bucket.heal();
    assert_reads(&node.channel, 0, 0..END).await;
}

#[tokio::test]
async fn an_outage_ends_a_member_with_several_cold_partitions_after_its_timeout() {
    let bucket = Bucket::new();
    let node = bucket.node().await;
    create(&node.channel, 2, tiered()).await;
    for partition in 0..2 {
        produce(&node.channel, partition, 0..COLD_END).await;
        cold(&node.channel, partition, COLD_END).await;
    }
    bucket.inject(&[Operation::Get], Fault::Fail);
    let arguments = [
        "consume",
        TOPIC,
        "--group=audit",
        "--from=earliest",
        "--timeout=2s",
    ];
    let output = soon("the member ends", kelda(node.node.address(), &arguments)).await;
    let said = String::from_utf8_lossy(&output.stderr);
    let error = said.lines().find(|it| it.starts_with("error:"));
    assert!(
        error.is_some_and(|it| it.contains("tiered storage")),
        "{output:?}"
    );
}

#[tokio::test]
async fn missing_and_changed_objects_are_damaged_records_that_a_reader_can_skip() {
    let (bucket, node) = history().await;
    let segments = bucket.segments();
    fs::remove_file(&segments[0]).unwrap();
    let mut bytes = fs::read(&segments[1]).unwrap();
    bytes[500] ^= 1;
    fs::write(&segments[1], bytes).unwrap();
    let mut next = 0;
    for _ in 0..2 {
        let status = fetch(&node.channel, 0, next).await.unwrap_err();
        let details = assert_refused(&status, Code::DataLoss, ErrorReason::CorruptData);
        assert_eq!(details["from_offset"], next.to_string());
        let advice = "in tiered storage: put the object back";
        assert!(status.message().contains(advice), "{status:?}");
        let skipped = node.consume().fetch(skipping(next)).await.unwrap();
        next = skipped.into_inner().gap.unwrap().to_offset;
        assert_eq!(details["to_offset"], next.to_string());
    }
    assert!(next < COLD_END);
    assert_reads(&node.channel, 0, next..END).await;
}

#[tokio::test]
async fn archived_objects_are_named_with_their_offsets_and_can_be_skipped() {
    let (bucket, node) = history().await;
    bucket.inject(&[Operation::Get, Operation::Size], Fault::Archive);
    let status = fetch(&node.channel, 0, 0).await.unwrap_err();
    let details = assert_refused(&status, Code::DataLoss, ErrorReason::CorruptData);
    assert!(status.message().contains("is archived"), "{status:?}");
    let skipped = node.consume().fetch(skipping(0)).await.unwrap();
    let end = skipped.into_inner().gap.unwrap().to_offset;
    assert_eq!(details["to_offset"], end.to_string());
}

#[tokio::test]
async fn cold_jobs_hold_up_no_local_job_of_their_partition() {
    for fault in [Fault::Fail, Fault::Freeze] {
        let (bucket, directory) = (Bucket::new(), tempfile::tempdir().unwrap());
        let config = || bucket.config(Some(directory.path()));
        let node = TestNode::start(config()).await;
        create(&node.channel, 1, tiered()).await;
        produce(&node.channel, 0, 0..3).await;
        cold(&node.channel, 0, 3).await;
        stop_uploads(&node).await;
        produce(&node.channel, 0, 3..6).await;
        // The queue knows all six, and the restart empties the caches.
        let mut leases = Vec::new();
        while leases
            .iter()
            .map(|it: &v1::GroupRecords| it.records.len())
            .sum::<usize>()
            < 6
        {
            leases.extend(next_leases(&node).await);
        }
        for lease in &leases {
            queue::settle(&node.channel, "workers", lease, v1::SettleAction::Release).await;
        }
        let node = node.restart(config()).await;
        bucket.inject(&[Operation::Get], fault);
        assert_eq!(receive(&node, 3).await, [(0, 3), (0, 4), (0, 5)]);
        bucket.heal();
        assert_eq!(receive(&node, 3).await, [(0, 0), (0, 1), (0, 2)]);
    }
}

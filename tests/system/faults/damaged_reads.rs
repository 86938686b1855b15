//! What readers get from the only replica of a partition when some of its entries are damaged.

use std::{fs, ops::Range, path::Path};

use kelda_proto::{
    batch,
    internal::v1::{
        BatchHeader, PartitionCommand,
        partition_command::{Append, Command},
    },
    v1::{self, StartPosition, consume_response::Event},
};
use kelda_server::{
    config::Config,
    storage::{self, Entry, EntryId, EntryKind, Hooks, Part, Storage},
    telemetry::clock::now_ms,
    types::{LogIndex, RaftGroupId},
};
use prost::Message as _;
use tempfile::TempDir;
use tonic::Status;

use support::{
    TestNode, config, files, record,
    rot::{damaged_range, flip_head, flip_payload},
};

const TOPIC: &str = "orders";

fn mark(batch: i64) -> String {
    format!("<batch {batch}>")
}

/// Batch n has the offsets 2n and 2n + 1, and these as timestamps, plus 100.
fn records(batch: i64) -> Vec<v1::LogRecord> {
    let values = [mark(batch) + ".", "second".to_owned()];
    let stamped = |(offset, value): (i64, String)| v1::LogRecord {
        timestamp_ms: Some(100 + offset),
        ..record(&value)
    };
    (2 * batch..).zip(values).map(stamped).collect()
}

/// The directory of a node that was stopped before each of these batches. Each run has its own volume.
async fn stored(ends: &[i64]) -> TempDir {
    let (directory, mut start) = (tempfile::tempdir().expect("a directory"), 0);
    for end in ends {
        let node = TestNode::start(config(Some(directory.path()))).await;
        if start == 0 {
            node.create_topic(TOPIC, 1).await;
        }
        for batch in std::mem::replace(&mut start, *end)..*end {
            let request = v1::ProduceRequest {
                topic: TOPIC.to_owned(),
                partition: Some(0),
                payload: kelda_proto::payload::records(records(batch)),
                ..Default::default()
            };
            node.produce().produce(request).await.expect("produced");
        }
        node.node.shutdown().await;
    }
    directory
}

async fn fetch(
    node: &TestNode,
    start: StartPosition,
    skip_damaged: bool,
) -> Result<v1::FetchResponse, Status> {
    let request = v1::FetchRequest {
        topic: TOPIC.to_owned(),
        start: Some(start),
        skip_damaged,
        ..Default::default()
    };
    Ok(node.consume().fetch(request).await?.into_inner())
}

async fn damage_at(node: &TestNode, start: StartPosition) -> Range<i64> {
    damaged_range(&fetch(node, start, false).await.expect_err("damaged"))
}

/// The time of the record at this offset.
fn time_of(offset: i64) -> StartPosition {
    StartPosition {
        position: Some(v1::start_position::Position::TimestampMs(100 + offset)),
    }
}

/// The offsets, gaps and the error of a stream, in their order.
async fn consume(node: &TestNode, start: StartPosition, skip_damaged: bool) -> String {
    let request = v1::ConsumeRequest {
        topic: TOPIC.to_owned(),
        start: Some(start),
        // It must not pass damage.
        on_out_of_range: v1::OutOfRangePolicy::Latest.into(),
        skip_damaged,
        ..Default::default()
    };
    let mut stream = node
        .consume()
        .consume(request)
        .await
        .expect("opened")
        .into_inner();
    let mut seen = Vec::new();
    while let Some(message) = stream.message().await.transpose() {
        match message.map(|it| it.event.expect("an event")) {
            Ok(Event::Records(it)) => {
                seen.extend(it.records.iter().map(|it| it.offset.to_string()));
            }
            Ok(Event::Gap(gap)) if gap.damaged => {
                seen.push(format!("{:?}", gap.from_offset..gap.to_offset));
            }
            Ok(_) => {}
            Err(status) => seen.push(format!("fails at {:?}", damaged_range(&status))),
        }
    }
    seen.join(" ")
}

#[tokio::test]
async fn readers_hear_of_damage_at_the_front_in_the_middle_and_at_the_end_and_may_skip_it() {
    let directory = stored(&[6]).await;
    for (payload, head) in [(0, 2), (3, 5)] {
        flip_payload(directory.path(), &mark(payload));
        flip_head(directory.path(), &mark(head));
    }
    let node = TestNode::start(config(Some(directory.path()))).await;
    assert_eq!(damage_at(&node, StartPosition::earliest()).await, 0..2);
    assert_eq!(damage_at(&node, StartPosition::at(5)).await, 4..8);
    assert_eq!(damage_at(&node, time_of(11)).await, 10..12);
    assert_eq!(consume(&node, time_of(9), false).await, "9 fails at 10..12");
    let request = v1::GetRecordRequest {
        topic: TOPIC.to_owned(),
        offset: 7,
        ..Default::default()
    };
    let refused = node
        .consume()
        .get_record(request)
        .await
        .expect_err("damaged");
    assert_eq!(damaged_range(&refused), 6..8);

    let skipped = fetch(&node, StartPosition::at(5), true)
        .await
        .expect("skipped");
    let gap = skipped.gap.expect("it is told");
    assert_eq!(
        (gap.from_offset, gap.to_offset, skipped.next_offset),
        (5, 8, 8)
    );
    assert_eq!(
        consume(&node, StartPosition::earliest(), true).await,
        "0..2 2 3 4..8 8 9 10..12"
    );
    assert_eq!(
        node.metric("kelda_fetch_damaged_records_total").await,
        Some(11.0)
    );
    assert_eq!(node.produce_values(TOPIC, &["new"]).await, 12);
    assert_eq!(consume(&node, time_of(11), true).await, "10..12 12");
}

#[tokio::test]
async fn a_missing_volume_is_one_range_and_costs_nothing_once_it_is_back() {
    for (batch, range, expected) in [
        (0, 0..4, "0..4 4 5 6 7 8 9"),
        (2, 4..8, "0 1 2 3 4..8 8 9"),
        (4, 8..10, "0 1 2 3 4 5 6 7 8..10"),
    ] {
        let directory = stored(&[2, 4, 5]).await;
        let (volume, _) = files::find(directory.path(), mark(batch).as_bytes());
        let bytes = fs::read(&volume).expect("read");
        fs::remove_file(&volume).expect("removed");
        let config = config(Some(directory.path()));
        let node = TestNode::start(Config {
            allow_damaged_storage: true,
            ..config.clone()
        })
        .await;
        assert_eq!(
            damage_at(&node, StartPosition::at(range.end - 1)).await,
            range
        );
        assert_eq!(damage_at(&node, time_of(range.end - 1)).await, range);
        assert_eq!(
            consume(&node, StartPosition::earliest(), true).await,
            expected
        );
        assert_eq!(node.produce_values(TOPIC, &["new"]).await, 10);
        node.node.shutdown().await;
        fs::write(volume, bytes).expect("written");
        let node = TestNode::start(config).await;
        assert_eq!(node.values(TOPIC, 0, 0).await.len(), 11);
    }
}

/// Appends an entry of these batches without applying it, as a node that is killed leaves it.
async fn append_unapplied(directory: &Path, batches: Range<i64>, lost: Option<i64>) {
    let config = storage::Config {
        data_dir: Some(directory.to_owned()),
        ..storage::Config::in_memory()
    };
    let storage = Storage::open(config, Hooks::default()).expect("opened");
    let store = storage.group(RaftGroupId(1));
    let last = store
        .load()
        .await
        .expect("loaded")
        .last
        .expect("it has entries");
    let header = |batch| BatchHeader {
        compression: v1::Compression::None.into(),
        record_count: 2,
        lost: lost == Some(batch),
        ..BatchHeader::default()
    };
    let part = |batch| {
        let bytes = batch::encode_records(&records(batch));
        Part {
            crc32c: batch::crc32c(&bytes),
            bytes,
        }
    };
    let append = Append {
        append_time_ms: now_ms(),
        batches: batches.clone().map(header).collect(),
        ..Append::default()
    };
    let command = PartitionCommand {
        command: Some(Command::Append(append)),
    };
    let entry = Entry {
        id: EntryId {
            index: LogIndex(last.index.0 + 1),
            ..last
        },
        kind: EntryKind::Command,
        header: command.encode_to_vec().into(),
        parts: batches.map(part).collect(),
    };
    store
        .append(vec![entry], Box::new(drop))
        .await
        .expect("appended");
    storage.close().await.expect("closed");
}

#[tokio::test]
async fn a_damaged_entry_that_was_not_applied_keeps_its_offsets_and_its_sound_batches() {
    let directory = stored(&[1]).await;
    append_unapplied(directory.path(), 1..3, None).await;
    append_unapplied(directory.path(), 3..4, None).await;
    flip_payload(directory.path(), &mark(1));
    flip_head(directory.path(), &mark(3));
    let node = TestNode::start(config(Some(directory.path()))).await;
    assert_eq!(node.produce_values(TOPIC, &["new"]).await, 8);
    assert_eq!(
        consume(&node, StartPosition::earliest(), true).await,
        "0 1 2..4 4 5 6..8 8"
    );
    node.node.shutdown().await;
    // The node has given nothing up.
    flip_payload(directory.path(), &mark(1));
    flip_head(directory.path(), &mark(3));
    let node = TestNode::start(config(Some(directory.path()))).await;
    assert_eq!(node.values(TOPIC, 0, 0).await.len(), 9);
}

#[tokio::test]
async fn the_bytes_of_a_lost_batch_are_never_served() {
    let directory = stored(&[1]).await;
    append_unapplied(directory.path(), 1..4, Some(2)).await;
    let node = TestNode::start(config(Some(directory.path()))).await;
    assert_eq!(
        consume(&node, StartPosition::earliest(), false).await,
        "0 1 2 3 fails at 4..6"
    );
    assert_eq!(consume(&node, StartPosition::at(5), true).await, "5..6 6 7");
}

//! Every way of reading, on a topic with holes.

mod deletions;
mod groups;
mod lost;
mod races;
mod reads;

use kelda_proto::{
    batch,
    limits::DECOMPRESSED_BYTES_MAX,
    v1::{self, ConsumeRequest, FetchRequest, StartPosition, consume_response::Event},
};
use support::{
    TestNode, consume_service,
    reader::{Reader, to_end},
};
use tonic::{Status, transport::Channel};

use crate::tables::fixtures::{TOPIC, compact, compacted, create, keyed, produce};

/// The offsets that [`with_holes`] leaves. The last two are not compacted.
const KEPT: [i64; 7] = [2, 3, 6, 8, 9, 10, 11];

/// Offsets with their records, each with a timestamp.
type Records = Vec<(i64, v1::LogRecord)>;

/// One batch with a record for each letter, which is its key. A capital deletes it.
async fn write(channel: &Channel, letters: &str) {
    let record = |it: char| {
        keyed(
            &it.to_lowercase().to_string(),
            it.is_lowercase().then_some("v"),
        )
    };
    produce(channel, letters.chars().map(record)).await.unwrap();
}

/// Returns the records at [`KEPT`], as they were read before the pass.
async fn with_holes(channel: &Channel) -> Records {
    create(channel, 1, compacted()).await;
    for letters in ["xxa", "bxxc", "xxD"] {
        write(channel, letters).await;
    }
    let mut records = consume(channel, to_end(TOPIC)).await.unwrap().records;
    compact(channel).await;
    write(channel, "ee").await;
    records.retain(|it| KEPT.contains(&it.0));
    records.extend(fetch(channel, fetch_at(10)).await.unwrap());
    records
}

async fn node_with_holes() -> (TestNode, Records) {
    let node = TestNode::ephemeral().await;
    let records = with_holes(&node.channel).await;
    (node, records)
}

/// The second pass over a tombstone drops it.
fn without_tombstones() -> v1::TopicConfig {
    v1::TopicConfig {
        tombstone_retention_ms: Some(0),
        ..compacted()
    }
}

async fn trim(node: &TestNode, before: i64) {
    let trim = v1::PartitionTrim {
        partition: 0,
        records: Some(v1::partition_trim::Records::BeforeOffset(before)),
    };
    let request = v1::DeleteRecordsRequest {
        topic: TOPIC.into(),
        partitions: vec![trim],
        topic_id: None,
    };
    node.topics().delete_records(request).await.unwrap();
}

fn offsets(records: &Records) -> Vec<i64> {
    records.iter().map(|it| it.0).collect()
}

/// Numbers and times records as the contract says.
fn unpack(plain: Vec<v1::ConsumedRecord>, batches: Vec<v1::StoredBatch>) -> Records {
    let mut all = Vec::from_iter(plain.into_iter().map(|it| (it.offset, it.record.unwrap())));
    for stored in batches {
        let (mut offset, mut time_ms) = (stored.base_offset, stored.append_time_ms);
        let records = batch::unpack(&stored.batch.unwrap(), DECOMPRESSED_BYTES_MAX).unwrap();
        for (index, mut record) in records.into_iter().enumerate() {
            offset += stored.holes.get(index).map_or(0, |it| it.cast_signed());
            time_ms += stored.append_time_deltas_ms.get(index).unwrap_or(&0);
            record.timestamp_ms.get_or_insert(time_ms);
            all.push((offset, record));
            offset += 1;
        }
    }
    all
}

fn fetch_at(offset: i64) -> FetchRequest {
    FetchRequest {
        topic: TOPIC.into(),
        start: Some(StartPosition::at(offset)),
        ..Default::default()
    }
}

/// Fetches up to the end, and hands the tombstone horizon on.
async fn fetch(channel: &Channel, mut request: FetchRequest) -> Result<Records, Status> {
    let mut records = Vec::new();
    loop {
        let got = consume_service(channel)
            .fetch(request.clone())
            .await?
            .into_inner();
        assert!(request.sparse_batches || got.batches.iter().all(|it| it.holes.is_empty()));
        records.extend(unpack(got.records, got.batches));
        if got.next_offset >= got.end_offset {
            return Ok(records);
        }
        request.start = Some(StartPosition::at(got.next_offset));
        request.tombstone_horizon = Some(got.tombstone_horizon);
    }
}

fn between(from: i64, to: i64) -> ConsumeRequest {
    let partition = v1::PartitionStart {
        start: Some(StartPosition::at(from)),
        end_offset: Some(to),
        ..Default::default()
    };
    ConsumeRequest {
        partitions: vec![partition],
        ..to_end(TOPIC)
    }
}

/// All that a stream has sent.
#[derive(Debug, Default)]
struct Consumed {
    records: Records,
    gaps: Vec<v1::ConsumeGap>,
    end: v1::PartitionPosition,
}

async fn consume(channel: &Channel, request: ConsumeRequest) -> Result<Consumed, Status> {
    let (knows_sparse, mut all) = (request.sparse_batches, Consumed::default());
    let mut reader = Reader::open(channel, request).await?;
    while let Some(event) = reader.news().await? {
        match event {
            Event::Records(got) => {
                assert!(knows_sparse || got.batches.iter().all(|it| it.holes.is_empty()));
                all.records.extend(unpack(got.records, got.batches));
            }
            Event::Gap(gap) => all.gaps.push(gap),
            Event::End(end) => all.end = end.positions[0],
            other => panic!("unexpected: {other:?}"),
        }
    }
    Ok(all)
}

//! Lost records within a base.

use kelda_proto::v1::{
    backup_service_client::BackupServiceClient, restored_batch::Content, start_position::Position,
};
use support::{reader::start, rot};

use super::*;

/// Two records, each after a hole of one offset, and 10 ms apart.
fn carry(base_offset: i64, append_time_ms: i64) -> Content {
    let records = ["a", "b"].map(|it| keyed(it, Some("v")));
    Content::Stored(v1::StoredBatch {
        base_offset,
        append_time_ms,
        batch: batch::pack(&records, v1::Compression::Lz4).ok(),
        holes: vec![1, 1],
        append_time_deltas_ms: vec![0, 10],
    })
}

/// It has records at the offsets 1, 3, 9 and 11, and has lost 4..8.
async fn restored() -> TestNode {
    let node = TestNode::ephemeral().await;
    let mut service = BackupServiceClient::new(node.channel.clone());
    let source = v1::Topic {
        id: 1,
        partition_count: 1,
        create_time: Some(Default::default()),
        config: Some(v1::TopicConfig {
            retention_ms: Some(-1),
            ..Default::default()
        }),
        ..Default::default()
    };
    let request = v1::BeginRestoreRequest {
        name: TOPIC.into(),
        restore_id: 1,
        source: Some(source),
        ..Default::default()
    };
    let begun = service.begin_restore(request).await.unwrap().into_inner();
    let topic_id = begun.topic.unwrap().id;
    let lost = |start_offset, end_offset| {
        Content::Lost(v1::OffsetRange {
            start_offset,
            end_offset,
        })
    };
    let batches = [carry(0, 100), lost(4, 6), lost(6, 8), carry(8, 200)];
    let batches = batches.map(|it| v1::RestoredBatch { content: Some(it) });
    let request = v1::RestoreRecordsRequest {
        topic: TOPIC.into(),
        topic_id,
        batches: batches.into(),
        ..Default::default()
    };
    service.restore_records(request).await.unwrap();
    let request = v1::FinishRestoreRequest {
        topic: TOPIC.into(),
        topic_id,
        end_offsets: vec![12],
    };
    service.finish_restore(request).await.unwrap();
    node
}

#[tokio::test]
async fn a_seek_to_a_time_among_lost_records_meets_them() {
    let node = restored().await;
    let seek = async |time_ms| {
        let request = v1::ListOffsetsRequest {
            topic: TOPIC.into(),
            position: start(Position::TimestampMs(time_ms)),
            ..Default::default()
        };
        match node.topics().list_offsets(request).await {
            Ok(found) => Ok(found.get_ref().offsets[0].offset),
            Err(refusal) => Err(rot::damaged_range(&refusal)),
        }
    };
    for (time_ms, expected) in [
        (110, Ok(3)),
        (111, Err(4..8)),
        (200, Ok(9)),
        (201, Ok(11)),
        (211, Ok(12)),
    ] {
        assert_eq!(seek(time_ms).await, expected, "{time_ms}");
    }
    trim(&node, 8).await;
    assert_eq!(seek(111).await, Ok(9));
}

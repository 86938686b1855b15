//! Holes of compaction, and lost records. A restore can make both in any place.

use kelda_proto::v1::{backup_service_client::BackupServiceClient, restored_batch::Content};

use super::*;

/// Two compacted records, each after a hole, and 10 ms apart.
fn compacted(base_offset: i64, holes: [u64; 2], append_time_ms: i64) -> Content {
    let keyed = |key: &'static str| v1::LogRecord {
        key: Some(key.into()),
        ..record("v")
    };
    Content::Stored(v1::StoredBatch {
        base_offset,
        append_time_ms,
        batch: pack(&["a", "b"].map(keyed), v1::Compression::Lz4).ok(),
        holes: holes.into(),
        append_time_deltas_ms: vec![0, 10],
    })
}

fn lost(start_offset: i64, end_offset: i64) -> Content {
    Content::Lost(v1::OffsetRange {
        start_offset,
        end_offset,
    })
}

async fn restore(node: &TestNode, contents: Vec<Content>, end: i64) {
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
    let batches = contents
        .into_iter()
        .map(|it| v1::RestoredBatch { content: Some(it) });
    let request = v1::RestoreRecordsRequest {
        topic: TOPIC.into(),
        topic_id,
        batches: batches.collect(),
        ..Default::default()
    };
    service.restore_records(request).await.unwrap();
    let request = v1::FinishRestoreRequest {
        topic: TOPIC.into(),
        topic_id,
        end_offsets: vec![end],
    };
    service.finish_restore(request).await.unwrap();
}

/// It has records at 1, 3, 9 and 11, and has lost 4..8 and its end, 12..15.
async fn with_losses(skips: bool) -> (TestNode, Kafka) {
    let mut config = support::config(None);
    config.kafka_skip_lost = skips;
    let (node, kafka) = node_with(config).await;
    restore(
        &node,
        vec![
            compacted(0, [1, 1], 100),
            lost(4, 8),
            compacted(8, [1, 1], 200),
            lost(12, 15),
        ],
        15,
    )
    .await;
    (node, kafka)
}

#[tokio::test]
async fn a_fetch_from_inside_a_hole_gets_the_next_record_however_small_its_limit() {
    let (node, mut kafka) = node().await;
    // The last hole is too long for one of Kafka's batches.
    let kept = [2, 6, 8, 9 + (1 << 32)];
    restore(
        &node,
        vec![compacted(0, [2, 3], 100), compacted(7, [1, 1 << 32], 200)],
        kept[3] + 1,
    )
    .await;
    for offset in 0..12 {
        let rest = &kept[kept.partition_point(|it| *it < offset)..];
        assert_eq!(
            offsets(&first(kafka.call(from(&[offset], 1)).await)),
            rest[..1]
        );
        assert_eq!(offsets(&kafka.fetch(TOPIC, 0, offset).await), rest);
    }
    assert_eq!(list(&mut kafka, 101).await, (6, 110));
    assert_eq!(list(&mut kafka, HIGHEST).await, (kept[3], 210));
}

#[tokio::test]
async fn lost_records_are_an_error_after_the_records_before_them() {
    let (_node, mut kafka) = with_losses(false).await;
    for (start, kept) in [(0, [1, 3]), (8, [9, 11])] {
        assert_eq!(offsets(&kafka.fetch(TOPIC, 0, start).await), kept);
        assert_eq!(
            kafka.fetch(TOPIC, 0, start + 4).await.error_code,
            ErrorCode::CORRUPT_MESSAGE
        );
    }
}

#[tokio::test]
async fn the_setting_skips_lost_records_with_an_empty_batch_only_at_the_end() {
    let (node, mut kafka) = with_losses(true).await;
    let fetched = kafka.fetch(TOPIC, 0, 4).await;
    assert_eq!(
        (offsets(&fetched), header(&fetched).record_count),
        (vec![9, 11], 2)
    );
    assert_eq!(list(&mut kafka, 150).await, (9, 200));
    assert_eq!(list(&mut kafka, HIGHEST).await, (11, 210));

    let started = std::time::Instant::now();
    let empty = header(&first(kafka.call(waiting(&[12], 200)).await));
    assert_eq!((empty.record_count, empty.next_offset()), (0, 15));
    // A client that ignores the batch neither spins nor sticks.
    assert!(started.elapsed().as_millis() >= 200);
    kafka.send(waiting(&[12], FOR_EVER_MS)).await;
    node.produce_values(TOPIC, &["next"]).await;
    assert_eq!(offsets(&first(kafka.receive::<FetchRequest>().await)), [15]);
}

//! A record reads the same through both ports, whichever has written it.

use bytes::Bytes;
use kelda_kafka::batch::{Compression, Producer};
use kelda_server::config::KafkaCompression;
use support::kafka::batch_with;

use super::*;

/// Each combination of a null, empty and other key and value, with headers of all kinds and falling or absent timestamps.
fn samples() -> Vec<v1::LogRecord> {
    let fields = [
        None,
        Some(Bytes::new()),
        Some(Bytes::from_iter((0..=255).cycle().take(3000))),
    ];
    let header =
        |at: usize| v1::Header::nullable(["é", "é", ""][at % 3].to_owned(), fields[at % 3].clone());
    let sample = |at: usize| v1::LogRecord {
        key: fields[at / 3].clone(),
        value: fields[at % 3].clone(),
        headers: (0..at).map(header).collect(),
        timestamp_ms: [Some(1_700_000_000_000), Some(0), None, Some(7)][at % 4],
        ..Default::default()
    };
    (0..9).map(sample).collect()
}

async fn through_grpc(node: &TestNode) -> Vec<(i64, v1::LogRecord)> {
    let request = v1::FetchRequest {
        topic: TOPIC.to_owned(),
        start: Some(v1::StartPosition::at(0)),
        bytes_max: 4 << 20,
        ..Default::default()
    };
    let fetched = node.consume().fetch(request).await.unwrap().into_inner();
    fetched
        .records
        .into_iter()
        .map(|it| (it.offset, it.record.unwrap()))
        .collect()
}

#[tokio::test]
async fn both_ports_read_the_records_of_both_in_every_codec_from_every_offset() {
    let (node, mut kafka) = node_with_topic(1).await;
    for codec in Compression::ALL {
        let batch = batch_with(&samples(), Producer::NONE, codec);
        assert_eq!(
            kafka.produce(TOPIC, 0, batch).await.error_code,
            ErrorCode::NONE
        );
    }
    for codec in [
        v1::Compression::None,
        v1::Compression::Lz4,
        v1::Compression::Zstd,
        v1::Compression::Gzip,
    ] {
        append(&node.channel, 0, &samples(), codec).await;
    }
    let stored = through_grpc(&node).await;
    assert_eq!(stored.len(), 81);
    for ((offset, read), mut sent) in stored.iter().zip(samples().into_iter().cycle()) {
        let append_time_ms = read.timestamp_ms.filter(|it| *it > 1_700_000_000_000);
        sent.timestamp_ms = sent.timestamp_ms.or(append_time_ms);
        assert_eq!(*read, sent, "{offset}");
    }
    for (offset, version) in (0..=81).zip((4..=12).cycle()) {
        let request = FetchRequest {
            isolation_level: (offset % 2) as i8,
            ..from(&[offset], 4 << 20)
        };
        let fetched = first(kafka.call_in(version, request).await);
        assert_eq!(
            (fetched.high_watermark, fetched.last_stable_offset),
            (81, 81)
        );
        assert!(records(&fetched) == stored[offset as usize..], "{offset}");
    }
}

#[tokio::test]
async fn the_setting_compresses_for_the_versions_that_know_its_codec() {
    for (setting, for_new, for_old) in [
        (KafkaCompression::None, Compression::None, Compression::None),
        (KafkaCompression::Lz4, Compression::Lz4, Compression::Lz4),
        (KafkaCompression::Zstd, Compression::Zstd, Compression::None),
    ] {
        let mut config = support::config(None);
        config.kafka_compression = setting;
        let (node, mut kafka) = node_with(config).await;
        node.create_topic(TOPIC, 1).await;
        append(&node.channel, 0, &samples(), v1::Compression::Gzip).await;
        for (version, codec) in [(10, for_new), (9, for_old)] {
            let fetched = first(kafka.call_in(version, from(&[0], 1 << 20)).await);
            assert_eq!(header(&fetched).compression, codec);
            assert_eq!(records(&fetched), through_grpc(&node).await);
        }
    }
}

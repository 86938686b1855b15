//! The conversion of batches, and their limits.

use super::*;

fn header(key: &str, value: Option<&'static str>) -> v1::Header {
    v1::Header::nullable(key.to_owned(), value.map(Bytes::from))
}

async fn read(node: &TestNode, offset: i64) -> Vec<v1::LogRecord> {
    let request = v1::FetchRequest {
        topic: TOPIC.to_owned(),
        start: Some(v1::StartPosition::at(offset)),
        ..Default::default()
    };
    let fetched = node.consume().fetch(request).await.unwrap().into_inner();
    fetched
        .records
        .into_iter()
        .filter_map(|it| it.record)
        .collect()
}

#[tokio::test]
async fn records_of_every_codec_read_the_same_through_grpc() {
    let (node, mut kafka) = start().await;
    let headers = [
        header("a", Some("1")),
        header("a", None),
        header("", Some("")),
    ];
    // The first size leaves the connection's thread, and the last is stored uncompressed.
    for size in [300_000, 3000, 10] {
        let bytes = [None, Some(Bytes::new()), Some(vec![7; size].into())];
        let records =
            [(0, 1, 0), (1, 2, i64::MAX), (2, 0, -5)].map(|(key, value, time)| v1::LogRecord {
                key: bytes[key].clone(),
                value: bytes[value].clone(),
                headers: headers[key..].to_vec(),
                timestamp_ms: Some(time),
                ..Default::default()
            });
        for codec in Compression::ALL {
            let offset = send(&mut kafka, batch_with(&records, Producer::NONE, codec)).await;
            assert!(
                read(&node, offset.unwrap()).await == records,
                "{codec:?} {size}"
            );
        }
    }
    let offset = send(&mut kafka, batch(&["no timestamp"])).await.unwrap();
    assert!(read(&node, offset).await[0].timestamp_ms > Some(0));
}

#[tokio::test]
async fn a_batch_beyond_a_limit_is_refused_as_a_whole() {
    let (_node, mut kafka) = start().await;
    for (headers, part) in [
        (vec![header("a", None); 65], "65 headers"),
        (vec![header(&"a".repeat(256), None)], "256 bytes"),
    ] {
        let records = [
            record("a"),
            v1::LogRecord {
                headers,
                ..record("b")
            },
        ];
        assert_invalid(&mut kafka, plain(&records), &[(1, part)]).await;
    }
    for (count, size, codec) in [
        (1, 1 << 20, Compression::Lz4),
        (2, 600_000, Compression::None),
        (17, 1_000_000, Compression::Zstd),
        (65_537, 0, Compression::None),
    ] {
        let records = vec![record(&"a".repeat(size)); count];
        let sent = send(&mut kafka, batch_with(&records, Producer::NONE, codec)).await;
        assert_eq!(sent, TOO_LARGE, "{count} of {size}");
    }
    assert_eq!(send(&mut kafka, batch(&["a"])).await, Ok(0));
}

#[tokio::test]
async fn each_partition_of_a_request_has_its_own_outcome() {
    let (_node, mut kafka) = start().await;
    let (good, unknown) = (batch(&["a"]), ErrorCode::UNKNOWN_TOPIC_OR_PARTITION);
    let damaged = [&good[..good.len() - 1], &[9]].concat().into();
    let cases = [
        (TOPIC, 0, damaged, Err(ErrorCode::CORRUPT_MESSAGE)),
        (TOPIC, 0, good.slice(..30), Err(ErrorCode::INVALID_RECORD)),
        (TOPIC, 0, good.clone(), Ok(0)),
        (TOPIC, 2, good.clone(), Err(unknown)),
        (TOPIC, -1, good.clone(), Err(unknown)),
        ("other", 0, good.clone(), Err(unknown)),
        (
            "__groups",
            0,
            good.clone(),
            Err(ErrorCode::INVALID_TOPIC_EXCEPTION),
        ),
        (TOPIC, 1, good, Ok(0)),
    ];
    let topics = cases
        .iter()
        .flat_map(|it| produce_request(it.0, it.1, it.2.clone()).topics);
    let request = ProduceRequest {
        acks: 1,
        topics: topics.collect(),
        ..Default::default()
    };
    let response = kafka.call(request).await;
    let outcomes = response.topics.iter().map(|it| outcome(&it.partitions[0]));
    assert_eq!(Vec::from_iter(outcomes), cases.map(|it| it.3));
}

#[tokio::test]
async fn pipelined_batches_keep_their_order_whichever_thread_converts_them() {
    let (_node, mut kafka) = start().await;
    let codecs = Compression::ALL.into_iter().cycle().take(100);
    let batches = Vec::from_iter(codecs.map(|it| batch_with(&[record("a")], Producer::NONE, it)));
    assert_eq!(
        pipeline(&mut kafka, &batches).await,
        Vec::from_iter((0..100).map(Ok))
    );
}

#[tokio::test]
async fn the_messages_of_a_response_are_bounded() {
    let (_node, mut kafka) = start().await;
    let mut request = produce_request(TOPIC, 0, Bytes::new());
    request.topics[0]
        .partitions
        .resize(6000, ProduceRequestPartition::default());
    let partitions = kafka.call(request).await.topics.remove(0).partitions;
    assert!(
        partitions
            .iter()
            .all(|it| it.error_code == ErrorCode::INVALID_RECORD)
    );
    assert!(partitions[0].error_message.is_some() && partitions[5999].error_message.is_none());
}

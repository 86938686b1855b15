//! Fetch, Consume, GetRecord and seeks.

use kelda_legacy::old;
use kelda_proto::v1::{ErrorReason, RecordFormat, start_position::Position};
use support::{
    assert_refused, config, connect,
    reader::{packed, start},
    rot,
};
use tonic::{Code, transport::Endpoint};

use super::*;

/// With `sparse_batches` and a filter.
const FORMS: [(RecordFormat, bool, &str); 5] = [
    (RecordFormat::Records, false, ""),
    (RecordFormat::Batches, false, ""),
    (RecordFormat::Batches, true, ""),
    (RecordFormat::Records, false, "true"),
    (RecordFormat::Batches, true, "true"),
];

#[tokio::test]
async fn every_format_gives_the_survivors_from_and_to_any_offset() {
    let (node, kept) = node_with_holes().await;
    assert_eq!(offsets(&kept), KEPT);
    let within = |records: &Records, from, to| {
        Vec::from_iter(
            records
                .iter()
                .filter(|it| (from..to).contains(&it.0))
                .cloned(),
        )
    };
    for (format, sparse_batches, filter) in FORMS {
        for (from, to, bytes_max) in [
            (0, 12, 0),
            (0, 12, 1),
            (1, 5, 0),
            (4, 6, 0),
            (3, 8, 1),
            (7, 10, 0),
        ] {
            let case = format!("{format:?}, {sparse_batches}, {filter:?}, {from}..{to}");
            let format = format.into();
            let request = FetchRequest {
                format,
                sparse_batches,
                filter: filter.into(),
                bytes_max,
                ..fetch_at(from)
            };
            let fetched = fetch(&node.channel, request).await.unwrap();
            assert_eq!(
                within(&fetched, from, 12),
                within(&kept, from, 12),
                "{case}"
            );
            let request = ConsumeRequest {
                format,
                sparse_batches,
                filter: filter.into(),
                message_bytes_max: bytes_max,
                ..between(from, to)
            };
            let mut got = consume(&node.channel, request).await.unwrap();
            if sparse_batches && filter.is_empty() {
                got.records = within(&got.records, from, to);
                assert_eq!(got.gaps, [], "{case}");
            } else {
                assert_eq!(got.end.next_offset, to, "{case}");
            }
            assert_eq!(got.records, within(&kept, from, to), "{case}");
        }
    }
}

#[tokio::test]
async fn only_a_reader_that_may_need_it_gets_a_gap_before_each_hole() {
    let (node, _) = node_with_holes().await;
    let holes = [(1, 2, true), (4, 6, true), (7, 8, true)];
    for (agent, expected) in [
        ("kelda-go/0.1.0", &holes[..]),
        ("a-stub", &holes),
        ("kelda-python/0.1.0", &[]),
    ] {
        let endpoint = Endpoint::from_shared(format!("http://{}", node.node.address())).unwrap();
        let channel = endpoint.user_agent(agent).unwrap().connect().await.unwrap();
        let got = consume(&channel, packed(between(1, 8))).await.unwrap();
        let gaps = got
            .gaps
            .iter()
            .map(|it| (it.from_offset, it.to_offset, it.compacted));
        assert_eq!(Vec::from_iter(gaps), expected, "{agent}");
        assert_eq!(offsets(&got.records), [2, 3, 6]);
        assert_eq!(consume(&channel, to_end(TOPIC)).await.unwrap().gaps, []);
    }
}

#[tokio::test]
async fn the_legacy_port_serves_the_survivors_at_their_offsets() {
    let mut config = config(None);
    config.legacy_port = Some(0);
    let node = TestNode::start(config).await;
    with_holes(&node.channel).await;
    let channel = connect(node.node.server().legacy_address().unwrap()).await;
    let mut service = old::consume_service_client::ConsumeServiceClient::new(channel);
    for format in [0, old::RecordFormat::Batches.into()] {
        let request = old::ConsumeRequest {
            topic: TOPIC.into(),
            format,
            ..Default::default()
        };
        let (mut stream, mut seen) = (
            service.consume(request).await.unwrap().into_inner(),
            Vec::new(),
        );
        while let Some(message) = stream.message().await.unwrap() {
            match message.event.unwrap() {
                old::consume_response::Event::Records(got) => {
                    seen.extend(got.records.iter().map(|it| it.offset));
                    for stored in got.batches {
                        seen.extend(
                            (stored.base_offset..)
                                .take(stored.batch.unwrap().record_count as usize),
                        );
                    }
                }
                old::consume_response::Event::Gap(gap) => panic!("{gap:?}"),
                _ => {}
            }
        }
        assert_eq!(seen, KEPT);
    }
}

#[tokio::test]
async fn a_record_in_a_hole_is_reported_as_compacted() {
    let (node, _) = node_with_holes().await;
    for offset in 0..12 {
        let request = v1::GetRecordRequest {
            topic: TOPIC.into(),
            offset,
            ..Default::default()
        };
        let got = node.consume().get_record(request).await;
        if KEPT.contains(&offset) {
            assert_eq!(got.unwrap().into_inner().record.unwrap().offset, offset);
        } else {
            assert_refused(
                &got.unwrap_err(),
                Code::NotFound,
                ErrorReason::RecordCompacted,
            );
        }
    }
}

#[tokio::test]
async fn a_seek_by_time_finds_neither_compacted_nor_trimmed_records() {
    let node = TestNode::ephemeral().await;
    create(&node.channel, 1, compacted()).await;
    // Each fills a carry.
    let value = "v".repeat(200 << 10);
    let timed = |(key, time_ms): (&str, i64)| v1::LogRecord {
        timestamp_ms: Some(time_ms),
        ..keyed(key, Some(&value))
    };
    produce(
        &node.channel,
        [("x", 900), ("a", 30), ("b", 10), ("x", 40)].map(timed),
    )
    .await
    .unwrap();
    compact(&node.channel).await;
    for later in [("c", 20), ("d", 50)] {
        produce(&node.channel, [timed(later)]).await.unwrap();
    }
    let seek = async |time_ms| {
        let request = v1::ListOffsetsRequest {
            topic: TOPIC.into(),
            position: start(Position::TimestampMs(time_ms)),
            ..Default::default()
        };
        node.topics()
            .list_offsets(request)
            .await
            .unwrap()
            .into_inner()
            .offsets[0]
            .offset
    };
    for (time_ms, offset) in [(1, 1), (30, 1), (31, 3), (41, 5), (51, 6)] {
        assert_eq!(seek(time_ms).await, offset, "{time_ms}");
    }
    trim(&node, 2).await;
    assert_eq!([seek(1).await, seek(30).await], [2, 3]);
    let got = consume(&node.channel, to_end(TOPIC)).await.unwrap();
    assert_eq!(
        (offsets(&got.records), got.end.log_start_offset),
        (vec![2, 3, 4, 5], 2)
    );
}

#[tokio::test]
async fn a_damaged_carry_names_its_offsets_and_can_be_skipped() {
    let directory = tempfile::tempdir().unwrap();
    let node = TestNode::start(config(Some(directory.path()))).await;
    with_holes(&node.channel).await;
    let request = FetchRequest {
        format: RecordFormat::Batches.into(),
        sparse_batches: true,
        ..fetch_at(0)
    };
    let carry = node
        .consume()
        .fetch(request)
        .await
        .unwrap()
        .into_inner()
        .batches
        .remove(0);
    node.node.shutdown().await;
    rot::flip_after(directory.path(), &carry.batch.unwrap().records);
    let node = TestNode::start(config(Some(directory.path()))).await;
    let refusal = fetch(&node.channel, fetch_at(4)).await.unwrap_err();
    assert_eq!(rot::damaged_range(&refusal), 0..10);
    let got = consume(
        &node.channel,
        ConsumeRequest {
            skip_damaged: true,
            ..to_end(TOPIC)
        },
    )
    .await
    .unwrap();
    assert_eq!(
        got.gaps,
        [v1::ConsumeGap {
            to_offset: 10,
            damaged: true,
            ..Default::default()
        }]
    );
    assert_eq!(offsets(&got.records), [10, 11]);
}

#[tokio::test]
async fn the_decoded_holes_and_times_count_in_the_size_of_a_read() {
    let node = TestNode::ephemeral().await;
    create(&node.channel, 1, crate::tables::fixtures::indexed()).await;
    let records = (0..8000).map(|it| keyed(&it.to_string(), Some("v")));
    produce(&node.channel, records).await.unwrap();
    compact(&node.channel).await;
    let request = FetchRequest {
        format: RecordFormat::Batches.into(),
        sparse_batches: true,
        bytes_max: 100_000,
        ..fetch_at(0)
    };
    let got = node.consume().fetch(request).await.unwrap().into_inner();
    let memory = |it: &v1::StoredBatch| {
        it.batch.as_ref().unwrap().records.len() + 2 * size_of_val(&it.holes[..])
    };
    let bytes: usize = got.batches.iter().map(memory).sum();
    assert!((50_000..=100_000).contains(&bytes), "{bytes}");
}

//! `Fetch` and `Consume`.

use kelda_proto::{
    batch, payload,
    v1::{Compression, RecordFormat, consume_response::Event},
};
use prost::Message as _;
use tonic::Streaming;

use super::*;

async fn consume(
    node: &TestNode,
    change: impl FnOnce(&mut v1::ConsumeRequest),
) -> Result<Streaming<v1::ConsumeResponse>, Status> {
    let mut request = v1::ConsumeRequest {
        topic: TOPIC.to_owned(),
        start: Some(v1::StartPosition::earliest()),
        filter: LARGE.to_owned(),
        ..Default::default()
    };
    change(&mut request);
    let mut stream = node.consume().consume(request).await?.into_inner();
    assert!(matches!(next(&mut stream).await?, Event::Started(it) if it.filtered));
    Ok(stream)
}

async fn next(stream: &mut Streaming<v1::ConsumeResponse>) -> Result<Event, Status> {
    let message = soon("a message", stream.message()).await?;
    Ok(message.and_then(|it| it.event).expect("the stream goes on"))
}

/// The offsets that come, and where the first partition ends.
async fn drain(mut stream: Streaming<v1::ConsumeResponse>) -> (Vec<i64>, Result<i64, Status>) {
    let mut offsets = Vec::new();
    loop {
        match next(&mut stream).await {
            Ok(Event::Records(it)) => offsets.extend(offsets_of(&it.records)),
            Ok(Event::End(it)) => return (offsets, Ok(it.positions[0].next_offset)),
            Ok(_) => {}
            Err(status) => return (offsets, Err(status)),
        }
    }
}

/// Offset and value of each record, in either format.
fn contents(fetched: v1::FetchResponse) -> Vec<(i64, Option<bytes::Bytes>)> {
    let mut all = Vec::from_iter(
        fetched
            .records
            .into_iter()
            .map(|it| (it.offset, it.record.and_then(|it| it.value))),
    );
    for stored in fetched.batches {
        let records =
            batch::unpack(&stored.batch.expect("a batch"), 1 << 20).expect("a sound batch");
        all.extend((stored.base_offset..).zip(records.into_iter().map(|it| it.value)));
    }
    all
}

#[tokio::test]
async fn every_match_comes_once_whatever_the_compression_format_and_size() {
    let node = TestNode::ephemeral().await;
    create_typed(&node.channel, TOPIC, 1, order_schema()).await;
    // Each batch is larger than a page.
    let records = Vec::from_iter((0..24_000).map(|at| order(&format!("{at:040}"), at % 104)));
    let codecs = [
        Compression::None,
        Compression::Zstd,
        Compression::Lz4,
        Compression::Gzip,
    ];
    for (records, codec) in records.chunks(6000).zip(codecs) {
        let request = v1::ProduceRequest {
            payload: payload::batch(batch::pack(records, codec).unwrap()),
            ..fixtures::request(TOPIC, Vec::new())
        };
        fixtures::produce(&node.channel, request).await.unwrap();
    }
    let matches = Vec::from_iter((101..24_000_i64).filter(|at| at % 104 > 100));
    let expected = Vec::from_iter(
        matches[1..]
            .iter()
            .map(|at| (*at, records[*at as usize].value.clone())),
    );
    for format in [RecordFormat::Records, RecordFormat::Batches] {
        for bytes_max in [1000, 1 << 20] {
            let (mut next, mut found) = (102, Vec::new());
            while next < 24_000 {
                let fetched = fetch(&node.channel, next, |it| {
                    (it.format, it.bytes_max) = (format.into(), bytes_max);
                })
                .await
                .unwrap();
                assert!(
                    fetched.filtered
                        && fetched.next_offset > next
                        && fetched.encoded_len() <= bytes_max as usize
                );
                assert!(format == RecordFormat::Records || fetched.records.is_empty());
                assert_eq!(fetched.schema_version, 1);
                next = fetched.next_offset;
                found.extend(contents(fetched));
            }
            assert_eq!(found, expected);
        }
    }
    let (offsets, end) = drain(consume(&node, |_| {}).await.unwrap()).await;
    assert_eq!((offsets, end.unwrap()), (matches, 24_000));
    let until = v1::PartitionStart {
        end_offset: Some(103),
        ..Default::default()
    };
    let (offsets, end) = drain(
        consume(&node, |it| it.partitions = vec![until])
            .await
            .unwrap(),
    )
    .await;
    assert_eq!((offsets, end.unwrap()), (vec![101, 102], 103));
}

#[tokio::test]
async fn a_filter_sees_the_place_and_the_append_time_of_a_record() {
    let (node, _) = start(2, 0).await;
    produce(
        &node.channel,
        TOPIC,
        1,
        vec![keyed("a"), keyed("b"), keyed("a")],
    )
    .await;
    let filter = "key == 'a' && partition == 1 && offset > 0 && timestamp > timestamp('2020-01-01T00:00:00Z')";
    let fetched = fetch(&node.channel, 0, |it| {
        (it.partition, it.filter) = (1, filter.to_owned());
    })
    .await
    .unwrap();
    let plain = fetch(&node.channel, 2, |it| {
        (it.partition, it.filter) = (1, String::new());
    })
    .await
    .unwrap();
    assert_eq!(fetched.records, plain.records);
    assert_eq!((plain.filtered, plain.schema_version), (false, 0));
}

#[tokio::test]
async fn a_filter_is_checked_when_it_is_given_against_the_newest_schema() {
    let node = TestNode::ephemeral().await;
    create_typed(&node.channel, TOPIC, 1, order_schema()).await;
    let (paid, long) = ("true &&\r\n value.paid", " ".repeat(20_000) + "true");
    for (filter, line) in [(paid, "2"), ("value.total >", "1"), (&*long, "1")] {
        let fetched = fetch(&node.channel, 0, |it| it.filter = filter.to_owned()).await;
        let consumed = consume(&node, |it| it.filter = filter.to_owned()).await;
        for status in [fetched.unwrap_err(), consumed.unwrap_err()] {
            assert_eq!(
                assert_refused(&status, Code::InvalidArgument, ErrorReason::InvalidFilter)["line"],
                line
            );
        }
    }
    update_schema(
        &node.channel,
        TOPIC,
        order_schema_with("reserved 9;", "reserved 9; bool paid = 4;"),
    )
    .await
    .unwrap();
    let fetched = fetch(&node.channel, 0, |it| it.filter = paid.to_owned()).await;
    assert_eq!(fetched.unwrap().schema_version, 2);
}

#[tokio::test]
async fn a_failure_comes_after_the_matches_before_it() {
    let (node, _) = start_with("-+-!+").await;
    let fetched = fetch(&node.channel, 0, |_| {}).await.unwrap();
    assert_eq!(
        (offsets_of(&fetched.records), fetched.next_offset),
        (vec![1], 3)
    );
    assert_failed_at(
        &fetch(&node.channel, 3, |it| it.skip_damaged = true)
            .await
            .unwrap_err(),
        3,
    );
    let (offsets, end) = drain(consume(&node, |_| {}).await.unwrap()).await;
    assert_eq!(offsets, [1]);
    assert_failed_at(&end.unwrap_err(), 3);
    // The page is in the cache by now.
    trim(&node, TOPIC, 4).await.unwrap();
    assert_fails(
        fetch(&node.channel, 1, |_| {}).await,
        ErrorReason::OffsetOutOfRange,
    );
    assert_eq!(
        offsets_of(&fetch(&node.channel, 4, |_| {}).await.unwrap().records),
        [4]
    );
}

#[tokio::test]
async fn a_long_poll_waits_past_records_that_do_not_match() {
    let (node, _) = start_with("--").await;
    let producing = async {
        for wait_ms in [0, 50] {
            let fetched = fetch(&node.channel, 0, |it| it.wait_ms_max = wait_ms)
                .await
                .unwrap();
            assert_eq!((fetched.records.len(), fetched.next_offset), (0, 2));
        }
        produce(&node.channel, TOPIC, 0, orders("-")).await;
        produce(&node.channel, TOPIC, 0, orders("+")).await;
    };
    let (fetched, ()) = tokio::join!(
        soon(
            "a match",
            fetch(&node.channel, 0, |it| it.wait_ms_max = 60_000)
        ),
        producing
    );
    assert_eq!(offsets_of(&fetched.unwrap().records), [3]);
}

#[tokio::test]
async fn heartbeats_move_a_partition_without_matches_while_another_is_busy() {
    let (node, _) = start(2, 0).await;
    let mut stream = consume(&node, |it| {
        (it.follow, it.heartbeat_interval_ms) = (true, 200);
    })
    .await
    .unwrap();
    produce(&node.channel, TOPIC, 0, orders("---")).await;
    soon("a heartbeat", async {
        loop {
            produce(&node.channel, TOPIC, 1, orders("+")).await;
            match next(&mut stream).await.unwrap() {
                Event::Heartbeat(it) if it.positions[0].next_offset == 3 => break,
                Event::Records(it) => assert_eq!(it.partition, 1),
                _ => {}
            }
        }
    })
    .await;
}

#[tokio::test]
async fn scanned_bytes_count_for_quotas() {
    for is_stream in [false, true] {
        let (node, _) = start(1, 0).await;
        produce(
            &node.channel,
            TOPIC,
            0,
            vec![record(&format!("{:1000}", r#"{"total":5}"#)); 3],
        )
        .await;
        limit_bytes_out(&node, 1).await;
        if is_stream {
            let mut stream = consume(&node, |it| it.heartbeat_interval_ms = 100)
                .await
                .unwrap();
            while !matches!(next(&mut stream).await.unwrap(), Event::Heartbeat(it) if it.throttled_ms > 0)
            {
            }
        } else {
            assert_eq!(
                fetch(&node.channel, 0, |_| {}).await.unwrap().next_offset,
                1
            );
        }
        assert_fails(
            fetch(&node.channel, 1, |_| {}).await,
            ErrorReason::QuotaExceeded,
        );
    }
}

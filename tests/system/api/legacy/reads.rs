//! Reads and lists are divided and ordered as they were.

use old::consume_response::Event;
use support::wait::eventually;

use super::*;

const ANSWERED: &str = r#"kelda_budget_used_bytes{budget="answer"}"#;
const WAITED: &str = r#"kelda_budget_wait_seconds_total{budget="answer"}"#;

/// Stores one compressed batch of `count` values with `bytes` each.
async fn produce_batch(old: &Old, count: usize, bytes: usize) {
    let records = vec![support::record(&"v".repeat(bytes)); count];
    let packed = batch::pack(&records, v1::Compression::Zstd).expect("packed");
    let batch = Some(old::RecordBatch {
        compression: old::Compression::Zstd.into(),
        record_count: packed.record_count,
        crc32c: packed.crc32c,
        records: packed.records,
    });
    let request = old::ProduceRequest {
        batch,
        ..plain(vec![])
    };
    old.produce(request).await.expect("produced");
}

fn consumer(old: &Old) -> ConsumeServiceClient<Channel> {
    ConsumeServiceClient::new(old.0.clone()).max_decoding_message_size(usize::MAX)
}

fn fetch_request(offset: i64, max_bytes: i32) -> old::FetchRequest {
    old::FetchRequest {
        topic: TOPIC.to_owned(),
        offset,
        max_bytes,
        ..Default::default()
    }
}

/// The number of records in each message of a stream that reads the topic to its end.
async fn message_sizes(old: &Old, max_message_bytes: i32) -> Vec<usize> {
    let request = old::ConsumeRequest {
        topic: TOPIC.to_owned(),
        max_message_bytes,
        ..Default::default()
    };
    let stream = consumer(old).consume(request).await;
    let (mut stream, mut sizes) = (stream.expect("it opens").into_inner(), Vec::new());
    loop {
        match next(&mut stream).await.expect("open").event {
            Some(Event::Records(event)) => sizes.push(event.records.len()),
            Some(Event::End(_)) => return sizes,
            _ => {}
        }
    }
}

#[tokio::test]
async fn a_message_of_records_ends_where_a_batch_ends() {
    let (_node, old) = start().await;
    for _ in 0..3 {
        produce_batch(&old, 10, 100).await;
    }
    for (offset, max_bytes, end) in [(0, 1, 10), (4, 1, 10), (4, 2500, 20), (4, 0, 30)] {
        let fetched = consumer(&old).fetch(fetch_request(offset, max_bytes)).await;
        let fetched = fetched.expect("fetched").into_inner();
        let offsets: Vec<_> = fetched.records.iter().map(|it| it.offset).collect();
        assert_eq!(offsets, (offset..end).collect::<Vec<_>>());
        assert_eq!(fetched.next_offset, end);
    }
    assert_eq!(message_sizes(&old, 1).await, [10, 10, 10]);
    assert_eq!(message_sizes(&old, 3000).await, [20, 10]);
}

#[tokio::test]
async fn a_batch_that_is_large_when_decompressed_waits_for_room() {
    let (node, old) = start_with(Config {
        answer_bytes: 44 << 20,
        ..config(None)
    })
    .await;
    produce_batch(&old, 16, 1_000_000).await;
    for is_stream in [false, true] {
        // Two streams that nobody reads leave room for the stored batch, but not for its records.
        let request = old::ConsumeRequest {
            topic: TOPIC.to_owned(),
            ..Default::default()
        };
        let mut unread = Vec::new();
        for streams in 1..=2 {
            let other = Old(connect(legacy_address(&node)).await);
            let stream = consumer(&other).consume(request.clone()).await;
            unread.push(stream.expect("it opens"));
            eventually("the stream has its room", async || {
                (node.metric(ANSWERED).await > Some(f64::from(streams) * 16e6)).then_some(())
            })
            .await;
        }
        let waited = node.metric(WAITED).await;
        let read = async {
            if is_stream {
                return message_sizes(&old, 1).await;
            }
            let fetched = consumer(&old).fetch(fetch_request(0, 1)).await;
            vec![fetched.expect("fetched").into_inner().records.len()]
        };
        let make_room = async {
            eventually("the read waits", async || {
                (node.metric(WAITED).await > waited).then_some(())
            })
            .await;
            drop(unread);
        };
        assert_eq!(tokio::join!(read, make_room).0, [16]);
        eventually("the room is free", async || {
            (node.metric(ANSWERED).await == Some(0.0)).then_some(())
        })
        .await;
    }
}

#[tokio::test]
async fn positions_come_in_the_order_in_which_the_request_names_the_partitions() {
    let (node, old) = start().await;
    node.create_topic("wide", 3).await;
    let order = [2, 0, 1];
    for follow in [false, true] {
        let named = order.map(|partition| old::PartitionStart {
            partition,
            start: None,
        });
        let request = old::ConsumeRequest {
            topic: "wide".to_owned(),
            partitions: named.to_vec(),
            follow,
            heartbeat_interval_ms: 100,
            ..Default::default()
        };
        let stream = consumer(&old).consume(request).await;
        let mut stream = stream.expect("it opens").into_inner();
        for _ in 0..2 {
            let positions = match next(&mut stream).await.expect("open").event {
                Some(Event::Started(event)) => event.positions,
                Some(Event::Heartbeat(event)) => event.positions,
                Some(Event::End(event)) => event.positions,
                other => panic!("the topic is empty: {other:?}"),
            };
            let partitions: Vec<_> = positions.iter().map(|it| it.partition).collect();
            assert_eq!(partitions, order);
        }
    }
}

/// The names and the next token of one page.
async fn page(old: &Old, prefix: &str, page_size: i32, token: &str) -> (Vec<String>, String) {
    let request = old::ListTopicsRequest {
        prefix: prefix.to_owned(),
        page_size,
        page_token: token.to_owned(),
    };
    let page = old.topics().list_topics(request).await;
    let page = page.expect("listed").into_inner();
    let names = page.topics.into_iter().map(|it| it.name).collect();
    (names, page.next_page_token)
}

#[tokio::test]
async fn a_page_token_is_a_name_and_the_hidden_topic_leaves_no_gap_in_a_page() {
    let (node, old) = start().await;
    for name in ["A", "__a", "z"] {
        node.create_topic(name, 1).await;
    }
    // It creates `__groups`, which sorts between `__a` and `orders`.
    let committed = support::queue::commit(&node.channel, "billing", &[0]).await;
    committed.expect("committed");
    let (_, todays_token) = page(&Old(node.channel.clone()), "", 1, "").await;
    for (prefix, size, token, names, next_token) in [
        ("", 2, "", &["A", "__a"][..], "__a"),
        ("", 3, "", &["A", "__a", TOPIC], TOPIC),
        ("", 4, "", &["A", "__a", TOPIC, "z"], ""),
        ("", 1, "__a", &[TOPIC], TOPIC),
        ("__", 1, "", &["__a"], ""),
        ("", 0, "p is no topic", &["z"], ""),
        ("", 1, &todays_token, &["__a"], "__a"),
    ] {
        let got = page(&old, prefix, size, token).await;
        assert_eq!(got.0, names, "{size} after {token:?}");
        assert_eq!(got.1, next_token, "{size} after {token:?}");
    }
}

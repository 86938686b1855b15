//! The sizes of responses, the budget and the quotas.

use std::time::Instant;

use kelda_types::quota::{Key, Kind, Quota, Subject};

use super::*;

/// Reads partitions up to the same end, and checks the order of the records and both limits.
async fn read_all(kafka: &mut Kafka, partitions: usize, end: i64, (each, max_bytes): (i32, i32)) {
    let mut next = vec![0; partitions];
    while next.iter().any(|it| *it < end) {
        let response = kafka
            .call(FetchRequest {
                max_bytes,
                ..from(&next, each)
            })
            .await;
        let fetched = &response.topics[0].partitions;
        assert!(fetched.iter().map(|it| bytes(it).len()).sum::<usize>() <= max_bytes as usize);
        for (fetched, next) in fetched.iter().zip(&mut next) {
            assert!(bytes(fetched).len() <= each as usize);
            for offset in offsets(fetched) {
                assert_eq!(offset, *next);
                *next += 1;
            }
        }
    }
}

#[tokio::test]
async fn readers_that_want_more_than_the_budget_get_each_record_once_within_their_limits() {
    let mut config = support::config(None);
    config.answer_bytes = 34 << 20;
    let (node, _) = node_with(config).await;
    node.create_topic(TOPIC, 20).await;
    for partition in (0..20).cycle().take(40) {
        append_sized(&node.channel, partition, 10, 20_000).await;
    }
    let read = async |limits| read_all(&mut Kafka::to(&node).await, 20, 20, limits).await;
    let limits = [
        (50_000, 130_000),
        (1 << 20, 70_000),
        (150_000, i32::MAX),
        (i32::MAX, i32::MAX),
    ];
    soon("all have read", futures::future::join_all(limits.map(read))).await;
}

#[tokio::test]
async fn a_limit_below_one_record_serves_the_partitions_in_turn() {
    let (node, mut kafka) = node_with_topic(3).await;
    for partition in 0..3 {
        append_sized(&node.channel, partition, 40, 100).await;
    }
    for (each, max_bytes) in [(1, i32::MAX), (i32::MAX, 1), (-1, 0)] {
        let mut next = [0; 3];
        for _ in 0..30 {
            let response = kafka
                .call(FetchRequest {
                    max_bytes,
                    ..from(&next, each)
                })
                .await;
            for (fetched, next) in response.topics[0].partitions.iter().zip(&mut next) {
                *next += offsets(fetched).len() as i64;
            }
        }
        assert_eq!(next.iter().sum::<i64>(), 30);
        // A slow read may miss a turn.
        assert!(next.iter().all(|it| *it >= 8), "{next:?}");
    }
}

#[tokio::test]
async fn small_fetches_do_not_each_decompress_a_large_batch() {
    let (node, mut kafka) = node_with_topic(1).await;
    append(
        &node.channel,
        0,
        &vec![record(&"x".repeat(1000)); 15_000],
        v1::Compression::Zstd,
    )
    .await;
    // The medians are compared, since a busy machine delays single fetches.
    let mut median = async |wanted: Vec<i64>| {
        let mut times = Vec::new();
        for offset in wanted {
            let started = Instant::now();
            assert_eq!(
                offsets(&first(kafka.call(from(&[offset], 1)).await)),
                [offset]
            );
            times.push(started.elapsed());
        }
        times.sort_unstable();
        times[times.len() / 2]
    };
    let anew = median(vec![14_000; 9]).await;
    let continued = median((14_000..14_200).collect()).await;
    assert!(continued * 2 < anew, "{continued:?} and {anew:?}");
}

#[tokio::test]
async fn read_ahead_counts_in_the_budget_until_its_client_falls_silent() {
    let (node, mut kafka) = node_with_topic(1).await;
    append_sized(&node.channel, 0, 50, 20_000).await;
    for offset in 0..5 {
        assert_eq!(
            offsets(&first(kafka.call(from(&[offset], 1)).await)),
            [offset]
        );
    }
    assert!(node.metric(USED_BYTES).await >= Some(900_000.0));
    cursors_expire(node.node.address()).await;
    assert_eq!(offsets(&first(kafka.call(from(&[5], 1)).await)), [5]);
}

#[tokio::test]
async fn a_quota_makes_a_fetch_wait_but_holds_up_no_other_topic() {
    let mut config = support::config(None);
    let (subject, kind) = (Subject::Topic(Some(TOPIC.to_owned())), Kind::RecordsOut);
    config.quotas = vec![Quota::new(Key { subject, kind }, 10).unwrap()];
    let (node, mut kafka) = node_with(config).await;
    for topic in [TOPIC, "free"] {
        node.create_topic(topic, 1).await;
        node.produce_values(topic, &["v"; 100]).await;
    }
    let (mut next, mut waited_ms) = (0, 0);
    while waited_ms < 500 {
        let response = kafka.call(from(&[next], 1 << 20)).await;
        waited_ms += response.throttle_time_ms;
        assert_eq!(offsets(&first(response)), Vec::from_iter(next..next + 10));
        next += 10;
    }
    let mut both = from(&[next], 1 << 20);
    both.topics.extend(fetch_request("free", 0, 0).topics);
    let response = kafka.call(both).await;
    assert_eq!(response.throttle_time_ms, 0);
    assert_eq!(offsets(&response.topics[1].partitions[0]).len(), 100);
    let throttled = first(response);
    assert!(offsets(&throttled).len() <= 10);
    assert_eq!(throttled.high_watermark, 100);
}

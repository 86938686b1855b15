//! Long polls, and the errors that end them.

use std::time::Instant;

use super::*;

#[tokio::test]
async fn an_append_to_any_partition_ends_the_wait() {
    let (node, mut kafka) = node_with_topic(20).await;
    let (mut next, started) = ([0; 20], Instant::now());
    assert_eq!(
        first(kafka.call(waiting(&next, 100)).await).high_watermark,
        0
    );
    assert!(started.elapsed().as_millis() >= 100);
    for partition in [19, 0, 19] {
        kafka.send(waiting(&next, FOR_EVER_MS)).await;
        append_sized(&node.channel, partition as i32, 1, 1).await;
        let response = kafka.receive::<FetchRequest>().await;
        assert_eq!(response.topics[0].partitions.len(), 20);
        assert_eq!(
            offsets(&response.topics[0].partitions[partition]),
            [next[partition]]
        );
        next[partition] += 1;
    }
}

#[tokio::test]
async fn min_bytes_counts_all_partitions_together() {
    let (node, mut kafka) = node_with_topic(2).await;
    let request = |min_bytes, wait_ms| FetchRequest {
        min_bytes,
        ..waiting(&[0, 0], wait_ms)
    };
    assert!(offsets(&first(kafka.call(request(0, FOR_EVER_MS)).await)).is_empty());
    kafka.send(request(3000, FOR_EVER_MS)).await;
    for partition in [0, 1, 0] {
        append_sized(&node.channel, partition, 1, 1000).await;
    }
    let response = kafka.receive::<FetchRequest>().await;
    assert_eq!(
        Vec::from_iter(response.topics[0].partitions.iter().map(offsets)),
        [vec![0, 1], vec![0]]
    );
    assert_eq!(offsets(&first(kafka.call(request(9000, 50)).await)), [0, 1]);
}

#[tokio::test]
async fn a_wrong_place_gets_its_error_without_the_wait_and_without_offsets() {
    let (node, mut kafka) = node_with_topic(1).await;
    append_sized(&node.channel, 0, 5, 1).await;
    trim(&node, 2).await;
    let outside = [i64::MIN, -1, 1, 6, i64::MAX].map(|offset| {
        (
            fetch_request(TOPIC, 0, offset),
            ErrorCode::OFFSET_OUT_OF_RANGE,
        )
    });
    let unknown = [
        (TOPIC, 1),
        (TOPIC, -1),
        ("none", 0),
        ("no name", 0),
        ("__groups", 0),
    ];
    let unknown = unknown.map(|(topic, partition)| {
        (
            fetch_request(topic, partition, 0),
            ErrorCode::UNKNOWN_TOPIC_OR_PARTITION,
        )
    });
    for (mut request, code) in outside.into_iter().chain(unknown) {
        request.max_wait_ms = FOR_EVER_MS;
        let fetched = first(kafka.call(request.clone()).await);
        assert_eq!(
            (fetched.error_code, fetched.high_watermark),
            (code, -1),
            "{request:?}"
        );
    }
    let beside = first(kafka.call(from(&[2, 0], 1000)).await);
    assert_eq!(
        (offsets(&beside), beside.log_start_offset),
        (vec![2, 3, 4], 2)
    );
}

#[tokio::test]
async fn a_fetch_session_is_declined() {
    let (_node, mut kafka) = node_with_topic(1).await;
    for (session_id, session_epoch, code) in [
        (0, 0, ErrorCode::NONE),
        (7, -1, ErrorCode::NONE),
        (7, 1, ErrorCode::FETCH_SESSION_ID_NOT_FOUND),
    ] {
        let response = kafka
            .call(FetchRequest {
                session_id,
                session_epoch,
                ..from(&[0], 1)
            })
            .await;
        assert_eq!((response.error_code, response.session_id), (code, 0));
    }
}

#[tokio::test]
async fn records_that_were_read_ahead_do_not_outlive_a_trim_or_their_topic() {
    let (node, mut kafka) = node_with_topic(1).await;
    node.produce_values(TOPIC, &["old"; 10]).await;
    let mut fetch = async |offset| first(kafka.call(from(&[offset], 1)).await);
    for offset in 0..3 {
        assert_eq!(offsets(&fetch(offset).await), [offset]);
    }
    trim(&node, 4).await;
    assert_eq!(fetch(3).await.error_code, ErrorCode::OFFSET_OUT_OF_RANGE);
    for offset in 4..7 {
        assert_eq!(offsets(&fetch(offset).await), [offset]);
    }
    let request = v1::DeleteTopicRequest {
        name: TOPIC.to_owned(),
        ..Default::default()
    };
    node.topics().delete_topic(request).await.unwrap();
    node.create_topic(TOPIC, 1).await;
    node.produce_values(TOPIC, &["new"; 10]).await;
    assert_eq!(records(&fetch(7).await)[0].1.value(), b"new");
}

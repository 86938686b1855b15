//! ListOffsets.

use super::*;

#[tokio::test]
async fn times_and_the_highest_timestamp_are_found_among_the_remaining_records() {
    let (node, mut kafka) = node_with_topic(1).await;
    let times = [50, 1 << 40, 20, 7000, 7001, 7001, 30, 40, 40];
    for batch in times.chunks(2) {
        node.produce_at(TOPIC, 0, batch).await;
    }
    for start in [0, 2, 5, 6, 9] {
        trim(&node, start).await;
        assert_eq!(list(&mut kafka, EARLIEST).await, (start, -1));
        assert_eq!(list(&mut kafka, LATEST).await, (9, -1));
        let kept = (0..).zip(times).skip(start as usize);
        let expected = |time| kept.clone().find(|it| it.1 >= time).unwrap_or((-1, -1));
        for time in [0, 35, 50, 51, 7001, i64::MAX] {
            assert_eq!(
                list(&mut kafka, time).await,
                expected(time),
                "{time} from {start}"
            );
        }
        let highest = kept.clone().map(|it| it.1).max().unwrap_or_default();
        assert_eq!(
            list(&mut kafka, HIGHEST).await,
            expected(highest),
            "from {start}"
        );
    }
    node.produce_values(TOPIC, &["without a timestamp"]).await;
    let append_time_ms = header(&kafka.fetch(TOPIC, 0, 9).await).max_timestamp;
    assert_eq!(list(&mut kafka, HIGHEST).await, (9, append_time_ms));
}

#[tokio::test]
async fn each_wrong_partition_gets_its_own_error() {
    let (_node, mut kafka) = node_with_topic(4).await;
    let cases = [
        (0, LATEST, ErrorCode::NONE, 0),
        (1, LATEST, ErrorCode::INVALID_REQUEST, -1),
        (2, HIGHEST, ErrorCode::UNSUPPORTED_VERSION, -1),
        (3, 5, ErrorCode::NONE, -1),
        (4, LATEST, ErrorCode::UNKNOWN_TOPIC_OR_PARTITION, -1),
    ];
    let mut request = list_request(0);
    request.topics[0].partitions = cases
        .map(
            |(partition_index, timestamp, ..)| ListOffsetsRequestPartition {
                partition_index,
                timestamp,
                ..Default::default()
            },
        )
        .into();
    // Partition 1 is named twice.
    request.topics[0].partitions.extend_from_within(1..2);
    let response = kafka.call_in(6, request).await;
    let answers = response.topics[0]
        .partitions
        .iter()
        .map(|it| (it.partition_index, it.error_code, it.offset));
    assert_eq!(
        Vec::from_iter(answers),
        cases.map(|(partition, _, code, offset)| (partition, code, offset))
    );
}

//! Creating, growing and trimming topics.

use kelda_kafka::{ErrorCode, messages::*};
use support::kafka::node;

use super::{create, new_topic, topic};

/// Topics to create, each with its code and a part of its message.
fn creations() -> Vec<(CreateTopicsRequestTopic, ErrorCode, &'static str)> {
    let mut assigned = new_topic("assigned", -1, -1, "");
    assigned.assignments.push(CreateTopicsRequestAssignment {
        partition_index: 0,
        broker_ids: vec![1],
    });
    vec![
        (new_topic("good", -1, -1, ""), ErrorCode::NONE, ""),
        (
            new_topic("taken", 1, 3, "a=1"),
            ErrorCode::TOPIC_ALREADY_EXISTS,
            "exists",
        ),
        (
            new_topic("", 1, 1, ""),
            ErrorCode::INVALID_TOPIC_EXCEPTION,
            "must match",
        ),
        (
            new_topic("__groups", 1, 1, ""),
            ErrorCode::INVALID_TOPIC_EXCEPTION,
            "broker",
        ),
        (
            new_topic("a", 0, 1, ""),
            ErrorCode::INVALID_PARTITIONS,
            "at least 1",
        ),
        (
            new_topic("b", i32::MAX, 1, ""),
            ErrorCode::POLICY_VIOLATION,
            "10000",
        ),
        (
            new_topic("c", 1, 0, ""),
            ErrorCode::INVALID_REPLICATION_FACTOR,
            "1 to 5",
        ),
        (
            new_topic("d", 1, 2, ""),
            ErrorCode::INVALID_REPLICATION_FACTOR,
            "rounds 2",
        ),
        (
            new_topic("e", 1, 1, ""),
            ErrorCode::INVALID_REQUEST,
            "twice",
        ),
        (
            assigned,
            ErrorCode::INVALID_REPLICA_ASSIGNMENT,
            "assignment",
        ),
    ]
}

#[tokio::test]
async fn each_new_topic_has_its_own_outcome_and_validation_creates_none() {
    let (node, mut kafka) = node().await;
    node.create_topic("taken", 1).await;
    let cases = creations();
    for (validate_only, topic_count) in [(true, 1), (false, 2)] {
        let topics = cases.iter().map(|it| it.0.clone());
        let topics = topics.chain([new_topic("e", 2, 1, "")]).collect();
        let response = kafka
            .call(CreateTopicsRequest {
                topics,
                validate_only,
                timeout_ms: 0,
            })
            .await;
        assert_eq!(response.topics.len(), cases.len());
        for (at, (_, code, text)) in cases.iter().enumerate() {
            let got = &response.topics[at];
            let message = got.error_message.as_deref().unwrap_or_default();
            assert!(got.error_code == *code && message.contains(text), "{got:?}");
        }
        assert_eq!(
            kafka.call(MetadataRequest::default()).await.topics.len(),
            topic_count
        );
    }
}

#[tokio::test]
async fn a_topic_only_gets_more_partitions() {
    let (node, mut kafka) = node().await;
    node.create_topic("orders", 2).await;
    for (count, validate_only, code, after) in [
        (3, true, ErrorCode::NONE, 2),
        (2, false, ErrorCode::INVALID_PARTITIONS, 2),
        (-1, false, ErrorCode::INVALID_PARTITIONS, 2),
        (3, false, ErrorCode::NONE, 3),
    ] {
        let topics = vec![CreatePartitionsRequestTopic {
            name: "orders".to_owned(),
            count,
            assignments: None,
        }];
        let response = kafka
            .call(CreatePartitionsRequest {
                topics,
                validate_only,
                timeout_ms: 0,
            })
            .await;
        assert_eq!(response.topics[0].error_code, code);
        assert_eq!(topic(&mut kafka, "orders").await.partitions.len(), after);
    }
}

#[tokio::test]
async fn each_partition_is_trimmed_or_refused_alone() {
    let (node, mut kafka) = node().await;
    node.create_topic("orders", 4).await;
    create(
        &mut kafka,
        new_topic("state", 1, 1, "cleanup.policy=compact"),
    )
    .await;
    for partition in 0..3 {
        node.produce_at("orders", partition, &[1, 2, 3]).await;
    }
    let trim = |name: &str, offsets: &[i64]| DeleteRecordsRequestTopic {
        name: name.to_owned(),
        partitions: (0..)
            .zip(offsets)
            .map(|(partition_index, &offset)| DeleteRecordsRequestPartition {
                partition_index,
                offset,
            })
            .collect(),
    };
    let topics = vec![
        trim("orders", &[2, -1, 4, -2, 0]),
        trim("state", &[0]),
        trim("other", &[0]),
    ];
    let response = kafka
        .call(DeleteRecordsRequest {
            topics,
            timeout_ms: 0,
        })
        .await;
    let partitions = response.topics.iter().flat_map(|it| &it.partitions);
    let expected = [
        (2, ErrorCode::NONE),
        (3, ErrorCode::NONE),
        (-1, ErrorCode::OFFSET_OUT_OF_RANGE),
        (-1, ErrorCode::OFFSET_OUT_OF_RANGE),
        (-1, ErrorCode::UNKNOWN_TOPIC_OR_PARTITION),
        (-1, ErrorCode::POLICY_VIOLATION),
        (-1, ErrorCode::UNKNOWN_TOPIC_OR_PARTITION),
    ];
    assert_eq!(
        Vec::from_iter(partitions.map(|it| (it.low_watermark, it.error_code))),
        expected
    );
    assert_eq!(
        kafka.fetch("orders", 0, 1).await.error_code,
        ErrorCode::OFFSET_OUT_OF_RANGE
    );
    assert_eq!(node.values("orders", 2, 0).await.len(), 3);
}

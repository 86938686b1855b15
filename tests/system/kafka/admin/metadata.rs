//! Metadata of one node.

use kelda_kafka::{ErrorCode, messages::*};
use support::kafka::{batch, node, node_with};

use super::{create, naming, new_topic, served_by, topic};

#[tokio::test]
async fn every_version_lists_a_topic_once_with_its_leader() {
    let (node, mut kafka) = node().await;
    node.create_topic("orders", 2).await;
    let address = node.node.kafka_address().unwrap();
    let all = served_by(address, &[address]).await;
    for version in 0..=12 {
        let found = kafka
            .call_in(version, naming(&["orders", "orders"]))
            .await
            .topics;
        assert_eq!((found.len(), found[0].partitions.len()), (1, 2));
        let last = &found[0].partitions[1];
        assert_eq!(
            (last.leader_id, last.leader_epoch, &last.isr_nodes),
            (1, -1, &vec![1])
        );
        let of_none = kafka.call_in(version, naming(&[])).await.topics;
        assert_eq!(of_none.len(), usize::from(version == 0));
    }
    let cluster = kafka.call(DescribeClusterRequest::default()).await;
    assert_eq!(Some(cluster.cluster_id), all.cluster_id);
    assert_eq!(cluster.brokers[0].port, i32::from(address.port()));
    assert_eq!(
        kafka.call(DescribeAclsRequest::default()).await.error_code,
        ErrorCode::SECURITY_DISABLED
    );
    assert_eq!(
        topic(&mut kafka, "other").await.error_code,
        ErrorCode::UNKNOWN_TOPIC_OR_PARTITION
    );
}

#[tokio::test]
async fn an_id_finds_its_topic_and_not_a_later_one_of_that_name() {
    let (node, mut kafka) = node().await;
    let topic_id = create(&mut kafka, new_topic("orders", 1, 1, ""))
        .await
        .topic_id;
    let by_id = MetadataRequest {
        topics: Some(vec![MetadataRequestTopic {
            topic_id,
            name: None,
        }]),
        ..Default::default()
    };
    assert_eq!(
        kafka.call(by_id.clone()).await.topics[0].name.as_deref(),
        Some("orders")
    );
    let delete = DeleteTopicsRequest {
        topic_names: vec!["orders".to_owned()],
        timeout_ms: 0,
    };
    for expected in [ErrorCode::NONE, ErrorCode::UNKNOWN_TOPIC_OR_PARTITION] {
        assert_eq!(
            kafka.call(delete.clone()).await.topics[0].error_code,
            expected
        );
    }
    node.create_topic("orders", 1).await;
    assert_eq!(
        kafka.call(by_id).await.topics[0].error_code,
        ErrorCode::UNKNOWN_TOPIC_ID
    );
}

#[tokio::test]
async fn a_client_creates_a_few_topics_at_a_time_by_asking_for_them() {
    let mut config = support::config(None);
    config.kafka_auto_create = true;
    let (_node, mut kafka) = node_with(config).await;
    let looking = MetadataRequest {
        allow_auto_topic_creation: false,
        ..naming(&["a"])
    };
    for request in [
        looking,
        naming(&["__groups"]),
        naming(&["__consumer_offsets"]),
    ] {
        assert_eq!(
            kafka.call(request).await.topics[0].error_code,
            ErrorCode::UNKNOWN_TOPIC_OR_PARTITION
        );
    }
    assert_eq!(
        topic(&mut kafka, "a b").await.error_code,
        ErrorCode::INVALID_TOPIC_EXCEPTION
    );
    let names = Vec::from_iter("a b c d e f g h i j".split(' '));
    for expected in [(8, 2), (10, 0)] {
        let topics = kafka.call(naming(&names)).await.topics;
        let count = |code| topics.iter().filter(|it| it.error_code == code).count();
        assert_eq!(
            (
                count(ErrorCode::NONE),
                count(ErrorCode::LEADER_NOT_AVAILABLE)
            ),
            expected
        );
    }
    assert_eq!(
        kafka.produce("j", 0, batch(&["first"])).await.base_offset,
        0
    );
}

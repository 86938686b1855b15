//! The settings of topics, as both ports see them.

use kelda_kafka::{ErrorCode, messages::*};
use kelda_proto::v1::{CreateTopicRequest, GetTopicRequest, TopicConfig};
use support::{
    TestNode,
    kafka::{Kafka, node},
};

use super::{create, new_topic, pairs};

const TOPIC: i8 = 2;
const BROKER: i8 = 4;
const SET_ON_TOPIC: i8 = 1;
pub(super) const SET: i8 = 0;
const DELETE: i8 = 1;
const APPEND: i8 = 2;
const SUBTRACT: i8 = 3;
const WEEK_MS: i64 = 604_800_000;

async fn describe(
    kafka: &mut Kafka,
    resource_type: i8,
    name: &str,
) -> Vec<DescribeConfigsResponseConfig> {
    let resources = vec![DescribeConfigsRequestResource {
        resource_type,
        resource_name: name.to_owned(),
        configuration_keys: None,
    }];
    let mut response = kafka
        .call(DescribeConfigsRequest {
            resources,
            ..Default::default()
        })
        .await;
    assert_eq!(response.resources[0].error_code, ErrorCode::NONE);
    response.resources.remove(0).configs
}

fn text(configs: &[DescribeConfigsResponseConfig]) -> String {
    Vec::from_iter(
        configs
            .iter()
            .map(|it| format!("{}={}", it.name, it.value.as_ref().unwrap())),
    )
    .join(" ")
}

pub(super) async fn overrides(kafka: &mut Kafka, topic: &str) -> String {
    let mut configs = describe(kafka, TOPIC, topic).await;
    configs.retain(|it| it.config_source == SET_ON_TOPIC);
    text(&configs)
}

/// An edit of the topic `t`.
pub(super) fn edit(config_operation: i8, settings: &str) -> IncrementalAlterConfigsRequest {
    let configs = pairs(settings).map(|(name, value)| IncrementalAlterConfigsRequestConfig {
        name,
        config_operation,
        value,
    });
    let resource = IncrementalAlterConfigsRequestResource {
        resource_type: TOPIC,
        resource_name: "t".to_owned(),
        configs: configs.collect(),
    };
    IncrementalAlterConfigsRequest {
        resources: vec![resource],
        validate_only: false,
    }
}

async fn replace(kafka: &mut Kafka, topic: &str, settings: &str) -> ErrorCode {
    let configs = pairs(settings).map(|(name, value)| AlterConfigsRequestConfig { name, value });
    let resources = vec![AlterConfigsRequestResource {
        resource_type: TOPIC,
        resource_name: topic.to_owned(),
        configs: configs.collect(),
    }];
    kafka
        .call(AlterConfigsRequest {
            resources,
            validate_only: false,
        })
        .await
        .resources[0]
        .error_code
}

async fn in_force(node: &TestNode, name: &str) -> TopicConfig {
    let request = GetTopicRequest {
        name: name.to_owned(),
        topic_id: None,
    };
    let response = node.topics().get_topic(request).await.unwrap();
    response.into_inner().topic.unwrap().config.unwrap()
}

#[tokio::test]
async fn the_topics_of_streams_connect_and_debezium_read_back_their_settings() {
    let (node, mut kafka) = node().await;
    let harmless = "segment.bytes=52428800 message.timestamp.type=CreateTime min.insync.replicas=2";
    for (name, settings, retention_ms) in [
        ("repartition", "cleanup.policy=delete retention.ms=-1", -1),
        ("changelog", "cleanup.policy=compact", -1),
        (
            "versioned",
            "cleanup.policy=compact min.compaction.lag.ms=999999999",
            -1,
        ),
        (
            "windowed",
            "cleanup.policy=compact,delete retention.ms=90000",
            90_000,
        ),
        (
            "endless",
            "cleanup.policy=compact,delete retention.ms=-1",
            i64::MAX,
        ),
        (
            "history",
            "retention.ms=9223372036854775807 retention.bytes=-1",
            i64::MAX,
        ),
    ] {
        create(
            &mut kafka,
            new_topic(name, 1, -1, &format!("{settings} {harmless}")),
        )
        .await;
        assert_eq!(overrides(&mut kafka, name).await, settings);
        let before = in_force(&node, name).await;
        assert_eq!(before.retention_ms, Some(retention_ms), "{name}");
        // Older tools write back all that they have read.
        let all = text(&describe(&mut kafka, TOPIC, name).await);
        assert_eq!(
            replace(&mut kafka, name, &all).await,
            ErrorCode::NONE,
            "{name}"
        );
        assert_eq!(in_force(&node, name).await, before);
    }
    let broker = text(&describe(&mut kafka, BROKER, "1").await);
    assert!(
        broker.contains("num.partitions=1 default.replication.factor=1"),
        "{broker}"
    );
}

#[tokio::test]
async fn retention_applies_only_while_the_policy_has_delete() {
    let (node, mut kafka) = node().await;
    node.create_topic("t", 1).await;
    for (operation, settings, expected) in [
        (SET, "cleanup.policy=compact", (true, -1, -1)),
        (SET, "cleanup.policy=delete", (false, WEEK_MS, -1)),
        (APPEND, "cleanup.policy=compact", (true, WEEK_MS, -1)),
        (SET, "retention.ms=0 retention.bytes=7", (true, 1, 7)),
        (SUBTRACT, "cleanup.policy=delete", (true, -1, -1)),
        (SET, "retention.ms=5 retention.bytes=7", (true, -1, -1)),
        (DELETE, "cleanup.policy", (false, -1, -1)),
        (
            DELETE,
            "retention.ms of.a.later.kafka",
            (false, WEEK_MS, -1),
        ),
    ] {
        let response = kafka.call(edit(operation, settings)).await;
        assert_eq!(response.resources[0].error_message, None);
        let now = in_force(&node, "t").await;
        assert_eq!(
            (now.compact(), now.retention_ms(), now.retention_bytes()),
            expected,
            "{settings}"
        );
    }
}

#[tokio::test]
async fn a_harmful_or_invalid_setting_is_refused_by_name_and_nothing_changes() {
    let (node, mut kafka) = node().await;
    node.create_topic("t", 1).await;
    for setting in [
        "message.timestamp.type=LogAppendTime",
        "message.timestamp.before.max.ms=1000",
        "remote.storage.enable=maybe",
        "remote.log.copy.disable=true",
        "max.message.bytes=10485760",
        "retention.ms=-2",
        "retension.ms=1",
        "segment.ms=soon",
        "cleanup.policy=",
        "min.compaction.lag.ms=2 max.compaction.lag.ms=1",
    ] {
        let settings = format!("retention.bytes=5 {setting}");
        let created = create(&mut kafka, new_topic("new", 1, 1, &settings)).await;
        let altered = kafka.call(edit(SET, &settings)).await.resources.remove(0);
        assert_eq!(
            [created.error_code, altered.error_code],
            [ErrorCode::INVALID_CONFIG; 2]
        );
        assert!(
            altered
                .error_message
                .unwrap()
                .starts_with(setting.split('=').next().unwrap())
        );
    }
    let mut validation = edit(SET, "retention.ms=5");
    validation.validate_only = true;
    for (request, code) in [
        (validation, ErrorCode::NONE),
        // The node has no --tier.
        (
            edit(SET, "remote.storage.enable=true"),
            ErrorCode::INVALID_CONFIG,
        ),
        (edit(APPEND, "retention.ms=5"), ErrorCode::INVALID_CONFIG),
        (edit(SET, "retention.ms"), ErrorCode::INVALID_REQUEST),
        (
            edit(SET, "retention.ms=5 retention.ms=6"),
            ErrorCode::INVALID_REQUEST,
        ),
        (edit(4, "retention.ms=5"), ErrorCode::INVALID_REQUEST),
    ] {
        assert_eq!(kafka.call(request).await.resources[0].error_code, code);
    }
    assert_eq!(overrides(&mut kafka, "t").await, "");
}

#[tokio::test]
async fn replacing_all_settings_leaves_those_of_kelda_alone() {
    let (node, mut kafka) = node().await;
    let both = TopicConfig {
        record_bytes_max: Some(500),
        idempotency_window_ms: Some(600_000),
        tombstone_retention_ms: Some(5),
        ..Default::default()
    };
    let jobs = TopicConfig {
        keep_until_settled: Some(true),
        retention_bytes: Some(1 << 20),
        ..both
    };
    let table = TopicConfig {
        key_index: Some(true),
        ..both
    };
    for (name, config) in [("jobs", jobs), ("table", table)] {
        let request = CreateTopicRequest {
            name: name.to_owned(),
            config: Some(config),
            ..Default::default()
        };
        node.topics().create_topic(request).await.unwrap();
        let expected = TopicConfig {
            batch_bytes_max: Some(9000),
            tombstone_retention_ms: None,
            ..in_force(&node, name).await
        };
        assert_eq!(
            replace(&mut kafka, name, "max.message.bytes=9000").await,
            ErrorCode::NONE
        );
        assert_eq!(in_force(&node, name).await, expected);
    }
    for setting in ["retention.ms=5", "cleanup.policy=compact"] {
        assert_eq!(
            replace(&mut kafka, "jobs", setting).await,
            ErrorCode::INVALID_CONFIG
        );
    }
}

#[tokio::test]
async fn a_simultaneous_limit_never_adds_delete_to_the_policy_compact() {
    let cluster = support::kafka::cluster(2, &[]).await;
    cluster.create_topic("t", 1, 1).await;
    let all = support::kafka::addresses(&cluster);
    let (mut one, mut other) = (Kafka::connect(all[0]).await, Kafka::connect(all[1]).await);
    for _ in 0..20 {
        assert_eq!(replace(&mut one, "t", "").await, ErrorCode::NONE);
        let (policy, limit) = tokio::join!(
            one.call(edit(SET, "cleanup.policy=compact")),
            other.call(edit(SET, "retention.ms=1000 max.message.bytes=5000")),
        );
        assert_eq!(
            [policy, limit].map(|it| it.resources[0].error_code),
            [ErrorCode::NONE; 2]
        );
        assert_eq!(
            overrides(&mut one, "t").await,
            "cleanup.policy=compact retention.ms=-1 max.message.bytes=5000"
        );
        std::mem::swap(&mut one, &mut other);
    }
}

//! The grants that each API needs, and its events in the audit log. A new API does not compile without its row.

use kelda_kafka::{Api, messages::*};
use kelda_types::access::Operation::{Consume, Create, Describe, Manage, Produce};

use super::{requests::*, *};

/// The APIs that need no credentials.
pub(super) const OPEN: [Api; 3] = [Api::ApiVersions, Api::SaslHandshake, Api::SaslAuthenticate];

/// The operations that an API needs on the topic and on the consumer group, and the code that its request then gets.
pub(super) fn row(api: Api) -> (Option<Operation>, Option<Operation>, &'static str) {
    match api {
        Api::ApiVersions
        | Api::SaslHandshake
        | Api::InitProducerId
        | Api::DescribeCluster
        | Api::ListGroups => (None, None, "NONE"),
        Api::SaslAuthenticate => (None, None, "ILLEGAL_SASL_STATE"),
        Api::DescribeAcls => (None, None, "SECURITY_DISABLED"),
        Api::Produce => (Some(Produce), None, "NONE"),
        Api::Fetch => (Some(Consume), None, "NONE"),
        Api::Metadata | Api::ListOffsets | Api::DescribeConfigs => (Some(Describe), None, "NONE"),
        Api::CreateTopics => (Some(Create), None, "NONE"),
        Api::DeleteTopics
        | Api::CreatePartitions
        | Api::DeleteRecords
        | Api::AlterConfigs
        | Api::IncrementalAlterConfigs => (Some(Manage), None, "NONE"),
        Api::FindCoordinator | Api::DescribeGroups => (None, Some(Describe), "NONE"),
        Api::JoinGroup => (None, Some(Consume), "MEMBER_ID_REQUIRED"),
        Api::SyncGroup | Api::Heartbeat | Api::LeaveGroup => {
            (None, Some(Consume), "UNKNOWN_MEMBER_ID")
        }
        Api::OffsetCommit => (Some(Consume), Some(Consume), "NONE"),
        Api::AddPartitionsToTxn => (Some(Produce), None, "INVALID_PRODUCER_ID_MAPPING"),
        Api::AddOffsetsToTxn => (None, Some(Consume), "INVALID_PRODUCER_ID_MAPPING"),
        Api::TxnOffsetCommit => (Some(Consume), Some(Consume), "INVALID_PRODUCER_ID_MAPPING"),
        Api::EndTxn => (None, None, "INVALID_PRODUCER_ID_MAPPING"),
        Api::OffsetFetch => (Some(Describe), Some(Describe), "NONE"),
        Api::OffsetDelete => (Some(Describe), Some(Manage), "NONE"),
        Api::DeleteGroups => (None, Some(Manage), "NONE"),
    }
}

/// Every permission on a resource that does not include the `needed` one.
fn all_but(needed: Operation, resource: Resource<'_>) -> Vec<v1::Permission> {
    let all: &[_] = match resource {
        Resource::Topic(_) => &[Describe, Produce, Consume, Create, Manage],
        _ => &[Describe, Consume, Manage],
    };
    let includes = |it| it == needed || needed == Describe || (it, needed) == (Manage, Create);
    all.iter()
        .filter(|it| !includes(**it))
        .map(|it| may(*it, resource))
        .collect()
}

#[tokio::test]
async fn each_api_needs_exactly_its_grants_and_its_refusals_and_changes_are_audited() {
    let node = node().await;
    let mut admin = admin(&node).await;
    for &api in Api::ALL {
        let (name, (on_topic, on_group, allowed)) = (format!("for-{api}"), row(api));
        if api != Api::CreateTopics {
            populate(&mut admin, &name, &name).await;
        }
        let needs = [
            on_topic.map(|it| (it, Resource::Topic(&name), "TOPIC_AUTHORIZATION_FAILED")),
            on_group.map(|it| {
                (
                    it,
                    Resource::ConsumerGroup(&name),
                    "GROUP_AUTHORIZATION_FAILED",
                )
            }),
        ];
        let needs = Vec::from_iter(needs.into_iter().flatten());
        let exact = Vec::from_iter(needs.iter().map(|it| may(it.0, it.1)));
        let lacking = needs
            .iter()
            .enumerate()
            .map(|(at, &(needed, resource, code))| {
                let mut permissions = exact.clone();
                permissions.splice(at..=at, all_but(needed, resource));
                (permissions, code)
            });
        for (permissions, expected) in lacking.chain([(exact.clone(), allowed)]) {
            let secret = node.token(&format!("{api}-{expected}"), permissions).await;
            let response = ask(
                &mut bearer(&node, &secret).await,
                request(api, &name, &name),
            )
            .await;
            assert_eq!(code(&response), expected, "{response}");
        }
    }
    for &api in Api::ALL {
        let ((on_topic, on_group, _), method) = (row(api), format!("\"kafka/{api}\""));
        let Some(operation) = on_group.or(on_topic) else {
            continue;
        };
        let (principal, name) = (format!("token:{api}-"), format!("for-{api}"));
        let events = audited(&node, &[&method, &principal, &name, "PERMISSION_DENIED"]).await;
        if matches!(operation, Create | Manage) {
            audited(&node, &[&method, &principal, &name, "succeeded"]).await;
        } else {
            assert!(!has_event(&events, &[&method, "succeeded"]), "{api}");
        }
        assert!(
            !has_event(&events, &[&method, "_FAILED", "succeeded"]),
            "{api}"
        );
        assert!(!has_event(&events, &[&method, "-NONE", "refused"]), "{api}");
    }
}

#[tokio::test]
async fn without_credentials_only_the_apis_for_connecting_get_a_response() {
    let node = node().await;
    let check = async |api: &Api| {
        let mut kafka = connect(&node).await;
        kafka.send(request(*api, TOPIC, "billing")).await;
        assert_eq!(
            kafka.response().await.is_some(),
            OPEN.contains(api),
            "{api}"
        );
    };
    futures::future::join_all(Api::ALL.iter().map(check)).await;
    let fetched = admin(&node).await.fetch(TOPIC, 0, 0).await;
    assert_eq!(
        (fetched.error_code, fetched.high_watermark),
        (ErrorCode::NONE, 0)
    );
    audited(&node, &["kafka/DeleteTopics", "CREDENTIALS_MISSING"]).await;
}

#[tokio::test]
async fn automatic_creation_needs_create_and_is_audited() {
    let node = node_with(|it| it.kafka_auto_create = true).await;
    let secret = node
        .token("app", all_but(Create, Resource::Topic("new")))
        .await;
    let mut kafka = bearer(&node, &secret).await;
    assert_ne!(
        code(&ask(&mut kafka, request(Api::Metadata, "new", "")).await),
        "NONE"
    );
    assert_eq!(
        kafka.fetch("new", 0, 0).await.error_code,
        ErrorCode::UNKNOWN_TOPIC_OR_PARTITION
    );
    grant(&node, "app", vec![may(Create, Resource::Topic("new"))]).await;
    ask(&mut kafka, request(Api::Metadata, "new", "")).await;
    audited(&node, &["kafka/Metadata", "token:app", "succeeded", "new"]).await;
}

#[tokio::test]
async fn not_even_an_administrator_produces_to_an_internal_topic() {
    let node = node().await;
    let mut admin = admin(&node).await;
    populate(&mut admin, "mail", "mailers").await;
    audited(&node, &["kafka/CreateTopics"]).await;
    for topic in [AUDIT_TOPIC, kelda_proto::GROUPS_TOPIC] {
        let produced = admin.produce(topic, 0, batch(&["a"])).await;
        assert_ne!(produced.error_code, ErrorCode::NONE, "{topic}");
    }
}

/// The node asks the catalog's leader before it refuses. Once for each name, that would outlast the request's deadline.
#[tokio::test]
async fn thousands_of_refused_topics_do_not_hold_up_an_allowed_one() {
    let node = node().await;
    let mut kafka = bearer(&node, &node.token("app", producer()).await).await;
    let names = (0..8000).map(|it| format!("hidden-{it}"));
    let topics = names
        .chain([TOPIC.to_owned()])
        .map(|name| MetadataRequestTopic {
            name: Some(name),
            ..Default::default()
        });
    let request = MetadataRequest {
        topics: Some(topics.collect()),
        ..Default::default()
    };
    let mut topics = kafka.call(request).await.topics;
    topics.retain(|it| it.error_code != ErrorCode::TOPIC_AUTHORIZATION_FAILED);
    assert_eq!((topics.len(), topics[0].partitions.len()), (1, 1));
}

#[test]
fn the_manual_lists_the_grants_of_each_api() {
    let page = std::fs::read_to_string(support::root().join("docs/run/access.md")).unwrap();
    let table = page
        .split("\n### ")
        .find(|it| it.starts_with("Kafka's requests"));
    for api in Api::ALL {
        assert!(table.unwrap().contains(&format!("`{api}`")), "{api}");
    }
}

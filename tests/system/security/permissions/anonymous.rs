//! A grant to `anonymous` opens only what it names.

use bytes::Bytes;
use futures::StreamExt as _;
use kelda_proto::v1::{self, ErrorReason, produce_request::Payload};
use prost::Message;
use support::{
    record,
    secure::{SecureChannel, SecureCluster, SecureNode},
    wait::{eventually, soon},
};
use tonic::Status;
use tonic_types::StatusExt as _;

use super::{
    calls::{call, fill, grant, next, open, succeed},
    table::{PUBLIC, rows},
    tenants::wire::{Contract, schema_of},
};

const MISSING: Option<ErrorReason> = Some(ErrorReason::CredentialsMissing);

async fn allow(admin: &SecureChannel, words: &str) {
    let request = message!(AddGrantsRequest, grants: grant("anonymous", words));
    succeed(admin, "Auth/AddGrants", request).await;
}

fn reason<T>(outcome: Result<T, Status>) -> Option<ErrorReason> {
    let status = outcome.err()?;
    let info = status.get_details_error_info().expect("a typed error");
    ErrorReason::of_name(&info.reason)
}

async fn refusal(
    channel: &SecureChannel,
    method: &str,
    request: impl Message,
) -> Option<ErrorReason> {
    reason(call::<()>(channel, method, request).await)
}

#[tokio::test]
async fn a_grant_on_one_topic_opens_no_other_call_or_page() {
    let node = SecureNode::start_with(|config| config.legacy_port = Some(0)).await;
    fill(&node, &["hooks"]).await;
    allow(&node.admin(), "produce topic hooks").await;
    let legacy = node.node.server().legacy_address().unwrap();
    let (stranger, old) = (node.secrets.anonymous(), Contract::legacy());
    for address in [node.address(), legacy] {
        let channel = stranger.channel(address);
        let is_served = |path: &str| {
            address != legacy || !path.starts_with("/kelda.") || old.method(path).is_some()
        };
        let mut rows = rows();
        rows.retain(|it| it.needs != PUBLIC && is_served(&it.path));
        for row in rows {
            let Some(request) = row.request else {
                assert_eq!(stranger.get(address, &row.path).await.status, 401);
                continue;
            };
            let outcome = reason(
                match open(&channel, &row.path, vec![request], false).await {
                    Ok(mut responses) => next::<()>(&mut responses).await,
                    Err(status) => Err(status),
                },
            );
            assert_eq!(outcome, MISSING, "{address}{}", row.path);
        }
    }
}

#[tokio::test]
async fn lists_need_describe_on_all_that_they_ask_about_and_the_cluster_needs_its_own() {
    let node = SecureNode::start().await;
    fill(&node, &["news.eu", "secret"]).await;
    let (admin, stranger) = (node.admin(), node.anonymous());
    allow(&admin, "consume topic news.*").await;
    allow(&admin, "consume group news.*").await;
    for (name, expected) in [("news.", None), ("news.eu", None), ("n", MISSING)] {
        let names = || vec!["news.eu".to_owned(), name.to_owned()];
        let (topics, groups) = (names(), names());
        let outcomes = [
            refusal(
                &stranger,
                "Topic/ListTopics",
                message!(ListTopicsRequest, prefix: name),
            )
            .await,
            refusal(
                &stranger,
                "Group/ListGroups",
                message!(ListGroupsRequest, prefix: name),
            )
            .await,
            refusal(
                &stranger,
                "Stats/GetTopicStats",
                message!(GetTopicStatsRequest, topics: topics),
            )
            .await,
            refusal(
                &stranger,
                "Stats/GetGroupStats",
                message!(GetGroupStatsRequest, groups: groups),
            )
            .await,
        ];
        assert_eq!(outcomes, [expected; 4], "{name}");
    }

    allow(&admin, "describe cluster").await;
    for method in ["Cluster/GetStatus", "Cluster/ListNodes", "Auth/WhoAmI"] {
        succeed(&stranger, method, ()).await;
    }
    let listed: v1::ListTopicsResponse = call(&stranger, "Topic/ListTopics", ()).await.unwrap();
    assert!(listed.topics.iter().all(|it| it.name != "secret"));
    let watch = open(&stranger, "Cluster/WatchCluster", vec![Vec::new()], false);
    let mut watch = watch.await.unwrap();
    let remove = message!(RemoveGrantsRequest, grants: grant("anonymous", "describe cluster"));
    succeed(&admin, "Auth/RemoveGrants", remove).await;
    let end = soon("the end of the watch", async {
        loop {
            if let ended @ Err(_) = next::<()>(&mut watch).await {
                return ended;
            }
        }
    });
    assert_eq!(reason(end.await), MISSING);
}

#[tokio::test]
async fn a_program_without_credentials_works_and_hears_when_a_node_cannot_serve() {
    let mut nodes = SecureCluster::start(3).await;
    nodes.create_topic("hooks", 1, 3).await;
    // It waits until the cluster takes grants.
    nodes.token("other", Vec::new()).await;
    for words in ["produce topic hooks", "consume topic hooks"] {
        allow(&nodes.admin(0), words).await;
    }
    let (stranger, address) = (nodes.secrets.anonymous(), nodes.cluster[0].address());
    let client = Box::pin(stranger.client(address)).await;
    let producer = Box::pin(client.producer("hooks", Default::default())).await;
    let delivery = producer.as_ref().unwrap().send(record("a")).await.unwrap();
    soon("an ack", delivery).await.unwrap();
    let reader = Box::pin(client.reader(message!(ConsumeRequest, topic: "hooks"))).await;
    let read = soon("the record", reader.unwrap().next()).await;
    read.expect("a record").unwrap();

    let channel = stranger.channel(address);
    assert_eq!(refusal(&channel, "Cluster/GetStatus", ()).await, MISSING);
    nodes.cluster[1].kill();
    nodes.cluster[2].kill();
    eventually("the probe of a library fails", || async {
        let reason = refusal(&channel, "Cluster/GetStatus", ()).await;
        (reason == Some(ErrorReason::NotReady)).then_some(())
    })
    .await;
}

#[tokio::test]
async fn a_forged_dead_letter_does_not_tell_whether_a_topic_has_a_schema() {
    let node = SecureNode::start().await;
    let admin = node.admin();
    let create = message!(CreateTopicRequest, name: "secret", schema: schema_of("M", &[]));
    succeed(&admin, "Topic/CreateTopic", create).await;
    node.create_topic("g.dlq", 1).await;
    allow(&admin, "consume topic g.dlq").await;
    for (offset, source) in ["absent", "secret"].into_iter().enumerate() {
        let letter = v1::LogRecord {
            headers: vec![message!(Header, key: "kelda-dlq-topic", value: Bytes::from(source))],
            ..record("as stored")
        };
        let payload = Payload::RecordSet(message!(RecordSet, records: [letter]));
        let produce = message!(ProduceRequest, topic: "g.dlq", payload: payload);
        succeed(&admin, "Produce/Produce", produce).await;
        let path = format!("/topics/g.dlq/0/{offset}");
        let page = node.secrets.anonymous().get(node.address(), &path).await;
        assert_eq!((page.status, &*page.text()), (200, "as stored"), "{source}");
    }
}

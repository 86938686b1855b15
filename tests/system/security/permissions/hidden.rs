//! Lists, counts, metrics and errors tell nothing of things that the caller may not see. All those have `secret` in their names.

use std::fmt::Debug;

use kelda_proto::v1::{self, QuotaScope, produce_stream_request, watch_cluster_response::Event};
use prost::Message as _;
use support::{
    secure::{SecureCluster, SecureNode},
    wait::{eventually, soon},
};
use tonic::Code;

use super::{
    calls::{
        call, commit, fill, grant, holder, lacks, next, open, permission, produce, produce_hello,
        records, succeed, token, trim_all,
    },
    table::quota,
};

const NAMES: [&str; 5] = ["a-secret", "invoices", "j-secret", "orders", "secret"];

/// A topic and a consumer group of each name.
async fn start() -> SecureNode {
    let node = SecureNode::start_with(|config| config.legacy_port = Some(0)).await;
    fill(&node, &NAMES).await;
    for name in NAMES {
        succeed(&node.admin(), "Group/CommitOffsets", commit(name, name)).await;
    }
    node
}

#[track_caller]
fn assert_shows_only(told: &impl Debug, own: &str) {
    let told = format!("{told:?}");
    assert!(told.contains(own) && !told.contains("secret"), "{told}");
}

#[tokio::test]
async fn pages_and_counts_are_those_of_a_cluster_without_the_hidden_things() {
    let node = start().await;
    let app = holder(
        &node,
        "produce topic inv*, consume topic orders, consume group inv*, describe group orders",
    )
    .await;
    let mut page_token = String::new();
    for name in ["invoices", "orders"] {
        let request = message!(ListTopicsRequest, page_size: 1, page_token: &page_token);
        let topics: v1::ListTopicsResponse = call(&app, "Topic/ListTopics", request).await.unwrap();
        let request = message!(ListGroupsRequest, page_size: 1, page_token: &page_token);
        let groups: v1::ListGroupsResponse = call(&app, "Group/ListGroups", request).await.unwrap();
        assert_shows_only(&topics, name);
        assert_shows_only(&groups, name);
        assert_eq!((topics.topics.len(), groups.groups.len()), (1, 1));
        assert_eq!(topics.next_page_token, groups.next_page_token);
        page_token = topics.next_page_token;
    }
    assert_eq!(page_token, "");

    let status: v1::GetStatusResponse = call(&app, "Cluster/GetStatus", ()).await.unwrap();
    assert_eq!((status.topic_count, status.partition_count), (2, 2));
    assert_eq!(
        status.storage,
        Some(message!(StorageStatus, writable: true))
    );
    assert!(status.limits.is_some());
    let listed: v1::ListNodesResponse = call(&app, "Cluster/ListNodes", ()).await.unwrap();
    for node in [&status.node.unwrap(), &listed.nodes[0]] {
        assert_eq!((node.replica_count, node.leader_count), (0, 0));
        assert_ne!(node.address, "");
    }

    succeed(
        &node.admin(),
        "Group/CommitOffsets",
        commit("orders", "secret"),
    )
    .await;
    let offsets = call::<v1::FetchOffsetsResponse>(
        &app,
        "Group/FetchOffsets",
        message!(FetchOffsetsRequest, group: "orders"),
    )
    .await;
    assert_shows_only(&offsets.unwrap(), "orders");
    succeed(
        &node.admin(),
        "Group/CommitOffsets",
        commit("secret", "orders"),
    )
    .await;
    let owner = holder(&node, "manage topic orders").await;
    let request = message!(PreviewTrimRequest, topic: "orders", partitions: trim_all());
    let preview: v1::PreviewTrimResponse =
        call(&owner, "Group/PreviewTrim", request).await.unwrap();
    assert_eq!(
        preview.losses,
        [message!(GroupLoss, group: "(hidden)", records: 2)]
    );
}

#[tokio::test]
async fn figures_and_lists_of_records_leave_the_hidden_things_out() {
    let node = start().await;
    let admin = node.admin();
    succeed(&admin, "Group/CommitOffsets", commit("secret", "orders")).await;
    let app = holder(
        &node,
        "describe topic inv*, describe topic orders, describe group orders",
    )
    .await;
    let names = || NAMES.map(str::to_owned);
    let topics = eventually("the consumer groups are measured", async || {
        let request = message!(GetTopicStatsRequest, topics: names());
        let stats: v1::GetTopicStatsResponse =
            call(&app, "Stats/GetTopicStats", request).await.unwrap();
        (!stats.groups_incomplete).then_some(stats.topics)
    })
    .await;
    assert_shows_only(&topics, "orders");
    assert_eq!(
        Vec::from_iter(topics.iter().map(|it| it.group_count)),
        [0, 1]
    );
    let request = message!(GetGroupStatsRequest, groups: names());
    let groups: v1::GetGroupStatsResponse =
        call(&app, "Stats/GetGroupStats", request).await.unwrap();
    assert_shows_only(&groups, "orders");

    for name in NAMES {
        succeed(&admin, "Group/CommitOffsets", commit("orders", name)).await;
    }
    let end = v1::reset_offsets_request::Target::Position(v1::StartPosition::at(1));
    succeed(
        &admin,
        "Group/ResetOffsets",
        message!(ResetOffsetsRequest, group: "orders", target: end),
    )
    .await;
    let mut request = message!(ListGroupRecordsRequest, group: "orders", state: v1::RecordState::Dropped, page_size: 1);
    for name in ["invoices", "orders"] {
        let page: v1::ListGroupRecordsResponse =
            call(&app, "Group/ListGroupRecords", request.clone())
                .await
                .unwrap();
        assert_shows_only(&page, name);
        request.page_token = page.next_page_token;
    }
    assert_eq!(request.page_token, "");
}

#[tokio::test]
async fn a_watch_follows_the_grants() {
    let node = start().await;
    let app = node.bearer(
        &node
            .token("app", vec![permission("produce topic orders")])
            .await,
    );
    let request = message!(WatchClusterRequest, heartbeat_interval_ms: 100).encode_to_vec();
    let mut watch = open(&app, "Cluster/WatchCluster", vec![request], false)
        .await
        .unwrap();
    let mut until = async |wanted: fn(&v1::ClusterUpdate) -> bool| loop {
        let response: v1::WatchClusterResponse = next(&mut watch).await.unwrap();
        assert_shows_only(&response, "");
        if let Some(Event::State(update) | Event::Change(update)) = response.event {
            assert!(update.nodes.iter().all(|it| it.replica_count == 0));
            if wanted(&update) {
                break;
            }
        }
    };
    soon(
        "its topic",
        until(|it| it.partitions.iter().any(|it| it.topic == "orders")),
    )
    .await;
    node.create_topic("new-secret", 1).await;
    succeed(
        &node.admin(),
        "Topic/DeleteTopic",
        message!(DeleteTopicRequest, name: "secret"),
    )
    .await;
    let grants = || grant("app", "describe topic invoices");
    succeed(
        &node.admin(),
        "Auth/AddGrants",
        message!(AddGrantsRequest, grants: grants()),
    )
    .await;
    soon(
        "the new topic",
        until(|it| it.partitions.iter().any(|it| it.topic == "invoices")),
    )
    .await;
    succeed(
        &node.admin(),
        "Auth/RemoveGrants",
        message!(RemoveGrantsRequest, grants: grants()),
    )
    .await;
    soon("its removal", until(|it| it.removed_topics == ["invoices"])).await;
}

const SEES_ORDERS: &str = "describe cluster, consume topic orders, describe group orders";

#[tokio::test]
async fn metrics_name_nothing_hidden() {
    let node = start().await;
    let secret = token(&node, SEES_ORDERS).await;
    let legacy = node.node.server().legacy_address().unwrap();
    let labels = |name: &str| [format!("topic=\"{name}\""), format!("group=\"{name}\"")];
    eventually("all have series", || async {
        let page = node.get("/metrics").await.text();
        NAMES
            .into_iter()
            .flat_map(labels)
            .all(|it| page.contains(&it))
            .then_some(())
    })
    .await;
    for address in [node.address(), legacy] {
        let page = node
            .secrets
            .bearer(&secret)
            .get(address, "/metrics")
            .await
            .text();
        assert!(
            labels("orders").iter().all(|it| page.contains(it)),
            "{page}"
        );
        assert!(
            page.contains("kelda_topics") && !page.contains("secret\""),
            "{page}"
        );
    }
}

#[tokio::test]
async fn a_consumer_group_with_a_hidden_topic_has_no_counts_in_figures_or_metrics() {
    let node = start().await;
    let secret = token(&node, &format!("{SEES_ORDERS}, describe group secret")).await;
    let (app, scraper) = (node.bearer(&secret), node.secrets.bearer(&secret));
    let lags = async |caller| {
        let request =
            message!(GetGroupStatsRequest, groups: ["orders", "secret"].map(str::to_owned));
        let stats = call::<v1::GetGroupStatsResponse>(caller, "Stats/GetGroupStats", request).await;
        Vec::from_iter(stats.unwrap().groups.iter().map(|it| it.lag_records))
    };
    let series = |name, group| format!("kelda_group_{name}{{group=\"{group}\"}}");
    let admin = node.admin();
    eventually("both are measured", || async {
        node.metric(&series("lag_records", "secret")).await?;
        node.metric(&series("lag_records", "orders")).await?;
        (lags(&admin).await == [Some(1); 2]).then_some(())
    })
    .await;
    assert_eq!(lags(&app).await, [Some(1), None]);
    let page = scraper.get(node.address(), "/metrics").await;
    let has = |name, group| page.metric(&series(name, group)).is_some();
    assert!(has("lag_records", "orders") && has("members", "secret"));
    assert!(!has("lag_records", "secret"));
}

#[tokio::test]
async fn quotas_and_refusals_name_nothing_hidden() {
    let node = start().await;
    let secret = token(&node, SEES_ORDERS).await;
    let app = node.bearer(&secret);
    let legacy = node.node.server().legacy_address().unwrap();
    for (scope, name) in [
        (QuotaScope::Topic, "orders"),
        (QuotaScope::Topic, "secret"),
        (QuotaScope::Principal, "token:secret"),
    ] {
        succeed(
            &node.admin(),
            "Cluster/SetQuota",
            message!(SetQuotaRequest, quota: quota(scope, name)),
        )
        .await;
    }
    assert_shows_only(
        &call::<v1::ListQuotasResponse>(&app, "Cluster/ListQuotas", ()).await,
        "orders",
    );
    // One produce uses this quota up: a refused one neither takes from it nor hears of it.
    lacks(&app, "Produce/Produce", produce("secret")).await;
    succeed(&node.admin(), "Produce/Produce", produce("secret")).await;
    lacks(&app, "Produce/Produce", produce("secret")).await;

    let hidden: v1::GetTopicResponse = call(
        &node.admin(),
        "Topic/GetTopic",
        message!(GetTopicRequest, name: "secret"),
    )
    .await
    .unwrap();
    let by_id = message!(FetchRequest, topic: "orders", topic_id: hidden.topic.unwrap().id);
    assert_shows_only(
        &call::<()>(&app, "Consume/Fetch", by_id).await.unwrap_err(),
        "orders",
    );
    // The translator would answer with the number of partitions.
    let old = node.secrets.bearer(&secret).channel(legacy);
    lacks(
        &old,
        "Topic/AddPartitions",
        message!(AddPartitionsRequest, name: "secret", partition_count: 1),
    )
    .await;
    lacks(&app, "Produce/Produce", produce(&"€".repeat(100_000))).await;
}

#[tokio::test]
async fn no_node_names_the_hidden_consumer_group_of_a_full_backlog() {
    let nodes = SecureCluster::start(3).await;
    let config = message!(TopicConfig, keep_until_settled: true, retention_bytes: 1000_i64);
    let create =
        message!(CreateTopicRequest, name: "orders", replication_factor: 1, config: config);
    let admin = nodes.admin(0);
    eventually("a consumer group holds the topic", || async {
        // An earlier attempt may have created it.
        let _ = call::<()>(&admin, "Topic/CreateTopic", create.clone()).await;
        call::<()>(&admin, "Group/CommitOffsets", commit("secret", "orders"))
            .await
            .ok()
    })
    .await;
    let token = nodes
        .token("app", vec![permission("produce topic orders")])
        .await;
    let app = nodes.secrets.bearer(&token);
    // Two of them forward.
    for (at, address) in nodes.cluster.addresses().into_iter().enumerate() {
        let (admin, app) = (nodes.admin(at), app.channel(address));
        eventually("the backlog is full", || async {
            let refusal = call::<()>(&admin, "Produce/Produce", produce("orders"))
                .await
                .err()?;
            refusal.message().contains("secret").then_some(())
        })
        .await;
        let refusal = call::<()>(&app, "Produce/Produce", produce("orders"))
            .await
            .unwrap_err();
        assert_eq!(refusal.code(), Code::ResourceExhausted);
        assert_shows_only(
            &(
                refusal.message(),
                String::from_utf8_lossy(refusal.details()),
            ),
            "1000 bytes of unsettled",
        );
        let append =
            message!(ProduceAppend, payload: v1::produce_append::Payload::RecordSet(records()));
        let append = message!(ProduceStreamRequest, message: produce_stream_request::Message::Append(append));
        let requests = vec![
            produce_hello("orders").encode_to_vec(),
            append.encode_to_vec(),
        ];
        let mut stream = open(&app, "Produce/ProduceStream", requests, false)
            .await
            .unwrap();
        next::<()>(&mut stream).await.unwrap();
        assert_shows_only(&soon("an ack", stream.message()).await, "BACKLOG_FULL");
    }
}

#[tokio::test]
async fn plans_and_lost_partitions_leave_hidden_topics_out() {
    let mut nodes = SecureCluster::start_with(3, &["--rebalance-interval", "1h"]).await;
    let token = nodes.token("app", vec![permission("manage cluster")]).await;
    let (admin, app) = (
        nodes.admin(0),
        nodes
            .secrets
            .bearer(&token)
            .channel(nodes.cluster[0].address()),
    );
    nodes.create_topic("uneven-secret", 6, 3).await;
    let plan = async |caller| {
        call::<v1::GetAssignmentPlanResponse>(caller, "Cluster/GetAssignmentPlan", ())
            .await
            .ok()
    };
    eventually("leaders are uneven", || async {
for partition in 0..6 {
let transfer = message!(TransferLeadershipRequest, topic: "uneven-secret", partition: partition, node_id: 1_u64);
call::<()>(&admin, "Cluster/TransferLeadership", transfer).await.ok()?; }
plan(&admin).await?.moves.into_iter().find(|it| it.topic == "uneven-secret") }).await;
    assert_eq!(eventually("a plan", || plan(&app)).await.moves, []);
    assert_shows_only(
        &call::<v1::RebalanceResponse>(&app, "Cluster/Rebalance", ()).await,
        "",
    );

    nodes.create_topic("secret", 12, 1).await;
    nodes.cluster[2].kill();
    let lost = async |caller| {
        call::<v1::ListLostPartitionsResponse>(caller, "Cluster/ListLostPartitions", ())
            .await
            .ok()
    };
    eventually("partitions are lost", || async {
        lost(&admin)
            .await?
            .partitions
            .into_iter()
            .find(|it| it.topic == "secret")
    })
    .await;

    assert_shows_only(&eventually("a list", || lost(&app)).await, "");
}

//! While its workers are away, a queue does as much as their present grants allow.

use std::time::Duration;

use kelda_proto::v1::{self, produce_request::Payload};
use kelda_server::telemetry::clock::now_ms;
use support::{secure::SecureNode, wait::eventually};
use tokio::time::sleep;

use super::calls::{call, fill, grant, holder, permission, produce, receive, succeed, topics};

/// For so long after its last call, a worker still counts as present.
const LINGER: Duration = Duration::from_millis(5100);

#[tokio::test]
async fn retention_makes_dead_letters_for_absent_workers_and_applies_no_filter_without_one() {
    let node =
        SecureNode::start_with(|it| it.retention_interval = Duration::from_millis(100)).await;
    let admin = node.admin();
    node.create_topic("orders", 1).await;
    // It may read the dead letters, but not their topic.
    holder(&node, "consume topic jobs.*").await;
    let grants = [
        grant("cert-group:queues", "consume group jobs.cert"),
        grant("cert-group:topics", "consume topic orders"),
    ];
    let add = message!(AddGrantsRequest, grants: grants.concat());
    succeed(&admin, "Auth/AddGrants", add).await;
    let certified = node.secrets.certified("app", &["queues", "topics"]);
    let wide = holder(&node, "consume group *, consume topic orders").await;
    let workers = [
        ("jobs.admin", node.admin()),
        ("jobs.wide", wide),
        ("jobs.cert", certified.channel(node.address())),
    ];
    for (group, worker) in &workers {
        succeed(worker, "Group/Receive", receive(group, "orders")).await;
    }
    let grants = "consume group counter, consume topic orders, describe topic orders";
    let grants = grants.split(", ").map(permission).collect();
    let team = node.bearer(&node.token("team", grants).await);
    let filtered = v1::ReceiveRequest {
        filter: "offset < 0".to_owned(),
        ..receive("counter", "orders")
    };
    succeed(&team, "Group/Receive", filtered).await;
    let remove = message!(RemoveGrantsRequest, grants: grant("team", "consume topic orders"));
    succeed(&admin, "Auth/RemoveGrants", remove).await;
    sleep(LINGER).await;

    let later = message!(LogRecord, deliver_at_ms: now_ms() + 3_600_000);
    let records = Payload::RecordSet(message!(RecordSet, records: [later, Default::default()]));
    let both = message!(ProduceRequest, topic: "orders", payload: records);
    succeed(&admin, "Produce/Produce", both).await;
    succeed(&admin, "Produce/Produce", produce("orders")).await;
    let config = message!(TopicConfig, retention_bytes: 100_i64);
    let limit = message!(UpdateTopicRequest, name: "orders", config: config);
    succeed(&admin, "Topic/UpdateTopic", limit).await;
    for group in ["counter", "jobs.admin", "jobs.wide", "jobs.cert"] {
        let ended = eventually("both records have ended", || async {
            let request = message!(DescribeGroupRequest, group: group);
            let described =
                call::<v1::DescribeGroupResponse>(&admin, "Group/DescribeGroup", request);
            let it = described.await.unwrap().counts?;
            Some([it.dead_letters, it.skipped, it.filtered])
                .filter(|it| it.iter().sum::<i64>() >= 2)
        });
        assert_eq!(ended.await, [1, 1, 0], "{group}");
    }
}

#[tokio::test]
async fn only_an_administrator_imports_the_consumers_of_a_queue() {
    let node = SecureNode::start().await;
    fill(&node, &["orders"]).await;
    let team = holder(&node, "manage group team, consume topic orders").await;
    let consumers = vec![message!(QueueConsumer, principal: "bootstrap:admin")];
    for (group, caller, expected) in [("team", team, 0), ("restored", node.admin(), 1)] {
        let page = message!(GroupExport, group: group, mode: v1::GroupMode::Queue, topics: topics("orders"), consumers: consumers.clone());
        let import = message!(ImportGroupRequest, page: page, restore_id: 1_u64);
        succeed(&caller, "Backup/ImportGroup", import).await;
        let export = message!(ExportGroupRequest, group: group);
        let exported: v1::ExportGroupResponse = call(&node.admin(), "Backup/ExportGroup", export)
            .await
            .unwrap();
        let stored = exported.page.unwrap().consumers.into_iter();
        let (choosers, workers): (Vec<_>, Vec<_>) = stored.partition(|it| it.only_chose);
        assert_eq!(workers, consumers[..expected]);
        assert_eq!(choosers.len(), 1 - expected, "the team itself");
    }
}

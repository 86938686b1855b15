//! A reader's queue keeps records of another team only while the reader has the right to them.

use std::time::Duration;

use serde_json::{Value, json};
use support::{secure::SecureNode, wait::eventually};

use super::{team::Team, wire::base64};

async fn start() -> (SecureNode, Team, Team) {
    let node =
        SecureNode::start_with(|it| it.retention_interval = Duration::from_millis(100)).await;
    let owner = Team::new(&node, "hr", &[]).await;
    let reader = Team::new(&node, "shop", &["consume topic hr.users"]).await;
    (node, owner, reader)
}

async fn put(owner: &Team, value: &str) {
    let record = json!({"key": base64("anna"), "value": base64(value)});
    let request = json!({"topic": "hr.users", "recordSet": {"records": [record]}});
    owner.call("Produce/Produce", request).await;
}

async fn lease(reader: &Team) -> Value {
    eventually("a record is leased", || async {
        let request = json!({"group": "shop.try", "topics": {"names": ["hr.users"]}, "recordsMax": 1, "waitMsMax": 10});
        let received = reader.call("Group/Receive", request).await;
        received["leases"].get(0).cloned()
    })
    .await
}

async fn record_count(owner: &Team) -> usize {
    let request = json!({"topic": "hr.users", "start": {"boundary": "BOUNDARY_EARLIEST"}});
    let fetched = owner.call("Consume/Fetch", request).await;
    fetched["records"].as_array().map_or(0, Vec::len)
}

#[tokio::test]
async fn a_queue_holds_compaction_only_while_its_worker_has_a_valid_token() {
    let (node, owner, reader) = start().await;
    owner.create_table("hr.users").await;
    for value in ["first", "second", "last"] {
        put(&owner, value).await;
    }
    lease(&reader).await;
    let compact = async || {
        let request = json!({"topic": "hr.users"});
        owner.call("Table/CompactTopic", request).await;
        record_count(&owner).await
    };
    assert_eq!(compact().await, 3);

    let revoke = json!({"principal": "shop"});
    Team::admin(&node).call("Auth/RevokeTokens", revoke).await;
    eventually("the table is compacted", || async {
        (compact().await == 1).then_some(())
    })
    .await;
    let returned = lease(&Team::new(&node, "shop", &[]).await).await;
    assert!(returned.to_string().contains(&base64("last")), "{returned}");
}

#[tokio::test]
async fn a_retry_holds_retention_only_while_its_worker_has_the_grant() {
    let (node, owner, reader) = start().await;
    node.create_topic("hr.users", 1).await;
    put(&owner, "first").await;
    let nack = json!({
        "topic": "hr.users", "leaseId": lease(&reader).await["leaseId"], "action": "SETTLE_ACTION_NACK", "durationMs": 86_400_000,
    });
    let settle = json!({"group": "shop.try", "settlements": [nack]});
    reader.call("Group/Settle", settle).await;
    let limit =
        json!({"name": "hr.users", "config": {"retentionMs": 1000}, "updateMask": "retentionMs"});
    owner.call("Topic/UpdateTopic", limit).await;
    eventually("the owner sees the hold", || async {
        let cluster = owner.call("Cluster/WatchCluster", json!({})).await;
        cluster.to_string().contains("retentionHold").then_some(())
    })
    .await;
    assert_eq!(record_count(&owner).await, 1);

    let permission = json!({"operation": "OPERATION_CONSUME", "resourceKind": "RESOURCE_KIND_TOPIC", "name": "hr.users"});
    let remove = json!({"grants": [{"principal": "shop", "permission": permission}]});
    Team::admin(&node).call("Auth/RemoveGrants", remove).await;
    eventually("the record is deleted", || async {
        (record_count(&owner).await == 0).then_some(())
    })
    .await;
}

//! Where quotas come from, where they hold, and which are refused.

use std::time::Instant;

use futures::future::join_all;
use kelda_server::{config::Config, types::quota::Quota};

use super::*;
use support::{
    assert_refused, cluster::Cluster, config, connect, refusals::assert_invalid_fields,
    wait::eventually,
};

#[tokio::test]
async fn a_quota_overrides_a_default_outlasts_a_restart_and_goes_with_its_topic() {
    const KEY: &str = "topic/orders:records-in";
    let directory = tempfile::tempdir().expect("a directory");
    let config = Config {
        quotas: vec![Quota::new(key(KEY), 1).expect("valid")],
        ..config(Some(directory.path()))
    };
    let node = TestNode::start(config.clone()).await;
    node.create_topic(TOPIC, 1).await;
    produce(&node.channel, TOPIC, 500).await.expect("the first");
    assert_exceeded(produce(&node.channel, TOPIC, 1).await, KEY);
    set(&node.channel, KEY, 5000).await;

    let node = node.restart(config).await;
    assert_eq!(shares(&node.channel).await, [5000.0]);
    for _ in 0..2 {
        produce(&node.channel, TOPIC, 500).await.expect("within");
    }
    let request = v1::DeleteTopicRequest {
        name: TOPIC.to_owned(),
        ..Default::default()
    };
    node.topics().delete_topic(request).await.expect("deleted");
    assert_eq!(shares(&node.channel).await, [1.0]);
}

#[tokio::test]
async fn a_wrong_quota_gets_one_clear_error_and_changes_nothing() {
    let node = node().await;
    let key = |scope, name: Option<&str>, kind| {
        let name = name.map(str::to_owned);
        Some(v1::QuotaKey { scope, name, kind })
    };
    for (key, per_second, field) in [
        (key(1, None, 1), 0, "quota.per_second"),
        (key(1, None, 1), -1, "quota.per_second"),
        (key(1, None, 1), i64::MAX, "quota.per_second"),
        (None, 1, "quota.key"),
        (key(0, None, 1), 1, "quota.key.scope"),
        (key(99, None, 1), 1, "quota.key.scope"),
        (key(1, None, 0), 1, "quota.key.kind"),
        (key(1, None, 99), 1, "quota.key.kind"),
        (key(1, Some("node1"), 1), 1, "quota.key.name"),
        (key(2, Some("10.0.0.1:80"), 1), 1, "quota.key.name"),
        (key(3, Some("a\nb"), 1), 1, "quota.key.name"),
    ] {
        let refused = try_set(&node.channel, key, per_second).await;
        assert_invalid_fields(&refused.expect_err(field), &[field]);
    }
    let unknown = try_set(&node.channel, key(3, Some("absent"), 1), 1).await;
    assert_refused(
        &unknown.expect_err("no such topic"),
        Code::NotFound,
        v1::ErrorReason::UnknownTopic,
    );
    let request = v1::DeleteQuotaRequest::default();
    let refused = node.cluster().delete_quota(request).await;
    assert_invalid_fields(&refused.expect_err("no key"), &["key.scope"]);
    assert!(shares(&node.channel).await.is_empty());
}

#[tokio::test]
async fn within_a_second_each_node_allows_its_share_and_counts_nothing_forwarded() {
    const KEY: &str = "topic/orders:records-in";
    let cluster = Cluster::start(3).await;
    cluster.create_topic(TOPIC, 1, 1).await;
    let mut channels = join_all(cluster.addresses().into_iter().map(connect)).await;
    // The leader comes last, after the others have forwarded to it.
    channels.swap(cluster.leader(TOPIC, 0, None).await, 2);
    set(&channels[0], "node:requests", 9000).await;
    // A busy machine may be late, but not every time.
    eventually("all nodes follow within a second", async || {
        set(&channels[1], KEY, 3).await;
        let started = Instant::now();
        for channel in &channels {
            produce(channel, TOPIC, 50).await.expect("its own share");
            let refusal = eventually("the quota holds", async || {
                produce(channel, TOPIC, 50).await.err()
            });
            let wait = assert_exceeded::<()>(Err(refusal.await), KEY);
            assert!(
                wait.as_secs() <= 49 && (wait + started.elapsed()).as_secs() >= 49,
                "{wait:?}"
            );
            assert_eq!(shares(channel).await, [9000.0, 1.0]);
        }
        let took = started.elapsed();
        delete(&channels[0], KEY).await;
        for channel in &channels {
            eventually("the quota is gone", async || {
                produce(channel, TOPIC, 1).await.ok()
            })
            .await;
        }
        (took < Duration::from_secs(1)).then_some(())
    })
    .await;
}

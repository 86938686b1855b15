//! The page of metrics and the document that explains it say the same.

use std::{collections::BTreeMap, fs};

use kelda_proto::v1::SettleAction;

use support::{
    TestNode, config,
    queue::{commit, receive, settle},
    reader::{Reader, follow},
    wait::eventually,
};

/// Metrics that a node shows from their first value on, so there must be one.
const SHOWN_ONCE_USED: [&str; 15] = [
    "kelda_coordinator_used_bytes",
    "kelda_group_lag_records",
    "kelda_group_lag_seconds",
    "kelda_group_members",
    "kelda_group_paused",
    "kelda_settle_duration_seconds",
    "kelda_offset_commit_duration_seconds",
    "kelda_append_queue_duration_seconds",
    "kelda_storage_commit_size_bytes",
    "kelda_storage_fsync_duration_seconds",
    "kelda_produce_duration_seconds",
    "kelda_fetch_duration_seconds",
    "kelda_storage_commit_duration_seconds",
    "kelda_rpc_duration_seconds",
    "kelda_open_streams",
];

/// How the document marks what a node without others never shows.
const CLUSTERS_ONLY: &str = "only in clusters |";
/// The same for a node without TLS and authentication.
const SECURE_ONLY: &str = "only with security |";
/// The same for a node without `--tier`.
const TIER_ONLY: &str = "only with a tier |";

/// Names and types of the metrics on the page.
fn shown(page: &str) -> BTreeMap<&str, &str> {
    let lines = page.lines();
    lines
        .filter_map(|line| line.strip_prefix("# TYPE ")?.split_once(' '))
        .collect()
}

/// Names and types of the metrics in the tables of the document that a single node shows.
fn documented(document: &str) -> BTreeMap<&str, &str> {
    let marks = [CLUSTERS_ONLY, SECURE_ONLY, TIER_ONLY];
    let rows = document
        .lines()
        .filter(|line| !marks.iter().any(|mark| line.ends_with(*mark)));
    rows.filter_map(|row| {
        let mut cells = row.strip_prefix("| `")?.split(" | ");
        let name = cells.next()?.strip_suffix('`')?;
        Some((name, cells.next()?))
    })
    .collect()
}

#[tokio::test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs /proc")]
async fn the_docs_list_the_metrics_that_a_node_has_and_no_others() {
    let directory = tempfile::tempdir().expect("a directory");
    let node = TestNode::start(config(Some(directory.path()))).await;
    node.create_topic("orders", 1).await;
    node.produce_values("orders", &["a"]).await;
    assert_eq!(node.values("orders", 0, 0).await, ["a"]);
    commit(&node.channel, "readers", &[1])
        .await
        .expect("committed");
    let lease = receive(&node.channel, "workers").await;
    settle(&node.channel, "workers", &lease, SettleAction::Ack).await;
    let opened = Reader::open(&node.channel, follow("orders")).await;
    let _reader = opened.expect("opened");
    // The page is as old as a second.
    let page = eventually("everything that was used is shown", async || {
        let page = node.get("/metrics").await.text();
        let is_whole = SHOWN_ONCE_USED
            .iter()
            .all(|name| shown(&page).contains_key(name));
        is_whole.then_some(page)
    })
    .await;
    let document =
        fs::read_to_string(support::root().join("docs/reference/metrics.md")).expect("it is there");
    assert_eq!(documented(&document), shown(&page));
}

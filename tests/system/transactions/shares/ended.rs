//! A forced recovery names the transactions that had ended before it took their records or offsets.

use std::collections::BTreeSet;

use kelda_proto::{
    GROUPS_TOPIC, partitioner::partition_for_key, v1::group_service_client::GroupServiceClient,
};
use support::cluster::channel;

use super::*;
use crate::transactions::fixtures::run;

const GROUP: &str = "readers";
const IN_TOPIC: &str = " in topic right";
const IN_GROUP: &str = " in consumer group readers";
/// Enough transactions that every node is the home of some.
const ROUND: i64 = 64;

async fn start(node_count: usize, right_replicas: i32) -> Cluster {
    let cluster = Cluster::start_with(&vec![["--rebalance-interval=1h"]; node_count]).await;
    cluster.create_topic("left", 1, node_count as i32).await;
    cluster.create_topic("right", 1, right_replicas).await;
    let node = channel(cluster[0].address());
    let input = appending([append("left", 0, &["input"; 2 * ROUND as usize])]);
    eventually("the input is written", async || {
        transact(&node, input.clone()).await.ok()
    })
    .await;
    let request = v1::CreateGroupRequest {
        group: GROUP.to_owned(),
        topics: Some(v1::GroupTopics {
            names: vec!["left".to_owned()],
            ..Default::default()
        }),
        mode: v1::GroupMode::Log.into(),
        start: Some(v1::StartPosition::at(0)),
        if_not_exists: true,
        ..Default::default()
    };
    eventually("the consumer group is created", async || {
        let mut service = GroupServiceClient::new(node.clone());
        service.create_group(request.clone()).await.ok()
    })
    .await;
    cluster
}

/// Each transaction appends to both topics, and commits one offset. Returns their ids.
async fn commit_round(cluster: &Cluster, at: usize, round: i64) -> BTreeSet<String> {
    let (node, mut ids) = (channel(cluster[at].address()), BTreeSet::new());
    for offset in round * ROUND..(round + 1) * ROUND {
        let commit = v1::TransactCommit {
            group: GROUP.to_owned(),
            topic: "left".to_owned(),
            from_offset: offset,
            offset: offset + 1,
            ..Default::default()
        };
        let request = v1::TransactRequest {
            idempotency_key: offset.to_string(),
            commits: vec![commit],
            ..appending(["left", "right"].map(|it| append(it, 0, &["output"])))
        };
        let committed = eventually("a transaction commits", async || {
            transact(&node, request.clone()).await.ok()
        });
        ids.insert(committed.await.transaction_id);
    }
    ids
}

/// The exit code of a recovery, and the transactions of which it says that they have lost this part.
async fn recover(cluster: &Cluster, at: usize, part: &str) -> (Option<i32>, BTreeSet<String>) {
    let (code, said) = run(cluster, at, "cluster recover-partitions --yes").await;
    assert!(said.contains("recovered "), "{said}");
    let named = said.lines().filter_map(|line| {
        let (id, parts) = line.strip_prefix("transaction ")?.split_once(' ')?;
        parts.contains(part).then(|| id.to_owned())
    });
    (code, named.collect())
}

#[tokio::test]
async fn a_recovery_names_all_ended_transactions_although_every_home_has_a_new_leader() {
    let mut cluster = start(3, 1).await;
    let ended = commit_round(&cluster, 0, 0).await;
    let lost = cluster.leader("right", 0, None).await;
    let others = [(lost + 1) % 3, (lost + 2) % 3];
    (0..3).for_each(|at| cluster[at].kill());
    others.iter().for_each(|at| cluster[*at].start());
    for at in others {
        cluster[at].ready(3).await;
    }
    let named = recover(&cluster, others[0], IN_TOPIC).await;
    assert_eq!(named, (Some(6), ended));
}

/// Commits a round, and if it `loses`, another while one replica of the partition is down. Then kills the other two. Returns the
/// cluster, the place of the survivor, and the transactions that it has missed.
async fn leave_a_survivor(topic: &str, loses: bool) -> (Cluster, usize, BTreeSet<String>) {
    let mut cluster = start(5, 3).await;
    commit_round(&cluster, 0, 0).await;
    operator::at_rest(&cluster, 0).await;
    let (ids, found) = (cluster.ids().await, operator::places(&cluster, 0).await);
    let mut places = found.unwrap();
    places.retain(|it| it.topic == topic);
    let place = &places[partition_for_key(GROUP.as_bytes(), places.len() as u32) as usize];
    let mut old = Vec::from_iter((0..5).filter(|at| place.replica_ids.contains(&ids[*at])));
    old.sort_by_key(|at| Some(ids[*at]) != place.leader_id);
    let (survivor, mut lost) = (old.remove(if loses { 2 } else { 0 }), BTreeSet::new());
    if loses {
        cluster[survivor].terminate().await;
        lost = commit_round(&cluster, old[0], 1).await;
    }
    old.iter().for_each(|at| cluster[*at].kill());
    if loses {
        cluster[survivor].start();
        cluster[survivor].ready(5).await;
    }
    (cluster, survivor, lost)
}

async fn assert_names_only_missed(topic: &str, part: &str) {
    let (cluster, survivor, lost) = leave_a_survivor(topic, true).await;
    let (code, named) = recover(&cluster, survivor, part).await;
    assert_eq!(code, Some(6));
    // Some homes have lost their majority too, and with it their newest rows.
    assert!(!named.is_empty() && named.is_subset(&lost), "{named:?}");
}

async fn assert_names_none(topic: &str, part: &str) {
    let (cluster, survivor, _) = leave_a_survivor(topic, false).await;
    let named = recover(&cluster, survivor, part).await;
    assert_eq!(named, (Some(0), BTreeSet::new()));
}

#[tokio::test]
async fn a_stale_survivor_tears_only_the_transactions_whose_records_it_has_missed() {
    assert_names_only_missed("right", IN_TOPIC).await;
}

#[tokio::test]
async fn a_stale_survivor_tears_only_the_transactions_whose_offsets_it_has_missed() {
    assert_names_only_missed(GROUPS_TOPIC, IN_GROUP).await;
}

#[tokio::test]
async fn a_survivor_with_all_records_tears_no_transaction() {
    assert_names_none("right", IN_TOPIC).await;
}

#[tokio::test]
async fn a_survivor_with_all_offsets_tears_no_transaction() {
    assert_names_none(GROUPS_TOPIC, IN_GROUP).await;
}

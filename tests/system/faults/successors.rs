//! A leader hands over to no damaged replica: that is not replaced while it leads, and cannot serve its records.

use kelda_server::{
    consensus::{Group, Members},
    peers::AddressBook,
    types::{NodeId, RaftGroupId},
};
use tokio::sync::watch;

use super::catching_up::{Node, keep_pulse, node};
use support::{PATIENCE, wait::eventually};

const LEADER: NodeId = NodeId(1);
const SOUND: NodeId = NodeId(2);
/// Of members with equal logs, the one with the highest id would be the successor.
const DAMAGED: NodeId = NodeId(3);
const ALL: [NodeId; 3] = [LEADER, SOUND, DAMAGED];

async fn nodes() -> [Node; 3] {
    let (book, addresses) = watch::channel(AddressBook::default());
    let nodes = ALL.map(|id| node(id, addresses.clone()));
    let entry = |it: &Node| (it.groups.node(), String::new(), it.address.to_string());
    book.send_replace(AddressBook::new(nodes.each_ref().map(entry)));
    keep_pulse(&nodes[0].groups, &ALL).await;
    nodes
}

/// The replicas of a new group, all with the whole log; the first leads.
async fn replicas(nodes: &[Node; 3], id: RaftGroupId) -> Vec<Group> {
    let mut replicas = Vec::new();
    for (node, founders) in nodes.iter().zip([&[LEADER][..], &[], &[]]) {
        let opened = node.groups.open_partition(id, founders).await;
        replicas.push(opened.expect("opened").group().clone());
    }
    let wanted = Members {
        voters: ALL.into(),
        ..Members::default()
    };
    eventually("all vote and have the log", async || {
        let is_settled = replicas[0].approach(&wanted).await.ok()?;
        let (end, matched) = replicas[0].replication()?;
        (is_settled && matched.values().all(|it| *it == Some(end))).then_some(())
    })
    .await;
    replicas[2].store().blame();
    replicas
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_transfer_to_a_damaged_replica_is_refused() {
    let nodes = nodes().await;
    let replicas = replicas(&nodes, RaftGroupId(1)).await;
    assert!(!replicas[0].transfer_to(DAMAGED, PATIENCE).await);
    assert_eq!(replicas[0].leader(), Some(LEADER));
    eventually("the sound one is taken", async || {
        replicas[0].transfer_to(SOUND, PATIENCE).await.then_some(())
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_leader_that_may_choose_hands_over_to_a_sound_replica() {
    let nodes = nodes().await;
    let next = std::cell::Cell::new(1);
    // With another group each time: a leader does not wait for the answers of members that are slow.
    eventually("the sound replica is chosen", async || {
        let replicas = replicas(&nodes, RaftGroupId(next.replace(next.get() + 1))).await;
        replicas[0].hand_over(PATIENCE).await;
        (replicas[0].leader() == Some(SOUND)).then_some(())
    })
    .await;
}

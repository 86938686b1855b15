//! What the catalog's leader makes of reports.

use std::{sync::Arc, time::Duration};

use kelda_machine::catalog::Catalog;
use kelda_proto::internal::v1::{
    CatalogCommand, ClosedReplica, PartitionReport, ReplicaSet,
    catalog_command::{Command, CreateTopic, RegisterNode},
};
use tokio::time::advance;

use super::*;
use crate::cluster::placement::{moving, nodes::in_use};

fn report(raft_group: u64, voters: &[u64]) -> PartitionReport {
    PartitionReport {
        group: raft_group,
        voters: voters.to_vec(),
        ..PartitionReport::default()
    }
}

fn led<const N: usize>(partitions: [PartitionReport; N]) -> ReportRequest {
    ReportRequest {
        partitions: partitions.into(),
        closed: Vec::new(),
    }
}

#[test]
fn a_partition_is_led_by_who_said_so_last_and_only_changes_count() {
    let reports = Reports::new(NodeId(1));
    let version = || *reports.version.borrow();
    reports.note(1, NodeId(1), &led([report(7, &[1, 2]), report(8, &[1])]));
    let first = version();
    reports.note(1, NodeId(1), &led([report(7, &[1, 2]), report(8, &[1])]));
    assert_eq!(version(), first);
    reports.note(1, NodeId(2), &led([report(7, &[1, 2])]));
    assert!(version() > first);
    let leader = |raft_group| {
        let overview = reports.overview(1);
        let known = overview.partitions.get(&RaftGroupId(raft_group));
        known.map(|it| it.leader.0)
    };
    assert_eq!((leader(7), leader(8)), (Some(2), Some(1)));
    reports.note(1, NodeId(1), &led([]));
    assert_eq!((leader(7), leader(8)), (Some(2), None));
    assert_eq!(reports.overview(2).partitions.len(), 0, "too old");
}

#[test]
fn who_was_deposed_is_not_believed_however_late_it_says_that_it_leads() {
    let at = |term, membership_index, voters: &[u64]| PartitionReport {
        term,
        membership_index,
        ..report(7, voters)
    };
    let reports = Reports::new(NodeId(1));
    let known = || reports.overview(1).partitions.get(&RaftGroupId(7)).cloned();
    let leader = || known().map(|it| it.leader.0);
    reports.note(1, NodeId(2), &led([at(5, 9, &[2, 3])]));
    reports.note(1, NodeId(1), &led([at(4, 10, &[1, 2])]));
    assert_eq!(leader(), Some(2));
    reports.note(1, NodeId(2), &led([at(5, 8, &[2])]));
    let voters = known().map(|it| it.voters.len());
    assert_eq!((leader(), voters), (Some(2), Some(2)), "older members");
    // Nor once the real one has stepped down.
    reports.note(1, NodeId(2), &led([]));
    reports.forget(1, |raft_group| raft_group == RaftGroupId(7));
    reports.note(1, NodeId(1), &led([at(4, 10, &[1, 2])]));
    assert_eq!(leader(), None);
    reports.note(1, NodeId(1), &led([at(6, 9, &[1, 2])]));
    assert_eq!(leader(), Some(1));
    // What is not in the catalog any more is not kept for ever.
    reports.note(1, NodeId(1), &led([]));
    reports.forget(1, |_| false);
    assert!(reports.lock(1).newest.is_empty());
}

#[test]
fn what_waits_for_a_silent_node_is_not_moving() {
    let reports = Reports::new(NodeId(1));
    reports.note(1, NodeId(1), &led([report(7, &[1, 2])]));
    reports.note_alive(1, [1, 2, 3].map(NodeId).into(), BTreeSet::new());
    let overview = reports.overview(1);
    assert!(!overview.complete, "2 and 3 have not reported");
    let replicas = |ids: [u64; 2]| ids.map(NodeId);
    assert!(!overview.is_moving(RaftGroupId(7), &replicas([2, 1])));
    assert!(overview.is_moving(RaftGroupId(7), &replicas([1, 3])));
    assert!(!overview.is_moving(RaftGroupId(7), &replicas([1, 4])));
}

/// A catalog in which the partition of group 1 is to be on these of three nodes.
fn catalog(replicas: &[u64]) -> CatalogView {
    let mut catalog = Catalog::new();
    let node = Command::RegisterNode(RegisterNode {
        name: "node".to_owned(),
        address: "host:1".to_owned(),
        ..RegisterNode::default()
    });
    let topic = Command::CreateTopic(CreateTopic {
        name: "orders".to_owned(),
        partitions: vec![ReplicaSet {
            nodes: replicas.to_vec(),
        }],
        ..CreateTopic::default()
    });
    for command in [node.clone(), node.clone(), node, topic] {
        let command = CatalogCommand {
            time_ms: 0,
            command: Some(command),
        };
        catalog.apply(&command).unwrap();
    }
    Arc::new(catalog)
}

#[tokio::test(start_paused = true)]
async fn what_gets_no_further_is_not_moving_and_makes_room_for_another() {
    let catalog = catalog(&[1, 3]);
    let reports = Reports::new(NodeId(1));
    let now_moving = || {
        let mut overview = reports.overview(1);
        overview.stalled = reports.stalled(1, &catalog, &overview);
        moving(&catalog, &overview)
    };
    reports.note(1, NodeId(1), &led([report(1, &[1, 2])]));
    reports.note_alive(1, [1, 2, 3].map(NodeId).into(), BTreeSet::new());
    assert_eq!(now_moving(), 1);
    advance(Duration::from_secs(3600)).await;
    assert_eq!(now_moving(), 0);
    reports.note(1, NodeId(1), &led([report(1, &[1, 2, 3])]));
    assert_eq!(now_moving(), 1, "it goes on");
}

#[test]
fn a_replica_that_does_not_run_is_known_until_its_node_says_otherwise() {
    let reports = Reports::new(NodeId(1));
    let closed = || reports.overview(1).closed;
    let version = || *reports.version.borrow();
    let report = ReportRequest {
        partitions: Vec::new(),
        closed: vec![ClosedReplica {
            group: 7,
            node: 0,
            damaged: true,
        }],
    };
    reports.note(1, NodeId(2), &report);
    assert_eq!(closed(), [((RaftGroupId(7), NodeId(2)), true)].into());
    let told = version();
    reports.note(1, NodeId(3), &led([]));
    assert_eq!(closed().len(), 1, "another node has nothing to say of it");
    reports.note(1, NodeId(2), &led([]));
    assert!(closed().is_empty());
    assert!(version() > told);
}

#[test]
fn what_a_new_term_has_not_heard_of_yet_is_not_complete() {
    let reports = Reports::new(NodeId(1));
    reports.note(1, NodeId(1), &led([report(7, &[1])]));
    reports.note_alive(1, [NodeId(1)].into(), BTreeSet::new());
    assert!(reports.overview(1).complete);
    // Who took it for complete would find no replica anywhere, and let nodes go that have the only one.
    let overview = reports.overview(2);
    assert!(overview.partitions.is_empty() && !overview.complete);
}

#[test]
fn a_silent_node_is_not_waited_for_and_nobody_goes_who_may_have_what_it_leads() {
    let catalog = catalog(&[1, 3]);
    let reports = Reports::new(NodeId(1));
    let version = || *reports.version.borrow();
    let [one, two, frozen] = [1, 2, 3].map(NodeId);
    let alive = BTreeSet::from([one, two, frozen]);
    reports.note_alive(1, alive.clone(), BTreeSet::new());
    reports.note(1, one, &led([]));
    reports.note(1, two, &led([]));
    assert!(!reports.overview(1).complete, "the third may still report");
    let before = version();
    reports.note_alive(1, alive.clone(), [frozen].into());
    let overview = reports.overview(1);
    assert!(overview.complete && version() > before);
    // The partition may still be on its way to its replicas from any node.
    let holds =
        |overview: &Overview| [one, two, frozen].map(|node| in_use(&catalog, overview, node));
    assert_eq!(holds(&overview), [1, 1, 1]);
    // Another replica was elected, and knows.
    reports.note(1, one, &led([report(1, &[1, 3])]));
    assert_eq!(holds(&reports.overview(1)), [1, 0, 1]);
    reports.note_alive(1, alive.clone(), BTreeSet::new());
    assert!(!reports.overview(1).complete, "it is back, and can report");
    reports.note_alive(2, alive, [two, frozen].into());
    assert!(!reports.overview(2).complete, "nobody has, in this term");
}

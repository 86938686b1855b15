//! A table starts over in a new Raft group.

use kelda_proto::internal::v1::catalog_command::{
    MoveReplicas, ResetPartition, move_replicas::Move,
};

use super::*;
use crate::protocol::SECOND;

fn reset(group: u64) -> Command {
    Command::ResetPartition(ResetPartition { group })
}

#[test]
fn only_a_table_is_reset_once_and_on_the_nodes_that_have_it_now() {
    let mut catalog = three_nodes();
    let tables = Command::CreateTopic(CreateTopic {
        name: "tables".to_owned(),
        partitions: sets(&[&[1], &[2]]),
        config: None,
        machine: MachineKind::Table.into(),
        schema: None,
    });
    let moved = Command::MoveReplicas(MoveReplicas {
        topic: "tables".to_owned(),
        topic_id: 1,
        moves: vec![Move {
            partition: 1,
            before: vec![2],
            after: vec![3],
        }],
    });
    for command in [tables, moved, create("records", &[&[1]])] {
        assert!(apply(&mut catalog, command).is_ok());
    }
    let too_new = Rejection::ProtocolTooNew { protocol: SECOND };
    assert_eq!(apply(&mut catalog, reset(2)), Err(too_new));
    catalog.protocol = SECOND;

    assert_eq!(apply(&mut catalog, reset(2)), Ok(Change::PartitionReset));
    assert_eq!(apply(&mut catalog, reset(2)), Ok(Change::Unchanged));
    assert!(matches!(
        apply(&mut catalog, reset(3)),
        Err(Rejection::Malformed(_))
    ));
    let on = |group, node| Partition {
        group: RaftGroupId(group),
        replicas: vec![NodeId(node)],
        founders: vec![NodeId(node)],
        recovery: Default::default(),
    };
    let tables = catalog.topic("tables").expect("it stays");
    assert_eq!(tables.partitions, [on(1, 1), on(4, 3)]);
    assert_eq!(Catalog::restore(catalog.state()), Ok(catalog));
}

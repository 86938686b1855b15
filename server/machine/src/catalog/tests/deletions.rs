//! Which silent nodes may have missed a deletion. All commands have the time 1000.

use kelda_proto::internal::v1::catalog_command::RaiseProtocol;

use super::*;
use crate::protocol::{SECOND, THIRD};

fn create_and_delete(catalog: &mut Catalog, name: &str) {
    apply(catalog, create(name, &[&[3]])).unwrap();
    let id = catalog.topic(name).unwrap().id.0;
    apply(catalog, open(id, name)).unwrap();
    apply(catalog, delete(id, name)).unwrap();
}

fn after_deleting_orders(protocol: u32) -> Catalog {
    let mut catalog = three_nodes();
    catalog.protocol = protocol;
    create_and_delete(&mut catalog, "orders");
    catalog
}

#[test]
fn only_a_node_that_had_the_topic_and_was_not_heard_since_is_suspected() {
    let catalog = Catalog::restore(after_deleting_orders(THIRD).state()).unwrap();
    for (name, node, heard, expected) in [
        ("orders", 3, Heard::At(5999), true),
        ("orders", 3, Heard::At(6000), false),
        ("orders", 3, Heard::NotSince(6000), true),
        ("orders", 2, Heard::At(5999), false),
        ("other", 3, Heard::At(5999), false),
        ("other", 3, Heard::NotSince(6000), false),
    ] {
        let found = catalog.may_linger(name, NodeId(node), heard);
        assert_eq!(found, expected, "{name} {node} {heard:?}");
    }
}

#[test]
fn a_deletion_that_has_made_room_still_counts() {
    let mut catalog = after_deleting_orders(THIRD);
    for _ in 0..100 {
        create_and_delete(&mut catalog, &"x".repeat(200));
    }
    assert_eq!(catalog.state().deletions.len(), 2);
    for number in 0..100 {
        create_and_delete(&mut catalog, &format!("{number:0>200}"));
    }
    let state = catalog.state();
    assert!(state.deletions.len() <= DELETIONS_BYTES_MAX / 200);
    let catalog = Catalog::restore(state).unwrap();
    let lingers = |time_ms| catalog.may_linger("orders", NodeId(3), Heard::At(time_ms));
    assert_eq!([5999, 6000].map(lingers), [true, false]);
}

#[test]
fn deletions_are_remembered_but_not_stored_while_a_node_may_not_know_them() {
    let mut catalog = after_deleting_orders(SECOND);
    assert!(catalog.may_linger("orders", NodeId(3), Heard::At(5999)));
    assert_eq!(catalog.state().deletions, []);
    let restarted = Catalog::restore(catalog.state()).unwrap();
    assert!(restarted.may_linger("orders", NodeId(3), Heard::NotSince(6000)));
    for node in catalog.nodes.values_mut() {
        node.protocol = THIRD;
    }
    let raise = Command::RaiseProtocol(RaiseProtocol { protocol: THIRD });
    apply(&mut catalog, raise).unwrap();
    assert_eq!(catalog.state().deletions, []);
}

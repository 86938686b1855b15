//! The version of the protocol that the cluster speaks follows its oldest node.

use kelda_proto::internal::v1::catalog_command::RaiseProtocol;

use super::*;

pub(super) fn knows(id: u64, protocol: u32) -> Command {
    let Command::RegisterNode(node) = register(id, "host:1") else {
        panic!("it registers a node");
    };
    Command::RegisterNode(RegisterNode { protocol, ..node })
}

pub(super) fn raise(protocol: u32) -> Command {
    Command::RaiseProtocol(RaiseProtocol { protocol })
}

#[test]
fn the_cluster_speaks_what_its_oldest_node_knows_and_refuses_older_ones_then() {
    let mut catalog = three_nodes();
    let too_new = Err(Rejection::ProtocolTooNew { protocol: 2 });
    for id in 1..=3 {
        assert_eq!(apply(&mut catalog, raise(2)), too_new);
        assert!(apply(&mut catalog, knows(id, 2)).is_ok());
    }
    // One goes back before all know it.
    assert!(apply(&mut catalog, knows(2, 1)).is_ok());
    assert_eq!(apply(&mut catalog, raise(2)), too_new);
    assert!(apply(&mut catalog, knows(2, 3)).is_ok());
    assert_eq!(apply(&mut catalog, raise(2)), Ok(Change::ProtocolRaised));
    assert_eq!(apply(&mut catalog, raise(1)), Ok(Change::Unchanged));
    let too_old = Err(Rejection::NodeTooOld { protocol: 2 });
    for id in [0, 1] {
        for protocol in [0, 1] {
            assert_eq!(apply(&mut catalog, knows(id, protocol)), too_old);
        }
    }
    assert_eq!(catalog.protocol(), 2);
    assert_eq!(Catalog::restore(catalog.state()), Ok(catalog));
}

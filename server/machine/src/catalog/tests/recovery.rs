//! Forced recoveries are counted.

use kelda_proto::internal::v1::catalog_command::RecoverPartition;

use super::*;
use crate::protocol::SECOND;

#[test]
fn a_recovery_happens_once_and_each_empty_log_starts_later() {
    let recover = |count_before, node, empty| {
        Command::RecoverPartition(RecoverPartition {
            group: 1,
            count_before,
            node,
            empty,
        })
    };
    let mut catalog = three_nodes();
    assert!(apply(&mut catalog, create("t", &[&[1, 2, 3]])).is_ok());
    let too_new = Rejection::ProtocolTooNew { protocol: SECOND };
    assert_eq!(apply(&mut catalog, recover(0, 2, false)), Err(too_new));
    catalog.protocol = SECOND;
    assert_eq!(
        apply(&mut catalog, recover(0, 9, false)),
        Err(Rejection::UnknownNode)
    );

    let mut start = 0;
    for (count, node, empty, emptied) in [
        (0, 2, false, 0),
        (1, 3, true, 2),
        (2, 1, false, 2),
        (3, 2, true, 4),
    ] {
        assert!(apply(&mut catalog, recover(count, node, empty)).is_ok());
        assert_eq!(
            apply(&mut catalog, recover(count, 1, true)),
            Ok(Change::Unchanged)
        );
        let placed = catalog
            .placement_of_group(RaftGroupId(1))
            .expect("it stays");
        assert_eq!(placed.replicas, [NodeId(node)]);
        assert_eq!(placed.founders, placed.replicas);
        assert_eq!(placed.recovery.emptied_count, emptied);
        assert_eq!(placed.recovery.start_offset > start, empty);
        start = placed.recovery.start_offset;
    }
    assert_eq!(Catalog::restore(catalog.state()), Ok(catalog));
}

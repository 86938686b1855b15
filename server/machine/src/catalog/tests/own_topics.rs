//! The broker's own topics in a full cluster.

use kelda_proto::{CLAIMS_TOPIC, GROUPS_TOPIC, TRANSACTIONS_TOPIC};
use kelda_types::access::AUDIT_TOPIC;

use super::*;
use crate::protocol::THIRD;

#[test]
fn a_full_cluster_takes_the_topics_of_the_broker_once_all_nodes_are_upgraded() {
    let mut catalog = three_nodes();
    let one: &[u64] = &[1];
    for number in 0..TOPICS_MAX {
        apply(&mut catalog, create(&format!("t{number}"), &[one; 2])).unwrap();
    }
    assert_eq!(catalog.partition_count(), CLUSTER_PARTITIONS_MAX);
    let full = Err(Rejection::LimitReached { limit: TOPICS_MAX });
    assert_eq!(apply(&mut catalog, create(GROUPS_TOPIC, &[one; 16])), full);
    catalog.protocol = THIRD;
    assert_eq!(apply(&mut catalog, create("t", &[one])), full);
    assert_eq!(apply(&mut catalog, create(AUDIT_TOPIC, &[one; 17])), full);
    for name in [TRANSACTIONS_TOPIC, GROUPS_TOPIC, CLAIMS_TOPIC, AUDIT_TOPIC] {
        apply(&mut catalog, create(name, &[one; 16])).unwrap();
    }
}

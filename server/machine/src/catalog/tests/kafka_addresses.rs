//! The addresses at which Kafka's clients reach the nodes.

use kelda_proto::internal::v1::catalog_command::SetKafkaAddress;
use proptest::{collection::vec, prelude::*, sample::select};

use super::raising::{knows, raise};
use super::*;
use crate::protocol::THIRD;

fn set(id: u64, address: &str) -> Command {
    let address = address.to_owned();
    Command::SetKafkaAddress(SetKafkaAddress { id, address })
}

#[test]
fn a_kafka_address_is_refused_until_all_nodes_know_the_command() {
    let refused = apply(&mut three_nodes(), set(1, "a:1"));
    assert_eq!(refused, Err(Rejection::ProtocolTooNew { protocol: 3 }));
}

proptest! {
    #[test]
    fn a_node_keeps_its_last_valid_kafka_address_through_restarts_and_snapshots(
        steps in vec((1..5_u64, select(vec!["", "a:1", "[::1]:2", "no port"])), 0..20),
    ) {
        let mut catalog = three_nodes();
        for command in (1..=3).map(|id| knows(id, THIRD)).chain([raise(THIRD)]) {
            apply(&mut catalog, command).unwrap();
        }
        let mut expected = [""; 3];
        for (id, address) in steps {
            let outcome = apply(&mut catalog, set(id, address));
            prop_assert_eq!(outcome.is_ok(), id <= 3 && address != "no port");
            if let Ok(change) = outcome {
                let before = std::mem::replace(&mut expected[id as usize - 1], address);
                prop_assert_eq!(change == Change::Unchanged, before == address);
                apply(&mut catalog, knows(id, THIRD)).unwrap();
            }
            catalog = Catalog::restore(catalog.state()).unwrap();
            prop_assert!(catalog.nodes().map(|it| it.kafka_address.as_str()).eq(expected));
        }
    }
}

//! Keeps this node's Kafka address in the catalog, so that every node can name it to clients.

use std::time::Duration;

use kelda_consensus::{CatalogGroup, CatalogView};
use kelda_machine::protocol::THIRD;
use kelda_proto::internal::v1::catalog_command::{Command, SetKafkaAddress};
use kelda_types::NodeId;
use tokio::time::sleep;

use crate::catalog::commit;

const RETRY_INTERVAL: Duration = Duration::from_millis(500);

/// Runs until the broker ends, because a command from before a restart may still be applied. A node without the port has
/// an empty `address`.
pub(crate) async fn publish(catalog: CatalogGroup, node: NodeId, address: String) {
    let is_outdated = |view: &CatalogView| {
        view.protocol() >= THIRD
            && view
                .node(node)
                .is_some_and(|it| it.kafka_address != address)
    };
    let mut views = catalog.watch();
    while views.wait_for(is_outdated).await.is_ok() {
        let set = SetKafkaAddress {
            id: node.0,
            address: address.clone(),
        };
        if let Err(error) = commit(&catalog, Command::SetKafkaAddress(set)).await {
            tracing::debug!(%error, "the catalog has not taken the Kafka address of this node yet");
        }
        sleep(RETRY_INTERVAL).await;
    }
}

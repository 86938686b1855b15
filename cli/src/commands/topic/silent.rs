//! Warnings about nodes that miss the deletion of a topic.

use kelda_client::Client;
use kelda_proto::v1::Node;

use crate::{
    failure::{Exit, Failure},
    output::write_stderr,
};

const DANGER: &str = "if such a node is only cut off, it acknowledges records for the deleted topic, and they are lost: stop it, or keep producers away from it";

/// The silent nodes that have replicas of a topic. None if the caller may not know, which must not keep it from deleting.
pub(crate) async fn nodes_with_replicas(client: &Client, name: &str) -> Result<Vec<Node>, Failure> {
    let mut nodes = match client.cluster().nodes().await.map_err(Failure::from) {
        Err(failure) if failure.exit() == Exit::Unreachable => return Err(failure),
        nodes => nodes.unwrap_or_default(),
    };
    // A silent node counts as alive for up to 30 seconds. One that is heard may still be cut off from the catalog's leader.
    nodes.retain(|it| !it.ready);
    if !nodes.is_empty() {
        let topic = client.topics().get(name).await.unwrap_or_default();
        let replicas = topic.partitions.iter().flat_map(|it| &it.replicas);
        nodes.retain(|node| replicas.clone().any(|it| it.node_id == node.id));
    }
    Ok(nodes)
}

pub(crate) fn warn_before_delete(topic: &str, nodes: &[Node]) {
    if !nodes.is_empty() {
        let names = Vec::from_iter(nodes.iter().map(|it| it.name.as_str())).join(", ");
        write_stderr(&format!(
            "warning: topic {topic} has replicas on silent nodes ({names}); {DANGER}"
        ));
    }
}

/// For the `stale_nodes` of a topic that was just created.
pub(crate) fn warn_after_create(topic: &str, nodes: &[String]) {
    if !nodes.is_empty() {
        let names = nodes.join(", ");
        write_stderr(&format!(
            "warning: silent nodes ({names}) may still have a deleted topic {topic}; {DANGER}"
        ));
    }
}

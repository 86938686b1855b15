//! `kelda cluster nodes`.

use clap::Args;
use kelda_client::Client;
use kelda_proto::v1::Node;

use super::state;
use crate::{
    failure::Failure,
    output::{OutputOption, Table},
};

/// List the nodes of the cluster
///
/// CATALOG shows the voters of the catalog, one of which is its leader. The cluster needs a majority of them.
/// A second table lists the nodes that have a Kafka port.
///
/// JSON: an array of objects with id, name, address, version, rack, peer_address and kafka_address (null if there is none),
/// draining, alive, replica_count, leader_count, lacks_room, ready, catalog_voter, leads_catalog.
#[derive(Debug, Args)]
pub(crate) struct Nodes {
    #[command(flatten)]
    output: OutputOption,
}

impl Nodes {
    pub(super) async fn run(self, client: &Client) -> Result<(), Failure> {
        let nodes = client.cluster().nodes().await?;
        self.output.output.print(&nodes, |nodes| table(nodes))
    }
}

fn table(nodes: &[Node]) -> String {
    let mut table = Table::new([
        "ID", "NAME", "ADDRESS", "VERSION", "RACK", "STATE", "REPLICAS", "LEADS", "CATALOG",
    ]);
    for node in nodes {
        table.row([
            node.id.to_string(),
            node.name.clone(),
            node.address.clone(),
            node.version.clone(),
            node.rack().to_owned(),
            state(node).to_owned(),
            node.replica_count.to_string(),
            node.leader_count.to_string(),
            catalog_role(node).to_owned(),
        ]);
    }
    table.render() + &kafka_table(nodes)
}

fn kafka_table(nodes: &[Node]) -> String {
    if nodes.iter().all(|it| it.kafka_address.is_none()) {
        return String::new();
    }
    let mut table = Table::new(["ID", "NAME", "KAFKA ADDRESS"]);
    for node in nodes {
        if let Some(address) = &node.kafka_address {
            table.row([node.id.to_string(), node.name.clone(), address.clone()]);
        }
    }
    format!("\n{}", table.render())
}

fn catalog_role(node: &Node) -> &'static str {
    match (node.leads_catalog, node.catalog_voter) {
        (true, _) => "leader",
        (false, true) => "voter",
        (false, false) => "learner",
    }
}

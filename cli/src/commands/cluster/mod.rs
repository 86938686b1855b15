//! `kelda cluster`: tells about the cluster, and changes where partitions are.

mod adopt_tier;
mod drain;
mod health;
mod moves;
mod nodes;
mod plan;
mod rebalance;
mod recover;
mod recover_partitions;
mod remove;
mod stalls;
mod status;
mod torn_transactions;
mod transfer;
mod watch;

use std::time::Duration;

use clap::Subcommand;
use kelda_client::Client;
use kelda_proto::v1;

use crate::{
    client::ClientOptions,
    commands::node_names::NodeNames,
    failure::{Exit, Failure},
};

/// Commands about the cluster.
#[derive(Debug, Subcommand)]
pub(crate) enum Cluster {
    Status(status::Status),
    Nodes(nodes::Nodes),
    Health(health::Health),
    Watch(watch::Watch),
    Plan(plan::Plan),
    Rebalance(rebalance::Rebalance),
    Drain(drain::Drain),
    Remove(remove::Remove),
    Transfer(transfer::Transfer),
    Recover(recover::Recover),
    RecoverPartitions(recover_partitions::RecoverPartitions),
    AdoptTier(adopt_tier::AdoptTier),
}

impl Cluster {
    /// Runs the command.
    pub(crate) async fn run(self, options: &ClientOptions) -> Result<(), Failure> {
        // `health` may wait for a broker, and `recover` needs none.
        let client = Box::pin(options.connect());
        match self {
            Self::Status(command) => command.run(&client.await?).await,
            Self::Nodes(command) => command.run(&client.await?).await,
            Self::Health(command) => command.run(options).await,
            Self::Watch(command) => command.run(&options.connect_to_follow().await?).await,
            Self::Plan(command) => command.run(&client.await?).await,
            Self::Rebalance(command) => command.run(&client.await?).await,
            Self::Drain(command) => command.run(&client.await?, options).await,
            Self::Remove(command) => command.run(&client.await?, options).await,
            Self::Recover(command) => {
                // It waits for storage with a runtime of its own, which cannot run inside this one.
                let ran = kelda_task::spawn_blocking(|| command.run()).await;
                ran.map_err(|error| Failure::failed(error.to_string()))?
            }
            Self::RecoverPartitions(command) => command.run(&client.await?, options).await,
            Self::AdoptTier(command) => command.run(&client.await?).await,
            Self::Transfer(command) => command.run(&client.await?).await,
        }
    }
}

/// Pause before a broker is asked again.
const AGAIN: Duration = Duration::from_millis(500);

/// How a node is, in few words.
fn state(node: &v1::Node) -> &'static str {
    match (node.alive, node.draining) {
        (true, false) if !node.ready => "not ready",
        (true, true) if !node.ready => "not ready, draining",
        (true, false) if node.lacks_room => "disk full",
        (true, true) if node.lacks_room => "disk full, draining",
        (true, false) => "alive",
        (true, true) => "draining",
        (false, false) => "silent",
        (false, true) => "silent, draining",
    }
}

/// The id of a node that is meant by its name, or else by its id.
async fn find(client: &Client, node: &str) -> Result<u64, Failure> {
    let nodes = client.cluster().nodes().await?;
    let names = NodeNames::of(&nodes);
    let named = nodes
        .iter()
        .find(|it| it.name == node || names.name(it.id) == node);
    let id = named.map(|it| it.id).or_else(|| node.parse().ok());
    id.ok_or_else(|| {
        let message = format!("node {node} does not exist: see kelda cluster nodes");
        Failure::new(Exit::NotFound, message)
    })
}

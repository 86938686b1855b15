//! `kelda cluster drain`.

use std::time::Duration;

use clap::Args;
use kelda_client::{Client, Error};
use kelda_proto::v1::{DrainNodeRequest, Node, watch_cluster_response::Event};
use tokio::time::{Instant, sleep, timeout};

use super::{AGAIN, find};
use crate::{
    client::ClientOptions,
    failure::{Exit, Failure},
    output::{OutputOption, counted, write_stderr},
    printable::printable,
};

/// Move all replicas and leaders off a node
///
/// JSON: the node, as in cluster nodes.
#[derive(Debug, Args)]
pub(crate) struct Drain {
    /// Name or id of the node
    node: String,
    /// Cancel a drain; the node receives replicas again
    #[arg(long)]
    undo: bool,
    /// Wait until the node is empty and can be removed; if --timeout is given, for at most that long
    #[arg(long, conflicts_with = "undo")]
    wait: bool,
    #[command(flatten)]
    output: OutputOption,
}

impl Drain {
    pub(super) async fn run(self, client: &Client, options: &ClientOptions) -> Result<(), Failure> {
        let request = DrainNodeRequest {
            node_id: find(client, &self.node).await?,
            undo: self.undo,
        };
        let mut node = client.cluster().drain_node(request).await?;
        if self.wait {
            node = wait_until_empty(client, node, options).await?;
        }
        self.output.output.print(&node, |node| {
            let name = printable(&node.name);
            if self.wait {
                format!("node {name} is empty")
            } else if node.draining {
                let left = counted(node.replica_count, "replica");
                format!("draining node {name}: {left} left to move")
            } else {
                format!("node {name} receives replicas again")
            }
        })
    }
}

async fn wait_until_empty(
    client: &Client,
    mut node: Node,
    options: &ClientOptions,
) -> Result<Node, Failure> {
    let (started, id, name) = (Instant::now(), node.id, node.name.clone());
    let mut noted = String::new();
    while node.draining {
        let left = match node.replica_count {
            0 if is_surely_empty(client, id, options.timeout).await? => return Ok(node),
            0 => "it may still have a replica of a partition without a leader".to_owned(),
            count => format!("{} left to move", counted(count, "replica")),
        };
        // The default is meant for one request, and a drain may take hours.
        if options.is_timeout_given && started.elapsed() >= options.timeout {
            return Err(Failure::failed(format!(
                "node {name} is not empty yet ({left}), and the drain goes on: repeat the command, or raise --timeout"
            )));
        }
        if left != noted {
            write_stderr(&format!("note: draining node {name}: {left}"));
            noted = left;
        }
        sleep(AGAIN).await;
        let nodes = client.cluster().nodes().await?;
        let removed = || Failure::new(Exit::NotFound, format!("node {name} was removed meanwhile"));
        node = nodes
            .into_iter()
            .find(|it| it.id == id)
            .ok_or_else(removed)?;
    }
    Err(Failure::failed(format!(
        "the drain of node {name} was cancelled: repeat the command to start it again"
    )))
}

/// Only a leader knows of a replica that is still leaving. So a count of 0 holds only in a state in which all have reported.
async fn is_surely_empty(client: &Client, id: u64, patience: Duration) -> Result<bool, Error> {
    let look = async {
        let mut stream = client.cluster().watch().await?;
        while let Some(Event::State(state)) = stream.message().await?.and_then(|it| it.event) {
            let has_replicas = state
                .nodes
                .iter()
                .any(|it| it.id == id && it.replica_count > 0);
            if has_replicas || state.partitions.iter().any(|it| it.leader_id.is_none()) {
                break;
            }
            if !state.more {
                return Ok(true);
            }
        }
        Ok::<bool, Error>(false)
    };
    match timeout(patience, look).await.unwrap_or(Ok(false)) {
        Err(error) if error.retryable() => Ok(false),
        outcome => outcome,
    }
}

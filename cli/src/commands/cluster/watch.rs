//! `kelda cluster watch`.

use std::collections::BTreeMap;

use clap::Args;
use kelda_client::{Client, Error};
use kelda_proto::v1::{
    ClusterUpdate, Node, PartitionAssignment, Topic, WatchClusterResponse,
    watch_cluster_response::Event,
};
use serde::Serialize;

use super::state;
use crate::{
    commands::node_names::NodeNames,
    failure::{Exit, Failure},
    output::{OutputOption, closed_stdout, counted},
};

/// Show the nodes, topics and partitions of the cluster, then each change, until interrupted
///
/// JSON: one object per line, with event (state or change) and one of node, removed_node, topic {name, id, partition_count,
/// replication_factor}, removed_topic, partition {topic, partition, leader_id, replica_ids, settled, unwell, topic_id,
/// leader_unknown}.
#[derive(Debug, Args)]
pub(crate) struct Watch {
    #[command(flatten)]
    output: OutputOption,
}

/// A line of the output.
#[derive(Debug, Serialize)]
struct Line {
    event: &'static str,
    #[serde(flatten)]
    what: What,
}

#[derive(Debug, Serialize)]
#[serde(rename_all = "snake_case")]
enum What {
    Node(Node),
    RemovedNode(u64),
    Topic {
        name: String,
        id: u64,
        partition_count: i32,
        replication_factor: i32,
    },
    RemovedTopic(String),
    Partition(PartitionAssignment),
}

impl Watch {
    pub(super) async fn run(self, client: &Client) -> Result<(), Failure> {
        tokio::select! {
            // What is cut off was for nobody.
            watched = self.watch(client) => watched,
            () = closed_stdout() => Ok(()),
        }
    }

    async fn watch(&self, client: &Client) -> Result<(), Failure> {
        let mut stream = client.cluster().watch().await?;
        let mut nodes = BTreeMap::new();
        loop {
            match stream.message().await.map_err(Error::from) {
                Ok(Some(message)) => self.show(message, &mut nodes)?,
                Ok(None) => return Ok(()),
                // The library resumes a broken stream until --timeout has passed.
                Err(error) if error.retryable() => {
                    return Err(Failure::new(Exit::Unreachable, error.to_string()));
                }
                Err(error) => return Err(error.into()),
            }
        }
    }

    /// `nodes` are those that the stream has told of.
    fn show(
        &self,
        message: WatchClusterResponse,
        nodes: &mut BTreeMap<u64, Node>,
    ) -> Result<(), Failure> {
        let (event, update) = match message.event {
            Some(Event::State(update)) => ("state", update),
            Some(Event::Change(update)) => ("change", update),
            Some(Event::Heartbeat(_)) | None => return Ok(()),
        };
        nodes.extend(update.nodes.iter().map(|node| (node.id, node.clone())));
        let names = NodeNames::of(nodes.values());
        nodes.retain(|id, _| !update.removed_node_ids.contains(id));
        for what in whats(update) {
            let text = |line: &Line| format!("{event:<6}  {}", line.what.sentence(&names));
            self.output.output.print_line(&Line { event, what }, text)?;
        }
        Ok(())
    }
}

fn whats(update: ClusterUpdate) -> impl Iterator<Item = What> {
    let topic = |topic: Topic| What::Topic {
        name: topic.name,
        id: topic.id,
        partition_count: topic.partition_count,
        replication_factor: topic.replication_factor,
    };
    let nodes = update.nodes.into_iter().map(What::Node);
    nodes
        .chain(update.removed_node_ids.into_iter().map(What::RemovedNode))
        .chain(update.topics.into_iter().map(topic))
        .chain(update.removed_topics.into_iter().map(What::RemovedTopic))
        .chain(update.partitions.into_iter().map(What::Partition))
}

impl What {
    fn sentence(&self, names: &NodeNames) -> String {
        match self {
            Self::Node(node) => format!(
                "node {} (id {}) is {}: {}, leads {}",
                node.name,
                node.id,
                state(node),
                counted(node.replica_count, "replica"),
                node.leader_count
            ),
            Self::RemovedNode(id) => format!("node {} was removed", names.name(*id)),
            Self::Topic {
                name,
                partition_count,
                replication_factor,
                ..
            } => format!(
                "topic {name} has {}, replication factor {replication_factor}",
                counted(*partition_count, "partition")
            ),
            Self::RemovedTopic(name) => format!("topic {name} was deleted"),
            Self::Partition(place) => format!(
                "partition {} of topic {} is assigned to nodes {}{}, leader: {}",
                place.partition,
                place.topic,
                names.list(&place.replica_ids),
                if place.settled {
                    ""
                } else {
                    " (not complete yet)"
                },
                match place.leader_unknown {
                    true => "not known".to_owned(),
                    false => names.name_or_none(place.leader_id),
                },
            ),
        }
    }
}

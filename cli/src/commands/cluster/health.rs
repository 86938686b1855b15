//! `kelda cluster health`.

use std::{collections::BTreeMap, time::Duration};

use clap::Args;
use kelda_client::{Client, Error};
use kelda_proto::v1::{self, ClusterUpdate, watch_cluster_response::Event};
use serde::Serialize;
use tokio::time::{Instant, sleep, timeout_at};

use super::{AGAIN, stalls::Stalls};
use crate::{
    client::{ClientOptions, is_refusal},
    commands::{node_names::NodeNames, replica::trouble},
    failure::{Exit, Failure},
    output::{OutputOption, pairs},
};

/// Replicas and holds that are named in text; JSON has all.
const SHOWN_MAX: usize = 5;
/// How long new leaders may take to become known.
const REPORT_PATIENCE: Duration = Duration::from_secs(5);

/// Check that every node is ready and has enough free disk space, and that every partition has a leader and all its
/// replicas; exit with 1 otherwise
///
/// A partition has no leader if most of its replicas are silent or do not run. Otherwise its leader may only be unknown, as during
/// an election or while the catalog has no leader. The command waits up to 5 seconds for such leaders, and for nodes to be ready.
///
/// It also names the consumer groups that are stalled, and those for which retention waits. Neither makes the cluster unhealthy,
/// so that no worker can stop a rolling restart. The same holds for problems of tiered storage.
///
/// JSON: healthy, catalog_leader (its name, or null), silent_nodes, unready_nodes and full_nodes (their names), leaderless_partition_count,
/// unknown_partition_count, unsettled_partition_count, unwell_replicas [{topic, partition, node_id, node_name, state (behind,
/// closed or damaged), behind_bytes, behind_ms}], retention_holds [{topic, partition, group, waiting}], stalled_group_count
/// (null if it is unknown), stalled_groups [{group, stalls [{reason, message, topic}]}], and with tiered storage tier_problems
/// [{node_id, problem}].
#[derive(Debug, Args)]
pub(crate) struct Health {
    /// Wait until the cluster is healthy, for at most --timeout
    #[arg(long)]
    wait: bool,
    #[command(flatten)]
    output: OutputOption,
}

/// The health as JSON.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
struct View {
    healthy: bool,
    catalog_leader: Option<String>,
    #[serde(skip)]
    lacks_catalog_leader: bool,
    silent_nodes: Vec<String>,
    unready_nodes: Vec<String>,
    full_nodes: Vec<String>,
    leaderless_partition_count: usize,
    unknown_partition_count: usize,
    unsettled_partition_count: usize,
    unwell_replicas: Vec<Unwell>,
    retention_holds: Vec<Held>,
    #[serde(flatten)]
    stalls: Stalls,
}

/// A partition whose retention waits for a consumer group.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
struct Held {
    topic: String,
    partition: i32,
    #[serde(flatten)]
    hold: v1::RetentionHold,
}

/// A replica that does not run, or lacks records.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
struct Unwell {
    topic: String,
    partition: i32,
    node_name: String,
    #[serde(flatten)]
    replica: v1::Replica,
}

/// The cluster as it was told.
#[derive(Default)]
struct Known {
    nodes: BTreeMap<u64, v1::Node>,
    places: BTreeMap<(String, i32), v1::PartitionAssignment>,
}

impl Health {
    pub(super) async fn run(self, options: &ClientOptions) -> Result<(), Failure> {
        options.target.security.check(&options.options().servers)?;
        match options.check_handshakes().await {
            Err(failure) if self.wait && failure.exit() == Exit::Unreachable => {}
            checked => checked?,
        }
        let deadline = Instant::now() + options.timeout;
        let mut last = None;
        let mut view = loop {
            let looked = timeout_at(deadline, self.look(options, &mut last)).await;
            match looked {
                Ok(Ok(view)) => break view,
                Ok(Err(error)) if is_refusal(&error) => return Err(error.into()),
                Ok(Err(error)) if !self.wait && !may_pass(&error) => return Err(error.into()),
                Ok(Err(_)) if Instant::now() + AGAIN < deadline => sleep(AGAIN).await,
                Ok(Err(error)) if last.is_none() => return Err(error.into()),
                Ok(Err(_)) | Err(_) => match last {
                    Some(view) => break view,
                    None => {
                        let message =
                            "no answer in time: raise --timeout, or see kelda cluster status";
                        return Err(Failure::new(Exit::Unreachable, message));
                    }
                },
            }
        };
        view.stalls = Box::pin(Stalls::ask(options)).await;
        self.output.output.print(&view, View::text)?;
        if view.healthy {
            return Ok(());
        }
        Err(Failure::failed(
            "the cluster is not healthy: see kelda cluster nodes and kelda topic describe",
        ))
    }

    /// What the cluster looks like, or with `--wait` what it looks like once it is healthy. `last` is what it looked like
    /// meanwhile.
    async fn look(&self, options: &ClientOptions, last: &mut Option<View>) -> Result<View, Error> {
        let client = Client::try_connect(options.options()).await?;
        // Says at once whether the broker knows the others.
        client.cluster().nodes().await?;
        let mut stream = client.cluster().watch().await?;
        let mut known = Known::default();
        let patience = Instant::now() + REPORT_PATIENCE;
        loop {
            let message = match last.as_ref().filter(|_| !self.wait) {
                Some(view) => match timeout_at(patience, stream.message()).await {
                    Ok(message) => message?,
                    Err(_) => return Ok(view.clone()),
                },
                None => stream.message().await?,
            };
            let Some(message) = message else { break };
            let Some(Event::State(update) | Event::Change(update)) = message.event else {
                continue;
            };
            let more = update.more;
            known.take(update);
            if more {
                continue;
            }
            let view = known.view();
            if view.healthy || !(self.wait || view.awaits_reports()) {
                return Ok(view);
            }
            *last = Some(view);
        }
        Err(Error::Disconnected {
            detail: "the broker ended the stream".to_owned(),
        })
    }
}

/// Whether another look may do better: the broker that was asked has gone, but there was one.
fn may_pass(error: &Error) -> bool {
    error.retryable() && !matches!(error, Error::Connect { .. })
}

impl Known {
    fn take(&mut self, update: ClusterUpdate) {
        for node in update.nodes {
            self.nodes.insert(node.id, node);
        }
        for id in update.removed_node_ids {
            self.nodes.remove(&id);
        }
        // A topic that was created again may have fewer partitions than the one before.
        let is_replaced = |topic: &v1::Topic| {
            let known = self.places.get(&(topic.name.clone(), 0));
            known.is_some_and(|place| place.topic_id != topic.id)
        };
        let replaced = update.topics.into_iter().filter(is_replaced);
        let gone = replaced
            .map(|topic| topic.name)
            .chain(update.removed_topics);
        for topic in gone.collect::<Vec<_>>() {
            self.places.retain(|(name, _), _| *name != topic);
        }
        for place in update.partitions {
            let key = (place.topic.clone(), place.partition);
            self.places.insert(key, place);
        }
    }

    fn view(&self) -> View {
        let names = NodeNames::of(self.nodes.values());
        let named = |is: fn(&v1::Node) -> bool| {
            let nodes = self.nodes.values().filter(|node| is(node));
            nodes.map(|node| node.name.clone()).collect()
        };
        let count = |is: fn(&v1::PartitionAssignment) -> bool| {
            self.places.values().filter(|place| is(place)).count()
        };
        let leader = self.nodes.values().find(|node| node.leads_catalog);
        // Earlier releases name neither voters nor their leader, and the first does not say which nodes are ready.
        let names_voters = self.nodes.values().any(|it| it.catalog_voter);
        let mut view = View {
            healthy: false,
            catalog_leader: None,
            lacks_catalog_leader: leader.is_none() && names_voters,
            unready_nodes: match names_voters {
                true => named(|node| node.alive && !node.ready),
                false => Vec::new(),
            },
            silent_nodes: named(|node| !node.alive),
            full_nodes: named(|node| node.alive && node.lacks_room),
            leaderless_partition_count: count(|it| it.leader_id.is_none() && !it.leader_unknown),
            unknown_partition_count: count(|it| it.leader_unknown),
            unsettled_partition_count: count(|it| !it.settled && !it.leader_unknown),
            unwell_replicas: self
                .places
                .values()
                .flat_map(|it| unwell(it, &names))
                .collect(),
            retention_holds: Vec::new(),
            stalls: Stalls::default(),
        };
        view.healthy = view == View::default();
        // Otherwise any worker could stop a rolling restart that waits for the cluster to be healthy.
        view.retention_holds = self.places.values().filter_map(held).collect();
        view.retention_holds.sort_by_key(|it| it.hold.waiting);
        view.catalog_leader = leader.map(|node| node.name.clone());
        view
    }
}

fn unwell(place: &v1::PartitionAssignment, names: &NodeNames) -> impl Iterator<Item = Unwell> {
    place.unwell.iter().map(|replica| Unwell {
        topic: place.topic.clone(),
        partition: place.partition,
        node_name: names.name(replica.node_id),
        replica: *replica,
    })
}

fn held(place: &v1::PartitionAssignment) -> Option<Held> {
    Some(Held {
        hold: place.retention_hold.clone()?,
        topic: place.topic.clone(),
        partition: place.partition,
    })
}

fn first_of(items: impl ExactSizeIterator<Item = String>) -> String {
    let more = items.len().saturating_sub(SHOWN_MAX);
    let mut shown: Vec<String> = items.take(SHOWN_MAX).collect();
    match more {
        0 if shown.is_empty() => shown.push("none".to_owned()),
        0 => {}
        more => shown.push(format!("{more} more")),
    }
    shown.join("; ")
}

impl View {
    /// Whether more will be known in a moment.
    fn awaits_reports(&self) -> bool {
        match self.lacks_catalog_leader {
            true => self.silent_nodes.is_empty(),
            false => self.unknown_partition_count > 0 || !self.unready_nodes.is_empty(),
        }
    }

    fn text(&self) -> String {
        let names = |nodes: &[String]| match nodes {
            [] => "none".to_owned(),
            nodes => nodes.join(", "),
        };
        let healthy = if self.healthy { "yes" } else { "no" };
        let replicas = self.unwell_replicas.iter().map(|it| {
            let (node, trouble) = (&it.node_name, trouble(&it.replica));
            format!("{}/{} on node {node}: {trouble}", it.topic, it.partition)
        });
        let holds = self.retention_holds.iter().map(|it| {
            let why = match it.hold.waiting {
                true => "a record waits for its delivery",
                false => "a lease, its filter or its dead letters",
            };
            let Held {
                topic,
                partition,
                hold,
            } = it;
            format!(
                "{topic}/{partition} by consumer group {}: {why}",
                hold.group
            )
        });
        let no_leader = if self.lacks_catalog_leader {
            "none"
        } else {
            "not known"
        };
        let mut facts = vec![
            ("healthy", healthy.to_owned()),
            (
                "leader of the catalog",
                self.catalog_leader
                    .as_deref()
                    .unwrap_or(no_leader)
                    .to_owned(),
            ),
            ("silent nodes", names(&self.silent_nodes)),
            ("nodes not ready", names(&self.unready_nodes)),
            ("nodes low on disk space", names(&self.full_nodes)),
            (
                "partitions without a leader",
                self.leaderless_partition_count.to_string(),
            ),
            (
                "partitions with unknown leader",
                self.unknown_partition_count.to_string(),
            ),
            (
                "partitions without all replicas",
                self.unsettled_partition_count.to_string(),
            ),
            ("unhealthy replicas", first_of(replicas)),
            ("retention held", first_of(holds)),
            ("stalled consumer groups", self.stalls.text(SHOWN_MAX)),
        ];
        facts.extend(self.stalls.tier_text().map(|it| ("tier", it)));
        pairs(&facts)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_cluster_is_healthy_when_all_are_there() {
        let mut known = Known::default();
        let node = |alive| v1::Node {
            id: 1,
            name: "node1".to_owned(),
            alive,
            ..v1::Node::default()
        };
        let place = |leader_id, settled| v1::PartitionAssignment {
            topic: "t".to_owned(),
            leader_id,
            settled,
            ..v1::PartitionAssignment::default()
        };
        let update = |node, place| ClusterUpdate {
            nodes: vec![node],
            partitions: vec![place],
            ..ClusterUpdate::default()
        };
        known.take(update(node(true), place(Some(1), true)));
        assert!(known.view().healthy);
        let damaged = v1::PartitionAssignment {
            unwell: vec![v1::Replica {
                node_id: 2,
                state: v1::ReplicaState::Damaged.into(),
                ..v1::Replica::default()
            }],
            ..place(Some(1), true)
        };
        for bad in [
            update(node(false), place(Some(1), true)),
            update(
                v1::Node {
                    lacks_room: true,
                    ..node(true)
                },
                place(Some(1), true),
            ),
            update(node(true), place(None, true)),
            update(node(true), place(Some(1), false)),
            update(node(true), damaged),
        ] {
            known.take(bad);
            assert!(!known.view().healthy);
        }
        known.take(ClusterUpdate {
            removed_topics: vec!["t".to_owned()],
            ..ClusterUpdate::default()
        });
        assert!(known.view().healthy);
    }

    #[test]
    fn a_hold_of_retention_is_named_and_leaves_the_cluster_healthy() {
        let mut known = Known::default();
        known.take(ClusterUpdate {
            partitions: vec![v1::PartitionAssignment {
                topic: "orders".to_owned(),
                partition: 3,
                leader_id: Some(1),
                settled: true,
                retention_hold: Some(v1::RetentionHold {
                    group: "mail".to_owned(),
                    waiting: false,
                }),
                ..v1::PartitionAssignment::default()
            }],
            ..ClusterUpdate::default()
        });
        let view = known.view();
        assert!(view.healthy);
        assert!(view.text().contains("orders/3 by consumer group mail"));
    }

    #[test]
    fn a_new_topic_does_not_have_the_partitions_of_the_old_one_of_its_name() {
        let mut known = Known::default();
        let place = |topic_id, partition, leader_id| v1::PartitionAssignment {
            topic: "t".to_owned(),
            partition,
            leader_id,
            settled: true,
            topic_id,
            ..v1::PartitionAssignment::default()
        };
        known.take(ClusterUpdate {
            partitions: vec![place(1, 0, Some(1)), place(1, 1, None)],
            ..ClusterUpdate::default()
        });
        assert!(!known.view().healthy);
        known.take(ClusterUpdate {
            topics: vec![v1::Topic {
                name: "t".to_owned(),
                id: 2,
                ..v1::Topic::default()
            }],
            partitions: vec![place(2, 0, Some(1))],
            ..ClusterUpdate::default()
        });
        assert!(known.view().healthy);
    }
}

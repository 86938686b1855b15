//! A cluster of 100 nodes. At rest it sends little more than heartbeats, and the death of a tenth of its nodes disturbs only the
//! groups that they lead.

use std::{collections::BTreeSet, sync::Arc, time::Duration};

use kelda_types::{NodeId, RaftGroupId};

use tokio::time::sleep;

use crate::{node::End, run::eventually, schedule::between, world::World};

/// Nodes, and partitions.
pub(crate) const NODES: u64 = 100;
/// How long messages are counted.
const CALM_SECONDS: u64 = 3;
/// A node sends each other one two heartbeats a second, and answers two. The fifth is for the clients and the edges of the count.
const MESSAGES_PER_SECOND_MAX: u64 = 5 * (NODES - 1);
/// The goal of `make chaos` for three nodes.
const FAILOVER_MS_MAX: u64 = 3000;
/// Long enough for elections on both sides of a cut.
const CUT: Duration = Duration::from_secs(3);

/// Three neighbours, so every node has three replicas.
pub(crate) fn replicas(partition: i32) -> BTreeSet<NodeId> {
    let first = u64::from(partition.unsigned_abs());
    (first..first + 3)
        .map(|at| NodeId(at % NODES + 1))
        .collect()
}

/// Calm, a power cut and a cut network, which the caller heals.
pub(crate) async fn strike(world: &Arc<World>) {
    count_messages(world).await;
    // No two share a partition. The first has founded the catalog, and a partition that clients use.
    let victims: Vec<NodeId> = (1..=NODES).step_by(10).map(NodeId).collect();
    fail_over(world, &victims).await;
    for node in victims {
        world.start(node, None);
    }
    // The smaller side has most voters of the catalog, and the majority of one of the two partitions that clients use.
    let few: Vec<NodeId> = (3..=12).map(NodeId).collect();
    world.count(|counts| counts.partitions += 1);
    world.network.cut(between(&few, &world.nodes()));
    sleep(CUT).await;
}

async fn count_messages(world: &World) {
    let (before, terms) = (world.network.messages(), world.terms());
    sleep(Duration::from_secs(CALM_SECONDS)).await;
    let rate = (world.network.messages() - before) / NODES / CALM_SECONDS;
    world.count(|counts| counts.node_messages_per_second = rate);
    if rate > MESSAGES_PER_SECOND_MAX {
        world.violation(format!("a node sends {rate} messages a second"));
    }
    if world.terms() != terms {
        world.violation("there was an election without a fault".to_owned());
    }
}

async fn fail_over(world: &World, victims: &[NodeId]) {
    let (before, orphans) = (world.terms(), led_by(world, victims));
    let began_ms = world.trace.elapsed_ms();
    for node in victims {
        world.end(*node, End::PowerCut);
    }
    eventually(async || led_by(world, &world.nodes()).len() == before.len()).await;
    let took_ms = world.trace.elapsed_ms() - began_ms;
    world.count(|counts| counts.failover_ms = took_ms);
    if took_ms > FAILOVER_MS_MAX {
        world.violation(format!("a group had no leader for {took_ms} ms"));
    }
    let mut elected = world.terms();
    elected.retain(|group, term| before.get(group) != Some(&*term));
    if !elected.keys().eq(&orphans) {
        world.violation(format!(
            "{orphans:?} lost their leaders, and {elected:?} have new terms"
        ));
    }
}

fn led_by(world: &World, nodes: &[NodeId]) -> BTreeSet<RaftGroupId> {
    let lives = nodes.iter().filter_map(|node| world.life(*node));
    let groups = lives.flat_map(|life| life.open_groups());
    groups
        .filter(|group| group.may_lead())
        .map(|group| group.id())
        .collect()
}

//! Replaces damaged replicas, as the broker does in `maintenance/reconcile/unhealthy.rs`: the group leaves the node out, which empties
//! its replica and is added again.

use std::{sync::Arc, time::Duration};

use kelda_types::{LogIndex, NodeId, Offset};

use tokio::time::sleep;

use crate::{
    client,
    node::{Life, Placed},
    schedule::Faults,
    world::World,
};

/// Between two looks.
const PAUSE: Duration = Duration::from_millis(500);
/// How long another replica may take to lead instead of a damaged one.
const HAND_OVER_PATIENCE: Duration = Duration::from_secs(2);

/// Looks for damage in what a node has of these partitions until its life ends, in runs that have that.
pub(crate) async fn replace_damaged(world: &Arc<World>, life: &Arc<Life>, partitions: &[Placed]) {
    while world.plan.faults == Faults::Rows && life.pulse.beats() {
        sleep(PAUSE).await;
        for placed in partitions {
            if world.is_damaged(life.node, placed.group) && is_found(world, life, placed).await {
                replace(world, life, placed).await;
            }
        }
    }
}

/// Reads all records of a replica. Whether the damage in it was found, now or before.
async fn is_found(world: &World, life: &Life, placed: &Placed) -> bool {
    let Some(partition) = life.partition(placed.number) else {
        // It does not open.
        return true;
    };
    let all = Offset(0)..partition.view().end;
    // What is wrong is noted where it is found.
    let _ = client::read(world, &partition, all, usize::MAX).await;
    partition.store().damage().is_some()
}

/// Gives a damaged replica up, if its group can do without it, and opens it again with nothing.
async fn replace(world: &Arc<World>, life: &Arc<Life>, placed: &Placed) {
    let number = placed.number;
    if let Some(partition) = life.partition(number) {
        // No leader leaves itself out.
        partition.group().hand_over(HAND_OVER_PATIENCE).await;
        // Until it is left out, the others may need it.
        if leave_out(world, life.node, number).await.is_none() {
            return;
        }
        life.close(number).await;
    }
    // Also if it was asked before: the replica may have been added again, and acknowledged more, until it stopped.
    if let Some(left) = leave_out(world, life.node, number).await {
        match life.groups.leave(placed.group, left).await {
            Ok(()) => world.has_emptied(life.node, placed.group),
            Err(error) => world
                .trace
                .note(format_args!("{} did not empty it: {error}", life.node)),
        }
    }
    life.open(world, placed).await;
}

/// Asks the other nodes, one of which may lead the partition, to leave this one out. Returns the entry that did.
async fn leave_out(world: &World, node: NodeId, partition: i32) -> Option<LogIndex> {
    for other in world.lives() {
        if other.node != node
            && let Some(partition) = other.partition(partition)
            && let Some(left) = partition.group().leave_out(node).await
        {
            return Some(left);
        }
    }
    None
}

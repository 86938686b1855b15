//! A node dies that leads hundreds of groups. All of them get another leader, by one election each, and each node holds
//! a few at a time: otherwise elections make each other late, and late ones are repeated.

use std::{
    sync::{Arc, atomic::Ordering},
    time::Duration,
};

use kelda_consensus::ELECTIONS_AT_ONCE;
use kelda_types::{CATALOG_GROUP, NodeId};

use tokio::time::sleep;

use crate::{node::End, run::eventually, world::World};

/// By then nobody begins another election who was only late.
const AFTERWARDS: Duration = Duration::from_secs(5);
/// Longest commit of one survivor. The elections take longer than a turn then, so that two survivors want the same groups.
const DISK_MS: u64 = 150;

/// Kills the node that leads most partitions.
pub(crate) async fn strike(world: &Arc<World>) {
    let led = |node: &NodeId| {
        let leaders = world.partitions().map(|partition| world.leader(partition));
        leaders.filter(|leader| *leader == Some(*node)).count() as u64
    };
    let Some(node) = world.nodes().into_iter().max_by_key(led) else {
        return;
    };
    let (lost, before) = (led(&node), elections(world));
    world.network.votes_at_once();
    let survivor = world.nodes().into_iter().find(|it| *it != node);
    if let Some(life) = survivor.and_then(|it| world.life(it)) {
        life.disk_ms.store(DISK_MS, Ordering::Relaxed);
    }
    world.end(node, End::Kill);
    if !eventually(async || world.are_led()).await {
        world.violation(format!("not all of {lost} groups have another leader"));
    }
    sleep(AFTERWARDS).await;
    let held = elections(world) - before;
    let at_once = world.network.votes_at_once();
    world.trace.note(format_args!(
        "{held} elections for {lost} groups, {at_once} at once"
    ));
    // A second one deposes the winner of the first.
    if held > lost {
        world.violation(format!("{lost} groups took {held} elections"));
    }
    if at_once > ELECTIONS_AT_ONCE {
        world.violation(format!("a node held {at_once} elections at once"));
    }
}

/// Elections of all partitions so far: each begins a term.
fn elections(world: &World) -> u64 {
    let mut terms = world.terms();
    terms.remove(&CATALOG_GROUP);
    terms.values().sum()
}

//! Keeps the groups that a node leads at the members they are to have, as the broker does.

use std::{collections::BTreeSet, sync::Arc, time::Duration};

use kelda_consensus::{Group, Members, PartitionGroup};
use kelda_proto::internal::v1::{
    PartitionCommand,
    partition_command::{Command as Kind, Trim},
};
use kelda_storage::Part;
use kelda_types::NodeId;
use tokio::time::{sleep, timeout};

use crate::{disk::Random, node::Life, world::World};

/// Between two looks.
const PAUSE: Duration = Duration::from_millis(200);
/// How long a command waits for its answer.
const PATIENCE: Duration = Duration::from_secs(3);

/// How many of so many nodes vote on the catalog: an odd number, and at most five.
pub(crate) fn catalog_voters(nodes: usize) -> usize {
    nodes.saturating_sub((nodes + 1) % 2).min(5)
}

/// Makes every node a member of the catalog's group.
pub(crate) async fn keep_catalog(world: Arc<World>, life: Arc<Life>) {
    let Some(catalog) = life.catalog() else {
        return;
    };
    while life.pulse.beats() {
        let nodes: BTreeSet<NodeId> = catalog.view().nodes().map(|node| node.id).collect();
        let voters = catalog_voters(nodes.len());
        let members = Members {
            voters: nodes.iter().copied().take(voters).collect(),
            learners: nodes.iter().copied().skip(voters).collect(),
            ..Members::default()
        };
        approach(&world, &life, catalog.group(), &members).await;
        sleep(PAUSE).await;
    }
}

/// Gives a partition's group the members that the schedule wants.
pub(crate) async fn keep_partition(world: Arc<World>, life: Arc<Life>, number: i32) {
    while life.pulse.beats() {
        if let Some(partition) = life.partition(number) {
            let members = Members {
                voters: world.replicas(number),
                ..Members::default()
            };
            approach(&world, &life, partition.group(), &members).await;
        }
        sleep(PAUSE).await;
    }
}

/// Deletes old records and then their log, as the broker does, in runs that have that.
pub(crate) async fn retain(world: Arc<World>, life: Arc<Life>, number: i32) {
    let Some(partition) = life.partition(number) else {
        return;
    };
    let mut random = Random::new(world.seed ^ (life.node.0 << 41) ^ (life.number << 21));
    while world.purges() && life.pulse.beats() {
        sleep(Duration::from_millis(200 + random.below(2000))).await;
        let view = partition.view();
        let (node, start, end) = (life.node, view.log_start.0, view.end.0);
        if world.retains && partition.group().may_lead() && start < end {
            let log_start = start + random.below(end - start + 1);
            let trim = Kind::Trim(Trim {
                log_start_offset: i64::try_from(log_start).unwrap_or(i64::MAX),
            });
            commit(&partition, trim, Vec::new()).await;
        }
        match partition.purge().await {
            Ok(true) => world.count(|counts| counts.purges += 1),
            Ok(false) => {}
            Err(error) => world
                .trace
                .note(format_args!("{node} did not purge: {error}")),
        }
    }
}

/// `None` if the command may not be applied.
pub(crate) async fn commit(
    partition: &PartitionGroup,
    command: Kind,
    parts: Vec<Part>,
) -> Option<()> {
    let command = PartitionCommand {
        command: Some(command),
    };
    let proposal = partition.propose(&command, parts).await.ok()?;
    timeout(PATIENCE, proposal.wait())
        .await
        .ok()?
        .ok()
        .map(drop)
}

async fn approach(world: &World, life: &Life, group: &Group, wanted: &Members) {
    if wanted.voters.is_empty() || !group.may_lead() || group.members() == *wanted {
        return;
    }
    let id = group.id();
    match group.approach(wanted).await {
        Ok(settled) => world.trace.note(format_args!(
            "{} changed members of {id}, settled: {settled}",
            life.node
        )),
        Err(error) => world.trace.note(format_args!(
            "{} did not change members of {id}: {error}",
            life.node
        )),
    }
}

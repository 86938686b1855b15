//! Crashes one node at one write or sync of a change of members, and then requires progress.
//!
//! A seed is [`STEPS_MAX`] times a run, plus a step. The seeds of one run differ only in the call at which the disk stops.

use std::{collections::BTreeSet, sync::Arc, time::Duration};

use kelda_types::NodeId;
use tokio::time::{sleep, timeout};

use crate::{
    disk::Fault,
    node::End,
    run::{PATIENCE, eventually},
    world::World,
};

/// No change takes so many calls to a disk.
pub(crate) const STEPS_MAX: u64 = 2000;

/// The replicas before and after each change. Without any before, the partition is new. Node 1 leads at first.
const CHANGES: [(&[u64], &[u64]); 6] = [
    (&[], &[1, 2, 3]),
    (&[1], &[2]),
    (&[1], &[1, 2, 3]),
    (&[1, 2, 3], &[2]),
    (&[1, 2, 3], &[1, 2, 4]),
    (&[1, 2, 3], &[2, 3, 4]),
];

/// A change, and the crash that interrupts it.
#[derive(Clone, Debug)]
pub(crate) struct Crash {
    before: BTreeSet<NodeId>,
    after: BTreeSet<NodeId>,
    victim: NodeId,
    end: End,
}

impl Crash {
    /// Each node of each change, with and without its unsynced writes.
    pub(crate) fn all() -> Vec<Self> {
        let mut all = Vec::new();
        for change in CHANGES {
            let [before, after] =
                [change.0, change.1].map(|it| BTreeSet::from_iter(it.iter().copied().map(NodeId)));
            for victim in &before | &after {
                all.extend([End::Kill, End::PowerCut].map(|end| Self {
                    before: before.clone(),
                    after: after.clone(),
                    victim,
                    end,
                }));
            }
        }
        all
    }

    pub(crate) fn of(world: &World) -> Self {
        let mut all = Self::all();
        all.swap_remove(world.seed as usize % all.len())
    }

    /// The nodes of the cluster, and the first replicas of the partition.
    pub(crate) fn size(&self) -> (u64, u64) {
        let nodes = self.after.last().map_or(0, |it| it.0).max(3);
        let replicas = match self.is_founding() {
            true => self.after.len(),
            false => self.before.len(),
        };
        (nodes, replicas as u64)
    }

    pub(crate) fn is_founding(&self) -> bool {
        self.before.is_empty()
    }

    /// A founding must have just begun. Any other change begins here.
    pub(crate) async fn strike(&self, world: &Arc<World>) {
        if !self.is_founding() && !eventually(async || has_members(world, &self.before)).await {
            return world.violation(format!("{self:?} cannot begin"));
        }
        let Some(life) = world.life(self.victim) else {
            return;
        };
        world.trace.note(format_args!("{self:?}"));
        world.set_replicas(self.after.clone());
        life.disk.plan(Fault::Power(world.plan.step));
        let crashed_or_done = async {
            while life.pulse.beats() && !has_members(world, &self.after) {
                sleep(Duration::from_millis(1)).await;
            }
        };
        let _ = timeout(PATIENCE, crashed_or_done).await;
        if life.disk.failed() {
            self.recover(world).await;
        } else {
            life.disk.plan(Fault::Power(u64::from(u32::MAX)));
        }
        if !eventually(async || has_members(world, &self.after)).await {
            world.violation(format!("{self:?} does not end"));
        }
    }

    async fn recover(&self, world: &Arc<World>) {
        world.end(self.victim, self.end);
        let lacks_majority = |it: &BTreeSet<NodeId>| it.len() < 3 && it.contains(&self.victim);
        // Otherwise it returns before anybody has missed it.
        if !lacks_majority(&self.before) && !lacks_majority(&self.after) {
            let acknowledged = world.recorder.acknowledged();
            // The clients begin after the founding.
            let serves = async || {
                world.are_led()
                    && (self.is_founding() || world.recorder.acknowledged() > acknowledged + 1)
            };
            if !eventually(serves).await {
                world.violation(format!("the majority does not serve after {self:?}"));
            }
        }
        world.start(self.victim, None);
    }
}

fn has_members(world: &World, wanted: &BTreeSet<NodeId>) -> bool {
    let leader = world.leader(0).and_then(|node| world.life(node));
    let partition = leader.and_then(|life| life.partition(0));
    partition.is_some_and(|it| it.group().is_of(&Vec::from_iter(wanted.iter().copied())))
}

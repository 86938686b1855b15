//! Counts the replicas that have not caught up since this node began to serve, after its start or after it was cut off.
//!
//! `/health/ready` fails until there are none, so that an update or a machine drain does not stop the next node too early.
//! Calls never wait for it. `replica.rs` has the rule for one replica.

mod replica;

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use kelda_consensus::Groups;
use kelda_machine::catalog::Partition as Placed;
use kelda_types::{NodeId, RaftGroupId};
use tokio::time::{Instant, sleep};

use crate::{
    directory::{NotOpen, Slot, TopicHandle, lookup::TopicLookup},
    readiness::Readiness,
};
use replica::{Observation, Replica, Verdict};

/// Pause between two checks while the node is not ready.
const CHECK_INTERVAL: Duration = Duration::from_millis(100);
/// The same while only partitions without a leader are left.
const IDLE_INTERVAL: Duration = Duration::from_millis(500);
/// Interval at which the remaining replicas ask for a heartbeat.
const REFRESH_INTERVAL: Duration = Duration::from_secs(1);

type Pending = BTreeMap<RaftGroupId, Replica>;

/// The background task.
pub(crate) struct CatchUp {
    pub(crate) readiness: Arc<Readiness>,
    pub(crate) lookup: Arc<TopicLookup>,
    pub(crate) raft_groups: Groups,
    pub(crate) ready_after_replacement: bool,
}

impl CatchUp {
    /// Runs until the broker ends.
    pub(crate) async fn run(self) {
        let mut serves = self.readiness.watch();
        let mut was_cut_off = false;
        while serves.wait_for(|serves| *serves).await.is_ok() {
            let following = async {
                if was_cut_off {
                    self.lookup.catch_up().await;
                }
                self.follow(was_cut_off.then(Instant::now)).await;
                std::future::pending::<()>().await;
            };
            // Both only watch.
            tokio::select! {
                biased;
                _ = serves.changed() => {}
                () = following => {}
            }
            was_cut_off = true;
        }
    }

    /// Returns when the replicas that the node has now have caught up. Later ones vote only once they have their log.
    async fn follow(&self, since: Option<Instant>) {
        let began = Instant::now();
        let mut pending: Pending = {
            let directory = self.lookup.directory();
            let all = directory.topics().flat_map(|topic| topic.raft_groups());
            all.map(|(id, _)| (id, Replica::new(began))).collect()
        };
        let (mut was_ready, mut has_logged, mut refreshed) = (false, false, began);
        loop {
            let behind = self.check(&mut pending, since, was_ready);
            self.readiness.set_catching_up(behind);
            was_ready |= behind == 0;
            if behind == 0 && std::mem::take(&mut has_logged) {
                tracing::info!("this node has caught up");
            }
            if pending.is_empty() {
                return;
            }
            if refreshed.elapsed() >= REFRESH_INTERVAL {
                if behind > 0 && !std::mem::replace(&mut has_logged, true) {
                    self.log_waiting(behind);
                }
                self.refresh(&pending).await;
                refreshed = Instant::now();
            }
            let interval = match behind {
                0 => IDLE_INTERVAL,
                _ => CHECK_INTERVAL,
            };
            sleep(interval).await;
        }
    }

    /// Forgets the replicas that have caught up or are gone. Returns how many of the rest hold the node up.
    fn check(&self, pending: &mut Pending, since: Option<Instant>, was_ready: bool) -> usize {
        let (directory, predecessors) = (self.lookup.directory(), self.predecessors());
        let (mut before, now) = (std::mem::take(pending), Instant::now());
        let mut behind = 0;
        for (placed, slot) in directory.topics().flat_map(|topic| places(topic)) {
            let Some(mut replica) = before.remove(&placed.group) else {
                continue;
            };
            let Some(observation) = self.observe(placed, slot, &predecessors, since) else {
                continue;
            };
            match replica.judge(observation, now) {
                Verdict::CaughtUp => continue,
                Verdict::Behind => behind += 1,
                // The return of one node must not make all the others unready for an election.
                Verdict::AwaitsLeader => behind += usize::from(!was_ready),
                Verdict::Unavailable => {}
            }
            pending.insert(placed.group, replica);
        }
        behind
    }

    /// None if this node has nothing to copy: it has no replica, or the only one.
    fn observe(
        &self,
        placed: &Placed,
        slot: &Slot,
        predecessors: &[NodeId],
        since: Option<Instant>,
    ) -> Option<Observation> {
        let me = self.raft_groups.node();
        let replicas = &placed.replicas[..];
        let heard = replicas.iter().filter(|it| !self.raft_groups.is_lost(**it));
        let has_majority = heard.count() * 2 > replicas.len();
        if replicas.iter().any(|it| predecessors.contains(it)) {
            // It stays pending without a majority, so that it counts when that returns.
            return Some(if has_majority {
                Observation::NotReplaced
            } else {
                Observation::NoMajority
            });
        }
        let progress = match slot.as_ref().map(|partition| &partition.raft_group) {
            Err(NotOpen::Elsewhere | NotOpen::Fenced) if !replicas.contains(&me) => return None,
            Err(_) if replicas == [me] => return None,
            Ok(raft_group) if replicas == [me] && raft_group.is_of(replicas) => return None,
            Ok(raft_group) if raft_group.store().damage().is_none() => raft_group.progress(since),
            Ok(_) | Err(_) => None,
        };
        Some(match progress {
            Some(progress) => Observation::Led(progress),
            None if has_majority => Observation::NoLeader,
            None => Observation::NoMajority,
        })
    }

    /// The earlier nodes of this name, if this node waits until they are replaced.
    fn predecessors(&self) -> Vec<NodeId> {
        let catalog = self.lookup.catalog();
        let me = catalog.node(self.raft_groups.node());
        let Some(me) = me.filter(|_| self.ready_after_replacement) else {
            return Vec::new();
        };
        let earlier = catalog.nodes().filter(|node| node.id < me.id);
        let namesakes = earlier.filter(|node| node.name == me.name);
        namesakes.map(|node| node.id).collect()
    }

    async fn refresh(&self, pending: &Pending) {
        let directory = self.lookup.directory();
        for partition in directory.partitions() {
            if pending.contains_key(&partition.raft_group.id()) {
                partition.raft_group.refresh_progress().await;
            }
        }
    }

    fn log_waiting(&self, replicas: usize) {
        match self.predecessors().first() {
            Some(id) => tracing::warn!(
                replicas,
                "/health/ready fails until the earlier node of this name is replaced: if its data are lost, run kelda cluster remove {id} --force"
            ),
            None => tracing::info!(
                replicas,
                "/health/ready fails until this node has caught up"
            ),
        }
    }
}

fn places(handle: &TopicHandle) -> impl Iterator<Item = (&Placed, &Slot)> {
    handle.topic.partitions.iter().zip(handle.slots())
}

//! Calls about keys while passes of compaction run. Porcupine judges whether they are linearizable, which needs Go.

pub mod admin;
pub mod calls;
mod history;
mod workload;

use std::rc::Rc;

use tokio::task::JoinSet;

use super::{Hooks, abort};
use crate::{
    cluster::Cluster,
    faults::{Hit, Kind, Outcome, Role},
    wait::eventually,
};
use calls::TOPIC;
use workload::{QUIET_TOPIC, Workload};

/// Acknowledged writes of each hot key before a fault, and while it lasts or after it.
const WRITES_BEFORE: usize = 25;
const WRITES_AFTER: usize = 5;

pub(super) struct Tables {
    workload: Rc<Workload>,
    tasks: JoinSet<()>,
}

impl Tables {
    pub(super) async fn start(cluster: &Cluster) -> Self {
        admin::create_table(cluster, TOPIC).await;
        admin::create_table(cluster, QUIET_TOPIC).await;
        let workload = Rc::new(Workload::new(cluster.channels()));
        workload.prepare().await;
        let mut tasks = JoinSet::new();
        tasks.spawn_local(workload.clone().run());
        Self { workload, tasks }
    }
}

#[tonic::async_trait(?Send)]
impl Hooks for Tables {
    fn topic(&self) -> &'static str {
        TOPIC
    }

    async fn prepare(&mut self, _: &Cluster, _: Kind) {
        self.workload.next_round();
        self.workload.pass().await;
        self.workload.progress(WRITES_BEFORE).await;
    }

    async fn during(&mut self, cluster: &Cluster, hit: Hit) {
        let (workload, old) = (&self.workload, hit.victim);
        workload.progress(WRITES_AFTER).await;
        let is_out = hit.kind.is_cut() || matches!(hit.kind, Kind::Kill | Kind::Freeze);
        if !is_out || matches!(hit.role, Role::All | Role::Store) {
            return;
        }
        // Another leader has changed every hot key, so any answer from the old one's state is stale.
        cluster.leader(TOPIC, (old == 0).into(), Some(old)).await;
        match hit.kind {
            // The second pass purges entries that the killed node lacks.
            Kind::Kill => {
                workload.pass().await;
                workload.pass().await;
            }
            // The probes wait in its socket, and race with the news of the election.
            Kind::Freeze => {
                self.tasks.spawn_local(workload.clone().probe(old));
                workload.progress(1).await;
            }
            _ => workload.clone().probe(old).await,
        }
    }

    async fn after(&mut self, cluster: &Cluster, hit: Hit) {
        // The victim has missed writes and passes, and only a leader shows its state.
        cluster.lead(TOPIC, hit.victim).await;
        let load = &self.workload;
        tokio::join!(load.progress(WRITES_AFTER), load.read_all(), load.pass());
    }

    async fn stop(&mut self) {
        abort(&mut self.tasks).await;
    }

    async fn judge(self: Box<Self>, cluster: &Cluster, outcome: &mut Outcome) {
        let history = &self.workload.history;
        history.assert_linearizable(cluster.directory());
        history.tally(outcome);
        outcome.add("passes", self.workload.passes());
        let describe = || admin::describe(&history.nodes[0], TOPIC);
        let state = eventually("the table is described", describe).await;
        outcome.add("tombstone_horizon", state.tombstone_horizon as usize);
        assert!(!state.has_lost_records);
    }
}

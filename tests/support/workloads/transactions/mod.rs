//! Transactions under faults.
//!
//! Faults at random moments under load find what nobody has thought of. Those of `steps.rs` hit the short moments between the
//! steps of a transaction, which random ones would miss; the load rests meanwhile. The [`checker`] judges both.

pub mod checker;
mod clients;
mod load;
mod steps;
mod trial;

use std::{rc::Rc, time::Duration};

use kelda_proto::TRANSACTIONS_TOPIC;
use tokio::task::JoinSet;

use super::{Hooks, abort};
use crate::{
    cluster::Cluster,
    faults::{Hit, Kind, Outcome, Plan},
};
use clients::Clients;
use load::Load;
use trial::settle;

/// A node caches its page of metrics for so long, and an old page may lack a stage.
const METRICS_AGE_MAX: Duration = Duration::from_secs(1);

pub(super) struct Trial {
    clients: Rc<Clients>,
    /// None if all faults aim at steps.
    load: Option<Rc<Load>>,
    tasks: JoinSet<()>,
    is_in_round: bool,
}

impl Trial {
    pub(super) async fn start(cluster: &Cluster, plan: &Plan) -> Self {
        let (clients, mut load) = (Rc::new(Clients::new(cluster.channels())), None);
        if plan.has(|it| !it.is_step()) {
            load = Some(Rc::new(Load::prepare(clients.clone()).await));
        }
        if plan.has(Kind::is_step) {
            steps::prepare(cluster, &clients).await;
        }
        Self {
            clients,
            load,
            tasks: JoinSet::new(),
            is_in_round: false,
        }
    }
}

#[tonic::async_trait(?Send)]
impl Hooks for Trial {
    fn topic(&self) -> &'static str {
        self.load
            .as_ref()
            .map_or(steps::PIPE.input, |_| load::ACCOUNTS)
    }

    fn coordinated_in(&self) -> Option<&'static str> {
        (!self.tasks.is_empty()).then_some(TRANSACTIONS_TOPIC)
    }

    async fn prepare(&mut self, cluster: &Cluster, kind: Kind) {
        self.is_in_round = true;
        let Some(load) = self.load.as_ref().filter(|_| !kind.is_step()) else {
            return self.stop().await;
        };
        if self.tasks.is_empty() {
            self.tasks.spawn_local(load.clone().run());
            load.progress().await;
        }
        // Otherwise a node that has failed before would lead nothing.
        trial::spread_leaders(cluster, &self.clients).await;
    }

    async fn special(&mut self, cluster: &mut Cluster, hit: Hit) {
        steps::inject(cluster, &self.clients, hit.kind).await;
    }

    async fn during(&mut self, _: &Cluster, hit: Hit) {
        if let Some(load) = self.load.as_ref().filter(|_| !hit.kind.is_step()) {
            load.progress().await;
        }
    }

    async fn after(&mut self, cluster: &Cluster, hit: Hit) {
        self.during(cluster, hit).await;
        self.is_in_round = false;
    }

    async fn stop(&mut self) {
        abort(&mut self.tasks).await;
    }

    async fn judge(self: Box<Self>, cluster: &Cluster, outcome: &mut Outcome) {
        let clients = &self.clients;
        if self.is_in_round {
            // The run has stalled, and inputs without outputs are only a consequence.
            clients.history().pipes.clear();
        } else if let Some(load) = &self.load {
            settle(cluster, clients).await;
            load.drain().await;
        }
        tokio::time::sleep(METRICS_AGE_MAX).await;
        settle(cluster, clients).await;
        let logs = clients.history().logs.clone();
        for log in logs.into_keys() {
            let records = clients.read_all(log).await;
            clients.history().logs.insert(log, records);
        }
        for it in &clients.history().transactions {
            let is_refused = it.outcome == checker::Outcome::Refused;
            let is_unknown = it.outcome == checker::Outcome::Unknown;
            outcome.add("committed", (!is_refused && !is_unknown).into());
            outcome.add("refused", is_refused.into());
            outcome.add("unknown", is_unknown.into());
        }
        outcome.broken(&checker::check(&clients.history()));
    }
}

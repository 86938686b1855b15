//! A cluster under load: the order of a run, and of each of its rounds.

use futures::future::join_all;
use tokio::{
    task::LocalSet,
    time::{Instant, sleep_until},
};

use super::{Fault, Kind, Outcome, Plan, Role, liveness, outcome::failure, replicas};
use crate::{
    cluster::{Build, Cluster, Options},
    workloads::{Hooks, Load, NO_BALANCE, tiering::Store},
};

/// A fault, as the workloads see it. Nodes are named by their places.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Hit {
    pub(crate) kind: Kind,
    pub(crate) role: Role,
    pub(crate) round: usize,
    /// A roll has a step for each node, and a clock jumps ahead, behind, and back to the right time.
    pub(crate) step: usize,
    /// The victim has its role in partition 0 of this topic.
    pub(crate) topic: &'static str,
    pub(crate) victim: usize,
    pub(crate) coordinator: usize,
    pub(crate) gateway: usize,
}

pub(super) struct Stage<'a> {
    pub(super) workloads: Vec<Box<dyn Hooks>>,
    pub(super) cluster: Cluster,
    pub(super) store: Option<Store>,
    pub(super) plan: &'a Plan,
    pub(super) outcome: &'a mut Outcome,
}

impl Plan {
    /// Runs it, and asserts that all held; nothing if this machine cannot make its networks or clocks.
    pub async fn survive(&self) -> Option<Outcome> {
        let mut outcome = Outcome::default();
        self.run(&mut outcome).await?;
        println!("{outcome:?}");
        assert!(outcome.found.is_empty(), "{}", outcome.found.join("\n"));
        Some(outcome)
    }

    /// The same without the assertion. It adds to the outcome.
    pub async fn run(&self, outcome: &mut Outcome) -> Option<()> {
        let mut cluster = Cluster::empty();
        let new_nodes = self.faults.iter().filter(|it| it.0 == Kind::Grow).count();
        if self.has(|it| it.is_cut() || matches!(it, Kind::CutLink | Kind::ReplaceHome)) {
            cluster.give_network(self.nodes + new_nodes)?;
        }
        if self.has(|it| it == Kind::JumpClock) {
            cluster.give_clocks(self.nodes)?;
        }
        let loses_writes = self.has(|it| matches!(it, Kind::CutPower | Kind::FailSync));
        if loses_writes || self.workloads.contains(&Load::Moves) {
            cluster.give_power();
        }
        let stage = Stage {
            workloads: Vec::new(),
            cluster,
            store: None,
            plan: self,
            outcome,
        };
        LocalSet::new().run_until(Box::pin(stage.run())).await;
        Some(())
    }
}

impl Stage<'_> {
    async fn run(mut self) {
        let mut found = Vec::from_iter(failure(Box::pin(self.play())).await);
        // If the clients have stalled, a checker may know why.
        found.extend(failure(Box::pin(self.heal())).await);
        for workload in &mut self.workloads {
            found.extend(failure(workload.stop()).await);
        }
        for workload in std::mem::take(&mut self.workloads) {
            found.extend(failure(workload.judge(&self.cluster, self.outcome)).await);
        }
        self.outcome.found.extend(found);
        let last = failure(Box::pin(self.finish())).await;
        self.outcome.found.extend(last);
        if !self.outcome.found.is_empty() {
            self.cluster.keep();
        }
    }

    async fn play(&mut self) {
        let plan = self.plan;
        if plan.workloads.contains(&Load::Tiering) {
            self.store = Some(Store::start(&self.cluster).await);
        }
        let nodes = (0..plan.nodes).map(|at| self.options(at, plan.build));
        self.cluster.found(nodes.collect()).await;
        for node in self.cluster.nodes() {
            node.options.build = Build::This;
        }
        for load in &plan.workloads {
            self.workloads.push(load.start(&self.cluster, plan).await);
        }
        let started = Instant::now();
        for (round, fault) in plan.faults.iter().enumerate() {
            sleep_until(started + plan.pace * round as u32).await;
            self.round(round, *fault).await;
            self.outcome.add("injected", 1);
        }
    }

    pub(super) fn options(&self, at: usize, build: Build) -> Options {
        let mut options = self.cluster.options(at);
        options.build = build;
        let mut flags = Vec::from_iter(self.plan.workloads.iter().flat_map(|it| it.flags()));
        flags.retain(|it| **it != NO_BALANCE || !self.plan.has(|it| it == Kind::Grow));
        flags.sort_unstable();
        flags.dedup_by_key(|it| it.split('=').next());
        options.arguments = flags.iter().map(ToString::to_string).collect();
        if self.plan.workloads.contains(&Load::Kafka) {
            options.ports = options.ports.with_kafka();
        }
        if let Some(store) = &self.store {
            options.environment.extend(store.environment());
        }
        options
    }

    async fn round(&mut self, round: usize, fault: Fault) {
        let is_roll = fault == Fault(Kind::Restart, Role::All);
        let steps = match fault.0 {
            Kind::JumpClock => 3,
            _ if is_roll => self.plan.nodes,
            _ => 1,
        };
        let mut victim = None;
        for step in 0..steps {
            let all = self.workloads.iter_mut();
            join_all(all.map(|it| it.prepare(&self.cluster, fault.0))).await;
            let mut hit = self.aim(fault, round, step).await;
            hit.victim = *victim.get_or_insert(hit.victim);
            if is_roll {
                (hit.role, hit.victim) = (Role::Node, step);
            }
            println!("round {round}: {fault:?} at node{}", hit.victim + 1);
            for workload in &mut self.workloads {
                workload.before(&self.cluster, hit).await;
            }
            Box::pin(self.inject(hit)).await;
            self.heal().await;
            liveness::check(&mut self.cluster, false).await;
            let all = self.workloads.iter_mut();
            join_all(all.map(|it| it.after(&self.cluster, hit))).await;
            // An operation may have added its partitions only now.
            liveness::check(&mut self.cluster, false).await;
        }
    }

    async fn aim(&self, Fault(kind, role): Fault, round: usize, step: usize) -> Hit {
        let (cluster, nodes) = (&self.cluster, self.plan.nodes);
        let (earlier, aimed) = self.workloads.split_at(self.plan.target(round));
        let topic = aimed[0].topic();
        let coordinated = aimed
            .iter()
            .chain(earlier)
            .find_map(|it| it.coordinated_in());
        let coordinated = coordinated.unwrap_or(topic);
        let leader = cluster.leader(topic, 0, None).await;
        let coordinator = cluster.leader(coordinated, 0, None).await;
        let gateway = (coordinator + 1 + round % (nodes - 1)) % nodes;
        let victim = match role {
            Role::Leader | Role::All | Role::Store => leader,
            Role::Follower => {
                let mut holders = cluster.holders(topic).await.into_iter();
                holders.find(|it| *it != leader).unwrap_or(leader)
            }
            Role::Coordinator => coordinator,
            Role::Gateway => gateway,
            Role::Node => round % nodes,
        };
        Hit {
            kind,
            role,
            round,
            step,
            topic: if role == Role::Coordinator {
                coordinated
            } else {
                topic
            },
            victim,
            coordinator,
            gateway,
        }
    }

    pub(super) fn mark(&mut self) {
        self.workloads.iter_mut().for_each(|it| it.mark());
    }

    pub(super) async fn get_on(&mut self, hit: Hit) {
        let all = self.workloads.iter_mut();
        join_all(all.map(|it| it.during(&self.cluster, hit))).await;
    }

    /// Ends all faults.
    pub(super) async fn heal(&mut self) {
        if let Some(store) = &mut self.store {
            store.heal().await;
        }
        self.cluster.heal().await;
    }

    /// Writes to everything, stops the nodes, and compares their disks with each other and with the store.
    async fn finish(&mut self) {
        // After a failure, the disks are evidence, and the cluster may never come to rest.
        let is_sound = self.outcome.found.is_empty();
        if is_sound {
            liveness::check(&mut self.cluster, true).await;
        }
        let store = self.store.as_ref().filter(|_| is_sound);
        if let Some(store) = store {
            // The comparison below names the objects that are to blame.
            let unsettled = failure(store.settle(&self.cluster)).await;
            self.outcome.found.extend(unsettled);
        }
        for node in self.cluster.nodes() {
            node.stop().await;
            assert!(!node.log().contains("panicked"), "a node has panicked");
        }
        let directories = self.cluster.directories();
        let (compared, mut divergences) = replicas::compare(&directories).await;
        if let Some(store) = store {
            divergences.extend(store.compare(&directories).await);
        }
        assert!(compared > 0, "no replica holds what another does");
        self.outcome.add("entries_compared", compared);
        self.outcome.found.extend(divergences);
    }
}

//! A cluster under load, and what has become of it.

use std::{ops::Range, time::Duration};

use super::{Kind, replicas, tier};
use crate::{
    cluster::{Build, Cluster, Node, Options, Ports, Settings, Verdict, Workload, operator},
    power::Power,
    seaweed::Seaweed,
    wait::eventually,
};

pub(super) const TOPIC: &str = "orders";
const PARTITIONS: i32 = 3;
const NODES: usize = 3;

/// Records between two faults, and while one lasts.
const BETWEEN: u64 = 300;
pub(super) const MEANWHILE: u64 = 100;

/// Pause of each client, so that what an hour of load leaves can be checked.
const PAUSE: Duration = Duration::from_millis(5);

/// A cluster under load.
pub struct Stage {
    pub(super) cluster: Cluster,
    pub(super) workload: Workload,
    pub(super) power: Option<Power>,
    pub(super) store: Option<Box<Seaweed>>,
    /// How many nodes the cluster has by its own account.
    pub(super) nodes: usize,
    /// How long each fault kept the slowest probe from getting on.
    pub(super) gaps: Vec<Duration>,
    /// How long a fault lasts at least.
    lasts: Duration,
    injected: u32,
    /// When faults were there, by the moments of the recording.
    windows: Vec<Range<u64>>,
}

impl Stage {
    /// Starts three nodes and clients; nothing if this machine cannot make the networks or clocks that `kind` needs.
    pub async fn start(kind: Kind, lasts: Duration) -> Option<Self> {
        let cluster = match kind {
            Kind::JumpClock => Cluster::start_with_clocks(NODES).await?,
            Kind::CutPower => return Self::start_with_power(kind, lasts, |ports| ports).await,
            _ if kind.is_cut() => Cluster::start_apart(NODES).await?,
            _ => Cluster::start(NODES).await,
        };
        Some(Self::on(cluster, lasts).await)
    }

    /// The same with clients of both ports, for any of [`Kind::WITH_KAFKA`]. franz-go has the timeouts that `kind` needs.
    pub async fn start_with_kafka(kind: Kind, lasts: Duration) -> Option<Self> {
        let stage = Self::start_with_power(kind, lasts, Ports::with_kafka).await?;
        // The consumer must have joined before the first fault.
        stage.workload.mark();
        stage.workload.gap().await;
        Some(stage)
    }

    /// The same with a topic that is tiered to SeaweedFS and keeps almost nothing, for any of [`Kind::WITH_TIER`].
    pub async fn start_with_tier(lasts: Duration) -> Self {
        let (store, power) = (Box::new(Seaweed::new().await), Power::on());
        let nodes = (1..=NODES).map(|number| {
            let mut options = Options::new(&format!("node{number}"), &Ports::cluster());
            options.environment = power.environment(&options.name);
            tier::configure(&mut options, &store);
            options
        });
        let mut cluster = Cluster::empty();
        cluster.found(nodes.collect()).await;
        let mut stage = Self::on(cluster, lasts).await;
        tier::turn_on(&stage.cluster).await;
        (stage.store, stage.power) = (Some(store), Some(power));
        stage
    }

    async fn start_with_power(
        kind: Kind,
        lasts: Duration,
        ports: fn(Ports) -> Ports,
    ) -> Option<Self> {
        let power = Power::on();
        let options = |options: Options| Options {
            environment: power.environment(&options.name),
            ports: ports(options.ports),
            ..options
        };
        let cluster = Cluster::start_apart_with(NODES, options).await?;
        let mut stage = Self::load(cluster, lasts, kind.is_silent()).await;
        stage.power = Some(power);
        Some(stage)
    }

    /// Starts clients on three nodes that run.
    pub async fn on(cluster: Cluster, lasts: Duration) -> Self {
        Self::load(cluster, lasts, false).await
    }

    async fn load(mut cluster: Cluster, lasts: Duration, kafka_short_timeouts: bool) -> Self {
        cluster.create_topic(TOPIC, PARTITIONS, 3).await;
        let kafka = cluster.nodes().iter().filter_map(Node::kafka_address);
        let settings = Settings {
            kafka: kafka.collect(),
            kafka_short_timeouts,
            probes: NODES,
            pause: PAUSE,
            ..Settings::new(TOPIC, PARTITIONS)
        };
        Self {
            workload: Workload::start(settings, cluster.addresses()),
            cluster,
            power: None,
            store: None,
            nodes: NODES,
            gaps: Vec::new(),
            lasts,
            injected: 0,
            windows: Vec::new(),
        }
    }

    /// Stops a node in order and starts it as another binary. Clients get on before, meanwhile, and with it as the leader.
    pub async fn restart_as(&mut self, at: usize, build: Build) {
        self.workload.progress(BETWEEN).await;
        let from = self.workload.moment();
        let ended = self.cluster[at].terminate().await;
        assert!(ended.success(), "it does not stop in order: {ended}");
        self.get_on().await;
        self.cluster[at].options.build = build;
        self.cluster[at].start();
        let node = self.cluster[at].ready(self.nodes).await.node;
        let id = node.expect("it says who it is").id;
        let lead = async || operator::transfer(&self.cluster, at, TOPIC, id).await.ok();
        eventually("the node leads", lead).await;
        self.windows.push(from..self.workload.moment());
    }

    /// Waits until clients get on, injects a fault, and waits until all nodes that run serve.
    pub async fn inject(&mut self, kind: Kind) {
        self.workload.progress(BETWEEN).await;
        let from = self.workload.moment();
        kind.inject(self).await;
        self.ready().await;
        self.windows.push(from..self.workload.moment());
        self.injected += 1;
    }

    /// The gaps so far.
    pub fn gaps(&self) -> &[Duration] {
        &self.gaps
    }

    /// How many records have been acknowledged so far.
    pub fn acknowledged(&self) -> u64 {
        self.workload.acknowledged()
    }

    /// Stops the load and then the nodes, and judges.
    pub async fn finish(mut self) -> Outcome {
        self.workload.progress(BETWEEN).await;
        let verdict = self.workload.finish().await;
        if let Some(store) = &self.store {
            Box::pin(tier::settle(&self.cluster, store)).await;
        }
        let calm = Operations::outside(&verdict, &self.windows);
        let all = Operations::outside(&verdict, &[]);
        let mut directories = Vec::new();
        for node in self.cluster.nodes() {
            // One that has left for good has stopped already, and is compared with the others all the same.
            if node.runs() {
                let ended = node.terminate().await;
                assert!(ended.success(), "it does not stop in order: {ended}");
            }
            directories.push(node.directory().to_owned());
        }
        let (compared, mut divergences) = replicas::compare(&directories).await;
        if let Some(store) = &self.store {
            divergences.extend(Box::pin(tier::compare(&directories, store)).await);
        }
        let outcome = Outcome {
            verdict,
            injected: self.injected,
            gaps: self.gaps,
            all,
            calm,
            compared,
            divergences,
        };
        if outcome.found().is_some() {
            self.cluster.keep();
        }
        outcome
    }

    /// Place of the node that leads partition 0.
    pub(super) async fn leader(&self) -> usize {
        self.cluster.leader(TOPIC, 0, None).await
    }

    pub(super) fn others(&mut self, at: usize) -> Vec<usize> {
        let all = 0..self.cluster.nodes().len();
        all.filter(|other| *other != at).collect()
    }

    pub(super) async fn note_gap(&mut self) {
        let gap = self.workload.gap().await;
        self.gaps.push(gap);
    }

    pub(super) async fn get_on(&self) {
        self.workload.progress(MEANWHILE).await;
    }

    /// Lets a fault last.
    pub(super) async fn hold(&self) {
        tokio::time::sleep(self.lasts).await;
    }

    /// Waits until all that run serve, and know of all that the cluster has.
    pub(super) async fn ready(&mut self) {
        let nodes = self.nodes;
        for node in self.cluster.nodes() {
            if node.runs() {
                node.ready(nodes).await;
            }
        }
    }
}

/// What has become of a stage.
pub struct Outcome {
    pub verdict: Verdict,
    pub injected: u32,
    pub gaps: Vec<Duration>,
    pub all: Operations,
    /// Those outside of faults.
    pub calm: Operations,
    /// Entries that more than one replica holds.
    pub compared: usize,
    /// Entries in which replicas differ, and objects in which the store differs from them.
    pub divergences: Vec<String>,
}

impl Outcome {
    /// What broke a promise, for people.
    pub fn found(&self) -> Option<String> {
        let Verdict {
            report, refusals, ..
        } = &self.verdict;
        let divergences = &self.divergences;
        let is_valid = report.violations.is_empty() && refusals.is_empty();
        (!is_valid || !divergences.is_empty())
            .then(|| format!("{report}\n{refusals:#?}\n{divergences:#?}"))
    }

    /// Asserts that nothing was lost, and that there was something to judge.
    pub fn assert_valid(&self) {
        self.verdict.assert_valid();
        assert!(self.divergences.is_empty(), "{:#?}", self.divergences);
        assert!(self.compared > 0, "no replica holds what another does");
    }
}

/// How many sends and polls ended how.
#[derive(Clone, Copy, Debug, Default)]
pub struct Operations {
    pub ok: u64,
    pub failed: u64,
    pub unknown: u64,
}

impl Operations {
    fn outside(verdict: &Verdict, windows: &[Range<u64>]) -> Self {
        use crate::checker::{Kind as What, Outcome as Ended};

        let mut counts = Self::default();
        for operation in verdict.report.history.operations() {
            let (from, to) = (operation.invoked, operation.completed.unwrap_or(u64::MAX));
            let is_call = matches!(operation.kind, What::Send { .. } | What::Poll { .. });
            if !is_call || windows.iter().any(|it| from < it.end && it.start < to) {
                continue;
            }
            match operation.outcome {
                Ended::Ok => counts.ok += 1,
                Ended::Fail => counts.failed += 1,
                Ended::Info => counts.unknown += 1,
            }
        }
        counts
    }

    pub fn add(&mut self, other: Self) {
        self.ok += other.ok;
        self.failed += other.failed;
        self.unknown += other.unknown;
    }
}

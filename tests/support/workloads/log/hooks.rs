//! The log under faults: plain, with Kafka's clients, or tiered. It measures how long each fault stops its probes.

use std::{ops::Range, time::Duration};

use super::{Settings, Workload};
use crate::{
    checker,
    cluster::{Build, Cluster},
    faults::{Hit, Kind, Outcome, Plan, Role},
    wait::eventually,
    workloads::{Hooks, Load, tiering},
};

const PARTITIONS: i32 = 3;
/// Records between two faults, and while one lasts.
const BETWEEN: u64 = 300;
const MEANWHILE: u64 = 100;

pub(crate) struct Log {
    topic: &'static str,
    workload: Workload,
    is_upgrade: bool,
    is_marked: bool,
    counts_gap: bool,
    gaps_us: Vec<u64>,
    /// When faults were there, by the moments of the recording.
    windows: Vec<Range<u64>>,
}

impl Log {
    pub(crate) async fn start(load: Load, cluster: &Cluster, plan: &Plan) -> Self {
        let topic = match load {
            Load::Kafka => "kafka",
            Load::Tiering => tiering::TOPIC,
            _ => "orders",
        };
        cluster.create_topic(topic, PARTITIONS, 3).await;
        let kafka = (0..plan.nodes).filter_map(|at| cluster[at].kafka_address());
        let settings = Settings {
            kafka: kafka.filter(|_| load == Load::Kafka).collect(),
            // A frozen node gives neither an error nor a closed connection.
            kafka_short_timeouts: plan.has(|it| it == Kind::Freeze),
            probes: plan.nodes,
            // So that the history of a long run can still be checked.
            pause: Duration::from_millis(5),
            ..Settings::new(topic, PARTITIONS)
        };
        let workload = Workload::start(settings, cluster.addresses());
        // Kafka's consumer must have joined before the first fault.
        workload.mark();
        workload.gap().await;
        if load == Load::Tiering {
            tiering::turn_on(cluster).await;
        }
        Self {
            topic,
            workload,
            is_upgrade: plan.build != Build::This,
            is_marked: false,
            counts_gap: true,
            gaps_us: Vec::new(),
            windows: Vec::new(),
        }
    }
}

#[tonic::async_trait(?Send)]
impl Hooks for Log {
    fn topic(&self) -> &'static str {
        self.topic
    }

    async fn prepare(&mut self, _: &Cluster, _: Kind) {
        self.workload.progress(BETWEEN - MEANWHILE).await;
    }

    async fn before(&mut self, cluster: &Cluster, hit: Hit) {
        // Of a roll, only the leader's stop counts. But franz-go probes every partition and its coordinator.
        self.counts_gap = hit.kind != Kind::Restart
            || self.workload.has_kafka()
            || cluster.leader(self.topic, 0, None).await == hit.victim;
        self.windows.push(self.workload.moment()..u64::MAX);
    }

    fn mark(&mut self) {
        self.workload.mark();
        self.is_marked = true;
    }

    async fn during(&mut self, _: &Cluster, hit: Hit) {
        if std::mem::take(&mut self.is_marked) {
            let gap_us = self.workload.gap().await.as_micros() as u64;
            self.gaps_us.extend(self.counts_gap.then_some(gap_us));
        }
        if hit.role != Role::Store {
            return self.workload.progress(MEANWHILE).await;
        }
        // Readers of cold records need the store.
        let goal = self.workload.acknowledged() + 10 * MEANWHILE;
        let look = async || (self.workload.acknowledged() >= goal).then_some(());
        eventually("producers get on without the store", look).await;
    }

    async fn after(&mut self, cluster: &Cluster, hit: Hit) {
        if self.is_upgrade {
            cluster.lead(self.topic, hit.victim).await;
        }
        self.workload.progress(MEANWHILE).await;
        self.windows.last_mut().expect("it has begun").end = self.workload.moment();
    }

    async fn stop(&mut self) {
        self.workload.progress(BETWEEN - MEANWHILE).await;
        self.workload.shared.stop.send_replace(true);
    }

    async fn judge(self: Box<Self>, _: &Cluster, outcome: &mut Outcome) {
        let verdict = self.workload.finish().await;
        for operation in verdict.report.history.operations() {
            let (checker::Kind::Send { .. } | checker::Kind::Poll { .. }) = operation.kind else {
                continue;
            };
            let (from, to) = (operation.invoked, operation.completed.unwrap_or(u64::MAX));
            let is_calm = !self.windows.iter().any(|it| from < it.end && it.start < to);
            let end = match operation.outcome {
                checker::Outcome::Ok => "ok",
                checker::Outcome::Fail => "failed",
                checker::Outcome::Info => "unknown",
            };
            outcome.add(&format!("operations.{end}"), 1);
            outcome.add(&format!("operations_outside_faults.{end}"), is_calm.into());
        }
        outcome.add("violations", verdict.report.violations.len());
        outcome.add("repeats_stored_once", verdict.repeats as usize);
        outcome.sample("gaps_us", &self.gaps_us);
        verdict.assert_valid();
    }
}

//! The work of operators. Each operation begins right before a fault, so that the fault interrupts it.

use std::{
    process::{Child, Stdio},
    time::{Duration, Instant},
};

use futures::future::join_all;
use kelda_proto::v1::{self, topic_service_client::TopicServiceClient};
use tokio::{task::JoinSet, time::sleep};

use super::{Hooks, Load, random};
use crate::{
    PATIENCE,
    cluster::{Cluster, operator},
    faults::{Hit, Kind, Outcome, Plan},
    wait::{eventually, eventually_after, soon},
};

/// Each round creates these topics anew, and the check of liveness writes to them.
pub(crate) const MOVING: &str = "moving";
pub(crate) const GROWING: &str = "growing";
const SAVED: &str = "saved";
const FIRST: &str = "first";
/// Most of the time that a slow disk takes for a write.
const WRITE_MS: usize = 250;

/// Moves a replica of the first partition of every topic, and some single replicas to the victim.
pub(super) struct Moves;

pub(super) struct Partitions {
    count: i32,
    /// How long so many partitions have taken to create.
    takes: Duration,
    calls: JoinSet<()>,
}

pub(super) struct Backups {
    running: Option<Child>,
    /// The retention of `jobs` may overtake a backup.
    allows_gaps: bool,
}

#[tonic::async_trait(?Send)]
impl Hooks for Moves {
    fn topic(&self) -> &'static str {
        MOVING
    }

    async fn prepare(&mut self, cluster: &Cluster, _: Kind) {
        operator::delete_topic(cluster, 0, MOVING).await;
        cluster.create_topic(MOVING, 4, 1).await;
        let node = &cluster.channels()[0];
        for it in 0..4 {
            let write = async || operator::write(node, MOVING, it, 4, FIRST).await.ok();
            eventually("the first record is written", write).await;
        }
    }

    async fn before(&mut self, cluster: &Cluster, hit: Hit) {
        let (ids, victim) = (cluster.ids().await, hit.victim);
        let last_step = format!("ReplaceAllVoters({{NodeId({})}})", ids[victim]);
        let last_steps = || cluster[victim].log().matches(&last_step).count();
        let before = last_steps();
        let places = eventually("partitions are listed", || operator::places(cluster, 0)).await;
        for it in places.iter().filter(|it| it.partition == 0) {
            let mut holders = cluster.holders(&it.topic).await;
            if holders.len() == 3 {
                let spare = (0..ids.len()).find(|at| !holders.contains(at));
                let leaving = usize::from(holders[0] == victim);
                holders[leaving] = spare.expect("there is a fourth node");
                cluster.move_partition(&it.topic, 0, &holders).await;
            }
        }
        // The others then have its entries before its own disk does.
        let name = &cluster[victim].options.name;
        cluster.power().slow_down(name, true);
        join_all((0..4).map(async |it| cluster.move_partition(MOVING, it, &[victim]).await)).await;
        let has_begun = async || (last_steps() > before).then_some(());
        // Not every move writes that line, and the balancer may take a partition elsewhere again.
        let have_ended = async || {
            // The victim's slow disk keeps its catalog behind.
            let places = operator::places(cluster, usize::from(victim == 0)).await?;
            let mut moving = places.iter().filter(|it| it.topic == MOVING);
            moving.all(|it| it.settled).then_some(())
        };
        tokio::select! {
            () = eventually_after(PATIENCE, "a move reaches its last step", has_begun) => {}
            () = eventually_after(PATIENCE, "the moves end", have_ended) => {}
        }
        sleep(Duration::from_millis((random() % WRITE_MS) as u64)).await;
        cluster.power().slow_down(name, false);
    }

    async fn after(&mut self, cluster: &Cluster, _: Hit) {
        eventually_after(PATIENCE, "all moves end", async || {
            let places = operator::places(cluster, 0).await?;
            places.iter().all(|it| it.settled).then_some(())
        })
        .await;
        let service = crate::consume_service(&cluster.channels()[0]);
        for partition in 0..4 {
            let request = v1::FetchRequest {
                topic: MOVING.to_owned(),
                partition,
                ..Default::default()
            };
            eventually("the first record has moved along", async || {
                let read = service.clone().fetch(request.clone()).await.ok()?;
                let first = read.get_ref().records.first()?.record.as_ref()?;
                (first.value() == FIRST.as_bytes()).then_some(())
            })
            .await;
        }
    }
}

impl Partitions {
    pub(super) fn new(plan: &Plan) -> Self {
        Self {
            count: if plan.is_long { 18 } else { 3 },
            takes: Duration::ZERO,
            calls: JoinSet::new(),
        }
    }
}

#[tonic::async_trait(?Send)]
impl Hooks for Partitions {
    fn topic(&self) -> &'static str {
        GROWING
    }

    async fn prepare(&mut self, cluster: &Cluster, _: Kind) {
        operator::delete_topic(cluster, 0, GROWING).await;
        let began = Instant::now();
        cluster.create_topic(GROWING, self.count, 3).await;
        self.takes = began.elapsed();
    }

    async fn before(&mut self, cluster: &Cluster, hit: Hit) {
        let request = v1::AddPartitionsRequest {
            name: GROWING.to_owned(),
            partition_count: 2 * self.count,
            topic_id: None,
        };
        let node = cluster.channels().remove(usize::from(hit.victim == 0));
        self.calls.spawn_local(async move {
            let mut service = TopicServiceClient::new(node);
            while service.add_partitions(request.clone()).await.is_err() {
                sleep(Duration::from_millis(200)).await;
            }
        });
        sleep(self.takes * (20 + random() as u32 % 60) / 100).await;
    }

    async fn after(&mut self, _: &Cluster, _: Hit) {
        soon("the partitions are added", self.calls.join_next()).await;
    }
}

impl Backups {
    pub(super) async fn start(cluster: &Cluster, plan: &Plan) -> Self {
        cluster.create_topic(SAVED, 1, 3).await;
        Self {
            running: None,
            allows_gaps: plan.workloads.contains(&Load::Jobs),
        }
    }

    fn spawn(&mut self, cluster: &Cluster, at: usize, verb: &str) {
        let mut options = cluster[at].options.clone();
        options.environment.clear();
        let mut command = options.command();
        command.args(["backup", verb]).stdout(Stdio::null());
        command.arg(cluster.directory().join("backups"));
        command.args((self.allows_gaps && verb == "create").then_some("--allow-gaps"));
        command.env("KELDA_SERVER", cluster[at].address().to_string());
        command.env("XDG_CONFIG_HOME", cluster.directory());
        self.running = Some(command.spawn().expect("the binary starts"));
    }

    async fn succeeds(&mut self) -> bool {
        let child = self.running.as_mut().expect("it was started");
        let look = || std::future::ready(child.try_wait().expect("it is ours"));
        let ended = eventually_after(PATIENCE, "`kelda backup` ends", look).await;
        ended.success()
    }
}

#[tonic::async_trait(?Send)]
impl Hooks for Backups {
    fn topic(&self) -> &'static str {
        SAVED
    }

    async fn before(&mut self, cluster: &Cluster, hit: Hit) {
        self.spawn(cluster, hit.victim, "create");
        sleep(Duration::from_millis(random() as u64 % 300)).await;
    }

    /// The fault may have ended the backup. The next one goes on from there.
    async fn after(&mut self, _: &Cluster, _: Hit) {
        self.succeeds().await;
    }

    async fn judge(mut self: Box<Self>, cluster: &Cluster, _: &mut Outcome) {
        for verb in ["create", "verify"] {
            self.spawn(cluster, 0, verb);
            assert!(self.succeeds().await, "`kelda backup {verb}` has failed");
        }
    }

    async fn stop(&mut self) {
        if let Some(mut child) = self.running.take() {
            // Both fail only if it has ended.
            let _ = child.kill();
            let _ = child.wait();
        }
    }
}

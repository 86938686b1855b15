//! Retention by size and by age overtakes records that wait in queues, while the queues are moved back and nodes fail.
//!
//! Each round writes [`ROLES`] into every partition, and ends when retention has deleted the waiting ones.

mod nodes;
mod once;
mod queue;
mod topic;

use std::{cell::Cell, ops::Range, rc::Rc, time::Duration};

use futures::future::join_all;
use kelda_proto::GROUPS_TOPIC;
use tokio::{task::JoinSet, time::sleep};

use super::{
    Hooks, abort,
    groups::{QUEUES, checker::check_fates},
};
use crate::{
    cluster::Cluster,
    faults::{Hit, Kind, Outcome, Plan},
    wait::{eventually, soon},
};
use nodes::Nodes;
use queue::Queue;

const BY_SIZE: &str = "by-size";
const BY_AGE: &str = "by-age";
const TOPICS: [&str; 2] = [BY_SIZE, BY_AGE];
/// The queues stay where they are in partition 0. They move back to before the waiting records in 1, and to after them in 2.
const PARTITIONS: i32 = 3;
/// How long scheduled and nacked records wait: longer than retention by age keeps others.
const DELAY_MS: i64 = 3000;
/// In the order of their offsets.
const ROLES: [Role; 5] = [
    Role::Nacked,
    Role::Scheduled,
    Role::Expiring,
    Role::Cancelled,
    Role::Plain,
];

/// What a record is there for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Role {
    Nacked,
    /// It has the key of the nacked one.
    Scheduled,
    /// It is scheduled, and expires as soon as it is due.
    Expiring,
    Cancelled,
    /// It is acked, so that a reset to it moves the queue back.
    Plain,
}

/// The number of a round.
#[derive(Clone, Copy)]
struct Round(u32);

impl Role {
    fn at(offset: i64) -> Self {
        ROLES[offset as usize % ROLES.len()]
    }
}

impl Round {
    fn offset(self, role: Role) -> i64 {
        i64::from(self.0) * ROLES.len() as i64 + role as i64
    }

    /// The offsets of the records that wait.
    fn waiting(self) -> Range<i64> {
        self.offset(Role::Nacked)..self.offset(Role::Plain)
    }
}

pub(super) struct Jobs {
    nodes: Nodes,
    queues: [Queue; 2],
    round: Round,
    is_overtaking: bool,
    has_wrong_clocks: bool,
    unique_jobs: Rc<Cell<usize>>,
    tasks: JoinSet<()>,
}

impl Jobs {
    pub(super) async fn start(cluster: &Cluster, plan: &Plan) -> Self {
        for topic in TOPICS {
            cluster.create_topic(topic, PARTITIONS, 3).await;
        }
        let (nodes, mut tasks) = (Nodes(cluster.channels(), Rc::default()), JoinSet::new());
        let mut queues = QUEUES.map(|mode| Queue::new(nodes.clone(), mode));
        // This creates them.
        join_all(queues.iter_mut().map(Queue::work)).await;
        let has_wrong_clocks = plan.has(|it| it == Kind::JumpClock);
        once::start(cluster, &nodes, has_wrong_clocks).await;
        let unique_jobs = Rc::default();
        tasks.spawn_local(once::add(nodes.clone(), Rc::clone(&unique_jobs)));
        Self {
            nodes,
            queues,
            round: Round(0),
            is_overtaking: false,
            has_wrong_clocks,
            unique_jobs,
            tasks,
        }
    }

    async fn overtake(&mut self) {
        if !std::mem::replace(&mut self.is_overtaking, true) {
            let queues = self.queues.iter_mut();
            join_all(queues.map(|it| it.move_back_and_cancel(self.round))).await;
            topic::lower_retention(&self.nodes).await;
        }
    }
}

#[tonic::async_trait(?Send)]
impl Hooks for Jobs {
    fn topic(&self) -> &'static str {
        BY_SIZE
    }

    fn coordinated_in(&self) -> Option<&'static str> {
        Some(GROUPS_TOPIC)
    }

    async fn prepare(&mut self, _: &Cluster, _: Kind) {
        if !self.is_overtaking {
            fill(&self.nodes, &mut self.queues, self.round).await;
        }
    }

    /// Two faults of three come at some moment of the deletion. The third comes before: a new coordinator reads nothing for a
    /// queue without workers, so retention meets unread records.
    async fn before(&mut self, _: &Cluster, hit: Hit) {
        if hit.round % 3 < 2 {
            self.overtake().await;
            sleep(Duration::from_millis((150 + 37 * hit.round as u64) % 400)).await;
        }
    }

    async fn during(&mut self, _: &Cluster, _: Hit) {
        self.overtake().await;
    }

    async fn after(&mut self, _: &Cluster, hit: Hit) {
        // Nothing ages as it should until the clock is right again.
        if hit.kind == Kind::JumpClock && hit.step < 2 {
            return;
        }
        let (nodes, end) = (&self.nodes, self.round.waiting().end);
        soon("retention by size deletes the waiting records", async {
            while !topic::has_deleted(nodes, BY_SIZE, end).await {
                sleep(nodes::PAUSE).await;
            }
        })
        .await;
        // The other queue has no worker, so its records can only become dead letters.
        let attended = &mut self.queues[hit.round % QUEUES.len()];
        let working = async {
            while !topic::has_deleted(nodes, BY_AGE, end).await {
                attended.work().await;
            }
        };
        soon("retention by age deletes them", Box::pin(working)).await;
        join_all(self.queues.iter_mut().map(|it| it.note_ends(self.round))).await;
        (self.round.0, self.is_overtaking) = (self.round.0 + 1, false);
    }

    async fn stop(&mut self) {
        abort(&mut self.tasks).await;
    }

    async fn judge(self: Box<Self>, _: &Cluster, outcome: &mut Outcome) {
        let end = self.round.waiting().start;
        let mut steps = self.queues.map(|it| it.steps).concat();
        // Another failure may have ended the last round early.
        steps.retain(|it| it.0.offset < end);
        outcome.add("records", end as usize * partitions().count());
        outcome.broken(&check_fates(&steps).violations);
        let (keys, ticks) = once::check(&self.nodes, self.has_wrong_clocks).await;
        assert!(keys > 0 && ticks > 0, "{keys} keys and {ticks} ticks");
        assert!(keys >= self.unique_jobs.get(), "unique jobs are lost");
        // After a tick of a clock that was ahead, the next one is far away.
        if !self.has_wrong_clocks {
            let has_ticked =
                async || (once::check(&self.nodes, false).await.1 > ticks).then_some(());
            eventually("the schedule goes on", has_ticked).await;
        }
    }
}

fn partitions() -> impl Iterator<Item = (&'static str, i32)> {
    TOPICS
        .into_iter()
        .flat_map(|topic| (0..PARTITIONS).map(move |partition| (topic, partition)))
}

async fn fill(nodes: &Nodes, queues: &mut [Queue], round: Round) {
    topic::lift_retention(nodes).await;
    let produced = join_all(partitions().map(|at| topic::produce(nodes, at, round))).await;
    for (at, steps) in partitions().zip(produced) {
        for (offset, step) in steps {
            for queue in &mut *queues {
                queue.note(at, offset, step);
            }
        }
    }
    join_all(queues.iter_mut().map(|it| it.put_off(round))).await;
}

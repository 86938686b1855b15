//! Retention by size and by age overtakes records that wait in queues, while the queues are moved back and nodes are killed.
//!
//! Each round writes [`ROLES`] into every partition, and ends when retention has deleted the waiting ones.

mod nodes;
mod queue;
mod topic;

use std::{ops::Range, time::Duration};

use futures::future::join_all;
use kelda_proto::GROUPS_TOPIC;
use tokio::time::{Instant, sleep, sleep_until};

use super::{NODES, Outcome, Plan, checker::check_fates, stage::QUEUES};
use crate::{cluster::Cluster, wait::soon};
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

pub(super) async fn run(plan: Plan) -> Outcome {
    let mut cluster = Cluster::start_with(&[["--retention-interval=200ms"]; NODES]).await;
    for topic in TOPICS {
        cluster.create_topic(topic, PARTITIONS, 3).await;
    }
    let nodes = Nodes::of(&cluster);
    let mut queues = QUEUES.map(|mode| Queue::new(&nodes, mode));
    // This creates them.
    join_all(queues.iter_mut().map(Queue::work)).await;
    let started = Instant::now();
    for round in (0..plan.rounds).map(Round) {
        sleep_until(started + plan.pace * round.0).await;
        Box::pin(fill(&nodes, &mut queues, round)).await;
        Box::pin(overtake(&mut cluster, &nodes, &mut queues, round)).await;
        join_all(queues.iter_mut().map(|it| it.note_ends(round))).await;
    }
    let outcome = Outcome {
        records: plan.rounds as usize * ROLES.len() * partitions().count(),
        report: check_fates(&queues.map(|it| it.steps).concat()),
        ..Outcome::default()
    };
    outcome.conclude(&mut cluster)
}

fn partitions() -> impl Iterator<Item = (&'static str, i32)> {
    TOPICS
        .into_iter()
        .flat_map(|topic| (0..PARTITIONS).map(move |partition| (topic, partition)))
}

async fn fill(nodes: &Nodes, queues: &mut [Queue<'_>], round: Round) {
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

/// In turns, the coordinator dies while retention deletes, or a leader of a log does, or the coordinator dies before.
async fn overtake(cluster: &mut Cluster, nodes: &Nodes, queues: &mut [Queue<'_>], round: Round) {
    let turn = round.0 as usize;
    let (led, is_early) = [
        (GROUPS_TOPIC, false),
        (BY_SIZE, false),
        (GROUPS_TOPIC, true),
    ][turn % 3];
    let victim = cluster.leader(led, 0, None).await;
    if is_early {
        // The next coordinator reads nothing for a queue without workers, so retention meets unread records.
        cluster[victim].kill();
    }
    join_all(queues.iter_mut().map(|it| it.move_back_and_cancel(round))).await;
    topic::lower_retention(nodes).await;
    if !is_early {
        // Each round strikes at another moment of the deletion.
        sleep(Duration::from_millis((150 + 37 * u64::from(round.0)) % 400)).await;
        cluster[victim].kill();
    }
    cluster[victim].start();
    let end = round.waiting().end;
    soon("retention by size deletes the waiting records", async {
        while !topic::has_deleted(nodes, BY_SIZE, end).await {
            sleep(nodes::PAUSE).await;
        }
    })
    .await;
    // The other queue has no worker, so its records can only become dead letters.
    let attended = &mut queues[turn % QUEUES.len()];
    let working = async {
        while !topic::has_deleted(nodes, BY_AGE, end).await {
            attended.work().await;
        }
    };
    soon("retention by age deletes them", Box::pin(working)).await;
    cluster.ready().await;
}

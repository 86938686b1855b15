//! Ten times the partitions, consumer groups, members or backlog on one node, with ten times the work: a unit should cost the same.

use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use futures::{StreamExt as _, TryStreamExt as _, future::try_join_all, stream};
use kelda_proto::v1::{self, GroupMode, subscribe_request::Message, subscribe_response::Event};
use tokio::{sync::watch, task::JoinSet, time::timeout};

use super::{
    block_on,
    groups::{
        member::Member,
        rig::{Rig, produce},
    },
};
use crate::{
    Plan,
    grpc::{self, Connection},
    process::{self, CpuTimer},
    report::{Figures, Goal, Measure},
};

const TOPIC: &str = "scaled";
const FACTOR: u32 = 10;
/// Leaves room for noise and for deeper trees. A scan of all units for each unit tends to [`FACTOR`].
const LINEAR: Goal = Goal::AtMost(1.3);
/// A backlog stays on the disk. The smaller one does not fill the caches, or the ratio would be a tenth.
const BOUNDED: Goal = Goal::AtMost(0.5);
const RUN_MAX: Duration = Duration::from_secs(180);
const RECORD_BYTES: usize = 100;
/// Records of the backlog in one produce.
const BATCH_RECORDS: usize = 1000;
const PRODUCES_IN_FLIGHT: usize = 100;
/// Members that share a connection, and join together.
const CONNECTION_MEMBERS: usize = 10;
/// Each with its smaller count.
const UNITS: [(&str, Unit, u32); 6] = [
    ("partitions", Unit::Partition, 1000),
    (
        "consumer groups in mode LOG",
        Unit::Group(GroupMode::Log),
        100,
    ),
    ("queues", Unit::Group(GroupMode::Queue), 100),
    ("members in mode LOG", Unit::LogMember, 100),
    ("members of a queue", Unit::QueueMember, 100),
    ("records of backlog", Unit::Backlog, 100_000),
];
/// Names and units of the results of [`cost`].
const COSTS: [(&str, &str); 3] = [
    ("CPU to set up", "us"),
    ("CPU to work", "us"),
    ("memory", "KB"),
];

/// The thing that is multiplied.
#[derive(Clone, Copy)]
enum Unit {
    Partition,
    Group(GroupMode),
    LogMember,
    QueueMember,
    Backlog,
}

#[derive(Clone, Copy)]
struct Workload {
    partitions: u32,
    /// Records that are stored before the members join.
    backlog: u32,
    groups: u32,
    mode: GroupMode,
    /// Of each consumer group.
    members: u32,
    credit: i64,
    /// A round ends when all consumer groups have processed its records.
    rounds: u32,
    round_records: u32,
}

/// Members at work. Their tasks end only with an error.
#[derive(Default)]
struct Members {
    tasks: JoinSet<Result<()>>,
    progress: watch::Sender<Progress>,
}

#[derive(Default)]
struct Progress {
    /// Members that have got their first partition.
    owners: u32,
    processed: i64,
}

pub(super) fn measure(plan: &Plan) -> Result<Vec<Measure>> {
    let mut figures = Figures::default();
    for _ in 0..plan.repeat {
        for (name, unit, count) in UNITS {
            let mut run = |count: u32| {
                let costs = block_on(async { timeout(RUN_MAX, cost(plan, unit, count)).await? });
                let costs = costs.with_context(|| format!("{count} {name}"))?;
                for ((what, unit), cost) in COSTS.into_iter().zip(costs) {
                    figures.note(&format!("each of {count} {name}: {what}"), unit, cost);
                }
                anyhow::Ok(costs)
            };
            let (few, many) = (run(count)?, run(count * FACTOR)?);
            for (at, (what, _)) in COSTS.into_iter().enumerate() {
                let name = format!("{FACTOR} times the {name}: {what}");
                let goal = match (unit, what) {
                    (Unit::Backlog, "memory") => BOUNDED,
                    _ => LINEAR,
                };
                figures.judge(&name, "x", many[at] / few[at], goal);
            }
        }
    }
    Ok(figures.into())
}

/// The [`COSTS`] of one unit of `count`, on a new node.
async fn cost(plan: &Plan, unit: Unit, count: u32) -> Result<[f64; 3]> {
    let workload = unit.workload(count);
    let rig = Rig::start(plan, 1).await?;
    let (pid, connection) = (rig.pid(0), rig.connect(0).await?);
    let empty = process::memory(pid)?.resident;

    let timer = CpuTimer::start(pid)?;
    rig.create(TOPIC, workload.partitions, 1).await?;
    for _ in (0..workload.backlog).step_by(BATCH_RECORDS) {
        let records = vec![grpc::record(None, RECORD_BYTES); BATCH_RECORDS];
        produce(&connection, TOPIC, records).await?;
    }
    let mut members = Members::join(&rig, workload).await?;
    let setup = timer.elapsed()?;

    let timer = CpuTimer::start(pid)?;
    for round in 1..=workload.rounds {
        produce_round(&connection, workload).await?;
        let stored = workload.backlog + round * workload.round_records;
        let expected = i64::from(stored * workload.groups);
        members.wait_for(|it| it.processed >= expected).await?;
        let processed = members.progress.borrow().processed;
        ensure!(
            processed == expected,
            "{processed} records were processed, not {expected}"
        );
    }
    let work = timer.elapsed()?;

    let grown = process::memory(pid)?.resident.saturating_sub(empty);
    ensure!(
        grown > 0,
        "the node's memory has not grown, so it has no ratio"
    );
    let costs = [
        setup.as_secs_f64() * 1e6,
        work.as_secs_f64() * 1e6,
        grown as f64 / 1e3,
    ];
    Ok(costs.map(|cost| cost / f64::from(count)))
}

/// One record a call, to the partitions in turn.
async fn produce_round(connection: &Connection, workload: Workload) -> Result<()> {
    let produce = async |number: u32| {
        let request = v1::ProduceRequest {
            partition: Some((number % workload.partitions).cast_signed()),
            ..grpc::append(TOPIC, vec![grpc::record(None, RECORD_BYTES)])
        };
        connection.unary::<()>(grpc::PRODUCE, &request).await
    };
    let calls = stream::iter(0..workload.round_records).map(&produce);
    calls
        .buffer_unordered(PRODUCES_IN_FLIGHT)
        .try_collect()
        .await
}

impl Unit {
    /// The work is proportional to `count`.
    fn workload(self, count: u32) -> Workload {
        let base = Workload {
            partitions: 1,
            backlog: 0,
            groups: 1,
            mode: GroupMode::Queue,
            members: 1,
            credit: 1,
            rounds: 10,
            round_records: count,
        };
        match self {
            Self::Partition => Workload {
                partitions: count,
                groups: 0,
                rounds: 3,
                ..base
            },
            Self::Group(mode) => Workload {
                groups: count,
                mode,
                round_records: 1,
                ..base
            },
            Self::LogMember => Workload {
                partitions: count,
                mode: GroupMode::Log,
                members: count,
                ..base
            },
            Self::QueueMember => Workload {
                partitions: 4,
                members: count,
                ..base
            },
            Self::Backlog => Workload {
                backlog: count,
                members: 8,
                credit: 256,
                rounds: 1,
                round_records: 0,
                ..base
            },
        }
    }
}

impl Members {
    /// Returns when all can get records.
    async fn join(rig: &Rig, workload: Workload) -> Result<Self> {
        let mut members = Self::default();
        let count = workload.groups * workload.members;
        for first in (0..count).step_by(CONNECTION_MEMBERS) {
            let connection = rig.connect(0).await?;
            let join = async |number: u32| {
                let group = format!("group-{}", number % workload.groups);
                Member::join(&connection, &group, TOPIC, workload.mode).await
            };
            for member in try_join_all((first..count).take(CONNECTION_MEMBERS).map(&join)).await? {
                members
                    .tasks
                    .spawn(work(member, workload, members.progress.clone()));
            }
        }
        if workload.mode == GroupMode::Log {
            members.wait_for(|it| it.owners == count).await?;
        }
        Ok(members)
    }

    async fn wait_for(&mut self, condition: impl Fn(&Progress) -> bool) -> Result<()> {
        let mut progress = self.progress.subscribe();
        // Both only watch.
        tokio::select! {
            reached = progress.wait_for(condition) => Ok(reached.map(drop)?),
            Some(ended) = self.tasks.join_next() => ended?,
        }
    }
}

async fn work(
    mut member: Member,
    workload: Workload,
    progress: watch::Sender<Progress>,
) -> Result<()> {
    let is_log = workload.mode == GroupMode::Log;
    let mut is_owner = false;
    member.credit(workload.credit);
    loop {
        match member.next().await? {
            Event::Records(records) if is_log => {
                member.commit(&records);
                progress
                    .send_modify(|it| it.processed += records.next_offset - records.first_offset);
            }
            Event::Records(records) => member.ack(&records),
            Event::Confirm(confirm) if !is_log => {
                let accepted = confirm.outcome.unwrap_or_default().accepted_count;
                progress.send_modify(|it| it.processed += accepted);
            }
            Event::Assign(assign) if !is_owner && !assign.partitions.is_empty() => {
                is_owner = true;
                progress.send_modify(|it| it.owners += 1);
            }
            Event::Revoke(v1::SubscribeRevoke { partitions, .. }) => {
                member.send(Message::RevokeDone(v1::SubscribeRevokeDone { partitions }));
            }
            _ => {}
        }
    }
}

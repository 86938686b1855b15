//! A thousand consumer groups with one member each and no records, beside the same nodes before they joined.

use std::time::{Duration, Instant};

use anyhow::Result;
use futures::future::try_join_all;
use kelda_proto::v1::GroupMode;
use tokio::{task::JoinSet, time::sleep};

use super::{
    Figures,
    member::Member,
    rig::{Rig, SIZES},
};
use crate::{Plan, report::Goal};

const TOPIC: &str = "empty";
const GROUPS: usize = 1000;
/// Members that share a connection: many systems allow a process only 1,024 open files.
const CONNECTION_MEMBERS: usize = 10;
const MODES: [GroupMode; 2] = [GroupMode::Log, GroupMode::Queue];
/// Until the last writes are done and partitions are quiet.
const SETTLE: Duration = Duration::from_secs(6);
/// A watch takes this much for each second of a run, so that it has the same number of heartbeats from every member.
const HEARTBEAT_SECONDS: u32 = 4;

/// The cost of each node during a watch.
struct Cost {
    cpu_percent: Vec<f64>,
    megabytes: Vec<f64>,
    /// Of all nodes together.
    storage_commits: f64,
}

/// Half of the consumer groups are queues. Both rigs are watched at the same time; the node that costs most counts.
pub(super) async fn measure(plan: &Plan, figures: &mut Figures) -> Result<()> {
    let mut rigs = Vec::new();
    for size in SIZES {
        let rig = Rig::start(plan, size).await?;
        rig.create(TOPIC, 1, size).await?;
        rigs.push(rig);
    }
    let time = plan.run * HEARTBEAT_SECONDS;
    let watch_all = || try_join_all(rigs.iter().map(|rig| watch(rig, time)));
    sleep(SETTLE).await;
    let baselines = watch_all().await?;
    let mut members = JoinSet::new();
    for rig in &rigs {
        join_all(rig, &mut members).await?;
    }
    sleep(SETTLE).await;
    for _ in 0..plan.repeat {
        let costs = watch_all().await?;
        if let Some(ended) = members.try_join_next() {
            ended??;
        }
        for ((rig, before), cost) in rigs.iter().zip(&baselines).zip(costs) {
            let name = format!("{}, idle without members", rig.name());
            figures.note(
                &name,
                "% of a core",
                most(before.cpu_percent.iter().copied()),
            );
            figures.note(&name, "MB", most(before.megabytes.iter().copied()));
            figures.note(&name, "storage commits", before.storage_commits);
            let name = format!(
                "{}, {GROUPS} idle consumer groups over {time:?}",
                rig.name()
            );
            let cpu = rise(&before.cpu_percent, &cost.cpu_percent);
            figures.judge(&name, "% of a core more", cpu, Goal::AtMost(1.0));
            let memory = rise(&before.megabytes, &cost.megabytes);
            figures.judge(&name, "MB more", memory, Goal::AtMost(64.0));
            figures.judge(
                &name,
                "storage commits",
                cost.storage_commits,
                Goal::AtMost(0.0),
            );
        }
    }
    Ok(())
}

/// Spreads the members over the nodes. Their tasks end only with an error.
async fn join_all(rig: &Rig, members: &mut JoinSet<Result<()>>) -> Result<()> {
    for share in 0..GROUPS / CONNECTION_MEMBERS {
        let connection = rig.connect(share).await?;
        let join = async |number: usize| {
            let group = format!("idle-{share}-{number}");
            Member::join(&connection, &group, TOPIC, MODES[number % MODES.len()]).await
        };
        for mut member in try_join_all((0..CONNECTION_MEMBERS).map(&join)).await? {
            member.credit(100);
            members.spawn(async move {
                loop {
                    member.next().await?;
                }
            });
        }
    }
    Ok(())
}

async fn watch(rig: &Rig, time: Duration) -> Result<Cost> {
    // The scrapes are outside of the time whose CPU counts.
    let commits = rig.storage_commits()?;
    let (before, started) = (rig.usage()?, Instant::now());
    sleep(time).await;
    let (after, time) = (rig.usage()?, started.elapsed());
    let used = after
        .iter()
        .zip(before)
        .map(|((after, _), (before, _))| *after - before);
    Ok(Cost {
        cpu_percent: used.map(|cpu| cpu.div_duration_f64(time) * 100.0).collect(),
        megabytes: after.iter().map(|(_, bytes)| *bytes as f64 / 1e6).collect(),
        storage_commits: rig.storage_commits()? - commits,
    })
}

fn rise(before: &[f64], after: &[f64]) -> f64 {
    most(
        after
            .iter()
            .zip(before)
            .map(|(after, before)| after - before),
    )
}

fn most(values: impl Iterator<Item = f64>) -> f64 {
    values.fold(f64::NEG_INFINITY, f64::max)
}

//! The memory of a node at rest. Fresh partitions hide what use leaves behind, so each figure is taken after use too.

use std::{thread, time::Duration};

use anyhow::{Result, ensure};
use futures::future::try_join_all;

use super::{KIB, UNARY_OPTIONS, batch_options, block_on, cluster_idle::PARTITIONS};
use crate::{
    Plan,
    broker::Broker,
    grpc::{self, Connection, PRODUCE},
    page,
    process::CpuTimer,
    report::{Figures, Goal, Measure},
};

const TOPIC: &str = "used";
/// After the last call, until the memory is read.
const REST: Duration = Duration::from_secs(30);
/// Records of 512 KiB that the scrub verifies, which takes a minute at its default rate.
const SCRUBBED_RECORDS: u32 = 128;
/// From a start until the scrub, which begins after a minute, has verified them.
const SCRUB: Duration = Duration::from_secs(130);
/// Partitions that share a connection, which carries a limited number of calls.
const CONNECTION_PARTITIONS: usize = 50;

pub(super) fn measure(plan: &Plan) -> Result<Vec<Measure>> {
    let workspace = &plan.workspace;
    // Linux maps more pages of a binary that was just written than of one that it reads.
    workspace.evict_binary()?;
    let directories = [workspace.directory()?, workspace.directory()?];
    let [small, wide] = [0, 1].map(|at| Broker::start(workspace, directories[at].path()));
    let (small, wide, mut figures) = (small?, wide?, Figures::default());
    wide.client(workspace).create_placed(TOPIC, PARTITIONS, 1)?;
    let many = format!("{PARTITIONS} partitions");

    thread::sleep(REST);
    note(&mut figures, &small, "empty", 24.0)?;
    note(&mut figures, &wide, &format!("{many}, fresh"), 70.0)?;
    after_scrub(plan, &mut figures)?;
    let timers = [CpuTimer::start(small.pid())?, CpuTimer::start(wide.pid())?];
    thread::sleep(plan.idle);
    let ratio = timers[1].elapsed()?.div_duration_f64(timers[0].elapsed()?);
    let name = format!("idle CPU with {many} beside none");
    figures.judge(&name, "x", ratio, Goal::AtMost(1.5));

    let (client, batches) = (small.client(workspace), batch_options(64 * KIB));
    client.create_topic(TOPIC)?;
    client.load(TOPIC, plan.run, &UNARY_OPTIONS)?;
    let batches: Vec<&str> = batches.iter().map(String::as_str).collect();
    client.load(TOPIC, plan.run, &batches)?;
    client.read_to_end(TOPIC)?;
    thread::sleep(REST);
    note(&mut figures, &small, "one partition, after a load", 32.0)?;

    block_on(fill(&wide, plan.entries))?;
    thread::sleep(REST);
    let name = format!("{many}, after {} entries each", plan.entries);
    note(&mut figures, &wide, &name, 110.0)?;
    Ok(figures.into())
}

/// A node that starts empty waits a day for its first pass, so this one is restarted with records.
fn after_scrub(plan: &Plan, figures: &mut Figures) -> Result<()> {
    let directory = plan.workspace.directory()?;
    let broker = Broker::start(&plan.workspace, directory.path())?;
    broker.client(&plan.workspace).create_topic(TOPIC)?;
    block_on(async {
        let connection = Connection::open(broker.address()).await?;
        let request = grpc::append(TOPIC, vec![grpc::record(None, 512 * KIB)]);
        for _ in 0..SCRUBBED_RECORDS {
            connection.unary::<()>(PRODUCE, &request).await?;
        }
        anyhow::Ok(())
    })?;
    broker.kill()?;
    let broker = Broker::start(&plan.workspace, directory.path())?;
    thread::sleep(SCRUB + REST);
    note(figures, &broker, "one partition, after a scrub", 28.0)?;
    // Only now, since a scrape maps megabytes of the program.
    let page = page::metrics(broker.address())?;
    let passes = page::sum(&page, "kelda_scrub_passes_total");
    ensure!(passes >= Some(1.0), "the scrub has made no pass");
    Ok(())
}

fn note(figures: &mut Figures, broker: &Broker, name: &str, goal_mb: f64) -> Result<()> {
    let memory = broker.memory()?;
    let [resident, anonymous] = [memory.resident, memory.anonymous].map(|it| it as f64 / 1e6);
    let goal = Goal::AtMost(goal_mb);
    figures.judge(&format!("{name}: resident"), "MB", resident, goal);
    figures.note(&format!("{name}: anonymous"), "MB", anonymous);
    figures.note(&format!("{name}: file-backed"), "MB", resident - anonymous);
    Ok(())
}

/// Each partition has one call in flight, so that each record is an entry.
async fn fill(broker: &Broker, entries: u32) -> Result<()> {
    let partitions = Vec::from_iter(0..PARTITIONS.cast_signed());
    let fill_some = async |partitions: &[i32]| {
        let connection = Connection::open(broker.address()).await?;
        let fill_one = async |partition: &i32| {
            let mut request = grpc::append(TOPIC, vec![grpc::record(None, 50)]);
            request.partition = Some(*partition);
            for _ in 0..entries {
                connection.unary::<()>(PRODUCE, &request).await?;
            }
            anyhow::Ok(())
        };
        try_join_all(partitions.iter().map(&fill_one)).await
    };
    let filling = partitions.chunks(CONNECTION_PARTITIONS).map(&fill_some);
    try_join_all(filling).await.map(drop)
}

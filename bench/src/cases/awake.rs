//! Three nodes with 10,000 partitions of three replicas, of which 1,000 get a record every second.

use std::{
    collections::HashMap,
    net::SocketAddr,
    time::{Duration, Instant},
};

use anyhow::Result;
use futures::future::try_join_all;
use kelda_proto::v1::ProduceRequest;
use tokio::time::sleep_until;

use super::{
    block_on,
    cluster_idle::{each, messages},
};
use crate::{
    Plan,
    cluster::{Cluster, Node},
    grpc::{self, Connection},
    report::{Figures, Goal, Measure},
};

const TOPIC: &str = "awake";
pub(super) const RECORD_BYTES: usize = 100;
const AWAKE: u32 = 1_000;
const ASLEEP: u32 = 9_000;
/// How long the nodes may take to fall quiet.
const PATIENCE: Duration = Duration::from_secs(300);
const SECOND: Duration = Duration::from_secs(1);

/// The node that costs most counts. A lane that was full would show as a late ack.
pub(super) fn measure(plan: &Plan) -> Result<Vec<Measure>> {
    let directory = plan.workspace.directory()?;
    let cluster = Cluster::start(&plan.workspace, directory.path(), &[])?;
    let client = cluster.client(&plan.workspace);
    client.create_placed("asleep", ASLEEP, 3)?;
    client.create_placed(TOPIC, AWAKE, 3)?;
    cluster.wait_until_quiet(AWAKE + ASLEEP, PATIENCE)?;
    let leaders = client.leaders(TOPIC)?;
    let write = |spread| block_on(write(&cluster, TOPIC, &leaders, plan.run, spread));
    // The partitions wake up.
    write(SECOND)?;
    let mut figures = Figures::default();
    let name = |what: &str| format!("{AWAKE} of {} partitions awake, {what}", AWAKE + ASLEEP);
    for _ in 0..plan.repeat {
        for (how, spread) in [("one by one", SECOND), ("together", Duration::ZERO)] {
            let name = name(&format!("written {how}"));
            run(&cluster, &name, || write(spread), &mut figures)?;
        }
    }
    let memory = each(&cluster, |node| Ok(node.memory()?.resident as f64 / 1e6))?;
    let memory = memory.into_iter().fold(0.0, f64::max);
    figures.note(&name("memory of a node"), "MB", memory);
    Ok(figures.into())
}

fn run(
    cluster: &Cluster,
    name: &str,
    write: impl Fn() -> Result<Duration>,
    figures: &mut Figures,
) -> Result<()> {
    let cpu = |node: &Node| Ok(node.cpu()?.as_secs_f64());
    let (sent, used) = (each(cluster, messages)?, each(cluster, cpu)?);
    let started = Instant::now();
    let slowest = write()?.as_secs_f64() * 1e3;
    let seconds = started.elapsed().as_secs_f64();
    let most = |after: Vec<f64>, before: Vec<f64>| {
        let more = after
            .iter()
            .zip(before)
            .map(|(after, before)| after - before);
        more.fold(0.0, f64::max) / seconds
    };
    let used = most(each(cluster, cpu)?, used) * 100.0;
    let sent = most(each(cluster, messages)?, sent);
    let name = |what: &str| format!("{name}, {what}");
    figures.judge(
        &name("CPU of a node"),
        "% of a core",
        used,
        Goal::AtMost(15.0),
    );
    figures.judge(
        &name("messages of a node"),
        "1/s",
        sent,
        Goal::AtMost(200.0),
    );
    figures.note(&name("slowest ack"), "ms", slowest);
    Ok(())
}

/// Writes to each partition at its leader, within the first `spread` of each second. Gives the time of the slowest ack.
pub(super) async fn write(
    cluster: &Cluster,
    topic: &str,
    leaders: &[SocketAddr],
    time: Duration,
    spread: Duration,
) -> Result<Duration> {
    let addresses = cluster.nodes().iter().map(Node::address);
    let connect = async |address| anyhow::Ok((address, Connection::open(address).await?));
    let connections: HashMap<_, _> = try_join_all(addresses.map(&connect))
        .await?
        .into_iter()
        .collect();
    let started = Instant::now();
    let partitions = u32::try_from(leaders.len())?;
    let writers = (0..partitions).zip(leaders).map(|(partition, leader)| {
        let connection = connections[leader].clone();
        let request = ProduceRequest {
            partition: Some(partition.cast_signed()),
            ..grpc::append(topic, vec![grpc::record(None, RECORD_BYTES)])
        };
        tokio::spawn(async move {
            let (mut due, mut slowest) =
                (started + spread * partition / partitions, Duration::ZERO);
            while due < started + time {
                sleep_until(due.into()).await;
                connection.unary::<()>(grpc::PRODUCE, &request).await?;
                slowest = slowest.max(due.elapsed());
                due += SECOND;
            }
            anyhow::Ok(slowest)
        })
    });
    let slowest = try_join_all(writers).await?.into_iter();
    sleep_until((started + time).into()).await;
    let slowest: Vec<_> = slowest.collect::<Result<_>>()?;
    Ok(slowest.into_iter().max().unwrap_or_default())
}

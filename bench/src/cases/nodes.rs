//! 25 nodes beside 5, with the same number of partitions for each: what a node costs as its cluster grows.

use std::{
    collections::{BTreeSet, HashMap},
    net::SocketAddr,
    thread,
    time::{Duration, Instant},
};

use anyhow::{Context as _, Result, ensure};
use futures::future::try_join_all;
use kelda_proto::v1::ProduceRequest;
use tokio::time::sleep_until;

use super::{
    block_on,
    cluster_idle::{PATIENCE, each, messages},
    failover::{self, TOPIC},
};
use crate::{
    Plan,
    cluster::{Cluster, Node},
    grpc::{self, Connection},
    process::{self, CpuTimer},
    report::{Figures, Goal, Measure},
};

const SIZES: [u32; 2] = [5, 25];
/// Partitions of three replicas that each node leads.
const NODE_PARTITIONS: u32 = 20;
const RECORD_BYTES: usize = 100;
const SECOND: Duration = Duration::from_secs(1);

/// Each cluster is formed once, since that and its first balancing take most of the time.
pub(super) fn measure(plan: &Plan) -> Result<Vec<Measure>> {
    let mut figures = Figures::default();
    for size in SIZES {
        // The rows of the table differ in their units, so these are part of the names.
        let name = |what: &str| format!("{what}: {size} nodes");
        let partitions = size * NODE_PARTITIONS;
        let directory = plan.workspace.directory()?;
        let mut cluster = Cluster::start_many(&plan.workspace, directory.path(), size as usize)?;
        figures.note(
            &name("start until all are ready, s"),
            "",
            cluster.age().as_secs_f64(),
        );
        let client = cluster.client(&plan.workspace);
        client.create_placed(TOPIC, partitions, 3)?;
        cluster.wait_until_balanced(partitions, PATIENCE)?;
        for _ in 0..plan.repeat {
            for (what, value) in idle(&cluster, plan.run)? {
                figures.note(&name(what), "", value);
            }
        }

        let (leaders, before) = (client.leaders(TOPIC)?, cluster.cpu()?);
        block_on(write(&cluster, &leaders, plan.run))?;
        let cpu = (cluster.cpu()? - before).div_duration_f64(plan.run * size);
        figures.note(
            &name("CPU of a node with the records, % of a core"),
            "",
            cpu * 100.0,
        );
        let silences = |node: &Node| {
            node.metric("kelda_peer_silences_total")?
                .context("a node does not count silences")
        };
        figures.note(
            &name("false suspicions of a node"),
            "",
            mean(&cluster, silences)?,
        );

        let seconds = failover::under_load(plan, &mut cluster, partitions)?;
        figures.judge(&name("failover, s"), "", seconds, Goal::AtMost(2.0));
        verify(plan, &cluster, partitions)?;
    }
    Ok(figures.into())
}

/// Name and value of each cost of the mean node.
fn idle(cluster: &Cluster, time: Duration) -> Result<[(&'static str, f64); 4]> {
    let (started, before) = (Instant::now(), mean(cluster, messages)?);
    // The scrapes are outside of the time whose CPU counts.
    let timers = each(cluster, |node| CpuTimer::start(node.pid()))?;
    thread::sleep(time);
    let cpu = CpuTimer::mean_percent(&timers)?;
    let seconds = started.elapsed().as_secs_f64();
    let sent = (mean(cluster, messages)? - before) / seconds;
    let memory = mean(cluster, |node| Ok(node.memory()?.resident as f64 / 1e6))?;
    let sockets = mean(cluster, |node| Ok(process::sockets(node.pid())? as f64))?;
    Ok([
        ("CPU of an idle node, % of a core", cpu),
        ("its memory, MB", memory),
        ("its sockets", sockets),
        ("its messages a second", sent),
    ])
}

fn mean(cluster: &Cluster, of: impl Fn(&Node) -> Result<f64>) -> Result<f64> {
    let values = each(cluster, of)?;
    Ok(values.iter().sum::<f64>() / values.len() as f64)
}

/// Writes one record a second to each partition at its leader. The partitions take turns within the second.
async fn write(cluster: &Cluster, leaders: &[SocketAddr], time: Duration) -> Result<()> {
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
            ..grpc::append(TOPIC, vec![grpc::record(None, RECORD_BYTES)])
        };
        tokio::spawn(async move {
            let mut due = started + SECOND * partition / partitions;
            while due < started + time {
                sleep_until(due.into()).await;
                connection.unary::<()>(grpc::PRODUCE, &request).await?;
                due += SECOND;
            }
            anyhow::Ok(())
        })
    });
    let results = try_join_all(writers).await?;
    sleep_until((started + time).into()).await;
    results.into_iter().collect()
}

/// Each partition has a record for each second of the run, then the two of the failover, and no other.
fn verify(plan: &Plan, cluster: &Cluster, partitions: u32) -> Result<()> {
    let seconds = plan.run.as_secs();
    let mut missing = BTreeSet::new();
    for offset in 0..seconds + 2 {
        let value = "x".repeat(if offset < seconds { RECORD_BYTES } else { 1 });
        missing.extend((0..partitions).map(|partition| format!("{partition} {offset} {value}")));
    }
    let records = cluster
        .client(&plan.workspace)
        .consume(TOPIC, r"%p %o %v\n")?;
    for record in records.lines() {
        ensure!(missing.remove(record), "an unexpected record: {record}");
    }
    ensure!(missing.is_empty(), "{} records are missing", missing.len());
    Ok(())
}

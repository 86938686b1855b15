//! The figures that tuning must not make worse, beside the broker of --earlier. The client is always that of --kelda.

use std::thread;

use anyhow::{Context as _, Result};

use super::{
    KIB, UNARY_OPTIONS, UNCHANGED, batch_options,
    cluster_idle::{PARTITIONS, PATIENCE, each},
    failover::{self, TOPIC},
};
use crate::{
    Plan,
    broker::Broker,
    client::{Client, Load},
    cluster::Cluster,
    process::CpuTimer,
    report::{Figures, Measure},
    workspace::Workspace,
};

/// One value for each binary, in the order in which they run.
type Pair<T> = [T; 2];

/// Which way a figure improves.
#[derive(Clone, Copy)]
enum Better {
    Higher,
    Lower,
}

/// One run of each figure with each binary.
struct Round<'a> {
    is_earlier_first: bool,
    figures: &'a mut Figures,
}

pub(super) fn measure(plan: &Plan) -> Result<Vec<Measure>> {
    rounds(plan, |binaries, round| {
        let rates = both(|at| one_replica(plan, binaries[at]))?;
        round.compare("batches of 64 KiB", "MB/s", Better::Higher, rates);
        let rates = both(|at| three_replicas(plan, binaries[at]))?;
        round.compare("the same to three replicas", "MB/s", Better::Higher, rates);
        idle_and_failover(plan, binaries, round)
    })
}

/// No round waits for a cluster, so many rounds fit into a few minutes, and their median shows a small difference.
pub(super) fn measure_rates(plan: &Plan) -> Result<Vec<Measure>> {
    rounds(plan, |binaries, round| {
        let keyed = ["--mode", "unary", "--keys", "100000"];
        for (name, partitions, options) in [
            ("200 producers of 50 B", 1, &UNARY_OPTIONS[..]),
            ("keys over 1,000 partitions", PARTITIONS, &keyed),
        ] {
            let runs = both(|at| one_node(plan, binaries[at], partitions, options))?;
            let rates = runs.each_ref().map(|(load, _)| load.records_per_second);
            round.compare(name, "records/s", Better::Higher, rates);
            let name = format!("{name}, broker's CPU for a record");
            round.compare(&name, "us", Better::Lower, runs.map(|(_, cpu)| cpu));
        }
        let batches = |at: usize, in_flight| {
            let options = ["--batch-bytes", "64KiB", "--in-flight", in_flight];
            one_node(plan, binaries[at], 1, &options).map(|(load, _)| load)
        };
        let p50 = both(|at| Ok(batches(at, "1")?.latency()?.p50))?;
        round.compare(
            "one batch of 64 KiB in flight, p50",
            "ms",
            Better::Lower,
            p50,
        );
        let rates = both(|at| Ok(batches(at, "8")?.bytes_per_second / 1e6))?;
        round.compare(
            "eight such batches in flight",
            "MB/s",
            Better::Higher,
            rates,
        );
        let rates = both(|at| one_replica(plan, binaries[at]))?;
        round.compare("batches of 64 KiB", "MB/s", Better::Higher, rates);
        Ok(())
    })
}

/// The binaries take turns at going first, since the second finds a disk that has just worked.
fn rounds(
    plan: &Plan,
    run: impl Fn(Pair<&Workspace>, &mut Round<'_>) -> Result<()>,
) -> Result<Vec<Measure>> {
    let earlier = plan
        .earlier
        .as_ref()
        .context("name the binary to compare with: --earlier")?;
    // Linux maps more pages of a binary that was just written than of one that it reads, and they count as resident.
    earlier.evict_binary()?;
    plan.workspace.evict_binary()?;
    let mut figures = Figures::default();
    for number in 0..plan.repeat {
        let mut round = Round {
            is_earlier_first: number.is_multiple_of(2),
            figures: &mut figures,
        };
        run(round.order([earlier, &plan.workspace]), &mut round)?;
    }
    Ok(figures.into())
}

/// A load on a new node, and the broker's microseconds of CPU time for each record.
fn one_node(
    plan: &Plan,
    binary: &Workspace,
    partitions: u32,
    options: &[&str],
) -> Result<(Load, f64)> {
    let directory = binary.directory()?;
    let broker = Broker::start(binary, directory.path())?;
    let client = broker.client(&plan.workspace);
    client.create_placed(TOPIC, partitions, 1)?;
    let before = broker.cpu()?;
    let load = client.load(TOPIC, plan.run, options)?;
    let cpu_us = (broker.cpu()? - before).as_secs_f64() * 1e6;
    let each_us = cpu_us / load.records_total as f64;
    Ok((load, each_us))
}

fn one_replica(plan: &Plan, binary: &Workspace) -> Result<f64> {
    let directory = binary.directory()?;
    let broker = Broker::start(binary, directory.path())?;
    let client = broker.client(&plan.workspace);
    client.create_topic(TOPIC)?;
    batch_rate(plan, &client)
}

fn three_replicas(plan: &Plan, binary: &Workspace) -> Result<f64> {
    let directory = binary.directory()?;
    let cluster = Cluster::start(binary, directory.path(), &[])?;
    let client = cluster.client(&plan.workspace);
    client.create_placed(TOPIC, 1, 3)?;
    batch_rate(plan, &client.of_leader(TOPIC)?)
}

fn batch_rate(plan: &Plan, client: &Client<'_>) -> Result<f64> {
    let options = batch_options(64 * KIB);
    let options: Vec<&str> = options.iter().map(String::as_str).collect();
    Ok(client.load(TOPIC, plan.run, &options)?.bytes_per_second / 1e6)
}

/// Idle nodes hardly disturb each other, so those of both binaries are watched at once. The rounds share --idle-seconds.
fn idle_and_failover(plan: &Plan, binaries: Pair<&Workspace>, round: &mut Round<'_>) -> Result<()> {
    let directories = both(|at| binaries[at].directory())?;
    let mut clusters = both(|at| Cluster::start(binaries[at], directories[at].path(), &[]))?;
    let brokers = both(|at| Broker::start(binaries[at], directories[at].path()))?;
    for (broker, cluster) in brokers.iter().zip(&clusters) {
        let client = broker.client(&plan.workspace);
        client.create_topic(TOPIC)?;
        client.produce_one(TOPIC)?;
        cluster
            .client(&plan.workspace)
            .create_placed(TOPIC, PARTITIONS, 3)?;
    }
    both(|at| clusters[at].wait_until_balanced(PARTITIONS, PATIENCE))?;
    let timers = both(|at| each(&clusters[at], |node| CpuTimer::start(node.pid())))?;
    thread::sleep(plan.idle / plan.repeat);
    let cpu = both(|at| CpuTimer::mean_percent(&timers[at]))?;
    let name = format!("idle CPU of a node of three with {PARTITIONS} partitions");
    round.compare(&name, "% of a core", Better::Lower, cpu);
    let memory = both(|at| Ok(brokers[at].memory()?.resident as f64 / 1e6))?;
    round.compare("idle memory of a single node", "MB", Better::Lower, memory);
    let seconds = both(|at| {
        let seconds = failover::under_load(plan, &mut clusters[at], PARTITIONS)?;
        // The survivors would go on calling the dead node during the other binary's turn.
        while !clusters[at].nodes().is_empty() {
            clusters[at].kill_last()?;
        }
        Ok(seconds)
    })?;
    round.compare("failover", "s", Better::Lower, seconds);
    Ok(())
}

fn both<T>(mut run: impl FnMut(usize) -> Result<T>) -> Result<Pair<T>> {
    Ok([run(0)?, run(1)?])
}

impl Round<'_> {
    /// Turns "earlier, now" into the order of this round, and back.
    fn order<T>(&self, mut pair: Pair<T>) -> Pair<T> {
        if !self.is_earlier_first {
            pair.reverse();
        }
        pair
    }

    /// A ratio above 1 is an improvement.
    fn compare(&mut self, name: &str, unit: &'static str, better: Better, values: Pair<f64>) {
        let [earlier, now] = self.order(values);
        let ratio = match better {
            Better::Higher => now / earlier,
            Better::Lower => earlier / now,
        };
        // The rows of the table differ in their units, so these are part of the names.
        let name = |column: &str| format!("{name}, {unit}: {column}");
        self.figures.note(&name("earlier"), "", earlier);
        self.figures.note(&name("now"), "", now);
        self.figures.judge(&name("gain"), "x", ratio, UNCHANGED);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_worse_figure_misses_its_goal_whichever_binary_runs_first() {
        for (is_earlier_first, better, values) in [
            (true, Better::Higher, [2.0, 1.0]),
            (false, Better::Higher, [1.0, 2.0]),
            (true, Better::Lower, [1.0, 2.0]),
            (false, Better::Lower, [2.0, 1.0]),
        ] {
            let mut figures = Figures::default();
            let mut round = Round {
                is_earlier_first,
                figures: &mut figures,
            };
            round.compare("figure", "s", better, values);
            let line = Vec::<Measure>::from(figures)[2].line();
            assert!(
                line.contains("0.500 x") && line.ends_with("MISSED"),
                "{line}"
            );
        }
    }
}

//! Three nodes that share one core with other work: do they come to rest once that has ended?

use std::{
    thread,
    time::{Duration, Instant},
};

use anyhow::{Context as _, Result};

use crate::{
    Plan,
    cluster::{Cluster, Node},
    process,
    report::{Goal, Measure},
};

/// Partitions, each with a replica on every node.
const PARTITIONS: [u32; 2] = [1000, 5000];
/// The other work: busy threads, and for how long.
const BUSY_THREADS: usize = 3;
const BUSY: Duration = Duration::from_secs(25);
/// At rest: no election for so long, and every partition has a leader.
const REST: Duration = Duration::from_secs(10);
/// How long to wait for that.
const PATIENCE: Duration = Duration::from_secs(120);
const LOOK_AGAIN: Duration = Duration::from_millis(250);

/// Time from the end of the other work to the last election, how many there were beyond the first of each partition, and
/// what the nodes cost at rest.
pub(super) fn measure(plan: &Plan) -> Result<Vec<Measure>> {
    let all = PARTITIONS.map(|partitions| measure_with(plan, partitions));
    let all: Result<Vec<_>> = all.into_iter().collect();
    Ok(all?.into_iter().flatten().collect())
}

fn measure_with(plan: &Plan, partitions: u32) -> Result<Vec<Measure>> {
    let (mut settled, mut elections, mut cpu) = (Vec::new(), Vec::new(), Vec::new());
    for _ in 0..plan.repeat {
        let directory = plan.workspace.directory()?;
        let cluster = Cluster::start(&plan.workspace, directory.path(), &[])?;
        let core = cluster.pin_to_one_core()?;
        process::beside_busy(BUSY_THREADS, core, || {
            let begun = Instant::now();
            let client = cluster.client(&plan.workspace);
            let created = client.create_placed("many", partitions, 3);
            thread::sleep(BUSY.saturating_sub(begun.elapsed()));
            created
        })?;
        let node = cluster.nodes().first().context("no node")?;
        let (last_election, terms) = wait_for_rest(node)?;
        settled.push(last_election.as_secs_f64());
        elections.push(terms - f64::from(partitions));
        let before = cluster.cpu()?;
        thread::sleep(REST);
        let used = cluster.cpu()?.saturating_sub(before);
        cpu.push(used.as_secs_f64() / REST.as_secs_f64() * 100.0);
    }
    let name = format!(
        "3 nodes on one core with other work, {partitions} partitions RF 3 created meanwhile"
    );
    Ok(vec![
        Measure::new(
            format!("{name}, end of that work to the last election"),
            "s",
            settled,
        )
        .goal(Goal::AtMost(10.0)),
        Measure::new(format!("{name}, elections beyond the first"), "", elections)
            .goal(Goal::AtMost(100.0)),
        Measure::new(
            format!("{name}, CPU of all nodes after that"),
            "% of a core",
            cpu,
        ),
    ])
}

/// When the last election was, from now on, and the sum of the terms. Without rest the time is [`PATIENCE`].
fn wait_for_rest(node: &Node) -> Result<(Duration, f64)> {
    let begun = Instant::now();
    let (mut terms, mut last) = (node.metric("kelda_partition_terms")?, Duration::ZERO);
    while begun.elapsed() < PATIENCE {
        thread::sleep(LOOK_AGAIN);
        // A node that is too busy to answer is not at rest.
        let now = node.metric("kelda_partition_terms").unwrap_or_default();
        let leaderless = node.metric("kelda_leaderless_partitions");
        let all_led = matches!(leaderless, Ok(Some(count)) if count < 0.5);
        if now != terms || !all_led {
            last = begun.elapsed();
            terms = now.or(terms);
        } else if begun.elapsed() > last + REST {
            return Ok((last, terms.unwrap_or_default()));
        }
    }
    Ok((PATIENCE, terms.unwrap_or_default()))
}

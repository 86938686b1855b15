//! Three replicas over links with a delay beside the same links without one.
//!
//! Not every kernel has netem. So iptables sends the calls between nodes through `link`, in a network namespace that this
//! program has to itself. The runs without a delay pass through it too, since its copies cost CPU.

mod import;
mod link;

use std::{env, os::unix::process::CommandExt as _, path::Path, process::Command, time::Duration};

use anyhow::{Context as _, Result, ensure};

use super::{KIB, MIB, size};
use crate::{
    Plan,
    cluster::Cluster,
    report::{Figures, Goal, Measure},
};
use link::Link;

/// Set once this program runs in its namespace.
const IN_NAMESPACE: &str = "KELDA_BENCH_IN_NAMESPACE";
/// What the producer has in flight: twice what 200 MB/s take in a round trip of 40 ms.
const IN_FLIGHT_BYTES: usize = 16 * MIB;
const ROUND_TRIPS_MS: [u64; 2] = [20, 40];

/// Starts this program again in a network namespace of its own, unless it is in one.
pub(crate) fn enter_namespace() -> Result<()> {
    if env::var_os(IN_NAMESPACE).is_some() {
        return run("ip", "link set lo up");
    }
    let mut command = Command::new("unshare");
    if !rustix::process::geteuid().is_root() {
        command.arg("--map-root-user");
    }
    command.arg("--net").arg(env::current_exe()?);
    let error = command
        .args(env::args_os().skip(1))
        .env(IN_NAMESPACE, "yes");
    Err(error.exec()).context("cannot run unshare")
}

pub(super) fn measure(plan: &Plan) -> Result<Vec<Measure>> {
    let (link, mut figures) = (Link::start()?, Figures::default());
    measure_rates(plan, &link, &mut figures)?;
    import::measure(plan, &link, &mut figures)?;
    Ok(figures.into())
}

fn start_cluster(plan: &Plan, link: &Link, directory: &Path) -> Result<Cluster> {
    Cluster::start_behind(&plan.workspace, directory, &[], |port| {
        let (source, to) = (link::SOURCE, link.pass_to(port)?);
        let rule = format!("-p tcp --dport {port} ! -s {source} -j REDIRECT --to-ports {to}");
        run("iptables", &format!("-t nat -A OUTPUT {rule}"))
    })
}

fn measure_rates(plan: &Plan, link: &Link, figures: &mut Figures) -> Result<()> {
    let directory = plan.workspace.directory()?;
    let cluster = start_cluster(plan, link, directory.path())?;
    let client = cluster.client(&plan.workspace);
    for _ in 0..plan.repeat {
        for bytes in [MIB, 64 * KIB] {
            let (batch, in_flight) = (bytes.to_string(), (IN_FLIGHT_BYTES / bytes).to_string());
            let options = ["--batch-bytes", &batch, "--in-flight", &in_flight];
            let rate = |round_trip_ms| {
                client.create_placed("far", 1, 3)?;
                link.set_delay(Duration::from_millis(round_trip_ms) / 2);
                let load = client.of_leader("far")?.load("far", plan.run, &options)?;
                link.set_delay(Duration::ZERO);
                client.delete_topic("far")?;
                anyhow::Ok(load.bytes_per_second / 1e6)
            };
            let (near, name) = (rate(0)?, format!("batches of {}, RF 3", size(bytes)));
            figures.note(&format!("{name}, no delay"), "MB/s", near);
            for ms in ROUND_TRIPS_MS {
                let name = format!("{name}, round trip of {ms} ms beside none");
                figures.judge(&name, "x", rate(ms)? / near, Goal::AtLeast(0.7));
            }
        }
    }
    Ok(())
}

fn run(program: &str, arguments: &str) -> Result<()> {
    let status = Command::new(program).args(arguments.split(' ')).status();
    let status = status.with_context(|| format!("cannot run {program}"))?;
    ensure!(status.success(), "{program} {arguments} failed");
    Ok(())
}

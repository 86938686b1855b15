//! `kelda backup` into a directory on the node's own disk, beside `consume` and `produce` of the same records.

use std::{
    fs,
    process::Child,
    thread,
    time::{Duration, Instant},
};

use anyhow::{Context as _, Result, ensure};

use super::{MIB, batch_options};
use crate::{
    Plan,
    broker::Broker,
    client::Client,
    process,
    report::{Figures, Goal, Measure},
};

const TOPIC: &str = "stored";
const POLL: Duration = Duration::from_millis(10);
/// Records of one run of the producer whose latency is measured.
const ACKS: u32 = 5_000;
/// Far below the size of the data.
const MEMORY_MB_MAX: f64 = 256.0;

/// It needs room for the data twice.
pub(super) fn measure(plan: &Plan) -> Result<Vec<Measure>> {
    let mut figures = Figures::default();
    for _ in 0..plan.repeat {
        measure_once(plan, &mut figures)?;
    }
    Ok(figures.into())
}

fn measure_once(plan: &Plan, figures: &mut Figures) -> Result<()> {
    let directory = plan.workspace.directory()?;
    let broker = Broker::start(&plan.workspace, directory.path())?;
    let client = broker.client(&plan.workspace);
    let location = directory.path().join("backup");
    let location = location.to_str().context("the path is not text")?;
    let produce_rate = fill(&client, plan.backup_bytes)?;
    let read = client.read_to_end(TOPIC)?;
    figures.note("produce: rate", "MB/s", produce_rate / 1e6);
    figures.note("consume: rate", "MB/s", read.bytes_per_second / 1e6);

    let create = ["backup", "create", location, "--topic", TOPIC];
    client.create_topic("latency")?;
    for (name, limit) in [("no limit", &[][..]), ("50 MiB/s", &["--rate", "50MiB"])] {
        let without = client.latency("latency", ACKS)?.latency()?.p99;
        let during = p99_during(&client, &[&create[..], &["--full"], limit].concat())?;
        let name = format!("ack p99 during a backup with {name}");
        figures.note("ack p99 without a backup", "ms", without);
        figures.note(&name, "ms", during);
        figures.judge(&name, "x without", during / without, Goal::AtMost(2.0));
        fs::remove_dir_all(location)?;
    }

    let mut judge = |name: &str, arguments: &[&str], unit, beside: f64| {
        let (elapsed, peak) = watch(client.command(arguments).spawn()?)?;
        let rate = read.bytes_total as f64 / elapsed.as_secs_f64();
        figures.note(&format!("{name}: rate"), "MB/s", rate / 1e6);
        figures.judge(
            &format!("{name}: rate"),
            unit,
            rate / beside,
            Goal::AtLeast(0.5),
        );
        let memory = format!("{name}: peak memory of the command");
        figures.judge(
            &memory,
            "MB",
            peak as f64 / 1e6,
            Goal::AtMost(MEMORY_MB_MAX),
        );
        anyhow::Ok(())
    };
    broker.forget_peak()?;
    judge("backup", &create, "x consume", read.bytes_per_second)?;
    client.delete_topic(TOPIC)?;
    let restore = ["backup", "restore", location, "--topic", TOPIC];
    judge("restore", &restore, "x produce", produce_rate)?;
    let peak = broker.memory()?.resident_peak as f64;
    figures.note("peak memory of the node during both", "MB", peak / 1e6);
    let restored = client.read_to_end(TOPIC)?.records_total;
    ensure!(
        restored == read.records_total,
        "{restored} of {} records came back",
        read.records_total
    );
    Ok(())
}

/// Stores at least so many bytes, and returns the mean rate.
fn fill(client: &Client<'_>, bytes: u64) -> Result<f64> {
    client.create_topic(TOPIC)?;
    let options = batch_options(MIB);
    let options = Vec::from_iter(options.iter().map(String::as_str));
    let (mut stored, mut rates) = (0, Vec::new());
    while stored < bytes {
        let load = client.load(TOPIC, Duration::from_secs(1), &options)?;
        stored += load.bytes_total;
        rates.push(load.bytes_per_second);
    }
    Ok(rates.iter().sum::<f64>() / rates.len() as f64)
}

/// Repeats a backup for as long as the producer runs.
fn p99_during(client: &Client<'_>, backup: &[&str]) -> Result<f64> {
    let mut child = client.command(backup).spawn()?;
    thread::scope(|scope| {
        let producer = scope.spawn(|| client.latency("latency", ACKS));
        while !producer.is_finished() {
            if let Some(status) = child.try_wait()? {
                ensure!(status.success(), "the backup ended with {status}");
                child = client.command(backup).spawn()?;
            }
            thread::sleep(POLL);
        }
        child.kill()?;
        child.wait()?;
        Ok(producer.join().expect("it does not panic")?.latency()?.p99)
    })
}

/// How long a command takes, and the most memory that it has.
fn watch(mut child: Child) -> Result<(Duration, u64)> {
    let (started, mut peak) = (Instant::now(), 0);
    while child.try_wait()?.is_none() {
        peak = process::memory(child.id()).map_or(peak, |it| it.resident_peak);
        thread::sleep(POLL);
    }
    let output = child.wait_with_output()?;
    ensure!(
        output.status.success(),
        "{}",
        String::from_utf8_lossy(&output.stderr)
    );
    Ok((started.elapsed(), peak))
}

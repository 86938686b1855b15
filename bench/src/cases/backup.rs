//! `kelda backup` into a directory, beside `consume` and `produce` of the same records.

use std::{
    fs::{self, File},
    path::Path,
    process::Child,
    thread,
    time::{Duration, Instant},
};

use anyhow::{Context as _, Result, ensure};

use super::{MIB, batch_options, until};
use crate::{
    Plan,
    broker::Broker,
    client::Client,
    process,
    raw::append_and_sync,
    report::{Figures, Goal, Measure},
};

const TOPIC: &str = "stored";
const POLL: Duration = Duration::from_millis(10);
/// Stands for other storage than the node's, on a machine with one disk.
const TMPFS: &str = "/dev/shm";
const TMPFS_BYTES_MAX: u64 = 2 << 30;
/// Far below the size of the data.
const MEMORY_MB_MAX: f64 = 256.0;

/// The measurements for one kind of location.
struct Run<'a> {
    plan: &'a Plan,
    figures: &'a mut Figures,
    name: &'a str,
}

/// It needs room for the data twice.
pub(super) fn measure(plan: &Plan) -> Result<Vec<Measure>> {
    let mut figures = Figures::default();
    for _ in 0..plan.repeat {
        let raw = append_and_sync(&plan.workspace, 8 * MIB, until(plan))?;
        figures.note(
            "raw disk, writes of 8 MiB",
            "MB/s",
            raw.bytes_per_second / 1e6,
        );
        let few_bytes = plan.backup_bytes.min(TMPFS_BYTES_MAX);
        for (name, directory, bytes) in [
            ("same disk", plan.workspace.directory()?, plan.backup_bytes),
            ("tmpfs", tempfile::tempdir_in(TMPFS)?, few_bytes),
        ] {
            let figures = &mut figures;
            Run {
                plan,
                figures,
                name,
            }
            .measure(&directory.path().join("backup"), bytes)?;
        }
    }
    Ok(figures.into())
}

impl Run<'_> {
    fn measure(&mut self, location: &Path, bytes: u64) -> Result<()> {
        let workspace = &self.plan.workspace;
        let location = location.to_str().context("the path is not text")?;
        let directory = workspace.directory()?;
        let broker = Broker::start(workspace, directory.path())?;
        let client = broker.client(workspace);
        let produce_rate = fill(&client, bytes)?;
        let read = client.read_to_end(TOPIC)?;
        self.note("produce", "MB/s", produce_rate / 1e6);
        self.note("consume", "MB/s", read.bytes_per_second / 1e6);

        let create = ["backup", "create", location, "--topic", TOPIC];
        self.latencies(&client, &create)?;
        remove(Path::new(location))?;
        let rate = self.command(&broker, &create, read.bytes_total)?;
        self.judge(
            "create",
            "x consume",
            rate / read.bytes_per_second,
            Goal::AtLeast(0.5),
        );

        // A deleted topic would give its space back while the restore runs.
        broker.kill()?;
        remove(directory.path())?;
        let directory = workspace.directory()?;
        let broker = Broker::start(workspace, directory.path())?;
        let client = broker.client(workspace);
        // The start of the node is not a part of the restore.
        client.create_topic("ready")?;
        let restore = ["backup", "restore", location, "--topic", TOPIC];
        let rate = self.command(&broker, &restore, read.bytes_total)?;
        self.judge(
            "restore",
            "x produce",
            rate / produce_rate,
            Goal::AtLeast(0.5),
        );
        let (restored, all) = (client.read_to_end(TOPIC)?.records_total, read.records_total);
        ensure!(restored == all, "{restored} of {all} records came back");
        Ok(())
    }

    fn latencies(&mut self, client: &Client<'_>, create: &[&str]) -> Result<()> {
        client.create_topic("latency")?;
        let run = self.plan.run;
        let p99 = |producers: &str| {
            let options = [
                "--mode",
                "unary",
                "--threads",
                "1",
                "--producers",
                producers,
            ];
            anyhow::Ok(client.load("latency", run, &options)?.latency()?.p99)
        };
        // Both baselines come first, so that no backup has left the disk busy.
        for (producers, without) in [("1", p99("1")?), ("200", p99("200")?)] {
            let name = format!("ack p99 of {producers} in flight");
            self.note(&format!("{name}, no backup"), "ms", without);
            for (speed, limit) in [("50 MiB/s", &["--rate", "50MiB"][..]), ("full speed", &[])] {
                let backup = [create, &["--full"], limit].concat();
                let ratio = during(client, &backup, || p99(producers))? / without;
                let name = format!("{name}, backup at {speed}");
                match limit {
                    // A commit's flush waits for all the bytes that the disk has been given.
                    [] => self.note(&name, "x without", ratio),
                    _ => self.judge(&name, "x without", ratio, Goal::AtMost(2.0)),
                }
            }
        }
        Ok(())
    }

    /// Runs a command that copies so many bytes, and returns its rate.
    fn command(&mut self, broker: &Broker, arguments: &[&str], bytes: u64) -> Result<f64> {
        broker.forget_peak()?;
        let client = broker.client(&self.plan.workspace);
        let (elapsed, peak) = watch(client.command(arguments).spawn()?)?;
        let (name, rate) = (arguments[1], bytes as f64 / elapsed.as_secs_f64());
        self.note(name, "MB/s", rate / 1e6);
        let memory = format!("{name}, peak memory");
        self.judge(
            &memory,
            "MB",
            peak as f64 / 1e6,
            Goal::AtMost(MEMORY_MB_MAX),
        );
        let peak = broker.memory()?.resident_peak as f64;
        self.note(&format!("{memory} of the node"), "MB", peak / 1e6);
        Ok(rate)
    }

    fn note(&mut self, name: &str, unit: &'static str, value: f64) {
        let name = format!("{}: {name}", self.name);
        self.figures.note(&name, unit, value);
    }

    fn judge(&mut self, name: &str, unit: &'static str, value: f64, goal: Goal) {
        let name = format!("{}: {name}", self.name);
        self.figures.judge(&name, unit, value, goal);
    }
}

/// Also waits for the journal, so that the next measurement does not.
fn remove(directory: &Path) -> Result<()> {
    fs::remove_dir_all(directory)?;
    let parent = directory.parent().context("it has no parent")?;
    Ok(File::open(parent)?.sync_all()?)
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
fn during(
    client: &Client<'_>,
    backup: &[&str],
    producer: impl FnOnce() -> Result<f64> + Send,
) -> Result<f64> {
    let mut child = client.command(backup).spawn()?;
    thread::scope(|scope| {
        let producer = scope.spawn(producer);
        while !producer.is_finished() {
            if let Some(status) = child.try_wait()? {
                ensure!(status.success(), "the backup ended with {status}");
                child = client.command(backup).spawn()?;
            }
            thread::sleep(POLL);
        }
        child.kill()?;
        child.wait()?;
        producer.join().expect("it does not panic")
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

//! Three nodes with all features in use for a long time. Whatever they leak keeps growing in the second half.

use std::{
    path::Path,
    process::{Command, Stdio},
    thread,
    time::{Duration, Instant},
};

use anyhow::{Context as _, Result, ensure};

use crate::{
    Plan,
    broker::{Broker, free_address},
    collector::Collector,
    process,
    report::{Figures, Goal, Measure},
    workspace::occupied_bytes,
};

const WORKLOAD: &str = include_str!("../../workload");
/// After each round, so that the nodes also fall idle and wake again.
const REST: Duration = Duration::from_secs(25);
/// The last quarter beside the one before it.
const LEVEL: Goal = Goal::AtMost(1.05);
/// The name and the unit of each figure of a sample, and what stands for a quarter of the samples.
const SAMPLED: [(&str, &str, Summary); 5] = [
    ("anonymous memory after a round", "MB", mean),
    // Retention keeps the nodes busy in some rests, and a mean would only count those.
    ("lowest anonymous memory at rest", "MB", lowest),
    ("open files", "files", mean),
    ("threads", "threads", mean),
    ("disk space", "MB", mean),
];

type Summary = fn(&[f64]) -> f64;

pub(super) fn measure(plan: &Plan) -> Result<Vec<Measure>> {
    let (workspace, collector) = (&plan.workspace, Collector::start()?);
    let directory = workspace.directory()?;
    let secrets = directory.path().join("secrets");
    let mut init = Command::new(workspace.kelda());
    succeed(init.args(["init", "--no-context"]).arg(&secrets))?;
    let tier = directory.path().join("tier");
    std::fs::create_dir(&tier)?;
    let settings = [
        ("KELDA_KAFKA_PORT", "0".to_owned()),
        ("KELDA_TIER", tier.display().to_string()),
        ("KELDA_TIER_DELETE_DELAY", "1s".to_owned()),
        ("KELDA_RETENTION_INTERVAL", "5s".to_owned()),
        ("KELDA_SECRETS", secrets.display().to_string()),
        ("KELDA_CLUSTER_PORT", free_address()?.port().to_string()),
        ("OTEL_EXPORTER_OTLP_ENDPOINT", collector.url()),
    ];
    let broker = Broker::start_nodes(workspace, directory.path(), 3, &settings)?;
    let mut round = Command::new("bash");
    round
        .args(["-c", WORKLOAD, "workload"])
        .arg(directory.path());
    round
        .env("KELDA", workspace.kelda())
        .env("KELDA_SERVER", broker.address().to_string())
        .env("KELDA_TIMEOUT", "60s")
        .env("KELDA_CA_FILE", secrets.join("ca.crt"))
        .env("KELDA_TOKEN_FILE", secrets.join("operator/admin.token"));
    let (started, mut samples) = (Instant::now(), Vec::new());
    while started.elapsed() < plan.soak || samples.len() < 4 {
        succeed(&mut round).with_context(|| format!("round {}", samples.len() + 1))?;
        let sample = rest_and_sample(&broker, directory.path())?;
        eprintln!("round {}: {sample:.1?}", samples.len() + 1);
        samples.push(sample);
    }
    let mut figures = Figures::default();
    figures.note("rounds", "rounds", samples.len() as f64);
    let quarters = Vec::from_iter(samples.rchunks_exact(samples.len() / 4).take(2));
    for (at, (name, unit, summary)) in SAMPLED.into_iter().enumerate() {
        let [last, third] = [quarters[0], quarters[1]]
            .map(|quarter| summary(&Vec::from_iter(quarter.iter().map(|it| it[at]))));
        figures.note(&format!("{name}: third quarter"), unit, third);
        figures.note(&format!("{name}: last quarter"), unit, last);
        figures.judge(&format!("{name}: growth"), "x", last / third, LEVEL);
    }
    Ok(figures.into())
}

fn mean(values: &[f64]) -> f64 {
    values.iter().sum::<f64>() / values.len() as f64
}

fn lowest(values: &[f64]) -> f64 {
    values.iter().copied().fold(f64::INFINITY, f64::min)
}

fn rest_and_sample(broker: &Broker, directory: &Path) -> Result<[f64; 5]> {
    let after_round = broker.memory()?.anonymous as f64 / 1e6;
    thread::sleep(REST);
    let bytes = |name| occupied_bytes(&directory.join(name));
    Ok([
        after_round,
        broker.memory()?.anonymous as f64 / 1e6,
        process::count(broker.pid(), "fd")? as f64,
        process::count(broker.pid(), "task")? as f64,
        (bytes("data")? + bytes("tier")?) as f64 / 1e6,
    ])
}

fn succeed(command: &mut Command) -> Result<()> {
    let output = command.stdin(Stdio::null()).output()?;
    let errors = String::from_utf8_lossy(&output.stderr);
    ensure!(output.status.success(), "{}: {errors}", output.status);
    Ok(())
}

//! What tokens, grants and TLS cost, beside the same build without them.

use std::{fs, process::Command};

use anyhow::{Result, ensure};
use tempfile::TempDir;

use super::{KIB, UNARY_OPTIONS, batch_options, idle::watch};
use crate::{
    Plan,
    broker::Broker,
    client::Client,
    report::{Goal, Measure},
};

const TOPIC: &str = "security";
/// Grants of the producer beside the one that it needs.
const OTHER_GRANTS: usize = 999;

#[derive(Clone, Copy)]
struct Setup {
    name: &'static str,
    tls: bool,
    auth: bool,
}

const PLAIN: Setup = Setup {
    name: "baseline",
    tls: false,
    auth: false,
};
const TOKENS: Setup = Setup {
    name: "tokens and grants",
    tls: false,
    auth: true,
};
const TLS: Setup = Setup {
    name: "TLS",
    tls: true,
    auth: false,
};
const BOTH: Setup = Setup {
    name: "TLS, tokens and grants",
    tls: true,
    auth: true,
};

/// A broker with [`TOPIC`], and a client that may produce to it.
struct Rig<'a> {
    broker: Broker,
    producer: Client<'a>,
    _directory: TempDir,
}

/// Throughput and idling.
pub(super) fn measure(plan: &Plan) -> Result<Vec<Measure>> {
    let batches = batch_options(64 * KIB);
    let batches: Vec<&str> = batches.iter().map(String::as_str).collect();
    let goals = [(TOKENS, 0.95), (TLS, 0.8), (BOTH, 0.95 * 0.8)];
    let mut measures = throughput(plan, "200 unary producers", &UNARY_OPTIONS, &goals)?;
    measures.extend(throughput(
        plan,
        "batches of 64 KiB",
        &batches,
        &[(TLS, 0.7)],
    )?);
    for setup in [PLAIN, BOTH] {
        let rig = start(plan, setup)?;
        rig.producer.produce_one(TOPIC)?;
        let (memory, cpu) = watch(plan, &rig.broker)?;
        let name = |what| format!("idle node, {}, {what}", setup.name);
        measures.push(Measure::new(name("CPU"), "% of a core", vec![cpu]));
        measures.push(Measure::new(name("memory"), "MB", vec![memory]));
    }
    Ok(measures)
}

/// Every other turn is plain, and a ratio is to the mean of the turns before and after.
fn throughput(
    plan: &Plan,
    load: &str,
    options: &[&str],
    goals: &[(Setup, f64)],
) -> Result<Vec<Measure>> {
    let turn = |setup| -> Result<f64> {
        let rig = start(plan, setup)?;
        Ok(rig
            .producer
            .load(TOPIC, plan.run, options)?
            .records_per_second)
    };
    let mut before = turn(PLAIN)?;
    let (mut plain, mut measures) = (vec![before], Vec::new());
    for &(setup, goal) in goals {
        let mut ratios = Vec::new();
        for _ in 0..plan.repeat {
            let (rate, after) = (turn(setup)?, turn(PLAIN)?);
            ratios.push(rate / before.midpoint(after));
            plain.push(after);
            before = after;
        }
        let name = format!("{load}, {}", setup.name);
        measures.push(Measure::new(name, "x baseline", ratios).goal(Goal::AtLeast(goal)));
    }
    measures.push(Measure::new(
        format!("{load}, baseline"),
        "records/s",
        plain,
    ));
    Ok(measures)
}

fn start(plan: &Plan, setup: Setup) -> Result<Rig<'_>> {
    let (workspace, directory) = (&plan.workspace, plan.workspace.directory()?);
    let path = |name: &str| directory.path().join(name).display().to_string();
    let mut init = Command::new(workspace.kelda());
    init.args([
        "init",
        &path("secrets"),
        "--host",
        "localhost",
        "--no-context",
    ]);
    ensure!(init.output()?.status.success(), "kelda init failed");
    let mut settings = Vec::new();
    if setup.tls {
        settings.push(("KELDA_TLS_CERT_FILE", path("secrets/tls.crt")));
        settings.push(("KELDA_TLS_KEY_FILE", path("secrets/tls.key")));
    }
    if setup.auth {
        settings.push(("KELDA_ADMIN_HASH_FILE", path("secrets/admin.sha256")));
    }
    let broker = Broker::start_with(workspace, directory.path(), &settings)?;
    let stranger = broker.client(workspace);
    let mut producer = stranger.clone();
    if setup.tls {
        producer = producer.with("KELDA_CA_FILE", path("secrets/ca.crt"));
    }
    if setup.auth {
        producer = producer.with("KELDA_TOKEN_FILE", path("secrets/operator/admin.token"));
    }
    producer.create_topic(TOPIC)?;
    if setup.auth {
        let mut create = producer.command(&["auth", "token", "create", "app", "--produce", TOPIC]);
        let created = create
            .args((0..OTHER_GRANTS).map(|it| format!("--produce=other-{it}*")))
            .output()?;
        ensure!(created.status.success(), "kelda auth token create failed");
        fs::write(path("app.token"), created.stdout)?;
        producer = producer.with("KELDA_TOKEN_FILE", path("app.token"));
    }
    // Security that is off costs nothing.
    let is_refused = stranger.partitions(TOPIC).is_err();
    ensure!(
        is_refused == (setup.tls || setup.auth),
        "the broker does not run with {}",
        setup.name
    );
    Ok(Rig {
        broker,
        producer,
        _directory: directory,
    })
}

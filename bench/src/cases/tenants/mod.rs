//! One tenant's producer beside 200 connections of another that send the costliest requests.

mod inputs;

use std::{fs, path::Path, process::Command};

use anyhow::{Result, ensure};
use inputs::{Input, PLAIN_TOPIC, THROTTLED_TOPIC, TYPED_TOPIC, Tokens};
use tokio::runtime::Runtime;

use super::{MIB, overload::honest};
use crate::{
    Plan,
    attacks::{HONEST_TOPIC, REST_MAX, until_rest},
    broker::Broker,
    client::Client,
    report::{Goal, Measure},
};

/// The default budgets that requests can fill: `--receive-bytes`, its quarter for unread bytes, and `--in-flight-bytes`.
const BUDGETS_MIB: f64 = 256.0 + 64.0 + 256.0;
const MEMORY_MIB_MAX: f64 = 1.2 * BUDGETS_MIB;
const P99_MS_MAX: f64 = 250.0;
const RESERVED_NAMES: usize = 3000;

/// For each input, and for all at once: latency and errors of the other tenant, memory, and time to rest.
pub(super) fn measure(plan: &Plan) -> Result<Vec<Measure>> {
    let mut measures = Vec::new();
    for input in Input::ALL {
        measures.extend(measure_one(plan, input.name(), &[input])?);
    }
    measures.extend(measure_one(plan, "all of these", &Input::ALL)?);
    Ok(measures)
}

fn measure_one(plan: &Plan, name: &str, inputs: &[Input]) -> Result<[Measure; 4]> {
    let runs = (0..plan.repeat).map(|_| run(plan, inputs));
    let runs = runs.collect::<Result<Vec<_>>>()?;
    let measure = |index: usize, what: &str, unit, most| {
        let figures = runs.iter().map(|run| run[index]).collect();
        Measure::new(format!("{name}: {what}"), unit, figures).goal(Goal::AtMost(most))
    };
    Ok([
        measure(0, "p99 of the other tenant", "ms", P99_MS_MAX),
        measure(1, "its errors", "", 0.0),
        measure(2, "memory", "MiB", MEMORY_MIB_MAX),
        measure(3, "until at rest after it", "s", REST_MAX.as_secs_f64()),
    ])
}

fn run(plan: &Plan, inputs: &[Input]) -> Result<[f64; 4]> {
    let (workspace, directory) = (&plan.workspace, plan.workspace.directory()?);
    let path = |name: &str| directory.path().join(name).display().to_string();
    let mut init = Command::new(workspace.kelda());
    output(init.args(["init", &path("secrets"), "--host=localhost", "--no-context"]))?;
    let settings = [("KELDA_ADMIN_HASH_FILE", path("secrets/admin.sha256"))];
    let broker = Broker::start_with(workspace, directory.path(), &settings)?;
    let client = |token| {
        broker
            .client(workspace)
            .with("KELDA_TOKEN_FILE", path(token))
    };
    let tokens = prepare(&client("secrets/operator/admin.token"), directory.path())?;
    let runtime = Runtime::new()?;
    let wait_for_rest = || runtime.block_on(until_rest(async || broker.cpu()));
    wait_for_rest()?;
    broker.forget_peak()?;
    let resident = broker.memory()?.resident;

    let running = runtime.block_on(inputs::begin(broker.address(), inputs, &tokens))?;
    let (p99, errors) = honest(&client("honest.token"), plan.run);
    let peak = broker.memory()?.resident_peak;
    drop(running);

    let memory = peak.saturating_sub(resident) as f64 / MIB as f64;
    Ok([p99, errors, memory, wait_for_rest()?.as_secs_f64()])
}

/// Creates the topics and the tokens. That of the honest producer goes into a file.
fn prepare(admin: &Client<'_>, directory: &Path) -> Result<Tokens> {
    let kelda = |arguments: &[&str]| output(&mut admin.command(arguments));
    for topic in [HONEST_TOPIC, PLAIN_TOPIC, THROTTLED_TOPIC] {
        admin.create_topic(topic)?;
    }
    let names = (0..RESERVED_NAMES).map(|it| format!("reserved 'name_{it}'; "));
    let source = format!(
        "syntax = 'proto3'; message M {{ {} }}",
        String::from_iter(names)
    );
    let proto = directory.join("m.proto");
    fs::write(&proto, source)?;
    let proto = format!("--proto={}", proto.display());
    kelda(&["topic", "create", TYPED_TOPIC, &proto, "--message=M"])?;
    let throttled = format!("topic/{THROTTLED_TOPIC}");
    kelda(&["quota", "set", &throttled, "bytes-in", "1"])?;
    let honest = kelda(&[
        "auth",
        "token",
        "create",
        "honest",
        "--produce",
        HONEST_TOPIC,
    ])?;
    fs::write(directory.join("honest.token"), honest)?;
    Ok(Tokens {
        greedy: kelda(&["auth", "token", "create", "greedy", "--produce=greedy.*"])?,
        without_grants: kelda(&["auth", "token", "create", "nobody"])?,
    })
}

fn output(command: &mut Command) -> Result<String> {
    let output = command.output()?;
    let said = String::from_utf8_lossy(&output.stderr);
    ensure!(output.status.success(), "kelda failed: {said}");
    Ok(String::from_utf8(output.stdout)?.trim().to_owned())
}

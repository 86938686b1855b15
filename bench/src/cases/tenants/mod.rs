//! One tenant's producer beside 200 connections of another that send the costliest requests.

mod inputs;
mod senders;
mod web;

use std::{fs, path::Path, process::Command, thread};

use anyhow::{Context as _, Result, anyhow, ensure};
use inputs::{Input, PLAIN_TOPIC, THROTTLED_TOPIC, TYPED_TOPIC, Tokens};
use senders::{CONNECTIONS, Senders};
use tokio::runtime::Builder;

use super::{MIB, block_on, overload::honest};
use crate::{
    Plan,
    attacks::{HONEST_TOPIC, REST_MAX, until_rest},
    broker::Broker,
    client::Client,
    report::{Figures, Goal, Measure},
};

/// The default budgets that requests can fill: `--receive-bytes`, its quarter for unread bytes, and `--in-flight-bytes`.
const BUDGETS_MIB: f64 = 256.0 + 64.0 + 256.0;
const MEMORY_MIB_MAX: f64 = 1.2 * BUDGETS_MIB;
const P99_MS_MAX: f64 = 250.0;
/// With fewer senders on average, the other figures would say nothing.
const CONNECTED_MIN: f64 = 0.9 * CONNECTIONS as f64;
const RESERVED_NAMES: usize = 3000;

/// For each input, and for all at once: latency and errors of the other tenant, memory, and time to rest.
pub(super) fn measure(plan: &Plan) -> Result<Vec<Measure>> {
    let alone = Input::ALL.map(|it| (it.name(), vec![it]));
    let together = ("all of these", Input::ALL.to_vec());
    let (mut figures, mut outcomes) = (Figures::default(), Vec::new());
    for (name, inputs) in alone.into_iter().chain([together]) {
        for _ in 0..plan.repeat {
            // The other inputs still show their figures.
            let outcome = run(plan, name, &inputs, &mut figures).context(name);
            outcomes.push(outcome.inspect_err(|error| eprintln!("{error:#}")));
        }
    }
    outcomes.into_iter().collect::<Result<()>>()?;
    Ok(figures.into())
}

fn run(plan: &Plan, name: &str, inputs: &[Input], figures: &mut Figures) -> Result<()> {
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
    let address = broker.address();
    let other = web::Producer::new(address, directory.path())?;
    // The senders share the machine with the node, so they get one thread.
    let mut runtime = Builder::new_multi_thread();
    let runtime = runtime.worker_threads(1).enable_all().build()?;
    let wait_for_rest = || runtime.block_on(until_rest(async || broker.cpu()));
    wait_for_rest()?;
    broker.forget_peak()?;
    let resident = broker.memory()?.resident;

    let calls = inputs.iter().map(|it| it.call(&tokens)).collect();
    let senders = runtime.block_on(Senders::begin(address, calls))?;
    let (by_grpc, by_web, connected) = thread::scope(|scope| {
        let by_web = scope.spawn(|| block_on(other.measure(plan.run)));
        let connected = scope.spawn(|| senders.mean_connected(plan.run));
        let by_grpc = honest(&client("honest.token"), plan.run);
        (by_grpc, by_web.join(), connected.join())
    });
    let peak = broker.memory()?.resident_peak;
    senders.end()?;
    let by_web = by_web.map_err(|_| anyhow!("the producer has panicked"))??;
    let connected = connected.map_err(|_| anyhow!("the count has panicked"))?;
    ensure!(
        connected >= CONNECTED_MIN,
        "only {connected:.0} of {CONNECTIONS} senders were connected on average"
    );

    let memory = peak.saturating_sub(resident) as f64 / MIB as f64;
    let rest = wait_for_rest()?.as_secs_f64();
    for (what, unit, value, most) in [
        ("p99 of the other tenant", "ms", by_grpc.0, P99_MS_MAX),
        ("its p99 with JSON in gzip", "ms", by_web.0, P99_MS_MAX),
        ("its errors", "", by_grpc.1, 0.0),
        ("its errors with JSON in gzip", "", by_web.1, 0.0),
        ("memory", "MiB", memory, MEMORY_MIB_MAX),
        ("until at rest after it", "s", rest, REST_MAX.as_secs_f64()),
    ] {
        figures.judge(&format!("{name}: {what}"), unit, value, Goal::AtMost(most));
    }
    Ok(())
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

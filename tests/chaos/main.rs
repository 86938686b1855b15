//! The long run of faults: `make chaos CHAOS="[--scale FACTOR] [--nodes COUNT] [--results DIRECTORY] [WORD]..."`.
//!
//! docs/internals/faults.md has the words. Exit code 1 means that a promise was broken, or that a fault was never really there.

/// As the benchmarks describe it.
#[path = "../../bench/src/machine.rs"]
mod machine;

mod arguments;
mod report;
mod suites;

use std::{collections::BTreeMap, process::ExitCode, thread, time::Instant};

use serde_json::Value as Json;
use support::{faults::Outcome, workloads::groups::serve_as_member};
use tokio::runtime::{Builder, Runtime};

use arguments::{Arguments, Run};

/// A busy cluster gets no more faults than these, so that its history can still be checked.
const ROUNDS_PER_CLUSTER: usize = 10;

fn main() -> anyhow::Result<ExitCode> {
    runtime().block_on(serve_as_member());
    let arguments = Arguments::parse(&Vec::from_iter(std::env::args().skip(1)))?;
    let machine = machine::describe(&std::env::temp_dir())?;
    let mut files = BTreeMap::<_, Vec<Json>>::new();
    for runs in arguments.runs.chunk_by(|a, b| a.is_idle() && b.is_idle()) {
        let rows = files.entry(runs[0].file).or_default();
        // Starting processes and cutting networks blocks a thread.
        thread::scope(|scope| {
            for thread in Vec::from_iter(runs.iter().map(|it| scope.spawn(|| run(it)))) {
                rows.push(thread.join().expect("a run catches its panics"));
            }
        });
        // After each run, so that a command that is stopped has told what it has found.
        report::save(&arguments, &machine, runs[0].file, rows)?;
    }
    let faults = report::faults(&Vec::from_iter(files.into_values().flatten()));
    for text in &faults {
        println!("FAILED: {text}");
    }
    Ok(u8::from(!faults.is_empty()).into())
}

fn runtime() -> Runtime {
    let runtime = Builder::new_multi_thread()
        .worker_threads(2)
        .enable_all()
        .build();
    runtime.expect("a runtime")
}

/// Injects the faults, on several clusters one after the other.
fn run(run: &Run) -> Json {
    let (mut outcome, mut plan, started) = (Outcome::default(), run.plan.clone(), Instant::now());
    let rounds = match run.is_idle() {
        true => usize::MAX,
        false => ROUNDS_PER_CLUSTER,
    };
    for faults in run.plan.faults.chunks(rounds) {
        plan.faults = faults.to_vec();
        if runtime().block_on(plan.run(&mut outcome)).is_none() {
            let unfit = "cannot make networks or clocks: run it as root, with a C compiler";
            outcome.found.push(unfit.to_owned());
        }
        if !outcome.found.is_empty() {
            break;
        }
    }
    let row = report::row(run, outcome, started.elapsed().as_secs());
    println!("{row}");
    row
}

//! The faults of transactions, and their report.

use std::{panic::AssertUnwindSafe, time::Instant};

use futures::FutureExt as _;
use serde_json::json;

use super::{arguments::Arguments, report};
use crate::machine::Machine;
use support::transaction_faults::{self, Kind, Verdict};

/// Rounds of a fault that comes at a random moment, and of one that aims at a step.
const RANDOM_ROUNDS: f64 = 10.0;
const AIMED_ROUNDS: f64 = 2.0;

/// Injects each fault into a cluster of its own, writes the report, and returns whether all held.
pub(crate) async fn run(machine: &Machine, arguments: &Arguments) -> anyhow::Result<bool> {
    let command = arguments.command();
    print!(
        "# Transactions under faults\n\nMade by `{command}`.\n\n{}",
        report::described(machine)
    );
    println!(
        "| fault | rounds | committed | refused | unknown | violations | seconds |\n|---|---|---|---|---|---|---|"
    );
    let (mut kinds, mut faults) = (Vec::new(), Vec::new());
    for kind in &arguments.transaction_kinds {
        let rounds = if kind.is_under_load() {
            RANDOM_ROUNDS
        } else {
            AIMED_ROUNDS
        };
        let rounds = ((rounds * arguments.scale).round() as usize).max(1);
        let started = Instant::now();
        let Verdict {
            committed,
            refused,
            unknown,
            violations,
        } = verdict(&vec![*kind; rounds]).await;
        let (name, count, seconds) = (kind.name(), violations.len(), started.elapsed().as_secs());
        println!(
            "| {name} | {rounds} | {committed} | {refused} | {unknown} | {count} | {seconds} |"
        );
        kinds.push(json!({
            "fault": name,
            "rounds": rounds,
            "seconds": seconds,
            "committed": committed,
            "refused": refused,
            "unknown": unknown,
            "violations": count,
        }));
        faults.extend(violations.iter().map(|it| format!("{name}: {it}")));
    }
    println!();
    for fault in &faults {
        println!("- **{fault}**");
    }
    let json = json!({ "command": command, "machine": machine, "kinds": kinds, "faults": faults });
    report::save(&arguments.results, "chaos-transactions", json)?;
    Ok(faults.is_empty())
}

async fn verdict(kinds: &[Kind]) -> Verdict {
    let ended = AssertUnwindSafe(Box::pin(transaction_faults::run(kinds)));
    let failure = match ended.catch_unwind().await {
        Ok(Some(verdict)) => return verdict,
        Ok(None) => report::UNFIT,
        Err(_) => "a cluster did not recover: standard error says how",
    };
    Verdict {
        violations: vec![failure.to_owned()],
        ..Verdict::default()
    }
}

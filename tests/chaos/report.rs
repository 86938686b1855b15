//! The goals of the runs, and their result files, from which `bench/report` makes the tables.

use std::{fs, process::Command};

use anyhow::{Context as _, Result, ensure};
use serde_json::{Value as Json, json};
use support::faults::Outcome;

use crate::{
    arguments::{Arguments, Run},
    machine::Machine,
};

/// A run or a result file, one of its samples, and the highest value that this may have.
const GOALS: [(&str, &str, u64); 3] = [
    ("chaos-kafka", "gaps_us", 10_000_000),
    ("rebalance-members", "recoveries_ms", 3000),
    ("rebalance-members", "unmoved_gaps_ms", 200),
];
/// Least percentage of operations outside of faults that must succeed, or the run says nothing.
const OK_PERCENT_MIN: usize = 90;

pub(crate) fn row(run: &Run, mut outcome: Outcome, seconds: u64) -> Json {
    // The tables need these fields also from a run that has ended early.
    let mut row = match run.file {
        "chaos-groups" => {
            json!({ "records": 0, "allowed_duplicates": 0, "recoveries_ms": [], "unmoved_gaps_ms": [] })
        }
        "chaos-transactions" => json!({ "committed": 0, "refused": 0, "unknown": 0 }),
        _ => json!({ "injected": 0, "operations": { "ok": 0 } }),
    };
    row["fault"] = json!(run.name);
    row["rounds"] = json!(outcome.count("injected"));
    row["seconds"] = json!(seconds);
    // A checker lists only some of its violations, and a stall has no rule.
    let counted = outcome.counts.remove("violations").unwrap_or(0);
    row["violations"] = json!(counted.max(outcome.found.len()));
    row["faults"] = json!([missed_goals(run, &outcome), outcome.found].concat());
    for (name, count) in outcome.counts {
        *name.split('.').fold(&mut row, |it, key| &mut it[key]) = json!(count);
    }
    let gaps = outcome.samples.remove("gaps_us").unwrap_or_default();
    let mut gaps = Vec::from_iter(gaps.iter().map(|it| *it as f64 / 1e6));
    gaps.sort_by(f64::total_cmp);
    let gap = |percent: usize| gaps.get((gaps.len() * percent).div_ceil(100).max(1) - 1);
    row["gap_seconds"] = json!({ "p50": gap(50), "p99": gap(99), "max": gap(100), "all": gaps });
    for (name, values) in outcome.samples {
        row[name] = json!(values);
    }
    row
}

fn missed_goals(run: &Run, outcome: &Outcome) -> Vec<String> {
    let mut missed = Vec::new();
    for (of, name, most) in GOALS {
        let worst = outcome.samples.get(name).and_then(|it| it.iter().max());
        let worst = worst.filter(|it| **it > most && (of == run.file || of == run.name));
        missed.extend(worst.map(|it| format!("{name} reached {it}, and may reach {most}")));
    }
    let calm = |end| outcome.count(&format!("operations_outside_faults.{end}"));
    let (ok, all) = (calm("ok"), calm("ok") + calm("failed") + calm("unknown"));
    if outcome.count("operations.ok") > 0 && ok * 100 < all.max(1) * OK_PERCENT_MIN {
        missed.push(format!("only {ok} of {all} calls between faults succeeded"));
    }
    missed
}

/// The faults of all rows, each with the name of its run.
pub(crate) fn faults(rows: &[Json]) -> Vec<String> {
    let mut texts = Vec::new();
    for row in rows {
        for text in row["faults"].as_array().into_iter().flatten() {
            let parts = [&row["fault"], text].map(|it| it.as_str().unwrap_or_default());
            texts.push(parts.join(": "));
        }
    }
    texts
}

/// Writes a result file over that of the last run.
pub(crate) fn save(given: &Arguments, machine: &Machine, name: &str, rows: &[Json]) -> Result<()> {
    if name.is_empty() {
        return Ok(());
    }
    let date = Command::new("date").args(["-u", "+%F"]).output();
    let date = date.context("cannot run date")?;
    ensure!(date.status.success(), "date failed");
    let json = json!({
        "name": name,
        "command": given.command,
        "date": String::from_utf8(date.stdout)?.trim(),
        "machine": machine,
        "storage_format": kelda_server::storage::FORMAT_VERSION,
        "kinds": rows,
        "violations": rows.iter().filter_map(|it| it["violations"].as_u64()).sum::<u64>(),
        "faults": faults(rows),
    });
    fs::create_dir_all(&given.results).context("cannot make the directory of --results")?;
    let file = given.results.join(format!("{name}.json"));
    fs::write(file, format!("{json:#}\n")).context("cannot write to --results")
}

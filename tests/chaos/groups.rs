//! The faults of consumer groups, and their report. They mostly wait, so they run side by side.

use std::{thread, time::Instant};

use serde_json::{Value as Json, json};

use super::{arguments::Arguments, report};
use crate::machine::Machine;
use support::group_faults::{self, Kind, Outcome};

/// Longest rebalance.
const REBALANCE_MS_MAX: u64 = 3000;
/// Longest gap of a member whose partitions do not move.
const GAP_MS_MAX: u64 = 200;

const LEGEND: &str = "\
Each fault has three nodes of its own, six partitions with three replicas, about 20 records a second, and a consumer group of each \
mode. Three member processes are in all of them, and a fourth joins as the victim. All these clusters share the machine at the same \
time. A round of `churn-members` is a join, and a leave or a kill in turns.

A duplicate is allowed only if the record was in flight at a member that was killed, frozen or cut off, or that let its lease run \
out. After the kill of a node, the recovery lasts until the victim has got and settled a new record in each mode, which includes \
the wait for a producer. Otherwise it lasts until others have the victim's records, which includes a session of 4 s or a lease of 1.5 s.

`rebalance-members` runs alone: one LOG consumer group on 100 partitions grows from 1 to 50 members, and then changes between 40 and 50. \
Its recovery lasts until all members know the final assignment. Each member reads a backlog and asks for one record every 50 ms, \
so that is the shortest possible gap.

`overtake-queues` has two queues without members. In each round they get scheduled and nacked records and are moved back, retention by \
size and by age deletes these records, and a node is killed. Each record must end as done, expired, cancelled or a dead letter.

| fault | rounds | records | processed | allowed duplicates | acks and commits refused | violations | recovery p50 | longest | minutes |
|---|---|---|---|---|---|---|---|---|---|
";

/// What has become of a kind of fault.
struct Run {
    kind: Kind,
    rounds: u32,
    outcome: Outcome,
    seconds: u64,
}

/// Injects the faults, writes the report, and returns whether all held.
pub(crate) fn run(machine: &Machine, arguments: &Arguments) -> anyhow::Result<bool> {
    let kinds = arguments.group_kinds.iter();
    let (alone, together): (Vec<Kind>, Vec<Kind>) =
        kinds.partition(|kind| **kind == Kind::RebalanceMembers);
    let mut runs = side_by_side(&alone, arguments.scale);
    runs.extend(side_by_side(&together, arguments.scale));
    let faults: Vec<String> = runs.iter().flat_map(Run::faults).collect();
    let command = arguments.command();
    let mut text = format!("# Consumer groups under faults\n\nMade by `{command}`.\n\n");
    text += &report::described(machine);
    text += LEGEND;
    text.extend(runs.iter().map(Run::row));
    text += "\n| goal | reached | met |\n|---|---|---|\n";
    for (name, reached, most) in runs.iter().flat_map(Run::goals) {
        let met = if reached <= most { "yes" } else { "**no**" };
        text += &format!("| {name} at most {most} ms | {reached} ms | {met} |\n");
    }
    text += "\n";
    if faults.is_empty() {
        text += "No record was lost or delivered after its confirm, and no stale ack or commit was taken. Partitions and keys kept their order.\n";
    }
    text.extend(faults.iter().map(|fault| format!("- **{fault}**\n")));
    let kinds: Vec<Json> = runs.iter().map(Run::json).collect();
    let json = json!({ "command": command, "machine": machine, "kinds": kinds, "faults": faults });
    print!("{text}");
    report::save(&arguments.results, "chaos-groups", json)?;
    Ok(faults.is_empty())
}

/// Each on a thread of its own, since starting processes and cutting networks blocks.
fn side_by_side(kinds: &[Kind], scale: f64) -> Vec<Run> {
    let start = |&kind: &Kind| {
        let thread = thread::Builder::new().name(kind.name().to_owned());
        thread
            .spawn(move || Run::of(kind, scale))
            .expect("a thread")
    };
    let threads: Vec<_> = kinds.iter().map(start).collect();
    threads
        .into_iter()
        .map(|it| it.join().expect("its panics are caught"))
        .collect()
}

impl Run {
    fn of(kind: Kind, scale: f64) -> Self {
        let (plan, started) = (kind.plan(scale), Instant::now());
        println!(
            "{}: {} rounds, one every {:?}",
            kind.name(),
            plan.rounds,
            plan.pace
        );
        let ended = std::panic::catch_unwind(|| {
            let runtime = tokio::runtime::Builder::new_current_thread()
                .enable_all()
                .build();
            runtime
                .expect("a runtime")
                .block_on(Box::pin(group_faults::run(kind, plan)))
        });
        let failed = |why: &str| {
            (
                0,
                Outcome {
                    found: vec![why.to_owned()],
                    ..Outcome::default()
                },
            )
        };
        let (rounds, mut outcome) = match ended {
            Ok(Some(outcome)) => (plan.rounds, outcome),
            Ok(None) => failed(report::UNFIT),
            Err(panic) => failed(
                panic
                    .downcast_ref::<String>()
                    .map_or("it panicked", String::as_str),
            ),
        };
        outcome.recoveries_ms.sort_unstable();
        Self {
            kind,
            rounds,
            outcome,
            seconds: started.elapsed().as_secs(),
        }
    }

    /// Name, worst value and limit of each, in milliseconds.
    fn goals(&self) -> Vec<(&'static str, u64, u64)> {
        match (
            self.outcome.recoveries_ms.last(),
            self.outcome.gaps_ms.iter().max(),
        ) {
            (Some(rebalance), Some(gap)) => vec![
                ("longest rebalance", *rebalance, REBALANCE_MS_MAX),
                ("longest gap of an unmoved member", *gap, GAP_MS_MAX),
            ],
            _ => Vec::new(),
        }
    }

    /// Why it has not passed.
    fn faults(&self) -> Vec<String> {
        let missed = self
            .goals()
            .into_iter()
            .filter(|(_, reached, most)| reached > most);
        let missed = missed.map(|(name, reached, _)| format!("the {name} took {reached} ms"));
        let faults = self.outcome.found.iter().cloned().chain(missed);
        faults
            .map(|fault| format!("{}: {fault}", self.kind.name()))
            .collect()
    }

    fn row(&self) -> String {
        let Outcome {
            records,
            report,
            recoveries_ms,
            ..
        } = &self.outcome;
        let shown = |ms: Option<&u64>| ms.map_or_else(|| "-".to_owned(), |ms| format!("{ms} ms"));
        format!(
            "| {} | {} | {records} | {} | {} | {} | {} | {} | {} | {:.1} |\n",
            self.kind.name(),
            self.rounds,
            report.processed,
            report.duplicates,
            report.refused,
            report.violations.len(),
            shown(recoveries_ms.get(recoveries_ms.len() / 2)),
            shown(recoveries_ms.last()),
            self.seconds as f64 / 60.0
        )
    }

    fn json(&self) -> Json {
        let Outcome {
            records,
            report,
            recoveries_ms,
            gaps_ms,
            ..
        } = &self.outcome;
        json!({
            "fault": self.kind.name(),
            "rounds": self.rounds,
            "seconds": self.seconds,
            "records": records,
            "processed": report.processed,
            "allowed_duplicates": report.duplicates,
            "refused": report.refused,
            "violations": report.violations.len(),
            "recoveries_ms": recoveries_ms,
            "unmoved_gaps_ms": gaps_ms,
        })
    }
}

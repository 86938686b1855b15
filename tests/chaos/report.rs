//! The report: a table on the terminal, and JSON in a file.

use std::{fs, path::Path, process::Command};

use anyhow::{Context as _, ensure};
use serde_json::{Value as Json, json};

use super::{
    arguments::{Arguments, Clients},
    tally::Tally,
};
use crate::machine::Machine;
use support::faults::Kind;

/// Longest gap in seconds that a share of the faults of a kind may leave.
const GOALS: [(Kind, &str, f64, f64); 3] = [
    (Kind::KillLeader, "p50", 0.5, 1.5),
    (Kind::KillLeader, "p99", 0.99, 3.0),
    (Kind::Roll, "p99", 0.99, 0.3),
];

/// Why a fault cannot be injected here.
pub(crate) const UNFIT: &str =
    "this machine cannot make its networks or clocks: run it as root, with a C compiler";

/// A run.
pub(crate) struct Report<'a> {
    machine: &'a Machine,
    clients: Clients,
    command: String,
    tallies: Vec<Tally>,
}

impl<'a> Report<'a> {
    pub(crate) fn new(machine: &'a Machine, arguments: &Arguments, clients: Clients) -> Self {
        Self {
            machine,
            clients,
            command: arguments.command(),
            tallies: Vec::new(),
        }
    }

    pub(crate) fn add(&mut self, tally: Tally) {
        self.tallies.push(tally);
    }

    /// Why the run has not passed.
    pub(crate) fn faults(&self) -> Vec<String> {
        self.tallies.iter().flat_map(Tally::faults).collect()
    }

    pub(crate) fn write(&self, directory: &Path) -> anyhow::Result<()> {
        let name = match self.clients {
            Clients::Grpc => "chaos",
            Clients::GrpcAndKafka => "chaos-kafka",
            Clients::OfTieredTopic => "chaos-tiering",
        };
        save(directory, name, self.json())
    }

    fn json(&self) -> Json {
        json!({
            "command": self.command,
            "machine": self.machine,
            "kinds": self.tallies.iter().map(Tally::json).collect::<Vec<_>>(),
            "violations": self.tallies.iter().map(Tally::violations).sum::<usize>(),
            "faults": self.faults(),
        })
    }

    pub(crate) fn markdown(&self) -> String {
        let mut text = String::from("# Kelda under faults\n\n");
        text += &format!(
            "Made by `{}`. Three nodes, three partitions with three replicas each, and all clients share the machine.\n\n",
            self.command
        );
        text += &described(self.machine);
        text += "The gap is the time from a fault to the first acknowledgement that each of three retrying producers gets for an attempt that it began after the fault; that of the slowest counts. For `roll` it is that of stopping a leader in order; for `grow` there is one each for joining, draining, and leaving.\n\n";
        text += "| fault | injected | operations ok | failed | unknown | ok outside of faults | violations | repeats stored once | entries compared | gap p50 | gap p99 | longest | minutes |\n";
        text += "|---|---|---|---|---|---|---|---|---|---|---|---|---|\n";
        text.extend(self.tallies.iter().map(row));
        if self.clients == Clients::Grpc {
            text += "\n| goal | reached | met |\n|---|---|---|\n";
            text.extend(GOALS.iter().filter_map(|goal| self.goal(goal)));
        } else if self.clients == Clients::OfTieredTopic {
            text += "\nThe topic is tiered to SeaweedFS. An object in which the bucket differs from the committed state is a violation too.\n";
        } else {
            text += "\nEach gap is also at least the longest wait of a record of franz-go for its ack or its delivery, and `roll` has one for each node. franz-go has its default timeouts, except in `freeze-leader`.\n";
        }
        text += "\n";
        let faults = self.faults();
        if faults.is_empty() {
            text += "Nothing was lost, doubled, reordered or invented, and all replicas agree.\n";
        }
        text.extend(faults.iter().map(|fault| format!("- **{fault}**\n")));
        text
    }

    fn goal(&self, (kind, name, share, most): &(Kind, &str, f64, f64)) -> Option<String> {
        let tally = self.tallies.iter().find(|tally| tally.kind == *kind)?;
        let gap = tally.gap(*share)?;
        let met = if gap <= *most { "yes" } else { "**no**" };
        let kind = kind.name();
        Some(format!(
            "| {kind}, gap {name} at most {most} s | {gap:.3} s | {met} |\n"
        ))
    }
}

/// Writes a report over that of the last run.
pub(super) fn save(directory: &Path, name: &str, mut json: Json) -> anyhow::Result<()> {
    fs::create_dir_all(directory).context("cannot make the directory of --results")?;
    json["name"] = name.into();
    json["date"] = today()?.into();
    json["storage_format"] = kelda_server::storage::FORMAT_VERSION.into();
    let json = serde_json::to_string_pretty(&json)? + "\n";
    fs::write(directory.join(format!("{name}.json")), json).context("cannot write to --results")
}

/// A machine, as a list.
pub(super) fn described(machine: &Machine) -> String {
    format!(
        "- {} cores, {}\n- {} GiB of memory\n- {}\n- disk: {}; {}\n\n",
        machine.cores,
        machine.processor,
        machine.memory_gib,
        machine.kernel,
        machine.disk,
        machine.file_system
    )
}

fn row(tally: &Tally) -> String {
    let seconds =
        |gap: Option<f64>| gap.map_or_else(|| "-".to_owned(), |gap| format!("{gap:.3} s"));
    format!(
        "| {} | {} of {} | {} | {} | {} | {:.1} % | {} | {} | {} | {} | {} | {} | {:.1} |\n",
        tally.kind.name(),
        tally.injected,
        tally.planned,
        tally.all.ok,
        tally.all.failed,
        tally.all.unknown,
        tally.calm_ok() * 100.0,
        tally.violations(),
        tally.repeats,
        tally.compared,
        seconds(tally.gap(0.5)),
        seconds(tally.gap(0.99)),
        seconds(tally.gap(1.0)),
        tally.seconds as f64 / 60.0
    )
}

/// The date in UTC, from the system's own program.
fn today() -> anyhow::Result<String> {
    let output = Command::new("date").args(["-u", "+%F"]).output();
    let output = output.context("cannot run date")?;
    ensure!(output.status.success(), "date failed");
    Ok(String::from_utf8(output.stdout)?.trim().to_owned())
}

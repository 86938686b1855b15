//! What to inject, and how many times.

use std::{path::PathBuf, time::Duration};

use anyhow::{Context as _, Result, ensure};
use support::faults::Plan;

use crate::suites::SUITES;

/// Of each fault in a run that has no name.
const ROUNDS: u32 = 10;

/// The command line.
pub(crate) struct Arguments {
    pub(crate) runs: Vec<Run>,
    pub(crate) results: PathBuf,
    /// It repeats these runs.
    pub(crate) command: String,
}

pub(crate) struct Run {
    pub(crate) name: String,
    /// Empty if it is only printed.
    pub(crate) file: &'static str,
    pub(crate) plan: Plan,
}

impl Arguments {
    pub(crate) fn parse(given: &[String]) -> Result<Self> {
        let command = match given {
            [] => "make chaos".to_owned(),
            _ => format!("make chaos CHAOS=\"{}\"", given.join(" ")),
        };
        let (mut scale, mut nodes, mut results) = (1.0, 0, PathBuf::from("bench/results"));
        let (mut given, mut words) = (given.iter(), Vec::new());
        while let Some(word) = given.next() {
            let mut value = || given.next().context(format!("{word} needs a value"));
            match word.as_str() {
                "--scale" => scale = value()?.parse().context("--scale needs a number")?,
                "--nodes" => nodes = value()?.parse().context("--nodes needs a number")?,
                "--results" => results = value()?.into(),
                word => words.push(word),
            }
        }
        if words.is_empty() {
            words.extend(SUITES.iter().map(|it| it.0));
        }
        let mut runs = Vec::new();
        for word in words {
            runs.extend(Run::all_of(word, scale).with_context(|| format!("cannot run {word}"))?);
        }
        for run in runs.iter_mut().filter(|it| nodes > it.plan.nodes) {
            // The result files are those of three nodes.
            (run.plan.nodes, run.file) = (nodes, "");
        }
        Ok(Self {
            runs,
            results,
            command,
        })
    }
}

impl Run {
    fn all_of(word: &str, scale: f64) -> Result<Vec<Self>> {
        if let Some((workloads, faults)) = word.split_once(':') {
            let plan = Plan::new(workloads, faults)?;
            let rounds = ROUNDS * plan.faults.len() as u32;
            return Ok(vec![Self::new(word, "", plan, rounds, scale)]);
        }
        let mut runs = Vec::new();
        for (suite, file, entries) in SUITES {
            for &(name, rounds, words) in entries {
                let is_short = word == name && matches!(suite, "log" | "groups");
                if is_short || word == suite || word == format!("{suite}-{name}") {
                    let (workloads, faults) = words.split_once(':').unwrap_or((suite, name));
                    let plan = Plan::new(workloads, faults)?;
                    runs.push(Self::new(name, file, plan, rounds, scale));
                }
            }
        }
        ensure!(!runs.is_empty(), "docs/internals/faults.md lists the words");
        Ok(runs)
    }

    fn new(name: &str, file: &'static str, mut plan: Plan, rounds: u32, scale: f64) -> Self {
        let rounds = ((f64::from(rounds) * scale).round() as u32).max(1);
        let seconds = match (file, name) {
            (_, "rebalance-members") => 10.0,
            ("chaos-groups", _) => 600.0,
            _ => 0.0,
        };
        plan.faults = Vec::from_iter(plan.faults.into_iter().cycle().take(rounds as usize));
        plan.pace = Duration::from_secs_f64(scale * seconds) / rounds;
        plan.is_long = true;
        let name = name.to_owned();
        Self { name, file, plan }
    }

    /// Whether it mostly waits, so that it can share the machine.
    pub(crate) fn is_idle(&self) -> bool {
        self.file == "chaos-groups" && self.name != "rebalance-members"
    }
}

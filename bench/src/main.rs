//! Measures Kelda beside the raw disk of the same machine in the same run, and writes `bench/results/`.
//!
//! Broker and clients are the real `kelda` binary, each a process of its own. Runs of Kelda and of the raw disk take
//! turns, so that a disk that gets slower gets slower for both. Only ratios travel from one machine to another.
//! Start reading at `cases/mod.rs`.

// It reads /proc and pins threads to cores. Elsewhere the crate is empty, so that the tests of the workspace still build.
#![cfg(target_os = "linux")]

mod attacks;
mod broker;
mod cases;
mod client;
mod cluster;
mod collector;
mod grpc;
mod machine;
mod page;
mod process;
mod raw;
mod report;
mod workspace;

use std::{path::PathBuf, time::Duration};

use anyhow::{Context, Result};
use clap::Parser;

use crate::{
    cases::{Case, Part},
    report::Report,
    workspace::Workspace,
};

/// Measures Kelda beside the raw disk and writes bench/results/.
#[derive(Debug, Parser)]
#[command(name = "kelda-bench", version)]
struct Arguments {
    /// What to measure
    #[arg(value_enum, default_value_t = Case::All)]
    case: Case,
    /// The binary to measure [default: `kelda` beside this program]
    #[arg(long)]
    kelda: Option<PathBuf>,
    /// An earlier binary, with which `rates`, `regression`, `http` and `typed` compare --kelda
    #[arg(long)]
    earlier: Option<PathBuf>,
    /// Where data is written: a directory on the disk that is to be measured
    #[arg(long, default_value = "target")]
    disk: PathBuf,
    /// Where each case overwrites its file; nothing is written with `-`
    #[arg(long, default_value = "bench/results")]
    results: PathBuf,
    /// How often each figure is measured; the median counts
    #[arg(long, default_value_t = 3, value_parser = clap::value_parser!(u32).range(1..=101))]
    repeat: u32,
    /// How long one run under load takes
    #[arg(long, default_value_t = 5, value_parser = clap::value_parser!(u64).range(1..=600))]
    seconds: u64,
    /// How long the idle node is watched
    #[arg(long, default_value_t = 60, value_parser = clap::value_parser!(u64).range(1..=3600))]
    idle_seconds: u64,
    /// How many entries `memory` writes to each of its partitions
    #[arg(long, default_value_t = 3000)]
    entries: u32,
    /// How long `soak` runs
    #[arg(long, default_value_t = 60)]
    soak_minutes: u32,
    /// How much is stored before the restart, in MiB
    #[arg(long, default_value_t = 4096, value_parser = clap::value_parser!(u64).range(1..))]
    restart_mib: u64,
    /// How much `backup` stores at least, in MiB
    #[arg(long, default_value_t = 10_240, value_parser = clap::value_parser!(u64).range(1..1 << 30))]
    backup_mib: u64,
    /// How much is stored when `size` measures, in GiB, separated by commas
    #[arg(long, value_delimiter = ',', default_value = "1,8,32,100", value_parser = clap::value_parser!(u64).range(..1 << 20))]
    stored_gib: Vec<u64>,
    /// Only these parts of `groups`, separated by commas
    #[arg(long, value_enum, value_delimiter = ',')]
    part: Vec<Part>,
}

/// What every case needs to know.
#[derive(Debug)]
pub(crate) struct Plan {
    /// Where to run.
    pub(crate) workspace: Workspace,
    /// The same disk with the binary of --earlier.
    pub(crate) earlier: Option<Workspace>,
    /// Runs per figure.
    pub(crate) repeat: u32,
    /// Length of one run under load.
    pub(crate) run: Duration,
    /// Length of the idle watch.
    pub(crate) idle: Duration,
    /// Entries for each partition of `memory`.
    pub(crate) entries: u32,
    /// Length of `soak`.
    pub(crate) soak: Duration,
    /// Payload to store before the restart.
    pub(crate) restart_bytes: u64,
    /// Payload to back up.
    pub(crate) backup_bytes: u64,
    /// The sizes at which `size` measures, in GiB.
    pub(crate) stored_gib: Vec<u64>,
    /// Parts of `groups`; none: all.
    pub(crate) parts: Vec<Part>,
}

fn main() -> Result<()> {
    let arguments = Arguments::parse();
    if arguments.case.each().contains(&Case::Delay) {
        cases::enter_namespace()?;
    }
    let kelda = match &arguments.kelda {
        Some(path) => path.clone(),
        None => std::env::current_exe()?.with_file_name("kelda"),
    };
    let workspace = |kelda| Workspace::new(kelda, arguments.disk.clone());
    let earlier = arguments.earlier.clone().map(workspace).transpose();
    let plan = Plan {
        workspace: workspace(kelda)?,
        earlier: earlier.context("cannot use --earlier")?,
        repeat: arguments.repeat,
        run: Duration::from_secs(arguments.seconds),
        idle: Duration::from_secs(arguments.idle_seconds),
        entries: arguments.entries,
        soak: Duration::from_secs(60) * arguments.soak_minutes,
        restart_bytes: arguments.restart_mib << 20,
        backup_bytes: arguments.backup_mib << 20,
        stored_gib: arguments.stored_gib.clone(),
        parts: arguments.part.clone(),
    };
    let machine = machine::describe(&arguments.disk).context("cannot describe this machine")?;
    let storage_format = broker::storage_format(&plan.workspace)?;
    for case in arguments.case.each() {
        let needs_earlier = matches!(case, Case::Rates | Case::Regression);
        if arguments.case == Case::All && needs_earlier && plan.earlier.is_none() {
            continue;
        }
        eprintln!("== {}", case.name());
        let measures = case
            .measure(&plan)
            .with_context(|| format!("{} cannot be measured", case.name()))?;
        for measure in &measures {
            println!("{}", measure.line());
        }
        // At once, so that a later case that fails does not take these figures with it.
        if arguments.results.as_os_str() != "-" {
            let settings = arguments.settings(case);
            let report = Report::new(
                &case.name(),
                machine.clone(),
                storage_format,
                &settings,
                measures,
            )?;
            report.write(&arguments.results)?;
        }
    }
    Ok(())
}

impl Arguments {
    /// The options that decide about the figures, as they were in force.
    fn settings(&self, case: Case) -> String {
        let parts = self
            .part
            .iter()
            .filter(|_| case == Case::Groups)
            .map(|part| format!(" --part {}", part.name()));
        let compares = matches!(
            case,
            Case::Http | Case::Rates | Case::Regression | Case::Typed
        );
        // Its path would mean nothing on another machine.
        let earlier = if compares && self.earlier.is_some() {
            " --earlier BINARY"
        } else {
            ""
        };
        let sizes: Vec<_> = self.stored_gib.iter().map(u64::to_string).collect();
        format!(
            "{} --repeat {} --seconds {} --idle-seconds {} --entries {} --soak-minutes {} --restart-mib {} --backup-mib {} --stored-gib {}{}{earlier}",
            case.name(),
            self.repeat,
            self.seconds,
            self.idle_seconds,
            self.entries,
            self.soak_minutes,
            self.restart_mib,
            self.backup_mib,
            sizes.join(","),
            parts.collect::<String>()
        )
    }
}

//! Uses a binary as scripts do, and writes down what they could rely on.
//!
//! | line | means |
//! |---|---|
//! | `exit 4 alone: topic describe missing` | in this situation, the command has this exit code |
//! | `json alone: topic list -o json: [].name string` | it prints this field, with this type |
//! | `route GET /health 200 application/json` | a node serves this page |
//! | `header GET /topics/web kelda-position` | the response has this header |
//! | `metric kelda_topics gauge` | `/metrics` has this metric |
//! | `label kelda_shed_total kind`, `label kelda_shed_total kind=call` | it has this label, with this value |
//! | `exported RECORD_KEY` | a command of `consume --exec` gets this variable |
//!
//! The lines quote the steps, so a step never changes: add another. `DIR` in a step stands for a temporary directory.

mod alone;
mod cluster;
mod features;
mod http;
mod pages;
mod secure;
mod session;
mod stopped;

use std::thread;

use self::session::Session;
use crate::{Lines, binary::Binary};

pub(crate) fn run(binary: &Binary) -> Lines {
    thread::scope(|scope| {
        // It mostly waits for a node to count as lost.
        let loss = scope.spawn(|| cluster::run_with_loss(binary));
        let others = [
            alone::run,
            cluster::run,
            features::run,
            secure::run,
            stopped::run,
        ];
        let mut lines: Lines = others.iter().flat_map(|run| run(binary)).collect();
        lines.extend(loss.join().expect("no panic"));
        lines
    })
}

/// The commands among these lines that no step has run, so that their exit codes and their JSON are not recorded.
pub(crate) fn untried_commands(lines: &Lines) -> Vec<&str> {
    let steps = lines
        .iter()
        .filter(|it| it.starts_with("exit ") || it.starts_with("json "));
    let steps = Vec::from_iter(steps.filter_map(|it| Some(format!("{} ", it.split_once(": ")?.1))));
    let is_tried = |command: &str| {
        steps
            .iter()
            .any(|it| it.starts_with(&format!("{command} ")))
    };
    let commands = lines.iter().filter_map(|it| it.strip_prefix("command "));
    commands.filter(|it| !is_tried(it)).collect()
}

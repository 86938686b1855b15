//! Uses a binary as scripts do, and writes down what they could rely on.
//!
//! | line | means |
//! |---|---|
//! | `exit 4 alone: topic describe missing` | in this situation, the command has this exit code |
//! | `json alone: topic list -o json: [].name string` | it prints this field, with this type |
//! | `route GET /health 200 application/json` | a node serves this page |
//! | `metric kelda_topics gauge` | `/metrics` has this metric |
//! | `label kelda_shed_total kind`, `label kelda_shed_total kind=call` | it has this label, with this value |
//! | `exported RECORD_KEY` | a command of `consume --exec` gets this variable |
//!
//! The lines quote the steps, so a step never changes: add another. A release skips the steps that it does not know.

mod alone;
mod cluster;
mod pages;
mod session;

use self::session::Session;
use crate::{Lines, binary::Binary};

pub(crate) fn run(binary: &Binary) -> Lines {
    let mut lines = alone::run(binary);
    lines.extend(cluster::run(binary));
    lines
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

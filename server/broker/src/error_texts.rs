//! The messages of [`Error`](super::Error) that take more than a format string.

use kelda_types::NamedNode;

use super::Violation;

pub(super) fn out_of_order(session: &str, sequence: i64, expected_sequence: i64) -> String {
    if expected_sequence > sequence {
        return format!(
            "session {session} sent sequence {sequence} again, whose records are written already: continue with {expected_sequence}"
        );
    }
    if expected_sequence > 0 {
        return format!(
            "session {session} sent sequence {sequence} but {expected_sequence} is next: send {expected_sequence} first, or raise the epoch and start at 0"
        );
    }
    format!(
        "session {session} sent sequence {sequence} but the partition has no append of this epoch: the topic was created again or the session was forgotten, so start at 0"
    )
}

pub(super) fn list(nodes: &[NamedNode]) -> String {
    let nodes: Vec<_> = nodes.iter().map(|node| format!("node {node}")).collect();
    nodes.join(" and ")
}

pub(super) fn describe(violations: &[Violation]) -> String {
    let lines: Vec<_> = violations
        .iter()
        .map(|v| format!("{} {}", v.field, v.message))
        .collect();
    lines.join("; ")
}

pub(super) fn backlog_advice(group: Option<&str>, is_held: bool) -> String {
    match group {
        _ if is_held => "while a restore holds its retention: run kelda topic release".to_owned(),
        Some(group) => {
            format!("of unsettled records: let consumer group {group} catch up, delete it")
        }
        None => "of unsettled records: let a consumer group read them".to_owned(),
    }
}

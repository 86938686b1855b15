//! The messages of errors that take more than a format string.

use kelda_machine::access::{GRANTS_MAX, TOKENS_BYTES_MAX, TOKENS_MAX};
use kelda_types::NamedNode;

/// Names a limit of `machine::access`. The catalog's leader sends only its number.
pub(super) fn limit_message(limit: usize) -> String {
    let (revoke, merge) = (
        "revoke some",
        "replace some by grants for prefixes or groups",
    );
    let (unit, advice) = match limit {
        TOKENS_MAX => ("valid tokens", revoke),
        TOKENS_BYTES_MAX => ("bytes of text in valid tokens", revoke),
        GRANTS_MAX => ("grants", merge),
        _ => ("bytes of names in grants", merge),
    };
    format!("the limit of {limit} {unit} is reached: {advice}")
}

/// The cause and the advice of `Error::BacklogFull`.
pub(super) fn backlog_advice(group: Option<&str>, is_held: bool, is_staged: bool) -> String {
    match group {
        _ if is_staged => "with the records of open transactions: commit or abort them".to_owned(),
        _ if is_held => "while a restore holds its retention: run kelda topic release".to_owned(),
        Some(group) => {
            format!("of unsettled records: let consumer group {group} catch up, delete it")
        }
        None => "of unsettled records: let a consumer group read them".to_owned(),
    }
}

/// The message of `Error::SequenceOutOfOrder`.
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

/// The nodes of `Error::ReplicasFull`, for its message.
pub(super) fn list_nodes(nodes: &[NamedNode]) -> String {
    let nodes: Vec<_> = nodes.iter().map(|node| format!("node {node}")).collect();
    nodes.join(" and ")
}

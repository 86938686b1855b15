//! The rules of a forced recovery: whether a partition has lost its majority, which replica goes on, and with which terms and
//! offsets (ADR 0040).

mod heir;

use std::collections::{BTreeMap, BTreeSet};

use kelda_proto::internal::v1::{
    BatchHeader, InspectedReplica, PartitionRecovery,
    partition_command::{Append, Command},
};
use kelda_types::{AHEAD_MAX, COUNTER_MAX, NodeId};

pub use self::heir::heir;
use crate::catalog::Partition;

/// Terms from one recovery to the next.
pub const TERMS: u64 = 1 << 40;
/// Most recoveries of one partition.
pub const RECOVERIES_MAX: u32 = 10_000;
/// Offsets that a recovery leaves out, since the lost replicas may have given them to records.
pub const GAP_RECORDS: u32 = 2_000_000_000;
/// After so long without a leader, a partition may be recovered although its majority runs.
const LEADERLESS_SECONDS_MAX: u64 = 60;
/// Least distance between the starts of two empty logs of a partition.
const EMPTY_GAP: i64 = 1_000_000_000_000;

// An old replica refuses the new terms as too far ahead, so it never mixes the two logs.
const _: () = assert!(TERMS > 2 * AHEAD_MAX && first_term(RECOVERIES_MAX + 1) < COUNTER_MAX);

/// A partition that cannot elect a leader.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Loss {
    /// Nodes whose replicas are silent or cannot be opened.
    pub lost: BTreeSet<NodeId>,
    /// The node with the newest log.
    pub survivor: Option<NodeId>,
}

/// The term in which the survivor of this recovery writes its first entries.
pub const fn first_term(recoveries: u32) -> u64 {
    recoveries as u64 * TERMS
}

/// The number of recoveries before a term.
pub fn recoveries_before(term: u64) -> u32 {
    u32::try_from(term / TERMS).unwrap_or(u32::MAX)
}

/// Judges a partition by the `replicas` that the `live` nodes have. `None`: it has a leader, or may get one by itself.
pub fn assess(
    placed: &Partition,
    live: &BTreeSet<NodeId>,
    replicas: &BTreeMap<NodeId, InspectedReplica>,
) -> Option<Loss> {
    if replicas.values().any(|it| it.leads || it.opening) {
        return None;
    }
    let logs = replicas
        .iter()
        .filter_map(|(node, it)| Some((*node, it, it.last?)));
    let best = logs
        // Each founder writes the first entry by itself.
        .filter(|(_, _, last)| last.index > 0)
        .filter(|(_, _, last)| recoveries_before(last.term) >= placed.recovery.emptied_count)
        .max_by_key(|(_, it, last)| (last.term, last.node, last.index, !it.damaged, it.end_offset));
    // During a move, only the log knows who votes.
    let configs: Vec<Vec<NodeId>> = match best {
        Some((_, it, last)) if recoveries_before(last.term) == placed.recovery.count => {
            let configs = it.configs.iter();
            configs
                .map(|it| it.nodes.iter().copied().map(NodeId).collect())
                .collect()
        }
        _ => vec![placed.replicas.clone(), placed.founders.clone()],
    };
    let is_ruined = |it: &InspectedReplica| it.damaged && it.last.is_none();
    // A new replica may have only the start of the log, whose voters have deleted theirs since.
    let is_lost =
        |node: &&NodeId| !live.contains(*node) || replicas.get(*node).is_none_or(is_ruined);
    let lacks_majority =
        |voters: &Vec<NodeId>| voters.iter().filter(is_lost).count() * 2 >= voters.len();
    let members = configs.iter().flatten().chain(&placed.replicas);
    let lost: BTreeSet<NodeId> = members.filter(is_lost).copied().collect();
    // If all copies are damaged but at hand, a salvage saves more than an empty log.
    let is_for_salvage = best.is_none() && lost.is_subset(live);
    // Replicas that have just returned may elect a leader in a moment.
    let has_waited = |it: &InspectedReplica| it.leaderless_seconds >= LEADERLESS_SECONDS_MAX;
    let mut sound = replicas
        .values()
        .filter(|it| it.last.is_some() && !it.damaged);
    let is_stuck = best.is_some_and(|(_, it, _)| has_waited(it)) && sound.all(has_waited);
    (is_stuck || configs.iter().any(lacks_majority) && !is_for_salvage).then(|| Loss {
        lost,
        survivor: best.map(|(node, ..)| node),
    })
}

/// The commands that take a log past all offsets that lost replicas may have used, each with its term. The log has been through
/// `seen` recoveries.
pub fn skip_used_offsets(
    recovery: &PartitionRecovery,
    seen: u32,
    append_time_ms: i64,
) -> Vec<(u64, Command)> {
    let emptied = recovery.emptied_count;
    let start =
        (seen < emptied).then(|| (first_term(emptied), Command::StartAt(recovery.start_offset)));
    let gap = Command::Append(Append {
        append_time_ms,
        batches: vec![BatchHeader {
            record_count: GAP_RECORDS,
            lost: true,
            ..BatchHeader::default()
        }],
        ..Append::default()
    });
    // A recovery that this log has missed has used the offsets after its own gap.
    let gaps =
        (seen.max(emptied)..recovery.count).map(|before| (first_term(before + 1), gap.clone()));
    start.into_iter().chain(gaps).collect()
}

/// Where a log starts whose end nobody knows. The clock in microseconds is ahead of any log, also of one that was emptied in
/// another cluster and restored here, and it is still exact as a JSON number.
pub(crate) fn empty_start(start_before: i64, time_ms: i64) -> i64 {
    let clock = time_ms.saturating_mul(1000).clamp(0, 1 << 52);
    clock.max(start_before).saturating_add(EMPTY_GAP)
}

#[cfg(test)]
mod tests;

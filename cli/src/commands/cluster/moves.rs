//! Moves of a plan, as they are shown.

use kelda_proto::v1::AssignmentMove;

use crate::{commands::node_names::NodeNames, output::Table};

/// The moves in a table, or `nothing` if there are none.
pub(super) fn text(
    moves: &[AssignmentMove],
    moving_partition_count: i32,
    nothing: &str,
    names: &NodeNames,
) -> String {
    let moving = format!("partitions moving: {moving_partition_count}\n");
    if moves.is_empty() {
        return format!("{nothing}\n{moving}");
    }
    let mut table = Table::new(["TOPIC", "PARTITION", "REPLICAS", "LEADER", "REASON"]);
    for made in moves {
        table.row([
            made.topic.clone(),
            made.partition.to_string(),
            change(
                &names.list(&made.old_replica_ids),
                &names.list(&made.new_replica_ids),
            ),
            change(
                &names.name_or_none(made.old_leader_id),
                &names.name_or_none(made.new_leader_id),
            ),
            made.reason().to_string(),
        ]);
    }
    table.render() + &moving
}

fn change(before: &str, after: &str) -> String {
    if before == after {
        before.to_owned()
    } else {
        format!("{before} -> {after}")
    }
}

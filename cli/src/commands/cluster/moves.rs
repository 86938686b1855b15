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

#[cfg(test)]
mod tests {
    use kelda_proto::v1::Node;

    use super::*;

    #[test]
    fn a_move_has_the_names_of_its_nodes() {
        let nodes = [(1, "oak"), (2, "elm")].map(|(id, name)| Node {
            id,
            name: name.to_owned(),
            ..Node::default()
        });
        let made = AssignmentMove {
            old_replica_ids: vec![1],
            new_replica_ids: vec![1, 2],
            new_leader_id: Some(2),
            ..AssignmentMove::default()
        };
        let text = text(&[made], 0, "", &NodeNames::of(&nodes));
        assert!(text.contains("oak -> oak,elm   none -> elm"), "{text}");
    }
}

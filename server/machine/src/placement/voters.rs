//! Chooses the voters of the catalog, so that no rack has a majority of them if there are three racks or more.

use std::collections::BTreeSet;

use kelda_types::NodeId;

use super::Node;

/// More would only make the catalog's commits slower.
const VOTERS_MAX: usize = 5;

/// An odd number of `nodes`. Live nodes come first, then those of the racks with the fewest voters, then the `current` voters.
pub fn catalog_voters(nodes: &[Node], current: &BTreeSet<NodeId>) -> BTreeSet<NodeId> {
    let mut chosen: Vec<&Node> = Vec::new();
    for _ in 0..voter_count(nodes) {
        let free = nodes.iter().filter(|node| !chosen.contains(node));
        let next = free.min_by_key(|node| {
            (
                !node.alive,
                in_rack_of(node, &chosen),
                !current.contains(&node.id),
                node.id,
            )
        });
        chosen.extend(next);
    }
    chosen.iter().map(|node| node.id).collect()
}

/// Three voters in three racks are better than five of which one rack has three.
fn voter_count(nodes: &[Node]) -> usize {
    let counts = (1..=nodes.len().min(VOTERS_MAX)).step_by(2);
    let spread = counts.clone().filter(|count| can_spread(nodes, *count));
    spread.max().or(counts.max()).unwrap_or(0)
}

/// Whether there are `count` nodes of which no rack has a majority.
fn can_spread(nodes: &[Node], count: usize) -> bool {
    let mut taken = Vec::new();
    for node in nodes {
        if taken.len() < count && in_rack_of(node, &taken) < count / 2 {
            taken.push(node);
        }
    }
    taken.len() == count
}

fn in_rack_of(node: &Node, others: &[&Node]) -> usize {
    let same = others
        .iter()
        .filter(|it| !it.rack.is_empty() && it.rack == node.rack);
    same.count()
}

//! The choice of the catalog's voters, against a search of all subsets.

use std::collections::BTreeSet;

use kelda_types::NodeId;
use proptest::prelude::*;

use crate::placement::{Node, catalog_voters};

/// A node for each letter, which names its rack. `-` has none, and a capital is silent.
fn nodes(racks: &str) -> Vec<Node> {
    let node = |(id, rack): (u64, char)| Node {
        id: NodeId(id),
        rack: rack.to_lowercase().filter(|it| *it != '-').collect(),
        draining: false,
        alive: !rack.is_uppercase(),
        far: false,
    };
    (1..).zip(racks.chars()).map(node).collect()
}

fn subset(nodes: &[Node], bits: u32) -> BTreeSet<NodeId> {
    let ids = nodes.iter().map(|node| node.id);
    ids.filter(|id| (bits >> (id.0 - 1)) & 1 == 1).collect()
}

fn survives_any_rack(nodes: &[Node], voters: &BTreeSet<NodeId>) -> bool {
    nodes.iter().all(|lost| {
        let is_left = |it: &&Node| it.id != lost.id && (it.rack.is_empty() || it.rack != lost.rack);
        let left = nodes.iter().filter(is_left);
        left.filter(|it| voters.contains(&it.id)).count() * 2 > voters.len()
    })
}

#[test]
fn voters_change_only_for_a_better_spread_or_a_live_node() {
    let set = |ids: &[u64]| ids.iter().copied().map(NodeId).collect::<BTreeSet<_>>();
    for (racks, current, expected) in [
        ("aabc", set(&[1, 2, 3]), set(&[1, 3, 4])),
        ("aabc", set(&[2, 3, 4]), set(&[2, 3, 4])),
        ("aaabc", set(&[1, 2, 3, 4, 5]), set(&[1, 4, 5])),
        ("abcaabc", set(&[1, 2, 3, 4, 5]), set(&[1, 2, 3, 4, 6])),
        ("aabC", set(&[1, 3, 4]), set(&[1, 2, 3])),
        ("AAbc", set(&[2, 3, 4]), set(&[2, 3, 4])),
        ("aaaaaa", set(&[6]), set(&[1, 2, 3, 4, 6])),
    ] {
        assert_eq!(catalog_voters(&nodes(racks), &current), expected, "{racks}");
    }
}

proptest! {
    #[test]
    fn as_many_vote_as_can_survive_the_loss_of_any_rack(racks in "[abcd-]{1,8}", bits: u32) {
        let nodes = nodes(&racks);
        let voters = catalog_voters(&nodes, &subset(&nodes, bits));
        let all = (0..1 << nodes.len()).map(|bits| subset(&nodes, bits));
        let allowed = all.filter(|it| [1, 3, 5].contains(&it.len()));
        let worth = |it: &BTreeSet<NodeId>| (survives_any_rack(&nodes, it), it.len());
        prop_assert_eq!(Some(worth(&voters)), allowed.map(|it| worth(&it)).max());
    }

    #[test]
    fn the_choice_is_stable_and_prefers_live_nodes(racks in "[abcABC-]{1,9}", bits: u32) {
        let nodes = nodes(&racks);
        let voters = catalog_voters(&nodes, &subset(&nodes, bits));
        prop_assert_eq!(&catalog_voters(&nodes, &voters), &voters);
        let live = nodes.iter().filter(|it| it.alive);
        let voting = live.clone().filter(|it| voters.contains(&it.id));
        prop_assert_eq!(voting.count(), live.count().min(voters.len()));
    }
}

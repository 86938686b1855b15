//! Which nodes are far from the others, as through a link that is bad but not dead: each tells how long a majority takes to
//! answer it.

use std::{
    collections::BTreeMap,
    sync::{Arc, Mutex},
};

use kelda_types::{NodeId, lock::Locked as _};

/// A majority that answers sooner is near enough, however near others are.
const FAR_MS: u32 = 150;
/// How many times as long as for other nodes it takes for a far one.
const FAR_TIMES: u32 = 4;

/// How long a majority takes to answer each node, in milliseconds, as it said last. Clones share it.
#[derive(Clone, Default)]
pub struct Links(Arc<Mutex<BTreeMap<NodeId, u32>>>);

impl Links {
    /// A node has said how long a majority takes to answer it.
    pub fn note(&self, node: NodeId, round_trip_ms: u32) {
        let mut told = self.0.locked();
        told.insert(node, round_trip_ms);
    }

    /// What a node has said last.
    pub(super) fn told(&self, node: NodeId) -> u32 {
        let told = self.0.locked();
        told.get(&node).copied().unwrap_or_default()
    }

    /// Those of these living nodes of which a majority is much further than of most others. Of two, neither is further than
    /// the other.
    pub fn far(&self, living: &[NodeId]) -> Vec<NodeId> {
        if living.len() < 3 {
            return Vec::new();
        }
        let told: Vec<u32> = living.iter().map(|node| self.told(*node)).collect();
        // A far node is above the median, so the median of the others is the same for each.
        let usual = *told.clone().select_nth_unstable((living.len() - 1) / 2).1;
        let nodes = living.iter().zip(told);
        let far = nodes.filter(|(_, own)| *own >= FAR_MS && own / FAR_TIMES >= usual);
        far.map(|(node, _)| *node).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn far(told: &[u32]) -> Vec<u64> {
        let nodes: Vec<NodeId> = (1..=told.len() as u64).map(NodeId).collect();
        let links = Links::default();
        // One that has died was near.
        links.note(NodeId(9), 1);
        for (node, ms) in nodes.iter().zip(told) {
            links.note(*node, *ms);
        }
        links.far(&nodes).into_iter().map(|node| node.0).collect()
    }

    #[test]
    fn a_node_is_far_if_others_are_much_nearer_to_each_other() {
        assert_eq!(far(&[300, 1, 1]), [1]);
        assert_eq!(far(&[1, 2, 150, 30, 3]), [3]);
        assert_eq!(far(&[300, 1, 400, 2]), [1, 3]);
        assert_eq!(far(&[300, 1, 400, 2, 300]), [0; 0], "most are");
        assert_eq!(far(&[140, 1, 1]), [0; 0], "near enough");
        assert_eq!(far(&[300, 300, 300]), [0; 0], "all are");
        assert_eq!(
            far(&[400, 101, 1]),
            [0; 0],
            "one of them is not much nearer"
        );
        assert_eq!(far(&[300, 1]), [0; 0], "nobody else could lead");
    }
}

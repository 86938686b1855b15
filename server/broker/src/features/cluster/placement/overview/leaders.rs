//! Tells a partition that has no leader from one whose leader is not known.

use kelda_machine::{catalog::Partition, recovery::first_term};
use kelda_types::NodeId;

use super::{Known, Overview};

/// The leader of a partition, as an overview has it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::cluster::placement) enum Leader {
    Node(NodeId),
    /// Enough replicas run to elect one, but none has reported.
    Unknown,
    None,
}

impl Overview {
    pub(in crate::cluster::placement) fn hears(&self, node: NodeId) -> bool {
        self.alive.contains(&node) && !self.silent.contains(&node)
    }

    /// The last report of a partition, unless a fenced replica made it.
    pub(in crate::cluster::placement) fn last_report(&self, placed: &Partition) -> Option<&Known> {
        let known = self.partitions.get(&placed.group);
        known.filter(|it| it.epoch.term >= first_term(placed.recovery.count))
    }

    /// A report outlives its node, and a leader that has lost its followers goes on reporting.
    pub(in crate::cluster::placement) fn leader_of(&self, placed: &Partition) -> Leader {
        let known = self.last_report(placed);
        if let Some(known) = known
            && self.hears(known.leader)
            && most(known.voters.iter(), |node| self.hears(node))
        {
            return Leader::Node(known.leader);
        }
        let runs = |node| self.hears(node) && !self.closed.contains_key(&(placed.group, node));
        let can_elect = match known {
            Some(known) => most(known.voters.iter(), runs),
            None => most(placed.replicas.iter(), runs),
        };
        if can_elect {
            Leader::Unknown
        } else {
            Leader::None
        }
    }
}

fn most<'a>(
    nodes: impl ExactSizeIterator<Item = &'a NodeId>,
    counts: impl Fn(NodeId) -> bool,
) -> bool {
    nodes.len() < nodes.filter(|node| counts(**node)).count() * 2
}

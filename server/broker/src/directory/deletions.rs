//! The topics that this node saw deleted, so that it can tell which silent nodes may have missed that.
//!
//! It is only a hint for a warning, and is not stored. Where it does not know, it errs on the side of warning.

use std::{collections::BTreeSet, time::Duration};

use kelda_types::NodeId;
use rpds::QueueSync;
use tokio::time::Instant;

const DELETIONS_MAX: usize = 4096;
/// A node that was heard this long after a deletion has had the time to carry it out.
const CARRY_OUT_TIME: Duration = Duration::from_secs(5);

/// The newest deletions. A clone shares them with the original.
#[derive(Clone, Default)]
pub(crate) struct Deletions {
    newest: QueueSync<Deletion>,
    /// The time of the last one that had to make room.
    forgotten: Option<Instant>,
}

struct Deletion {
    name: String,
    /// Those with replicas of the topic.
    nodes: BTreeSet<NodeId>,
    time: Instant,
}

impl Deletions {
    pub(crate) fn add(&mut self, name: &str, nodes: BTreeSet<NodeId>, time: Instant) {
        if self.newest.len() == DELETIONS_MAX {
            self.forgotten = self.newest.peek().map(|it| it.time);
            self.newest.dequeue_mut();
        }
        let name = name.to_owned();
        self.newest.enqueue_mut(Deletion { name, nodes, time });
    }

    /// Whether a silent node may still have a deleted topic of this name. One that was never `heard` may have missed a deletion
    /// before this node's start.
    pub(crate) fn may_linger(&self, name: &str, node: NodeId, heard: Option<Instant>) -> bool {
        let Some(heard) = heard else { return true };
        let its_own = |it: &&Deletion| it.name == name && it.nodes.contains(&node);
        let times = self.newest.iter().filter(its_own).map(|it| it.time);
        times
            .chain(self.forgotten)
            .any(|time| heard < time + CARRY_OUT_TIME)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const NODE: NodeId = NodeId(3);

    #[test]
    fn only_a_node_that_had_the_topic_and_was_not_heard_since_is_suspected() {
        let (mut deletions, now) = (Deletions::default(), Instant::now());
        deletions.add("orders", [NODE].into(), now);
        assert!(deletions.may_linger("orders", NODE, Some(now)));
        assert!(!deletions.may_linger("orders", NODE, Some(now + CARRY_OUT_TIME)));
        assert!(!deletions.may_linger("orders", NodeId(2), Some(now)));
        assert!(!deletions.may_linger("other", NODE, Some(now)));
        assert!(deletions.may_linger("other", NODE, None));
    }

    #[test]
    fn a_deletion_that_has_made_room_still_counts() {
        let (mut deletions, now) = (Deletions::default(), Instant::now());
        deletions.add("orders", [NODE].into(), now);
        for _ in 0..DELETIONS_MAX {
            deletions.add("other", BTreeSet::new(), now + CARRY_OUT_TIME);
        }
        assert_eq!(deletions.newest.len(), DELETIONS_MAX);
        assert!(deletions.may_linger("orders", NODE, Some(now)));
        assert!(!deletions.may_linger("orders", NODE, Some(now + CARRY_OUT_TIME)));
    }
}

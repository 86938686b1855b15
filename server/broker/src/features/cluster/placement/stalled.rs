//! Partitions that are on their way to other replicas, and how far they have come: one that gets no further gives its
//! place among those that move to another.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use kelda_consensus::CatalogView;
use kelda_machine::catalog::TopicRange;
use kelda_types::RaftGroupId;
use tokio::time::Instant;

use super::overview::{Known, Overview};

/// How long a partition may take to come any further.
const STALL_TIMEOUT: Duration = Duration::from_secs(120);

/// How far partitions have come.
#[derive(Default)]
pub(super) struct Moves(BTreeMap<RaftGroupId, Progress>);

struct Progress {
    /// Its members, and the fewest bytes that they lacked in all.
    at: (usize, usize, u64),
    since: Instant,
}

/// The partitions that are on their way, as they are.
pub(super) fn on_their_way<'a>(
    catalog: &'a CatalogView,
    overview: &'a Overview,
) -> impl Iterator<Item = (RaftGroupId, &'a Known)> {
    let topics = catalog.topics_from(TopicRange::default());
    let partitions = topics.flat_map(|topic| &topic.partitions);
    let moving = partitions.filter(|placed| overview.is_on_its_way(placed.group, &placed.replicas));
    moving.filter_map(|placed| Some((placed.group, overview.partitions.get(&placed.group)?)))
}

impl Moves {
    /// Takes note of where they are. Returns those that have come no further for too long.
    pub(super) fn check<'a>(
        &mut self,
        moving: impl Iterator<Item = (RaftGroupId, &'a Known)>,
    ) -> BTreeSet<RaftGroupId> {
        let now = Instant::now();
        let mut before = std::mem::take(&mut self.0);
        for (raft_group, known) in moving {
            let lacking = known.lagging.iter().map(|it| it.bytes).sum();
            let at = (known.voters.len(), known.learners.len(), lacking);
            let same = before
                .remove(&raft_group)
                .filter(|before| (before.at.0, before.at.1) == (at.0, at.1) && before.at.2 <= at.2);
            let progress = same.unwrap_or(Progress { at, since: now });
            self.0.insert(raft_group, progress);
        }
        let stalled = self.0.iter();
        let stalled = stalled.filter(|(_, it)| now.duration_since(it.since) >= STALL_TIMEOUT);
        stalled.map(|(raft_group, _)| *raft_group).collect()
    }
}

#[cfg(test)]
mod tests {
    use kelda_proto::internal::v1::{LaggingReplica, PartitionReport};
    use tokio::time::advance;

    use super::*;

    fn lacking(behind_bytes: u64) -> Known {
        Known::from(&PartitionReport {
            voters: vec![1],
            learners: vec![2],
            lagging: vec![LaggingReplica {
                node: 2,
                behind_bytes,
                behind_ms: 0,
            }],
            ..PartitionReport::default()
        })
    }

    #[tokio::test(start_paused = true)]
    async fn a_move_that_comes_no_further_gives_its_place_to_another() {
        let mut moves = Moves::default();
        let mut check = |bytes| {
            !moves
                .check([(RaftGroupId(7), &lacking(bytes))].into_iter())
                .is_empty()
        };
        // A large one takes its time.
        for left in (1..20).rev() {
            assert!(!check(left));
            advance(STALL_TIMEOUT / 2).await;
        }
        assert!(!check(1));
        advance(STALL_TIMEOUT / 2).await;
        assert!(check(1));
        assert!(check(5), "it lacks more and more");
        assert!(!check(0), "it goes on");
        assert!(moves.check([].into_iter()).is_empty());
    }
}

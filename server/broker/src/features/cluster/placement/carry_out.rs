//! Carries a plan out, a few partitions at a time.

use std::{collections::BTreeSet, time::Duration};

use kelda_consensus::CatalogView;
use kelda_machine::{
    catalog::{Topic, TopicRange},
    placement::{self, Change, Move, Reason},
};
use kelda_proto::{
    internal::v1::catalog_command::{self as command, MoveReplicas, move_replicas},
    v1,
};
use kelda_types::{NodeId, PartitionNumber};

use super::{Overview, Placement, described, moving};
use crate::{Error, Proof, catalog, contract::count, may};

/// Partitions in movement at a time: each copies a whole log. More of them would share the same disks and networks, and
/// take from clients what they win.
const MOVING_MAX: usize = 10;
/// Leaders that change at a time: each is a short gap for its clients.
const LEADERS_MAX: usize = 50;
/// How long a leader may take to hand over before its replica is moved all the same.
const HAND_OVER_TIMEOUT: Duration = Duration::from_secs(2);

/// Which moves are made.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Scope {
    /// Those that somebody waits for.
    Urgent,
    /// All of them.
    All,
}

impl Scope {
    fn allows(self, reason: Reason) -> bool {
        let slow = matches!(reason, Reason::LeadersUnbalanced | Reason::LoadUnbalanced);
        self == Self::All || !slow
    }
}

impl Placement {
    /// Carries out what the plan begins with.
    pub async fn rebalance(
        &self,
        proof: &Proof<may::ManageCluster>,
    ) -> Result<v1::RebalanceResponse, Error> {
        self.readiness.check()?;
        let overview = self.overviews.overview().await?;
        let mut moves = self.begin_moves(&overview, Scope::All).await;
        let visible = proof.visibility();
        moves.retain(|it| visible.has_topic(&it.topic));
        let catalog = self.catalog.view();
        Ok(v1::RebalanceResponse {
            moves,
            moving_partition_count: count(moving(&catalog, &overview)),
        })
    }

    /// Whether there is nothing to move.
    pub(super) fn is_balanced(&self, overview: &Overview) -> bool {
        let catalog = self.catalog.view();
        placement::plan(&self.cluster(&catalog, overview), 1).is_empty()
    }

    /// Begins as many moves as the limits allow, at most one of each partition. What fails is planned again.
    pub(super) async fn begin_moves(
        &self,
        overview: &Overview,
        scope: Scope,
    ) -> Vec<v1::AssignmentMove> {
        let catalog = self.catalog.view();
        let cluster = self.cluster(&catalog, overview);
        let free_slots = MOVING_MAX.saturating_sub(moving(&catalog, overview));
        let plan = placement::plan(&cluster, MOVING_MAX + LEADERS_MAX);
        let words = described(&catalog, overview, &plan);
        let (mut replicas, mut leaders) = (0, 0);
        let mut seen = BTreeSet::new();
        let mut begun = Vec::new();
        for (made, words) in plan.iter().zip(words) {
            // The second move of a partition supposes that the first has ended.
            if !seen.insert((made.topic, made.partition)) || !scope.allows(made.reason) {
                continue;
            }
            let (done, limit) = match &made.change {
                Change::Replicas { .. } => (&mut replicas, free_slots),
                Change::Leader { .. } => (&mut leaders, LEADERS_MAX),
            };
            // The half of an exchange would be taken back.
            let is_half = made.reason == Reason::LoadUnbalanced && limit > 0 && *done == limit;
            if *done >= limit && !is_half {
                continue;
            }
            if self.begin_move(&catalog, made).await {
                *done += 1;
                begun.push(words);
            }
        }
        begun
    }

    /// Begins a move; whether that was possible.
    async fn begin_move(&self, catalog: &CatalogView, made: &Move) -> bool {
        let mut topics = catalog.topics_from(TopicRange::default());
        let Some(topic) = topics.find(|topic| topic.id == made.topic) else {
            return false;
        };
        let number = made.partition;
        let hand_over = |to| {
            self.transfer_leadership(&topic.name, Some(topic.id), number, to, HAND_OVER_TIMEOUT)
        };
        match &made.change {
            Change::Leader { to, .. } => hand_over(*to).await.is_ok(),
            Change::Replicas {
                before,
                after,
                leader,
            } => {
                // A silent node counts as alive for a while, but a move to it would only keep others waiting.
                let mut added = after.iter().filter(|node| !before.contains(node));
                if added.any(|node| self.raft_groups.is_lost(*node)) {
                    return false;
                }
                // Whoever has the log takes over without an election. If it does not, the group elects somebody.
                if let Some(next) = leader.filter(|next| before.contains(next))
                    && let Err(error) = hand_over(next).await
                {
                    tracing::debug!(topic = topic.name, partition = number.0, %error, "cannot transfer the leadership yet");
                }
                self.move_replicas(topic, number, before, after).await
            }
        }
    }

    async fn move_replicas(
        &self,
        topic: &Topic,
        partition: PartitionNumber,
        before: &[NodeId],
        after: &[NodeId],
    ) -> bool {
        let ids = |nodes: &[NodeId]| nodes.iter().map(|id| id.0).collect();
        let moves = vec![move_replicas::Move {
            partition: partition.0.cast_unsigned(),
            before: ids(before),
            after: ids(after),
        }];
        let command = command::Command::MoveReplicas(MoveReplicas {
            topic: topic.name.clone(),
            topic_id: topic.id.0,
            moves,
        });
        match catalog::commit(&self.catalog, command).await {
            Ok(_) => true,
            Err(error) => {
                tracing::debug!(topic = topic.name, partition = partition.0, %error, "cannot move the partition yet");
                false
            }
        }
    }
}

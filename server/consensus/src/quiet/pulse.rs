//! The pulse between nodes: each tells each other that it lives, in one message for all the groups that they share, which
//! send no heartbeats of their own. Runs on a thread of its own and has a lane of its own, so that nothing delays it.

use std::{
    collections::{BTreeMap, BTreeSet},
    future::pending,
    time::Duration,
};

use kelda_admission::REMOVED;
use kelda_proto::internal::v1::{RaftRequest, raft_request as request, raft_response as response};
use kelda_types::{CATALOG_GROUP, NodeId};
use tokio::{task::JoinSet, time::Instant};

use super::signs::Signs;
use crate::{
    CatalogGroup, Groups,
    peers::{Lane, PeerError},
    timing::{DEAD_AFTER, FAR_AFTER, LATE, PULSE_INTERVAL},
};

/// How long an answer is waited for.
const ANSWER_TIMEOUT: Duration = DEAD_AFTER.saturating_mul(3);
/// A shorter silence may come from lost heartbeats, each of which delays the next by [`ANSWER_TIMEOUT`].
const LOSS_SILENCE: Duration = ANSWER_TIMEOUT.saturating_mul(2);

struct Pulse {
    groups: Groups,
    catalog: CatalogGroup,
    /// This life of the node.
    life: u64,
    dead: BTreeSet<NodeId>,
    /// Those of them that the log has named.
    reported: BTreeSet<NodeId>,
    /// The nodes that seem to be far from the others, and since when.
    far: BTreeMap<NodeId, Instant>,
    /// Nodes that have not answered yet.
    asked: BTreeSet<NodeId>,
    answers: JoinSet<NodeId>,
}

impl Groups {
    /// Exchanges signs of life with the nodes of the catalog, and tells whoever holds elections which have died and which
    /// have come back.
    pub async fn keep_pulse(self, catalog: CatalogGroup) {
        let mut life = [0; 8];
        if let Err(error) = getrandom::fill(&mut life) {
            tracing::error!(%error, "the system provides no random numbers: other nodes may not notice that this node was restarted");
        }
        let pulse = Pulse {
            groups: self,
            catalog,
            life: u64::from_le_bytes(life),
            dead: BTreeSet::new(),
            reported: BTreeSet::new(),
            far: BTreeMap::new(),
            asked: BTreeSet::new(),
            answers: JoinSet::new(),
        };
        pulse.run().await;
    }
}

impl Pulse {
    async fn run(mut self) {
        let mut beat = Instant::now();
        let mut known = Vec::new();
        let mut catalog = self.catalog.watch();
        loop {
            let nodes = self.others();
            // The stored catalog may lag behind the members of its own Raft group.
            let is_alone = nodes.is_empty() && self.catalog.group().is_of(&[self.groups.node()]);
            self.signs().absences.set_alone(is_alone);
            self.signs().absences.note_running();
            if nodes != known {
                for node in nodes.iter().filter(|node| !known.contains(node)) {
                    self.signs().meet(*node);
                }
                self.groups.home.inbox.stir().stir();
                known.clone_from(&nodes);
            }
            if Instant::now() >= beat {
                self.tell(&nodes);
                beat = Instant::now() + PULSE_INTERVAL;
            }
            self.look(&nodes);
            if is_alone && catalog.changed().await.is_ok() {
                beat = Instant::now();
                continue;
            }
            let deaths = nodes.iter().filter(|node| !self.dead.contains(node));
            let deaths = deaths.map(|node| self.signs().dies_at(*node));
            let wake = deaths.min().map_or(beat, |death| death.min(beat));
            // All only watch, or hand out what has ended.
            tokio::select! {
                // Answers come first, or a late beat would skip the nodes that have answered meanwhile.
                biased;
                () = self.silent_node_answers() => {}
                () = tokio::time::sleep_until(wake) => {}
                // A node that joins is not silent because nobody has looked yet.
                Ok(()) = catalog.changed() => {}
            }
            let late = wake.elapsed();
            if late > LATE {
                self.signs().excuse(late);
            }
        }
    }

    /// Takes answers until one is from a node that was silent. The others can wait for the next beat: a look at all nodes
    /// after each would grow with the square of their number. Safe to cancel.
    async fn silent_node_answers(&mut self) {
        while let Some(answered) = self.answers.join_next().await {
            let Ok(node) = answered else {
                self.asked.clear();
                continue;
            };
            self.asked.remove(&node);
            if self.dead.contains(&node) && self.signs().lives(node) {
                return;
            }
        }
        pending::<()>().await;
    }

    fn signs(&self) -> &Signs {
        self.groups.home.inbox.signs()
    }

    fn others(&self) -> Vec<NodeId> {
        let me = self.groups.node();
        let catalog = self.catalog.view();
        let nodes = catalog.nodes().map(|node| node.id);
        nodes.filter(|node| *node != me).collect()
    }

    fn tell(&mut self, nodes: &[NodeId]) {
        for node in nodes.iter().copied() {
            if !self.asked.insert(node) {
                continue;
            }
            let (peers, signs) = (self.groups.peers().clone(), self.signs().clone());
            let pulse = request::Pulse {
                life: self.life,
                deaf: signs.is_deaf_to(node),
            };
            self.answers.spawn(async move {
                let request = RaftRequest {
                    call: 0,
                    group: CATALOG_GROUP.0,
                    message: Some(request::Message::Pulse(pulse)),
                    ..RaftRequest::default()
                };
                let sent = Instant::now();
                let answer = peers.raft(node, Lane::Pulse, request, ANSWER_TIMEOUT);
                match answer.await {
                    Ok(response::Message::Pulse(_)) => {
                        signs.answered_after(node, sent.elapsed());
                        signs.hear(node);
                    }
                    Ok(response::Message::Error(detail))
                    | Err(PeerError::Unreachable { detail, .. })
                        if detail.ends_with(REMOVED) =>
                    {
                        signs.absences.note_removal();
                    }
                    _ => {}
                }
                node
            });
        }
    }

    /// Looks who is far from the others. Whether that is new.
    fn look_how_far(&mut self, nodes: &[NodeId]) -> bool {
        let (me, links) = (self.groups.node(), self.groups.peers().links());
        let round_trip = self.signs().majority_round_trip(nodes);
        links.note(
            me,
            u32::try_from(round_trip.as_millis()).unwrap_or(u32::MAX),
        );
        let living = nodes.iter().filter(|node| self.signs().lives(**node));
        let living: Vec<NodeId> = living.copied().chain([me]).collect();
        // Of two nodes, neither is far. But a bad link makes the third seem dead again and again, and the wait of `FAR_AFTER`
        // must not begin anew each time.
        let may_return = |node: &NodeId| {
            !living.contains(node) && self.signs().silent_since(*node).elapsed() < LOSS_SILENCE
        };
        if living.len() < 3 && nodes.iter().any(may_return) {
            return false;
        }
        let far = links.far(&living).into_iter();
        let now = Instant::now();
        let since = |node| *self.far.get(&node).unwrap_or(&now);
        self.far = far.map(|node| (node, since(node))).collect();
        let lasting = self
            .far
            .iter()
            .filter(|(_, since)| now - **since >= FAR_AFTER);
        let far = lasting.map(|(node, _)| *node).collect();
        let was_far = self.signs().is_far(me);
        let changed = self.signs().set_far(far);
        match (was_far, self.signs().is_far(me)) {
            (false, true) => tracing::warn!(
                ?round_trip,
                "this node has a much longer round trip to the other nodes than they have to each other: it transfers its leadership of partitions to them; check its network"
            ),
            (true, false) => tracing::info!("the round trip to the other nodes is normal again"),
            _ => {}
        }
        changed
    }

    /// Looks who has died, and who has come back.
    fn look(&mut self, nodes: &[NodeId]) {
        self.dead.retain(|node| nodes.contains(node));
        self.reported.retain(|node| nodes.contains(node));
        let mut changed = false;
        for node in nodes.iter().copied() {
            let lives = self.signs().lives(node);
            if !lives && self.dead.insert(node) {
                changed = true;
                // A copy that waits for its peers listens to none of them.
                if !self.groups.peers().roll().is_unconfirmed() {
                    self.reported.insert(node);
                    tracing::warn!(%node, node_name = %self.groups.peers().name(node), "a node is silent: others take over the partitions that it leads");
                }
            } else if lives && self.dead.remove(&node) {
                changed = true;
                if self.reported.remove(&node) {
                    tracing::info!(%node, node_name = %self.groups.peers().name(node), "a node that was silent is back");
                }
                self.signs().has_returned(node);
            }
        }
        self.signs().set_silent(&self.dead);
        changed |= self.look_how_far(nodes);
        if changed {
            self.groups.home.inbox.stir().stir();
        }
    }
}

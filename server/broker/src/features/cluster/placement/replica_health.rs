//! How the replicas of partitions are: those that this node leads, as it sees them, and all, for those who ask.

use std::{
    collections::{BTreeMap, HashMap},
    time::Duration,
};

use kelda_machine::catalog::Partition as Placed;
use kelda_proto::{
    internal::v1::{ClosedReplica, LaggingReplica},
    v1::{self, ReplicaState},
};
use kelda_storage::Search;
use kelda_types::{LogIndex, NodeId, Offset, RaftGroupId};
use tokio::time::Instant;

use super::Overview;
use crate::{
    directory::{Directory, NotOpen},
    partition::Partition,
};

/// How long a replica may lack records before anybody is told: behind a busy leader each always lacks some.
const LAG_MIN: Duration = Duration::from_secs(10);

/// A replica that has lacked records for a while.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Lagging {
    pub(super) node: NodeId,
    pub(super) bytes: u64,
    pub(super) ms: u64,
}

impl From<&LaggingReplica> for Lagging {
    fn from(replica: &LaggingReplica) -> Self {
        Self {
            node: NodeId(replica.node),
            bytes: replica.behind_bytes,
            ms: replica.behind_ms,
        }
    }
}

impl From<Lagging> for LaggingReplica {
    fn from(replica: Lagging) -> Self {
        Self {
            node: replica.node.0,
            behind_bytes: replica.bytes,
            behind_ms: replica.ms,
        }
    }
}

/// How far the members of the groups that this node leads have come.
#[derive(Default)]
pub(super) struct Watched(HashMap<(RaftGroupId, NodeId), Goal>);

/// The end of a log, and when it was there. Who does not have it lags since then.
struct Goal {
    end: LogIndex,
    at: Instant,
}

impl Watched {
    /// Checks a partition that this node leads. Returns the replicas that have lacked records for long.
    pub(super) async fn check(&mut self, partition: &Partition) -> Vec<Lagging> {
        let raft_group = &partition.raft_group;
        let Some((end, members)) = raft_group.replication() else {
            return Vec::new();
        };
        let now = Instant::now();
        let mut lagging = Vec::new();
        for (node, matched) in members {
            let goal = self.0.entry((raft_group.id(), node));
            let goal = goal.or_insert(Goal { end, at: now });
            if matched >= Some(goal.end) {
                *goal = Goal { end, at: now };
            }
            let behind = now.duration_since(goal.at);
            if behind >= LAG_MIN {
                lagging.push(Lagging {
                    node,
                    bytes: bytes_behind(partition, matched).await,
                    ms: u64::try_from(behind.as_millis()).unwrap_or(u64::MAX),
                });
            }
        }
        lagging
    }

    /// Forgets the groups that this node leads no more.
    pub(super) fn retain(&mut self, leads: impl Fn(RaftGroupId) -> bool) {
        self.0.retain(|(raft_group, _), _| leads(*raft_group));
    }
}

/// Payload behind an entry. What cannot be read is not known to be there.
async fn bytes_behind(partition: &Partition, matched: Option<LogIndex>) -> u64 {
    let Ok(log) = partition.log() else { return 0 };
    let store = log.raft_group.store();
    let next = Search::Part {
        index: LogIndex(matched.map_or(0, |matched| matched.0 + 1)),
        part: 0,
    };
    let Ok(Some(first)) = store.find(next).await else {
        return 0;
    };
    let before = match first.base_offset.0.checked_sub(1) {
        Some(before) => store.find(Search::Contains(Offset(before))).await,
        None => Ok(None),
    };
    let before = before.ok().flatten();
    let before = before.filter(|row| row.base_offset < first.base_offset);
    match before {
        Some(row) => log.bounds().end_bytes.saturating_sub(row.end_bytes),
        None => log.raft_group.stored_bytes(),
    }
}

/// The replicas that are to run here and do not, or are damaged.
pub(crate) fn closed(directory: &Directory, me: NodeId) -> Vec<ClosedReplica> {
    let topics = directory.topics();
    let places = topics.flat_map(|handle| handle.topic.partitions.iter().zip(handle.slots()));
    let closed = places.filter_map(|(placed, slot)| {
        let damaged = match slot {
            Err(NotOpen::Elsewhere) => return None,
            Err(reason) => matches!(reason, NotOpen::Corrupt(_)),
            Ok(partition) => {
                partition.raft_group.store().damage()?;
                true
            }
        };
        placed.replicas.contains(&me).then_some(ClosedReplica {
            group: placed.group.0,
            node: 0,
            damaged,
        })
    });
    closed.collect()
}

impl Overview {
    /// How the replicas of a partition are.
    pub(crate) fn replicas_of(&self, placed: &Placed) -> Vec<v1::Replica> {
        let replicas = placed.replicas.iter();
        replicas
            .map(|node| self.replica(placed.group, *node))
            .collect()
    }

    /// Those of them that are not as they are to be although their nodes live.
    pub(super) fn unhealthy(&self, placed: &Placed) -> Vec<v1::Replica> {
        let mut replicas = self.replicas_of(placed);
        replicas.retain(|replica| {
            use ReplicaState::{Behind, Closed, Damaged};
            matches!(replica.state(), Behind | Closed | Damaged)
        });
        replicas
    }

    fn replica(&self, raft_group: RaftGroupId, node: NodeId) -> v1::Replica {
        let known = self.partitions.get(&raft_group);
        let lagging = known.and_then(|it| it.lagging.iter().find(|it| it.node == node));
        let (state, behind) = match (self.closed.get(&(raft_group, node)), lagging, known) {
            _ if !self.alive.contains(&node) => (ReplicaState::Silent, None),
            (Some(true), ..) => (ReplicaState::Damaged, lagging),
            (Some(false), ..) => (ReplicaState::Closed, lagging),
            (None, Some(_), _) => (ReplicaState::Behind, lagging),
            (None, None, None) => (ReplicaState::Unspecified, None),
            // It gets the log before it votes.
            (None, None, Some(known)) if !known.voters.contains(&node) => {
                (ReplicaState::Behind, None)
            }
            (None, None, Some(_)) => {
                let none = Lagging {
                    node,
                    bytes: 0,
                    ms: 0,
                };
                return replica(ReplicaState::InSync, node, Some(&none));
            }
        };
        replica(state, node, behind)
    }
}

fn replica(state: ReplicaState, node: NodeId, behind: Option<&Lagging>) -> v1::Replica {
    v1::Replica {
        node_id: node.0,
        state: state.into(),
        behind_bytes: behind.map(|it| it.bytes.cast_signed()),
        behind_ms: behind.map(|it| it.ms.cast_signed()),
    }
}

/// What is told of lagging replicas, by group.
pub(super) type Lags = BTreeMap<RaftGroupId, Vec<Lagging>>;

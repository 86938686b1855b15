//! Notices when a group ends that nobody has stopped: openraft gives one up that cannot read or write its log, and what it
//! said last stays as it was.

use std::{
    collections::BTreeSet,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};

use futures::{FutureExt as _, future::join_all};
use kelda_proto::internal::v1::{RaftRequest, raft_request as request};
use kelda_types::{CATALOG_GROUP, NodeId, RaftGroupId};
use openraft::{
    RaftMetrics, async_runtime::WatchReceiver, errors::Fatal, raft::TransferLeaderRequest,
};
use tokio::sync::{Notify, watch};

use crate::{Group, Groups, TypeConfig, home::Home, peers::Lane, quiet::absence::Absences, wire};

/// How long a member may take to hear that its leader has given up.
const TELL_TIMEOUT: Duration = Duration::from_secs(1);

/// How a group is.
#[derive(Debug, Default)]
pub(crate) struct Life {
    /// Somebody has stopped it.
    stopped: AtomicBool,
    /// It has ended by itself.
    ended: AtomicBool,
    /// Its partition was forced to go on without this replica.
    fenced: AtomicBool,
    /// Tells that its leader or its members may have changed.
    pub(crate) changed: Notify,
    /// `None` for the catalog, which is never fenced.
    absences: Option<Arc<Absences>>,
    /// See [`Home`].
    ends: watch::Sender<u64>,
}

impl Life {
    pub(super) fn new(home: &Home, id: RaftGroupId) -> Arc<Self> {
        Arc::new(Self {
            absences: (id != CATALOG_GROUP).then(|| Arc::clone(&home.inbox.signs().absences)),
            ends: home.ends.clone(),
            ..Self::default()
        })
    }

    /// Whether this replica is known not to be fenced.
    pub(super) async fn may_acknowledge(&self) -> bool {
        let Some(absences) = &self.absences else {
            return true;
        };
        absences.has_caught_up().await && !self.fenced.load(Ordering::Acquire)
    }

    pub(crate) fn stop(&self) {
        self.stopped.store(true, Ordering::Release);
    }

    /// Tells whoever looks after the groups of this node that this one is to be stopped.
    pub(crate) fn end(&self) {
        self.ended.store(true, Ordering::Release);
        self.ends.send_modify(|ends| *ends += 1);
    }

    pub(crate) fn has_ended(&self) -> bool {
        self.ended.load(Ordering::Acquire)
    }
}

impl Groups {
    /// Ends a replica at once if it has been through fewer forced recoveries than its partition.
    pub fn fence_if_outdated(&self, group: &Group, recoveries: u32) {
        if group.seat.recoveries < recoveries && !group.life.fenced.swap(true, Ordering::AcqRel) {
            group.life.end();
        }
    }
}

impl Group {
    /// Whether [`Groups::fence_if_outdated`] has ended it.
    pub fn is_fenced(&self) -> bool {
        self.life.fenced.load(Ordering::Acquire)
    }

    /// Whether it has ended although nobody has stopped it. It is to be stopped then, and may be opened again.
    pub fn has_ended(&self) -> bool {
        self.life.has_ended()
    }

    /// Watches the group until it ends. If nobody has stopped it, its members hear that they need another leader, and
    /// whoever looks after the groups of this node is told.
    pub(crate) fn supervise(&self, home: &Home) {
        let (id, home, life) = (self.id, home.clone(), Arc::clone(&self.life));
        let (mut server, all) = (self.raft.server_metrics(), self.raft.metrics());
        tokio::spawn(
            async move {
                let mut told = None;
                // The sender goes with the core of the group, however that ends.
                while server.changed().await.is_ok() {
                    // A follower's last contact changes with every entry.
                    let mut now = server.borrow_and_update().clone();
                    now.last_leader_contact = None;
                    if told.as_ref() != Some(&now) {
                        told = Some(now);
                        life.changed.notify_waiters();
                        home.changes.send_replace(());
                    }
                }
                // The boxes keep the task small while it waits.
                let last = Box::new(all.borrow_watched().clone());
                // Nobody has it any more, or somebody has stopped it.
                let is_over = matches!(last.running_state, Err(Fatal::Stopped));
                if is_over || life.stopped.load(Ordering::Acquire) {
                    return;
                }
                life.ended.store(true, Ordering::Release);
                home.inbox.remove(id);
                let reason = last.running_state.as_ref().err().map(ToString::to_string);
                let reason = reason.unwrap_or_else(|| "it panicked".to_owned());
                tracing::error!(raft_group = %id, reason, "a Raft group ended unexpectedly");
                home.ends.send_modify(|ends| *ends += 1);
                release(&home, id, &last).boxed().await;
            }
            .boxed(),
        );
    }
}

/// Lets the others elect another leader at once, if this node has led.
async fn release(home: &Home, group: RaftGroupId, last: &RaftMetrics<TypeConfig>) {
    if !last.vote.is_committed() || last.vote.leader_id().node_id != last.id {
        return;
    }
    let others = last.membership_config.membership().voter_ids();
    let others: BTreeSet<NodeId> = others.filter(|node| *node != last.id).collect();
    let replication = last.replication.iter().flatten();
    let lives = |node: &NodeId| others.contains(node) && home.inbox.signs().lives(*node);
    let living = replication.filter(|(node, _)| lives(node));
    let best = living.max_by_key(|(_, matched)| matched.as_ref().map(|id| id.index));
    let Some((next, _)) = best else { return };
    let transfer = TransferLeaderRequest::new(last.vote, *next, None);
    let telling = others.iter().map(|node| {
        let message = request::Message::Transfer(wire::transfer_request(&transfer));
        let request = RaftRequest {
            call: 0,
            group: group.0,
            message: Some(message),
            ..RaftRequest::default()
        };
        home.peers.raft(*node, Lane::Control, request, TELL_TIMEOUT)
    });
    // Who does not hear of it finds out when it asks the leader for something.
    join_all(telling).await;
}

//! Messages from the other nodes. While a group has a leader, what does not come from a member is refused before openraft
//! sees it: it could raise the term and depose that leader.

mod carry_out;

use std::{
    collections::BTreeMap,
    sync::{
        Arc, OnceLock, RwLock,
        atomic::{AtomicU32, AtomicU64, Ordering},
    },
    time::Duration,
};

use kelda_machine::{
    catalog::Rejection,
    protocol::{self, FIRST, PROTOCOL},
};
use kelda_proto::internal::v1::{RaftRequest, raft_request as request, raft_response as response};
use kelda_types::{AHEAD_MAX, CATALOG_GROUP, NodeId, RaftGroupId, lock::Shared as _};
use openraft::async_runtime::WatchReceiver;
use tokio::{sync::watch, time::timeout};

use super::{
    CatalogView, Groups, Raft,
    leadership::loss::{Loss, Losses},
    observer::Traces,
    quiet::{seat::Seat, signs::Signs, stir::Stir},
    wire,
};

/// How long a founder waits for a group that is not open yet: it may be quicker than this node.
const OPENING_PATIENCE: Duration = Duration::from_secs(1);

const NO_ROOM: response::Message = response::Message::NoRoom(response::NoRoom {});

/// Why a message did not reach its group.
#[derive(Debug, thiserror::Error)]
enum Refusal {
    #[error("this node does not have the Raft group")]
    NoGroup,
    #[error("node #{0} is not a member of the Raft group")]
    NotAMember(NodeId),
    #[error("node #{0} does not belong to this cluster, or was removed")]
    Stranger(NodeId),
    #[error("this node has left the Raft group, and has not joined it again yet")]
    NotBack,
    #[error("node #{from} claims to be node #{claimed}")]
    Impostor { from: NodeId, claimed: NodeId },
    #[error("node #{0} leads the Raft group and is alive")]
    LeaderLives(NodeId),
    #[error("this node is a candidate itself, and waits for its votes")]
    Campaigns,
    #[error("this node has just started, and may have promised not to vote yet")]
    MayHavePromised,
    #[error(transparent)]
    Loss(#[from] Loss),
    #[error(transparent)]
    Malformed(#[from] wire::Malformed),
    #[error("the Raft group failed: {0}")]
    Group(String),
}

/// The groups that run on this node, for what other nodes say to them. Clones share it.
#[derive(Clone, Default)]
pub(super) struct Inbox {
    groups: Arc<RwLock<BTreeMap<RaftGroupId, Arc<Seat>>>>,
    catalog: Arc<OnceLock<watch::Receiver<CatalogView>>>,
    /// Version of the protocol that the catalog had when it was last asked.
    protocol: Arc<AtomicU32>,
    signs: Signs,
    stir: Arc<Stir>,
    /// Counts the messages that made no sense.
    malformed: Arc<AtomicU64>,
    losses: Losses,
}

impl Inbox {
    pub(super) fn add(&self, seat: Arc<Seat>) {
        let mut groups = self.groups.writing();
        groups.insert(seat.id, seat);
        self.stir.stir();
    }

    /// For what wakes a group, or tells of a node that has come or gone.
    pub(super) fn stir(&self) -> &Arc<Stir> {
        &self.stir
    }

    pub(super) fn remove(&self, group: RaftGroupId) {
        let mut groups = self.groups.writing();
        groups.remove(&group);
    }

    /// All groups, in order of their ids.
    pub(super) fn seats(&self) -> Vec<Arc<Seat>> {
        let groups = self.groups.reading();
        groups.values().cloned().collect()
    }

    /// When other nodes were heard of.
    pub(super) fn signs(&self) -> &Signs {
        &self.signs
    }

    /// Whom the catalog knows, to tell members from strangers. Only the first one counts.
    pub(super) fn set_catalog(&self, catalog: watch::Receiver<CatalogView>) {
        let _ = self.catalog.set(catalog);
    }

    /// Checks that all nodes understand a command: in the log, it would stop the replicas that do not.
    ///
    /// # Errors
    /// [`Rejection::ProtocolTooNew`] if one may not.
    pub(super) fn check_command(&self, command: &impl protocol::Command) -> Result<(), Rejection> {
        if self.check_protocol(PROTOCOL).is_ok() {
            return Ok(());
        }
        protocol::check(command, self.protocol.load(Ordering::Relaxed))
            .map_err(|protocol| Rejection::ProtocolTooNew { protocol })
    }

    /// Checks that all nodes know a version of the protocol.
    pub(super) fn check_protocol(&self, protocol: u32) -> Result<(), Rejection> {
        // The cluster never goes back, so the catalog, which has a lock, is asked only about a later version.
        if protocol <= self.protocol.load(Ordering::Relaxed) {
            return Ok(());
        }
        let catalog = self.catalog.get().map(|catalog| catalog.borrow());
        let spoken = catalog.map_or(FIRST, |catalog| catalog.protocol());
        self.protocol.store(spoken, Ordering::Relaxed);
        if protocol <= spoken {
            Ok(())
        } else {
            Err(Rejection::ProtocolTooNew { protocol })
        }
    }

    /// Delivers a message to its group.
    pub(super) async fn receive(
        &self,
        groups: &Groups,
        from: NodeId,
        request: RaftRequest,
        traces: Traces,
    ) -> response::Message {
        let group = RaftGroupId(request.group);
        if !self.knows(from) {
            // Not even its pulse is answered: it was removed, and must not take itself for one of us.
            return response::Message::Error(Refusal::Stranger(from).to_string());
        }
        if let Some(request::Message::Pulse(pulse)) = request.message {
            if self.signs.hear_pulse(from, pulse.life, pulse.deaf) {
                self.stir.stir();
            }
            return response::Message::Pulse(response::Pulse {});
        }
        self.signs.hear(from);
        match self
            .deliver(groups, from, group, request.message, traces)
            .await
        {
            Ok(answer) => answer,
            Err(refusal) => {
                self.log(groups, from, group, &refusal);
                response::Message::Error(refusal.to_string())
            }
        }
    }

    fn log(&self, groups: &Groups, from: NodeId, group: RaftGroupId, refusal: &Refusal) {
        if let Refusal::Malformed(error) = refusal {
            let count = self.malformed.fetch_add(1, Ordering::Relaxed) + 1;
            // Its sender repeats it, as often as it likes.
            if count.is_power_of_two() {
                tracing::warn!(node = %from, node_name = %groups.peers().name(from), raft_group = %group, %error, count, "refused malformed messages from another node");
            }
        }
        tracing::debug!(node = %from, raft_group = %group, error = %refusal, "refused a message");
    }

    pub(super) fn catalog(&self) -> Option<CatalogView> {
        Some(self.catalog.get()?.borrow().clone())
    }

    /// The nodes that are to have a replica of a partition's group.
    pub(super) fn replicas(&self, group: RaftGroupId) -> Vec<NodeId> {
        let catalog = self.catalog();
        let replicas = catalog.as_ref().and_then(|it| it.replicas_of_group(group));
        replicas.map(|nodes| nodes.to_vec()).unwrap_or_default()
    }

    /// Whether a node belongs to the cluster. This one may have missed anything but that ids are never given twice: one
    /// that is higher than all it knows belongs to a node that joined meanwhile, unless nobody can have come so far.
    pub(super) fn knows(&self, node: NodeId) -> bool {
        let Some(catalog) = self.catalog.get() else {
            return true;
        };
        let catalog = catalog.borrow();
        let next = catalog.next_node().0;
        catalog.node(node).is_some() || (next..next + AHEAD_MAX).contains(&node.0)
    }

    pub(super) fn seat(&self, group: RaftGroupId) -> Option<Arc<Seat>> {
        let groups = self.groups.reading();
        groups.get(&group).cloned()
    }

    async fn deliver(
        &self,
        groups: &Groups,
        from: NodeId,
        group: RaftGroupId,
        message: Option<request::Message>,
        traces: Traces,
    ) -> Result<response::Message, Refusal> {
        let message = message.ok_or(wire::Malformed("content"))?;
        let seat = match message {
            request::Message::Vote(_) | request::Message::Lead(_) => self.seat_soon(group).await,
            _ => self.seat(group),
        };
        let seat = seat.ok_or(Refusal::NoGroup)?;
        let is_back = seat.has_come_back();
        // A replica that was left out may ask who leads. It would take a refusal for a resignation, also after its return.
        let is_probe = matches!(message, request::Message::Lead(_));
        // A replica may have missed so many moves that it knows none of today's members, and they may need it for a majority.
        let has_other_leader = || seat.live_leader(&self.signs).is_some_and(|it| it != from);
        if !is_probe
            && !self.is_member((&seat.raft, is_back), group, from, &message)
            && has_other_leader()
        {
            return Err(Refusal::NotAMember(from));
        }
        let elects = matches!(
            message,
            request::Message::Vote(_)
                | request::Message::PreVote(_)
                | request::Message::Transfer(_)
        );
        if elects && !is_back {
            return Err(Refusal::NotBack);
        }
        let asks = match &message {
            request::Message::Append(append) => !append.entries.is_empty(),
            request::Message::Lead(_) => false,
            _ => true,
        };
        if asks {
            seat.touch();
        }
        let answer = self.carry_out(groups, from, &seat, message, traces).await;
        if elects {
            // The group may be without a leader now.
            self.stir.stir();
        }
        answer
    }

    /// The group, as soon as it is open here.
    async fn seat_soon(&self, group: RaftGroupId) -> Option<Arc<Seat>> {
        let opened = async {
            loop {
                let count = self.stir.count();
                if let Some(seat) = self.seat(group) {
                    return seat;
                }
                self.stir.stirred(count).await;
            }
        };
        timeout(OPENING_PATIENCE, opened).await.ok()
    }

    /// Whether another leader may be elected: not while one lives that has not given up, and not by a node that may have
    /// promised a leader its lease before it was started again.
    async fn may_elect(&self, candidate: NodeId, seat: &Seat) -> Result<(), Refusal> {
        if self.signs.may_have_promised() {
            return Err(Refusal::MayHavePromised);
        }
        // openraft forgets what it has promised a leader once its lease was ended.
        let promised = seat.promised_to().filter(|leader| *leader != candidate);
        if let Some(leader) = promised {
            return Err(Refusal::LeaderLives(leader));
        }
        let leader = seat.leader().filter(|leader| *leader != candidate);
        if leader == Some(seat.node()) && seat.is_leader() {
            // The candidate has not heard of it: now it will.
            seat.tell_members().await;
            return Err(Refusal::LeaderLives(seat.node()));
        }
        if let Some(leader) = leader.filter(|leader| self.signs.lives(*leader)) {
            // Its node may live without leading the group.
            seat.doubt();
            return Err(Refusal::LeaderLives(leader));
        }
        seat.end_lease().await;
        Ok(())
    }

    /// Whether a node may say this to a group.
    ///
    /// What this node knows of the members may be old, so the catalog's word counts too. A replica that does not know yet
    /// that it is a member takes entries of any leader: it begins with those of long ago, when others were, and the one
    /// that leads now may be about to leave. A node that was removed is a member of nothing, whatever groups that
    /// have not left it out yet say.
    fn is_member(
        &self,
        (raft, is_back): (&Raft, bool),
        group: RaftGroupId,
        from: NodeId,
        message: &request::Message,
    ) -> bool {
        let metrics = raft.server_metrics();
        let metrics = metrics.borrow_watched();
        let members = metrics.membership_config.membership();
        if members.get_node(&from).is_some() {
            return true;
        }
        let is_outside = !is_back || members.get_node(&metrics.id).is_none();
        drop(metrics);
        let from_leader = matches!(
            message,
            request::Message::Append(_) | request::Message::Snapshot(_)
        );
        if is_outside && from_leader {
            return true;
        }
        if group == CATALOG_GROUP {
            return true;
        }
        let Some(catalog) = self.catalog.get() else {
            return false;
        };
        let catalog = catalog.borrow();
        catalog
            .replicas_of_group(group)
            .is_some_and(|replicas| replicas.contains(&from))
    }
}

#[cfg(test)]
mod tests {
    use kelda_machine::catalog::Catalog;
    use kelda_proto::internal::v1::CatalogState;
    use kelda_storage::{Config, Hooks, Storage};
    use openraft::raft::VoteRequest;

    use super::*;
    use crate::{Vote, encode, peers::Peers, timing::LEASE};

    #[tokio::test]
    async fn a_replica_without_a_leader_votes_for_a_member_that_it_has_never_heard_of() {
        let storage = Storage::open(Config::in_memory(), Hooks::default()).expect("opened");
        let groups = Groups::new(storage, Peers::alone());
        let (id, founders) = (RaftGroupId(1), [NodeId(2), groups.node(), NodeId(3)]);
        let _open = groups.open_partition(id, &founders).await.expect("opened");
        tokio::time::sleep(LEASE).await;
        let last = encode::log_id(kelda_storage::EntryId {
            term: 1,
            leader: NodeId(2),
            index: kelda_types::LogIndex(9),
        });
        let vote = VoteRequest::new(Vote::new(2, NodeId(4)), last.ok());
        let request = RaftRequest {
            group: id.0,
            message: Some(request::Message::Vote(wire::vote_request(&vote))),
            ..RaftRequest::default()
        };
        let answer = groups.receive(NodeId(4), request).await.message;
        assert!(
            matches!(&answer, Some(response::Message::Vote(it)) if it.granted),
            "{answer:?}"
        );
    }

    #[test]
    fn a_version_is_refused_until_the_catalog_says_that_all_nodes_know_it() {
        let inbox = Inbox::default();
        let (catalog, view) = watch::channel(CatalogView::default());
        let too_new = |protocol| Err(Rejection::ProtocolTooNew { protocol });
        assert_eq!(inbox.check_protocol(FIRST), Ok(()), "there is no catalog");
        inbox.set_catalog(view);
        assert_eq!(inbox.check_protocol(2), too_new(2));
        assert_eq!(inbox.check_protocol(FIRST), Ok(()));
        let raised = CatalogState {
            protocol: 2,
            ..Catalog::new().state()
        };
        let raised = Catalog::restore(raised).expect("it is valid");
        catalog.send_replace(Arc::new(raised));
        assert_eq!(inbox.check_protocol(2), Ok(()));
        assert_eq!(inbox.check_protocol(3), too_new(3));
        assert_eq!(inbox.check_protocol(2), Ok(()));
    }
}

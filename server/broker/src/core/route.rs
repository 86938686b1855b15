//! Finds the node that leads a partition, and calls it.
//!
//! A node that is cut off from most replicas fails at once instead of searching, so that its client tries another node.

use std::{
    collections::HashMap,
    sync::{Arc, Mutex},
    time::Duration,
};

use futures::{FutureExt as _, future::BoxFuture};
use kelda_consensus::{
    Groups,
    peers::{CallError, PeerClient},
};
use kelda_machine::{catalog::Topic, consumer_group::PartitionId};
use kelda_types::{NodeId, PartitionNumber, RaftGroupId, TopicId, lock::Locked as _};
use tokio::{
    task::coop::consume_budget,
    time::{Instant, error::Elapsed, sleep, timeout},
};

use super::{
    Error,
    directory::{NotOpen, TopicHandle, lookup::TopicLookup},
    partition::Partition,
    peer::{is_passing, not_leader, peer_client},
    readiness::Readiness,
    timing::{POLL_INTERVAL, ROUTE_TIMEOUT},
};

/// How long to search for a leader: longer than most elections take, and short enough that a client which waits for as long
/// as it does by default hears that there is none.
const LEADER_SEARCH_TIMEOUT: Duration = Duration::from_secs(5);

/// How long the responses of a leader may still be on their way when another leads.
const LATE_RESPONSE_GRACE: Duration = Duration::from_millis(200);

/// A node that is silent for so long is not just restarting.
const GONE_AFTER: Duration = Duration::from_secs(300);

/// Where a partition is led.
pub(super) enum Place {
    /// Here.
    Here(Arc<Partition>),
    /// On another node, as far as this one knows.
    There(NodeId),
    /// Nobody knows.
    Nowhere,
}

/// What other nodes said of the leaders of partitions that have no replica here.
#[derive(Default)]
pub(super) struct Leaders(Mutex<HashMap<RaftGroupId, NodeId>>);

impl Leaders {
    fn get(&self, raft_group: RaftGroupId) -> Option<NodeId> {
        let leaders = self.0.locked();
        leaders.get(&raft_group).copied()
    }

    fn set(&self, raft_group: RaftGroupId, leader: NodeId) {
        let mut leaders = self.0.locked();
        leaders.insert(raft_group, leader);
    }

    /// Drops what is known of groups that are gone.
    pub(super) fn retain(&self, keep: impl Fn(RaftGroupId) -> bool) {
        let mut leaders = self.0.locked();
        leaders.retain(|raft_group, _| keep(*raft_group));
    }
}

/// A call to the leader of a partition, on this node or another. It may be carried out twice.
pub(super) trait LeaderCall: Sync {
    type Response: Send;
    /// The part of the broker that carries the call out on this node.
    type Handler: Sync;

    /// Topic and number of the partition.
    fn partition(&self) -> (&str, PartitionNumber);

    /// Id of the topic, if no other one of its name is meant.
    fn topic_id(&self) -> Option<TopicId> {
        None
    }

    /// How long the leader may take to answer, beyond what every call may.
    fn wait_max(&self) -> Duration {
        Duration::ZERO
    }

    /// Carries the call out on this node.
    fn local(
        &self,
        handler: &Self::Handler,
        partition: &Arc<Partition>,
    ) -> impl Future<Output = Result<Self::Response, Error>> + Send;

    /// Sends the call to another node. The leader's own error comes back decoded, by [`Error::from_peer`].
    fn remote(
        &self,
        client: PeerClient,
    ) -> impl Future<Output = Result<Result<Self::Response, Error>, CallError>> + Send;
}

/// Finds the leaders of partitions, and sends calls to them.
pub(super) struct Router {
    lookup: Arc<TopicLookup>,
    raft_groups: Groups,
    readiness: Arc<Readiness>,
    leaders: Arc<Leaders>,
}

impl Router {
    pub(super) fn new(
        lookup: Arc<TopicLookup>,
        raft_groups: Groups,
        readiness: Arc<Readiness>,
        leaders: Arc<Leaders>,
    ) -> Self {
        Self {
            lookup,
            raft_groups,
            readiness,
            leaders,
        }
    }

    /// The leader of a partition as far as this node knows, without asking another node.
    pub(super) fn known_leader(&self, topic: &str, number: PartitionNumber) -> Option<NodeId> {
        let directory = self.lookup.directory();
        let handle = directory.topic(topic).ok()?;
        match (handle.slot(number), self.place_elsewhere(handle, number)) {
            (Ok(Ok(partition)), _) => partition.raft_group.leader(),
            (_, Place::There(node)) => Some(node),
            _ => None,
        }
    }

    /// Where a partition is led: of the topic of this id, or of whichever has the name now.
    pub(super) async fn place_of(
        &self,
        topic: &str,
        topic_id: Option<TopicId>,
        number: PartitionNumber,
    ) -> Result<Place, Error> {
        // Many calls look for thousands of partitions.
        consume_budget().await;
        let directory = self.lookup.directory();
        let handle = directory.topic_of(topic, topic_id)?;
        match handle.slot(number)? {
            Ok(partition) if partition.raft_group.confirm_lead().await => {
                Ok(Place::Here(Arc::clone(partition)))
            }
            // A replica that is moved away hears of later leaders only by chance.
            Ok(_) if !handle.is_replica(number, self.raft_groups.node()) => {
                Ok(self.place_elsewhere(handle, number))
            }
            Ok(partition) => {
                let raft_group = &partition.raft_group;
                let leader = raft_group
                    .leader()
                    .filter(|leader| *leader != self.raft_groups.node());
                Ok(leader.map_or(Place::Nowhere, Place::There))
            }
            Err(NotOpen::Elsewhere | NotOpen::Fenced) => Ok(self.place_elsewhere(handle, number)),
            // With other replicas the partition may be led by one of them.
            Err(_) if handle.replica_count(number) > 1 => Ok(self.place_elsewhere(handle, number)),
            Err(_) => handle
                .partition(number)
                .map(|it| Place::Here(Arc::clone(it))),
        }
    }

    /// The leader that was named last, or else any replica: it names the leader.
    pub(super) fn place_elsewhere(&self, handle: &TopicHandle, number: PartitionNumber) -> Place {
        let Some(placed) = handle.topic.partition(number) else {
            return Place::Nowhere;
        };
        // It need not be among the replicas: while they are moved, one that leaves may still lead.
        let known = self.leaders.get(placed.group);
        let me = self.raft_groups.node();
        let first = placed.replicas.iter().copied().find(|node| *node != me);
        known
            .filter(|leader| *leader != me)
            .or(first)
            .map_or(Place::Nowhere, Place::There)
    }

    /// Takes note that `asked` does not lead a partition, but `leader`, or that it did not answer: then another of its
    /// replicas is asked next.
    pub(super) fn not_led_by(
        &self,
        topic: &str,
        number: PartitionNumber,
        asked: NodeId,
        leader: Option<NodeId>,
    ) {
        let directory = self.lookup.directory();
        let Ok(handle) = directory.topic(topic) else {
            return;
        };
        let Some(placed) = handle.topic.partition(number) else {
            return;
        };
        if let Ok(Ok(partition)) = handle.slot(number) {
            partition.raft_group.doubt();
        }
        let next = leader.filter(|leader| *leader != asked).or_else(|| {
            let at = placed.replicas.iter().position(|node| *node == asked);
            let next = at.map_or(0, |at| (at + 1) % placed.replicas.len().max(1));
            placed.replicas.get(next).copied()
        });
        if let Some(next) = next {
            self.leaders.set(placed.group, next);
        }
    }

    /// Asks a partition's leader, wherever it is, until it answers or the time is up.
    ///
    /// The future is boxed because nearly every call of the broker contains it: the compiler would prove anew for each of
    /// them that all of it is `Send`. That costs one allocation, which is little for a call that may go to another node.
    pub(super) fn call_leader<'a, C: LeaderCall>(
        &'a self,
        handler: &'a C::Handler,
        call: &'a C,
    ) -> BoxFuture<'a, Result<C::Response, Error>> {
        self.search_and_call(handler, call).boxed()
    }

    async fn search_and_call<C: LeaderCall>(
        &self,
        handler: &C::Handler,
        call: &C,
    ) -> Result<C::Response, Error> {
        let (topic, number) = call.partition();
        let mut deadline = Instant::now() + LEADER_SEARCH_TIMEOUT;
        loop {
            let place = self.place_of(topic, call.topic_id(), number).await?;
            // A long poll at a leader that then leaves is no part of the search.
            let asked_at = Instant::now();
            let polled = || asked_at.elapsed().min(call.wait_max());
            match place {
                Place::Here(partition) => match call.local(handler, &partition).await {
                    Err(Error::NotLeader { .. }) => deadline += polled(),
                    response => return response,
                },
                Place::There(node) => {
                    // Boxed, so that a call on this node does not move its large future.
                    match self.call_node(node, call).boxed().await {
                        Ok(Ok(Err(error))) => match not_leader(&error) {
                            Some(leader) => {
                                deadline += polled();
                                self.not_led_by(topic, number, node, leader);
                            }
                            None if is_passing(&error) => {}
                            None => return Err(error),
                        },
                        Ok(Ok(response)) => return response,
                        Ok(Err(error)) => {
                            tracing::debug!(%node, topic, partition = number.0, %error, "leader does not answer");
                            self.not_led_by(topic, number, node, None);
                        }
                        Err(_) => {}
                    }
                }
                Place::Nowhere => {}
            }
            let directory = self.lookup.directory();
            let handle = directory.topic_of(topic, call.topic_id())?;
            let is_out_of_reach = self.is_out_of_reach(handle, number);
            if is_out_of_reach || Instant::now() + POLL_INTERVAL >= deadline {
                return Err(Error::NoLeader {
                    topic: topic.to_owned(),
                    partition: number,
                });
            }
            sleep(POLL_INTERVAL).await;
        }
    }

    async fn call_node<C: LeaderCall>(
        &self,
        node: NodeId,
        call: &C,
    ) -> Result<Result<Result<C::Response, Error>, CallError>, Elapsed> {
        let (topic, number) = call.partition();
        let client = match peer_client(&self.raft_groups, node) {
            Ok(client) => client,
            Err(error) => return Ok(Err(error)),
        };
        // Either may be dropped: the leader may be asked twice.
        tokio::select! {
            response = timeout(call.wait_max() + ROUTE_TIMEOUT, call.remote(client)) => response,
            () = self.succeeded(topic, number, node) => {
                Ok(Err(CallError::Lost("another node leads now".to_owned())))
            }
            // Without a replica here nobody tells who leads by now.
            () = self.raft_groups.lose(node) => {
                Ok(Err(CallError::Lost("the node is silent".to_owned())))
            }
        }
    }

    /// Waits until another node than `node` has led a partition for a while, as its replica here knows: what `node` has
    /// not answered by then it will not.
    pub(super) async fn succeeded(&self, topic: &str, number: PartitionNumber, node: NodeId) {
        let directory = self.lookup.directory();
        let slot = directory
            .topic(topic)
            .and_then(|it| it.slot(number).cloned());
        // Without a replica here nobody tells; then the call has its own limit.
        let Ok(Ok(partition)) = slot else {
            return std::future::pending().await;
        };
        let raft_group = &partition.raft_group;
        loop {
            let leader = raft_group.leader();
            if leader.is_some_and(|leader| leader != node) {
                return sleep(LATE_RESPONSE_GRACE).await;
            }
            raft_group.leader_changed(leader).await;
        }
    }

    /// Whether most replicas of a partition have been silent for so long that nobody can lead it who is heard of here.
    pub(super) fn is_out_of_reach(&self, topic: &TopicHandle, number: PartitionNumber) -> bool {
        lacks_quorum(topic, number, |node| self.raft_groups.is_lost(node))
    }

    /// Whether most replicas of a partition have been silent for longer than a restart takes.
    pub(super) fn has_lost_quorum(&self, topic: &TopicHandle, number: PartitionNumber) -> bool {
        let raft_groups = &self.raft_groups;
        lacks_quorum(topic, number, |node| {
            raft_groups.is_lost(node) && raft_groups.silence(node) >= GONE_AFTER
        })
    }

    /// The partitions of a topic that can have no leader: most of their replicas have been silent for so long, or are damaged here.
    pub(super) fn leaderless_partitions(&self, topic: &str, silence: Duration) -> Vec<PartitionId> {
        let (directory, raft_groups) = (self.lookup.directory(), &self.raft_groups);
        let Ok(handle) = directory.topic(topic) else {
            return Vec::new();
        };
        let slots = (0..).map(PartitionNumber).zip(handle.slots());
        let leaderless = slots.filter(|(number, slot)| {
            lacks_quorum(handle, *number, |node| match node == raft_groups.node() {
                true => matches!(slot, Err(NotOpen::Corrupt(_))),
                false => raft_groups.silence(node) >= silence,
            })
        });
        leaderless
            .map(|(number, _)| PartitionId::new(handle.topic.id.0, number.0))
            .collect()
    }

    /// How long ago the leader of a partition was heard of, as far as this node knows who that is.
    pub(super) fn silence_of_leader(&self, topic: &Topic, number: PartitionNumber) -> Duration {
        let directory = self.lookup.directory();
        let Ok(handle) = directory.topic_of(&topic.name, Some(topic.id)) else {
            return Duration::MAX;
        };
        match (handle.slot(number), self.place_elsewhere(handle, number)) {
            (Ok(Ok(partition)), _) => partition.raft_group.age(),
            (_, Place::There(node)) => self.raft_groups.silence(node),
            _ => Duration::MAX,
        }
    }

    /// The partition of a call from another node, if this node leads it.
    pub(super) async fn led_here(
        &self,
        (topic, number): (&str, PartitionNumber),
        topic_id: Option<TopicId>,
    ) -> Result<Arc<Partition>, Error> {
        self.readiness.check()?;
        match self.place_of(topic, topic_id, number).await? {
            Place::Here(partition) => Ok(partition),
            Place::There(..) | Place::Nowhere => {
                let directory = self.lookup.directory();
                Err(not_led(&self.raft_groups, directory.topic(topic)?, number))
            }
        }
    }
}

fn lacks_quorum(
    topic: &TopicHandle,
    number: PartitionNumber,
    is_lost: impl Fn(NodeId) -> bool,
) -> bool {
    topic.topic.partition(number).is_some_and(|placed| {
        let heard = placed.replicas.iter().filter(|node| !is_lost(**node));
        heard.count() * 2 <= placed.replicas.len()
    })
}

/// The error of a node that does not lead the partition of a call.
pub(super) fn not_led(raft_groups: &Groups, topic: &TopicHandle, number: PartitionNumber) -> Error {
    let slot = topic.slot(number);
    let partition = slot.ok().and_then(|slot| slot.as_ref().ok());
    let leader = partition.and_then(|partition| partition.raft_group.leader());
    let book = raft_groups.peers().book();
    let address = leader.and_then(|node| book.borrow().client_address(node).map(str::to_owned));
    Error::NotLeader { leader, address }
}

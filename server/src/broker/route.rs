//! Finds the node that leads a partition, and asks it.

use std::{
    collections::HashMap,
    sync::{Arc, Mutex},
    time::Duration,
};

use kelda_proto::{errors, rpc, v1::ErrorReason};
use tokio::{
    task::coop::consume_budget,
    time::{Instant, sleep, timeout},
};

use super::{
    Broker, Error,
    partition::Partition,
    topics::directory::{NotOpen, TopicHandle},
};
use crate::{
    peers::{self, CallError, PeerClient},
    types::{GroupId, NodeId, PartitionNumber, TopicId, lock::Locked as _},
};

/// How long a leader may take to answer, and a batch to be on its way to one.
pub(super) const ROUTE_TIMEOUT: Duration = Duration::from_secs(10);
/// How long to look for a leader: longer than most elections take, and short enough that a client which waits for as long
/// as it does by default hears that there is none.
const LEADER_SEARCH_TIMEOUT: Duration = Duration::from_secs(5);
/// Pause before another look.
pub(super) const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// How long the answers of a leader may still be on their way when another leads.
const LATE_RESPONSE_GRACE: Duration = Duration::from_millis(200);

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
pub(super) struct Leaders(Mutex<HashMap<GroupId, NodeId>>);

impl Leaders {
    fn get(&self, raft_group: GroupId) -> Option<NodeId> {
        let leaders = self.0.locked();
        leaders.get(&raft_group).copied()
    }

    fn set(&self, raft_group: GroupId, leader: NodeId) {
        let mut leaders = self.0.locked();
        leaders.insert(raft_group, leader);
    }

    /// Drops what is known of groups that are gone.
    pub(super) fn retain(&self, keep: impl Fn(GroupId) -> bool) {
        let mut leaders = self.0.locked();
        leaders.retain(|raft_group, _| keep(*raft_group));
    }
}

/// What a partition's leader is asked, here or on another node. It may be asked twice.
pub(super) trait Ask: Sync {
    /// The answer.
    type Answer: Send;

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

    /// Asks this node.
    fn here(
        &self,
        broker: &Broker,
        partition: &Arc<Partition>,
    ) -> impl Future<Output = Result<Self::Answer, Error>> + Send;

    /// Asks another node.
    fn there(
        &self,
        client: PeerClient,
    ) -> impl Future<Output = Result<Result<Self::Answer, rpc::Status>, CallError>> + Send;
}

impl Broker {
    /// Where a partition is led: of the topic of this id, or of whichever has the name now.
    pub(super) async fn place_of(
        &self,
        topic: &str,
        topic_id: Option<TopicId>,
        number: PartitionNumber,
    ) -> Result<Place, Error> {
        // Many calls look for thousands of partitions.
        consume_budget().await;
        let directory = self.directory();
        let handle = directory.topic_of(topic, topic_id)?;
        match handle.slot(number)? {
            Ok(partition) if partition.raft_group.confirm_lead().await => {
                Ok(Place::Here(Arc::clone(partition)))
            }
            // A replica that is moved away hears of later leaders only by chance.
            Ok(_) if !handle.is_replica(number, self.node()) => {
                Ok(self.place_elsewhere(handle, number))
            }
            Ok(partition) => {
                let raft_group = &partition.raft_group;
                let leader = raft_group.leader().filter(|leader| *leader != self.node());
                Ok(leader.map_or(Place::Nowhere, Place::There))
            }
            Err(NotOpen::Elsewhere) => Ok(self.place_elsewhere(handle, number)),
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
        let known = self.shared.leaders.get(placed.group);
        let me = self.node();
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
        let directory = self.directory();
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
            self.shared.leaders.set(placed.group, next);
        }
    }

    /// Asks a partition's leader, wherever it is, until it answers or the time is up.
    pub(super) async fn ask_leader<A: Ask>(&self, ask: &A) -> Result<A::Answer, Error> {
        let (topic, number) = ask.partition();
        let deadline = Instant::now() + LEADER_SEARCH_TIMEOUT;
        loop {
            match self.place_of(topic, ask.topic_id(), number).await? {
                Place::Here(partition) => match ask.here(self, &partition).await {
                    Err(Error::NotLeader { .. }) => {}
                    response => return response,
                },
                Place::There(node) => {
                    let response = match self.peer(node) {
                        // Either may be dropped: the leader may be asked twice.
                        Ok(client) => tokio::select! {
                            response = timeout(ask.wait_max() + ROUTE_TIMEOUT, ask.there(client)) => response,
                            () = self.succeeded(topic, number, node) => {
                                Ok(Err(CallError::Lost("another node leads now".to_owned())))
                            }
                            // Without a replica here nobody tells who leads by now.
                            () = self.shared.raft_groups.lose(node) => {
                                Ok(Err(CallError::Lost("the node is silent".to_owned())))
                            }
                        },
                        Err(error) => Ok(Err(error)),
                    };
                    match response {
                        Ok(Ok(Ok(response))) => return Ok(response),
                        Ok(Ok(Err(error))) => match not_leader(&error) {
                            Some(leader) => self.not_led_by(topic, number, node, leader),
                            None if is_passing(&error) => {}
                            None => return Err(Error::Remote(Box::new(error))),
                        },
                        Ok(Err(error)) => {
                            tracing::debug!(%node, topic, partition = number.0, %error, "leader does not answer");
                            self.not_led_by(topic, number, node, None);
                        }
                        Err(_) => {}
                    }
                }
                Place::Nowhere => {}
            }
            let directory = self.directory();
            let handle = directory.topic_of(topic, ask.topic_id())?;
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

    /// Waits until another node than `node` has led a partition for a while, as its replica here knows: what `node` has
    /// not answered by then it will not.
    pub(super) async fn succeeded(&self, topic: &str, number: PartitionNumber, node: NodeId) {
        let directory = self.directory();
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

    pub(super) fn peer(&self, node: NodeId) -> Result<PeerClient, CallError> {
        let channel = self.shared.raft_groups.peers().channel(node);
        channel.map(peers::client).map_err(|_| CallError::NotSent)
    }

    pub(super) fn node(&self) -> NodeId {
        self.shared.raft_groups.node()
    }

    /// What a node says that was asked for a partition and does not lead it.
    pub(super) fn not_led(&self, topic: &TopicHandle, number: PartitionNumber) -> Error {
        let slot = topic.slot(number);
        let partition = slot.ok().and_then(|slot| slot.as_ref().ok());
        let leader = partition.and_then(|partition| partition.raft_group.leader());
        let book = self.shared.raft_groups.peers().book();
        let address = leader.and_then(|node| book.borrow().client_address(node).map(str::to_owned));
        Error::NotLeader { leader, address }
    }
}

/// The leader that a node names which does not lead; `None` if it says something else.
pub(super) fn not_leader(error: &rpc::Status) -> Option<Option<NodeId>> {
    (ErrorReason::of(error) == ErrorReason::NotLeader).then(|| {
        let metadata = errors::metadata(error);
        let leader = metadata.get("leader_id")?;
        leader.parse().ok().map(NodeId)
    })
}

/// Whether a node says that it, or the partition, is not ready yet.
pub(super) fn is_passing(error: &rpc::Status) -> bool {
    matches!(
        ErrorReason::of(error),
        ErrorReason::NoLeader
            | ErrorReason::NotReady
            | ErrorReason::UnknownTopic
            | ErrorReason::UnknownPartition
    )
}

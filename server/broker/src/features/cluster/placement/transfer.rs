//! Makes another replica the leader of a partition, wherever it is led.

use std::{sync::Arc, time::Duration};

use kelda_consensus::peers::{CallError, PeerClient};
use kelda_proto::internal::v1::{HandOverRequest, HandOverResponse};
use kelda_types::{NodeId, PartitionNumber, TopicId};

use super::Placement;
use crate::{Error, Proof, may, partition::Partition, route::LeaderCall};

/// How long the leader may take, for a client that asks.
const TRANSFER_TIMEOUT: Duration = Duration::from_secs(5);

/// The question to the leader.
struct HandOver<'a> {
    topic: &'a str,
    topic_id: Option<TopicId>,
    partition: PartitionNumber,
    to: NodeId,
    wait_max: Duration,
}

impl LeaderCall for HandOver<'_> {
    type Response = ();
    type Handler = ();

    fn partition(&self) -> (&str, PartitionNumber) {
        (self.topic, self.partition)
    }

    fn topic_id(&self) -> Option<TopicId> {
        self.topic_id
    }

    fn wait_max(&self) -> Duration {
        self.wait_max
    }

    async fn local(&self, (): &(), partition: &Arc<Partition>) -> Result<(), Error> {
        partition.hand_over_to(self.to, self.wait_max).await
    }

    async fn remote(&self, mut client: PeerClient) -> Result<Result<(), Error>, CallError> {
        let request = HandOverRequest {
            topic: self.topic.to_owned(),
            partition: self.partition.0,
            to: self.to.0,
            topic_id: self.topic_id.map(|id| id.0),
        };
        match client.hand_over(request).await {
            Ok(response) => Ok(match response.into_inner().error {
                Some(error) => Err(Error::from_peer(&error)),
                None => Ok(()),
            }),
            Err(status) => Err(CallError::from(&status)),
        }
    }
}

impl Partition {
    async fn hand_over_to(&self, to: NodeId, wait_max: Duration) -> Result<(), Error> {
        let raft_group = &self.raft_group;
        if !raft_group.confirm_lead().await {
            return Err(Error::NotLeader {
                leader: raft_group.leader(),
                address: None,
            });
        }
        if raft_group.transfer_to(to, wait_max).await {
            return Ok(());
        }
        Err(Error::ReplicaBehind {
            topic: self.topic.clone(),
            partition: self.number,
            node: raft_group.node_name(to),
        })
    }
}

impl Placement {
    /// Makes a replica the leader, for a client.
    pub async fn transfer(
        &self,
        proof: &Proof<may::ManageCluster>,
        topic: &str,
        topic_id: Option<TopicId>,
        partition: PartitionNumber,
        to: NodeId,
    ) -> Result<(), Error> {
        proof.and::<may::Describe>(topic).await?;
        self.readiness.check()?;
        self.lookup.find_in_any_state(topic, topic_id).await?;
        self.transfer_leadership(topic, topic_id, partition, to, TRANSFER_TIMEOUT)
            .await
    }

    /// Makes a replica the leader, at most for `wait_max`.
    pub(super) async fn transfer_leadership(
        &self,
        topic: &str,
        topic_id: Option<TopicId>,
        partition: PartitionNumber,
        to: NodeId,
        wait_max: Duration,
    ) -> Result<(), Error> {
        let directory = self.lookup.directory();
        let handle = directory.topic_of(topic, topic_id)?;
        handle.slot(partition)?;
        self.known_node(to)?;
        let placed = handle.topic.partition(partition);
        if placed.is_none_or(|placed| !placed.replicas.contains(&to)) {
            return Err(Error::NotAReplica {
                topic: topic.to_owned(),
                partition,
                node: self.name(to),
            });
        }
        self.router
            .call_leader(
                &(),
                &HandOver {
                    topic,
                    topic_id,
                    partition,
                    to,
                    wait_max,
                },
            )
            .await
    }

    /// Hands a partition that this node leads over, for another node.
    pub async fn hand_over_here(
        &self,
        request: &HandOverRequest,
    ) -> Result<HandOverResponse, Error> {
        let address = (request.topic.as_str(), PartitionNumber(request.partition));
        let partition = self
            .router
            .led_here(address, request.topic_id.map(TopicId))
            .await?;
        partition
            .hand_over_to(NodeId(request.to), TRANSFER_TIMEOUT)
            .await?;
        Ok(HandOverResponse { error: None })
    }
}

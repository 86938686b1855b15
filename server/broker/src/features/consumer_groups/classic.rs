//! The calls of Kafka's clients. The rules are in `machine/consumer_group/classic`.

use std::{collections::BTreeSet, time::Duration};

use futures::{FutureExt as _, future::BoxFuture};
use kelda_machine::{
    catalog::Topic,
    consumer_group::{ConsumerGroup, Refusal},
    protocol,
};
use kelda_proto::{
    GROUPS_TOPIC,
    internal::v1::{
        ClassicCaller, ClassicMember, ClassicOffsets, ClassicRequest, ClassicResponse,
        classic_request::Action,
    },
    v1::{ErrorReason, FetchOffsetsRequest, GroupMode, GroupOffset},
};
use kelda_types::{
    NodeId, PartitionNumber,
    access::{Operation, Resource},
};
use tokio::time::Instant;

use super::{ConsumerGroupCaller, wire::CoordinatorCall as _};
use crate::{Error, Proof, Visibility, may};

/// How long a join or a sync waits for the other members. Usually their rebalance timeout ends the wait much earlier.
const ROUND_WAIT: Duration = Duration::from_secs(3600);

impl ConsumerGroupCaller<may::ConsumeGroup> {
    /// Joins, syncs, sends a heartbeat, leaves or commits. A refusal of the protocol is part of the response.
    pub async fn act_as_classic_member(
        &self,
        caller: ClassicCaller,
        mut action: Action,
    ) -> Result<ClassicResponse, Error> {
        match &mut action {
            Action::Join(join) => self.complete_member(join.member.get_or_insert_default()),
            Action::Commit(commit) => {
                self.require_named(commit.offsets.iter().map(|it| &it.topic).collect())
                    .await?;
            }
            Action::Sync(_) | Action::Heartbeat(_) | Action::Leave(_) => {}
            Action::DeleteOffsets(_) | Action::Describe(_) => {
                return Err(Error::invalid("action", "must be that of a member"));
            }
        }
        let (started, is_commit) = (Instant::now(), matches!(action, Action::Commit(_)));
        let response = self.call_classic(Some(caller), action).await?;
        if is_commit {
            self.gateway
                .metrics
                .consumer_groups()
                .committed(started.elapsed());
        }
        Ok(response)
    }

    fn complete_member(&self, member: &mut ClassicMember) {
        member.node_id = self.gateway.raft_groups.node().0;
        member.client_address = self
            .throttle
            .site()
            .map(|it| it.to_string())
            .unwrap_or_default();
        // A subscription can hold up retention. The client hears of a missing grant when it fetches, as it expects.
        let authorizer = self.proof.authorizer();
        member
            .topics
            .retain(|it| authorizer.allows(Operation::Consume, Resource::Topic(it)));
    }
}

impl ConsumerGroupCaller<may::ManageGroup> {
    /// Deletes the consumer group. Kafka's tools do not show queues, so they must not delete one with its unsettled records.
    pub async fn delete_unless_queue(&self) -> Result<(), Error> {
        match self.summary().await?.mode() {
            GroupMode::Log | GroupMode::Unspecified => self.delete().await,
            mode => Err(self.refused(Refusal::OtherMode(mode))),
        }
    }

    /// Deletes the offsets of these partitions.
    pub async fn delete_offsets(
        &self,
        offsets: Vec<GroupOffset>,
    ) -> Result<ClassicResponse, Error> {
        let topics = BTreeSet::from_iter(offsets.iter().map(|it| &it.topic));
        for topic in topics {
            self.proof.and::<may::Describe>(topic).await?;
        }
        let offsets = ClassicOffsets {
            offsets,
            may_rewind: true,
            transaction: None,
        };
        self.call_classic(None, Action::DeleteOffsets(offsets))
            .await
    }
}

impl ConsumerGroupCaller<may::DescribeGroup> {
    /// The coordinator, as far as this node knows. Any other node forwards calls to it.
    pub fn known_coordinator(&self) -> Option<NodeId> {
        let (router, number) = (&self.gateway.router, PartitionNumber(self.partition()));
        let directory = self.gateway.lookup.directory();
        // A node that is cut off may still take itself for the leader.
        let is_cut_off = router.is_out_of_reach(directory.topic(GROUPS_TOPIC).ok()?, number);
        router
            .known_leader(GROUPS_TOPIC, number)
            .filter(|_| !is_cut_off)
    }

    /// The generation and the members. If the caller may not see all their topics, they lack their encoded metadata and assignments.
    pub async fn describe_classic(&self) -> Result<ClassicResponse, Error> {
        let mut described = self.call_classic(None, Action::Describe(true)).await?;
        redact_members(&mut described.members, &self.proof.visibility());
        Ok(described)
    }

    /// The stored offsets of these topics, or of all that the caller may see. An offset is missing only if there is none: a client
    /// starts over without it.
    pub async fn committed_offsets(
        &self,
        topics: Option<&[Proof<may::Describe>]>,
    ) -> Result<Vec<GroupOffset>, Error> {
        let names = BTreeSet::from_iter(topics.unwrap_or_default().iter().map(Proof::name));
        self.check_not_restoring(&names).await?;
        let mut fetch = FetchOffsetsRequest::default();
        if let Some([only]) = topics {
            only.name().clone_into(&mut fetch.topic);
        }
        let mut offsets = match self.call(&fetch).await {
            Err(error) if error.reason() == ErrorReason::UnknownGroup => Vec::new(),
            fetched => fetched?.offsets,
        };
        let visible = self.proof.visibility();
        offsets.retain(|it| match topics {
            Some(_) => names.contains(it.topic.as_str()),
            None => visible.has_topic(&it.topic),
        });
        Ok(offsets)
    }

    /// The offsets of a backup take effect only when their topic opens.
    async fn check_not_restoring(&self, topics: &BTreeSet<&str>) -> Result<(), Error> {
        let lookup = &self.gateway.lookup;
        if topics.iter().any(|it| lookup.catalog().topic(it).is_none()) {
            lookup.catch_up_soon().await?;
        }
        let catalog = lookup.catalog();
        match topics
            .iter()
            .find(|it| catalog.topic(it).is_some_and(Topic::is_restoring))
        {
            Some(&topic) => Err(Error::TopicRestoring {
                topic: topic.to_owned(),
            }),
            None => Ok(()),
        }
    }
}

impl<P: may::OnGroup> ConsumerGroupCaller<P> {
    fn call_classic(
        &self,
        caller: Option<ClassicCaller>,
        action: Action,
    ) -> BoxFuture<'_, Result<ClassicResponse, Error>> {
        let wait = match action {
            Action::Join(_) | Action::Sync(_) => ROUND_WAIT,
            _ => Duration::ZERO,
        };
        let request = ClassicRequest {
            caller,
            action: Some(action),
        };
        let calling = async move {
            let lookup = &self.gateway.lookup;
            lookup.require_protocol(protocol::THIRD).await?;
            let caller = request
                .creates_consumer_group()
                .then(|| self.consumer())
                .flatten();
            match self.call_once(&request, wait, caller.as_ref()).await {
                // The coordinator loads no machine for an unknown name, but each call has its own refusal for that.
                Err(error)
                    if error.reason() == ErrorReason::UnknownGroup
                        && !request.creates_consumer_group() =>
                {
                    ConsumerGroup::default()
                        .serve_classic(&request, false, &lookup.catalog())
                        .ok_or(error)
                }
                response => response,
            }
        };
        calling.boxed()
    }
}

/// An assignor may name the topics of one member in the bytes of any other.
fn redact_members(members: &mut [ClassicMember], visible: &Visibility) {
    let mut has_hidden = false;
    let mut is_visible = |topic: &str| {
        let is_visible = visible.has_topic(topic);
        has_hidden |= !is_visible;
        is_visible
    };
    for member in &mut *members {
        member.topics.retain(|it| is_visible(it));
        member
            .assignment
            .get_or_insert_default()
            .topics
            .retain(|it| is_visible(&it.topic));
    }
    for member in members.iter_mut().filter(|_| has_hidden) {
        member.protocols.clear();
        member.assignment.get_or_insert_default().encoded.clear();
    }
}

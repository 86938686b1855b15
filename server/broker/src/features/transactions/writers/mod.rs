//! Kafka's transactions. They span many calls, so the home keeps each in the row of its *writer*, a `transactional.id`.
//!
//! A producer names a partition or consumer group in that row before it stages anything there. So a later leader of the home can
//! go on with the transaction. The commit is the same decision as that of `Transact`. The rules are in `machine/transaction/writers`.

mod resident;
mod roster;

use std::sync::Arc;

use kelda_admission::auth::{Authorizer, Mode};
use kelda_consensus::Groups;
use kelda_proto::internal::v1::{
    WriterName, WriterProducer, WriterRequest, WriterResponse, home_request::Call,
    home_response::Answer, writer_request::Action,
};
use kelda_types::TopicId;
use prost::Message as _;

pub(crate) use self::resident::WriterKeeper;
use super::{Homes, home_of};
use crate::{Error, Proof, directory::lookup::TopicLookup, may};

/// Takes the calls of writers to their homes.
pub struct Writers {
    lookup: Arc<TopicLookup>,
    raft_groups: Groups,
    homes: Arc<Homes>,
}

impl Writers {
    pub(crate) fn new(lookup: Arc<TopicLookup>, raft_groups: Groups, homes: Arc<Homes>) -> Self {
        Self {
            lookup,
            raft_groups,
            homes,
        }
    }

    /// The time by which the homes judge the age of a connection.
    pub fn now_ms(&self) -> i64 {
        self.raft_groups.peers().clocks().now_ms()
    }

    /// The id and the partition count of a topic that the caller wants to add to a transaction.
    pub async fn find_topic(&self, proof: &Proof<may::Produce>) -> Result<(TopicId, usize), Error> {
        let handle = self.lookup.find_known_topic(proof.name()).await?;
        Ok((handle.topic.id, handle.topic.partitions.len()))
    }

    /// Calls one of the caller's own writers. Only a commit needs grants, since each stage takes its own proof.
    /// A refusal of the protocol is part of the response.
    pub async fn call(
        &self,
        caller: &Authorizer,
        transactional_id: &str,
        producer: Option<WriterProducer>,
        action: Action,
    ) -> Result<WriterResponse, Error> {
        let name = WriterName {
            principal: caller.principal().map_or("", |it| it.as_str()).to_owned(),
            transactional_id: transactional_id.to_owned(),
        };
        if matches!(&action, Action::End(end) if end.commit) && caller.mode() == Mode::Enforce {
            let open = self
                .send(name.clone(), producer, Action::Check(true))
                .await?;
            let scope = open.transaction.and_then(|it| it.scope).unwrap_or_default();
            for topic in scope.topics.values() {
                Proof::<may::Produce>::for_name(caller, &topic.name).await?;
            }
            for group in &scope.groups {
                Proof::<may::ConsumeGroup>::for_name(caller, group).await?;
            }
        }
        self.send(name, producer, action).await
    }

    async fn send(
        &self,
        name: WriterName,
        producer: Option<WriterProducer>,
        action: Action,
    ) -> Result<WriterResponse, Error> {
        let home = home_of(&name.encode_to_vec());
        let request = WriterRequest {
            name: Some(name),
            producer,
            action: Some(action),
        };
        self.homes.exists(true).await?;
        match self.homes.call(home, Call::Writer(request)).await? {
            Some(Answer::Writer(response)) => Ok(response),
            _ => Err(Error::Internal {
                detail: "the home answered another call".to_owned(),
            }),
        }
    }
}

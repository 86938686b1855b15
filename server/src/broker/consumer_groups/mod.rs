//! Consumer groups. The node that a client calls is its *gateway*: it asks the coordinator what to deliver, and reads the records
//! itself. The *coordinator* of a consumer group is the leader of one partition of the topic `__groups`.
//!
//! Start reading at [`ConsumerGroupCaller`] for the gateway, and at `coordinator/mod.rs` for the other side. The rules are in
//! `machine/group`.

/// The answer of this kind that a coordinator gave.
macro_rules! answer {
    ($kind:ident, $answer:expr) => {
        match $answer {
            Some(kelda_proto::internal::v1::coordinate_response::Answer::$kind(answer)) => {
                Ok(answer)
            }
            _ => Err($crate::broker::Error::Internal {
                detail: "the coordinator answered another call".to_owned(),
            }),
        }
    };
}

mod admin;
pub(super) mod coordinator;
mod dead_letters;
mod deliver;
mod lag;
mod member;
pub(super) mod topic;

use std::{
    sync::{Arc, atomic::AtomicUsize},
    time::Duration,
};

use coordinator::Coordinator;
pub use deliver::Delivery;
use kelda_proto::{
    GROUPS_TOPIC,
    internal::v1::{
        CoordinateRequest, MemberStream, coordinate_request::Call, coordinate_response::Answer,
    },
    limits::GROUP_NAME_BYTES_MAX,
    partitioner::partition_for_key,
    rpc,
};
pub use member::{Outcome, Submitted};

use super::{Broker, Error, partition::Partition, route::Ask};
use crate::{
    machine::{group::Refusal, topic_config::validate_name},
    peers::{CallError, PeerClient},
    types::PartitionNumber,
};

/// Calls the coordinator of one consumer group, wherever that is. The fields of requests must have been checked.
#[derive(Clone)]
pub struct ConsumerGroupCaller {
    broker: Broker,
    group: String,
    member: Option<MemberStream>,
}

/// What the consumer groups of a node share.
#[derive(Default)]
pub(super) struct ConsumerGroups {
    /// Held by the one call that creates their topic.
    creating: tokio::sync::Mutex<()>,
    /// The partitions of those that run here.
    partitions: AtomicUsize,
}

impl Broker {
    /// The consumer group of this name, which need not exist.
    pub fn consumer_group(&self, name: &str) -> Result<ConsumerGroupCaller, Error> {
        self.check_ready()?;
        if name.len() > GROUP_NAME_BYTES_MAX || validate_name(name).is_err() {
            return Err(Error::invalid(
                "group",
                "must match [a-zA-Z0-9._-]{1,200} and not be . or ..",
            ));
        }
        Ok(ConsumerGroupCaller {
            broker: self.clone(),
            group: name.to_owned(),
            member: None,
        })
    }

    /// Answers another node, if this one is the coordinator.
    pub async fn coordinate_here(
        &self,
        request: &CoordinateRequest,
    ) -> Result<Option<Answer>, Error> {
        request.here(self, &self.led_here(request).await?).await
    }
}

impl ConsumerGroupCaller {
    /// The error of a refusal.
    pub fn refused(&self, refusal: Refusal) -> Error {
        Error::Group {
            group: self.group.clone(),
            refusal,
        }
    }

    async fn call(&self, call: Call) -> Result<Option<Answer>, Error> {
        self.call_waiting(call, Duration::ZERO).await
    }

    async fn call_waiting(&self, call: Call, wait: Duration) -> Result<Option<Answer>, Error> {
        let broker = &self.broker;
        // Boxed, as idle members wait here all the time.
        if !Box::pin(broker.has_groups_topic(creates(&call))).await? {
            return Err(self.refused(Refusal::Unknown));
        }
        let request = CoordinateRequest {
            partition: partition_for_key(self.group.as_bytes(), topic::PARTITIONS).cast_signed(),
            group: self.group.clone(),
            catalog_version: broker.catalog().version(),
            member: self.member.clone(),
            wait_ms_max: u32::try_from(wait.as_millis()).unwrap_or(u32::MAX),
            call: Some(call),
        };
        Box::pin(broker.ask_leader(&request)).await
    }
}

/// Whether a call creates a consumer group that does not exist.
fn creates(call: &Call) -> bool {
    let terms = match call {
        Call::Join(join) => &join.terms,
        Call::Take(take) => &take.terms,
        other => return matches!(other, Call::Commit(_)),
    };
    terms.as_ref().is_some_and(|terms| terms.topics.is_some())
}

/// Whether a call has failed because it did not reach the coordinator.
fn is_unreached(error: &Error) -> bool {
    matches!(error, Error::NoLeader { .. })
}

/// A number that nobody else has, and that is not 0.
pub fn random() -> Result<u64, Error> {
    let number = getrandom::u64().map_err(|error| Error::Internal {
        detail: format!("no random number: {error}"),
    });
    Ok(number?.max(1))
}

impl Ask for CoordinateRequest {
    type Answer = Option<Answer>;

    fn partition(&self) -> (&str, PartitionNumber) {
        (GROUPS_TOPIC, PartitionNumber(self.partition))
    }

    fn wait_max(&self) -> Duration {
        Duration::from_millis(self.wait_ms_max.into())
    }

    async fn here(
        &self,
        broker: &Broker,
        partition: &Arc<Partition>,
    ) -> Result<Self::Answer, Error> {
        let coordinator = partition
            .machine::<Coordinator>()
            .ok_or_else(|| Error::Internal {
                detail: format!("topic {GROUPS_TOPIC} is an ordinary topic: delete it"),
            });
        coordinator?.answer(broker, self).await
    }

    async fn there(
        &self,
        mut client: PeerClient,
    ) -> Result<Result<Self::Answer, rpc::Status>, CallError> {
        let answer = client.coordinate(self.clone()).await;
        Ok(
            match answer
                .map_err(|status| CallError::from(&status))?
                .into_inner()
                .answer
            {
                Some(Answer::Error(error)) => Err(error),
                answer => Ok(answer),
            },
        )
    }
}

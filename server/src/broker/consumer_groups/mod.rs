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

mod member;
pub(super) mod topic;

use std::{sync::Arc, time::Duration};

use coordinator::{Coordinator, context::CoordinatorContext, survey};
use dead_letters::write::DeadLetterWriter;
use kelda_proto::{
    GROUPS_TOPIC,
    internal::v1::{
        CoordinateRequest, MemberStream, coordinate_request::Call, coordinate_response::Answer,
    },
    limits::GROUP_NAME_BYTES_MAX,
    partitioner::partition_for_key,
};
use tokio::{runtime::Handle, task::JoinSet};
use topic::GroupsTopic;

use crate::{
    broker::{
        Error, Producer, Reader, Throttle, TopicAdmin,
        directory::lookup::TopicLookup,
        partition::Partition,
        readiness::Readiness,
        route::{LeaderCall, Router},
        to_the_end::ChangeRunner,
    },
    consensus::{CatalogGroup, Groups},
    machine::{group::Refusal, topic_config::validate_name},
    peers::{CallError, PeerClient},
    telemetry::Metrics,
    types::PartitionNumber,
};

pub use deliver::Delivery;
pub use member::{Outcome, Submitted};

/// The consumer groups of the cluster, as this node serves them.
pub struct ConsumerGroups {
    catalog: CatalogGroup,
    raft_groups: Groups,
    lookup: Arc<TopicLookup>,
    router: Arc<Router>,
    readiness: Arc<Readiness>,
    metrics: Arc<Metrics>,
    changes: ChangeRunner,
    runtime: Handle,
    topic: Arc<GroupsTopic>,
    dead_letters: Arc<DeadLetterWriter>,
    coordinators: Arc<CoordinatorContext>,
}

/// Calls the coordinator of one consumer group for one client. The fields of requests must have been checked.
#[derive(Clone)]
pub struct ConsumerGroupCaller {
    gateway: Arc<ConsumerGroups>,
    reader: Reader,
    throttle: Throttle,
    group: String,
    member: Option<MemberStream>,
}

impl ConsumerGroups {
    #[allow(
        clippy::too_many_arguments,
        reason = "it names each part that it depends on"
    )]
    pub(super) fn new(
        catalog: CatalogGroup,
        raft_groups: Groups,
        lookup: Arc<TopicLookup>,
        router: Arc<Router>,
        reader: Reader,
        producer: Arc<Producer>,
        topics: Arc<TopicAdmin>,
        readiness: Arc<Readiness>,
        metrics: Arc<Metrics>,
        changes: ChangeRunner,
    ) -> Self {
        let runtime = Handle::current();
        let topic = GroupsTopic::new(Arc::clone(&lookup), Arc::clone(&topics));
        let dead_letters = Arc::new(DeadLetterWriter::new(Arc::clone(&lookup), topics, producer));
        let coordinators = CoordinatorContext::new(
            catalog.clone(),
            raft_groups.clone(),
            Arc::clone(&router),
            reader,
            Arc::clone(&dead_letters),
            Arc::clone(&metrics),
            runtime.clone(),
        );
        Self {
            catalog,
            raft_groups,
            lookup,
            router,
            readiness,
            metrics,
            changes,
            runtime,
            topic: Arc::new(topic),
            dead_letters,
            coordinators: Arc::new(coordinators),
        }
    }

    /// Starts the tasks that measure the consumer groups and replicate their topic.
    pub(super) fn spawn_tasks(&self, tasks: &mut JoinSet<()>, thread: &Handle) {
        let survey = survey::run(Arc::clone(&self.coordinators), Arc::clone(&self.lookup));
        tasks.spawn_on(survey, thread);
        tasks.spawn_on(Arc::clone(&self.topic).replicate(), thread);
    }

    /// The consumer group of this name, which need not exist. `reader` and `throttle` are those of the client.
    pub fn caller(
        self: &Arc<Self>,
        name: &str,
        reader: Reader,
        throttle: Throttle,
    ) -> Result<ConsumerGroupCaller, Error> {
        self.readiness.check()?;
        if name.len() > GROUP_NAME_BYTES_MAX || validate_name(name).is_err() {
            return Err(Error::invalid(
                "group",
                "must match [a-zA-Z0-9._-]{1,200} and not be . or ..",
            ));
        }
        Ok(ConsumerGroupCaller {
            gateway: Arc::clone(self),
            reader,
            throttle,
            group: name.to_owned(),
            member: None,
        })
    }

    /// Answers another node, if this one is the coordinator.
    pub async fn coordinate_here(
        &self,
        request: &CoordinateRequest,
    ) -> Result<Option<Answer>, Error> {
        request
            .local(&self.coordinators, &self.router.led_here(request).await?)
            .await
    }
}

impl ConsumerGroupCaller {
    /// The quotas of the client that it calls for.
    pub fn throttle(&self) -> &Throttle {
        &self.throttle
    }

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
        let gateway = &self.gateway;
        // Boxed, as idle members wait here all the time.
        if !Box::pin(gateway.topic.exists(creates(&call))).await? {
            return Err(self.refused(Refusal::Unknown));
        }
        let request = CoordinateRequest {
            partition: partition_for_key(self.group.as_bytes(), topic::PARTITIONS).cast_signed(),
            group: self.group.clone(),
            catalog_version: gateway.catalog.view().version(),
            member: self.member.clone(),
            wait_ms_max: u32::try_from(wait.as_millis()).unwrap_or(u32::MAX),
            call: Some(call),
        };
        Box::pin(gateway.router.call_leader(&gateway.coordinators, &request)).await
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

impl LeaderCall for CoordinateRequest {
    type Response = Option<Answer>;
    type Handler = Arc<CoordinatorContext>;

    fn partition(&self) -> (&str, PartitionNumber) {
        (GROUPS_TOPIC, PartitionNumber(self.partition))
    }

    fn wait_max(&self) -> Duration {
        Duration::from_millis(self.wait_ms_max.into())
    }

    async fn local(
        &self,
        context: &Self::Handler,
        partition: &Arc<Partition>,
    ) -> Result<Self::Response, Error> {
        let coordinator = partition
            .machine::<Coordinator>()
            .ok_or_else(|| Error::Internal {
                detail: format!("topic {GROUPS_TOPIC} is an ordinary topic: delete it"),
            });
        coordinator?.answer(context, self).await
    }

    async fn remote(
        &self,
        mut client: PeerClient,
    ) -> Result<Result<Self::Response, Error>, CallError> {
        let answer = client.coordinate(self.clone()).await;
        Ok(
            match answer
                .map_err(|status| CallError::from(&status))?
                .into_inner()
                .answer
            {
                Some(Answer::Error(error)) => Err(Error::Remote(Box::new(error))),
                answer => Ok(answer),
            },
        )
    }
}

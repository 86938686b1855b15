//! Consumer groups. The node that a client calls is its *gateway*: it asks the coordinator what to deliver, and reads the records
//! itself. The *coordinator* of a consumer group is the leader of one partition of the topic `__groups`.
//!
//! Start reading at [`ConsumerGroupCaller`] for the gateway, and at `coordinator/mod.rs` for the other side.
//! `wire.rs` lists the calls between them. The rules are in `machine/consumer_group`.

mod admin;
mod backup;
mod classic;
pub(super) mod coordinator;
mod dead_letters;
mod declared;
pub(super) mod deletions;
mod deliver;
pub(super) mod filters;
mod member;
mod permissions;
mod redact;
mod release;
mod reset_partition;
mod routed;
mod shares;
mod stalls;
mod transactions;
mod wire;

use std::{sync::Arc, time::Duration};

use coordinator::{Coordinator, context::CoordinatorContext, dispatch::Serve, survey};
use crc_fast::{CrcAlgorithm, checksum};
use dead_letters::write::DeadLetterWriter;
use futures::FutureExt as _;
use kelda_admission::auth::Mode;
use kelda_consensus::{CatalogGroup, Groups};
use kelda_machine::{consumer_group::Refusal, protocol, topic_config::validate_name};
use kelda_proto::{
    GROUPS_TOPIC,
    internal::v1::{CoordinateRequest, GroupConsumer, MemberStream, coordinate_response::Answer},
    limits::GROUP_NAME_BYTES_MAX,
    partitioner::partition_for_key,
};
use kelda_telemetry::Metrics;
use kelda_types::PartitionNumber;
use routed::Routed;
use tokio::{runtime::Handle, sync::Semaphore, task::JoinSet};
use wire::Header;

use crate::{
    Error, Producer, Proof, Quotas, Reader, Throttle, TopicAdmin,
    directory::lookup::TopicLookup,
    may,
    readiness::Readiness,
    route::Router,
    to_the_end::ChangeRunner,
    topics::own::{PARTITIONS, TableTopic},
};

pub(super) use coordinator::history::{GroupPast, coordinated_histories};
pub(super) use coordinator::survey::coordinated_tables;
pub use deliver::{Delivery, EncodeLeased, LeasedRecord};
pub use member::{Outcome, Submitted};
pub use redact::without_filter;
pub use shares::split_resume_token;
pub(super) use stalls::redact_stalls;
pub(crate) use transactions::Transactor;

/// The consumer groups of the cluster, as this node serves them.
pub struct ConsumerGroups {
    catalog: CatalogGroup,
    raft_groups: Groups,
    lookup: Arc<TopicLookup>,
    router: Arc<Router>,
    reader: Reader,
    topics: Arc<TopicAdmin>,
    homes: Arc<dyn Transactor>,
    readiness: Arc<Readiness>,
    metrics: Arc<Metrics>,
    changes: ChangeRunner,
    runtime: Handle,
    topic: Arc<TableTopic>,
    dead_letters: Arc<DeadLetterWriter>,
    coordinators: Arc<CoordinatorContext>,
    exports: Arc<Semaphore>,
}

/// Calls the coordinator of one consumer group for one client. The fields of requests must have been checked.
///
/// Its verbs are those of the permission `P` on the consumer group. They check the permissions on topics themselves.
#[derive(Clone)]
pub struct ConsumerGroupCaller<P = may::ConsumeGroup> {
    gateway: Arc<ConsumerGroups>,
    reader: Reader,
    throttle: Throttle,
    proof: Proof<P>,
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
        homes: Arc<dyn Transactor>,
        readiness: Arc<Readiness>,
        metrics: Arc<Metrics>,
        quotas: Arc<Quotas>,
        changes: ChangeRunner,
        auth: Mode,
    ) -> Self {
        let runtime = Handle::current();
        let topic = TableTopic::new(GROUPS_TOPIC, Arc::clone(&lookup), Arc::clone(&topics));
        let dead_letters = Arc::new(DeadLetterWriter::new(
            Arc::clone(&lookup),
            Arc::clone(&topics),
            producer,
            Arc::clone(&homes),
        ));
        let coordinators = CoordinatorContext::new(
            catalog.clone(),
            raft_groups.clone(),
            Arc::clone(&router),
            reader.clone(),
            Arc::clone(&dead_letters),
            Arc::clone(&metrics),
            quotas,
            auth,
        );
        Self {
            catalog,
            raft_groups,
            lookup,
            router,
            reader,
            topics,
            homes,
            readiness,
            metrics,
            changes,
            runtime,
            topic: Arc::new(topic),
            dead_letters,
            coordinators: Arc::new(coordinators),
            exports: Arc::new(Semaphore::new(backup::EXPORTS_MAX)),
        }
    }

    /// Starts the tasks that measure the consumer groups, end their stages and replicate their topics.
    pub(super) fn spawn_tasks(self: &Arc<Self>, tasks: &mut JoinSet<()>, thread: &Handle) {
        let survey = survey::run(Arc::clone(&self.coordinators), Arc::clone(&self.lookup));
        tasks.spawn_on(survey.boxed(), thread);
        tasks.spawn_on(Arc::clone(self).drop_abandoned_stages().boxed(), thread);
        tasks.spawn_on(Arc::clone(&self.topic).replicate().boxed(), thread);
    }

    /// The consumer group of a proof, which need not exist. `reader` and `throttle` are those of the client.
    pub fn caller<P: may::OnGroup>(
        self: &Arc<Self>,
        proof: Proof<P>,
        reader: Reader,
        throttle: Throttle,
    ) -> Result<ConsumerGroupCaller<P>, Error> {
        self.readiness.check()?;
        check_name(proof.name())?;
        Ok(ConsumerGroupCaller {
            gateway: Arc::clone(self),
            reader,
            throttle,
            proof,
            member: None,
        })
    }

    /// Answers another node, if this one is the coordinator.
    pub async fn coordinate_here(
        &self,
        request: &CoordinateRequest,
    ) -> Result<Option<Answer>, Error> {
        let address = (GROUPS_TOPIC, PartitionNumber(request.partition));
        let partition = self.router.led_here(address, None).await?;
        Coordinator::of(&partition)?
            .serve_wire(&self.coordinators, request)
            .await
    }

    /// Fails while a coordinator may lack the calls of protocol version 2.
    pub fn check_upgraded(&self) -> Result<(), Error> {
        if self.catalog.view().protocol() < protocol::SECOND {
            return Err(Error::NotUpgraded {
                protocol: protocol::SECOND,
            });
        }
        Ok(())
    }

    /// Calls one consumer group, with at least this node's version of the catalog.
    async fn call_group<C: Serve>(
        &self,
        mut header: Header<'_>,
        call: &C,
    ) -> Result<C::Response, Error> {
        // Boxed, as idle members wait here all the time.
        if !self
            .topic
            .exists(call.creates_consumer_group())
            .boxed()
            .await?
        {
            return Err(Error::Group {
                group: header.consumer_group.to_owned(),
                refusal: Refusal::Unknown,
            });
        }
        header.catalog_version = header.catalog_version.max(self.catalog.view().version());
        self.call(header, call).await
    }

    async fn call<C: Serve>(&self, header: Header<'_>, call: &C) -> Result<C::Response, Error> {
        let routed = Routed { header, call };
        let error = match self.router.call_leader(&self.coordinators, &routed).await {
            Ok(response) => return Ok(response),
            Err(error) => error,
        };
        // Boxed, as idle members wait in this function all the time.
        Err(self.explain(error).boxed().await)
    }
}

impl<P: may::OnGroup> ConsumerGroupCaller<P> {
    fn group(&self) -> &str {
        self.proof.name()
    }

    /// The partition of `__groups` that stores the consumer group.
    fn partition(&self) -> i32 {
        partition_of(self.group())
    }

    /// The quotas of the client that it calls for.
    pub fn throttle(&self) -> &Throttle {
        &self.throttle
    }

    /// The error of a refusal.
    pub fn refused(&self, refusal: Refusal) -> Error {
        Error::Group {
            group: self.group().to_owned(),
            refusal,
        }
    }

    async fn call<C: Serve>(&self, call: &C) -> Result<C::Response, Error> {
        self.call_once(call, Duration::ZERO, None).await
    }

    async fn call_waiting<C: Serve>(
        &self,
        call: &C,
        wait: Duration,
        consumer: Option<&GroupConsumer>,
    ) -> Result<C::Response, Error> {
        match self.call_once(call, wait, consumer).await {
            // A call that has waited for long has no time left to look for the next coordinator.
            Err(error) if is_unreached(&error) => {
                self.call_once(call, Duration::ZERO, consumer).await
            }
            response => response,
        }
    }

    async fn call_once<C: Serve>(
        &self,
        call: &C,
        wait: Duration,
        consumer: Option<&GroupConsumer>,
    ) -> Result<C::Response, Error> {
        let header = Header {
            member: self.member.as_ref(),
            consumer,
            wait_ms_max: u32::try_from(wait.as_millis()).unwrap_or(u32::MAX),
            ..Header::of(self.group())
        };
        self.gateway.call_group(header, call).await
    }
}

fn check_name(name: &str) -> Result<(), Error> {
    if name.len() > GROUP_NAME_BYTES_MAX || validate_name(name).is_err() {
        return Err(Error::invalid(
            "group",
            "must match [a-zA-Z0-9._-]{1,200} and not be . or ..",
        ));
    }
    Ok(())
}

/// The partition of `__groups` that stores a consumer group.
pub(crate) fn partition_of(group: &str) -> i32 {
    partition_for_key(group.as_bytes(), PARTITIONS).cast_signed()
}

/// Whether a call has failed because it did not reach the coordinator.
fn is_unreached(error: &Error) -> bool {
    matches!(error, Error::NoLeader { .. })
}

/// How a queue knows a key. It is stored.
fn key_hash(key: &[u8]) -> u64 {
    checksum(CrcAlgorithm::Crc64Nvme, key)
}

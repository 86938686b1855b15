//! The life of a restored topic: it is begun, finished and released (ADR 0038). `produce/restore/` writes its records.

use std::sync::Arc;

use futures::{FutureExt as _, StreamExt as _, TryStreamExt as _, future::BoxFuture};
use kelda_machine::{
    catalog::{SOURCE_ID_MAX, Topic},
    topic_config,
};
use kelda_proto::{
    internal::v1::{
        CatalogSchema, MachineKind, RestoredLog,
        catalog_command::{AdvanceRestore, BeginRestore, Command, CreateTopic},
        read_request::Question,
    },
    v1::{self, RestoreState},
};
use kelda_telemetry::clock;
use kelda_types::{PartitionNumber, TopicId};

use super::{
    TopicAdmin, check_not_own, check_partition_count, check_replication_factor,
    creating::check_dead_letter_name, violations,
};
use crate::{
    Error, Proof, Violation,
    contract::{describe_topic, offset},
    directory::{TopicHandle, check_name},
    may,
};

/// The end of the year 9999, where timestamps end.
const SECONDS_MAX: i64 = 253_402_300_799;
/// No id is above the time in milliseconds, unless a clock was wrong. One that is further ahead must not move the ids of all later topics.
const CLOCKS_APART_MS: u64 = 86_400_000;

impl TopicAdmin {
    /// Creates a topic to restore into, or finds the one that this restore has created.
    pub(crate) async fn begin_restore(
        self: &Arc<Self>,
        proof: &Proof<may::Manage>,
        request: v1::BeginRestoreRequest,
        schema: Option<CatalogSchema>,
    ) -> Result<v1::Topic, Error> {
        proof.check_covers(&request.name)?;
        // An administrator may manage the audit log, but not create it.
        let create = proof.and::<may::Create>(&request.name).await?;
        check_dead_letter_name(&create).await?;
        self.readiness.check()?;
        let (name, source) = (&request.name, check_begin(&request)?);
        self.lookup.catch_up_soon().await?;
        if self.lookup.directory().topic(name).is_err() {
            match self.create_restored(&request, source, schema).boxed().await {
                Ok(()) => {}
                Err(Error::TopicExists { .. }) => self.lookup.catch_up_soon().await?,
                Err(error) => return Err(error),
            }
        }
        let found = self.lookup.find(name, None).await?;
        if !found
            .topic
            .is_restored_from(TopicId(source.id), request.restore_id)
        {
            return Err(Error::TopicExists {
                topic: name.clone(),
            });
        }
        Ok(self.with_stale_nodes(describe_topic(&found.topic)))
    }

    async fn create_restored(
        self: &Arc<Self>,
        request: &v1::BeginRestoreRequest,
        source: &v1::Topic,
        schema: Option<CatalogSchema>,
    ) -> Result<(), Error> {
        if source.config.is_some_and(|it| it.tiered()) {
            self.check_nodes_have_tier().await?;
        }
        self.placement.wait_for_joining_nodes().await;
        let fits = |replicas: &i32| {
            *replicas <= source.replication_factor && self.check_enough_nodes(*replicas).is_ok()
        };
        let replicas = match request.replication_factor {
            0 => [5, 3].into_iter().find(fits).unwrap_or(1),
            asked => asked,
        };
        let create = CreateTopic {
            name: request.name.clone(),
            partitions: self
                .placement
                .place_new(TopicId(0), source.partition_count, replicas)
                .await?,
            config: source.config,
            machine: MachineKind::Log.into(),
            schema,
        };
        let created = source.create_time.unwrap_or_default();
        let begin = BeginRestore {
            create: Some(create),
            restore_id: request.restore_id,
            source_topic_id: source.id,
            is_source_ahead: source.id > clock::now_ms().unsigned_abs() + CLOCKS_APART_MS,
            create_time_ms: created.seconds * 1000 + i64::from(created.nanos / 1_000_000),
        };
        self.create(&request.name, Command::BeginRestore(begin))
            .await
    }

    /// Opens a restored topic, if its logs end where the client expects.
    pub async fn finish_restore(
        &self,
        proof: &Proof<may::Manage>,
        request: &v1::FinishRestoreRequest,
    ) -> Result<(), Error> {
        proof.check_covers(&request.topic)?;
        self.readiness.check()?;
        // Producers may have appended to a topic that another node has opened.
        self.lookup.catch_up_soon().await?;
        let handle = self
            .lookup
            .find(&request.topic, Some(TopicId(request.topic_id)))
            .await?;
        let (topic, count) = (&handle.topic, handle.topic.partitions.len());
        if topic.restore.is_none() {
            return Err(Error::invalid(
                "topic",
                "must have been created by BeginRestore",
            ));
        }
        if !topic.is_restoring() {
            return Ok(());
        }
        if !(1..=count).contains(&request.end_offsets.len()) {
            return Err(Error::invalid(
                "end_offsets",
                "must have one offset for each partition",
            ));
        }
        let numbers = (0..).map(PartitionNumber).take(count).collect();
        for log in self.restored_logs(&handle, numbers).await? {
            // An operator may have added partitions meanwhile.
            let expected = request
                .end_offsets
                .get(PartitionNumber(log.partition).index())
                .copied()
                .unwrap_or(0);
            if expected != log.end_offset {
                return Err(Error::ExpectedOffsetMismatch {
                    expected,
                    next: offset(log.end_offset),
                });
            }
        }
        self.advance_restore(topic, RestoreState::Held).await?;
        tracing::info!(
            topic = topic.name,
            "restored a topic, whose retention is held until kelda topic release"
        );
        Ok(())
    }

    /// Lets retention apply to a restored topic. Returns whether it was held.
    pub async fn release_topic(
        &self,
        proof: &Proof<may::Manage>,
        id: Option<TopicId>,
    ) -> Result<bool, Error> {
        let name = proof.name();
        self.readiness.check()?;
        self.lookup.catch_up_soon().await?;
        let handle = self.lookup.find(name, id).await?;
        if handle.topic.is_restoring() {
            return Err(Error::TopicRestoring {
                topic: name.to_owned(),
            });
        }
        if handle.topic.is_held() {
            self.advance_restore(&handle.topic, RestoreState::Released)
                .await?;
            tracing::info!(topic = name, "released a restored topic to retention");
        }
        Ok(handle.topic.is_held())
    }

    /// The offsets of some partitions, as their leaders have them.
    pub(crate) fn restored_logs<'a>(
        &'a self,
        handle: &'a TopicHandle,
        numbers: Vec<PartitionNumber>,
    ) -> BoxFuture<'a, Result<Vec<RestoredLog>, Error>> {
        Box::pin(async move {
            let question = Question::Start(v1::StartPosition::default());
            let logs = self
                .reader
                .read_each(handle, numbers, &question)
                .map(|(number, log)| {
                    log.map(|log| RestoredLog {
                        topic_id: handle.topic.id.0,
                        partition: number.0,
                        start_offset: log.log_start_offset,
                        end_offset: log.end_offset,
                    })
                });
            logs.try_collect().await
        })
    }

    async fn advance_restore(&self, topic: &Topic, state: RestoreState) -> Result<(), Error> {
        let advance = AdvanceRestore {
            name: topic.name.clone(),
            topic_id: topic.id.0,
            state: state.into(),
        };
        self.change(&topic.name, Command::AdvanceRestore(advance))
            .await
    }
}

/// Returns the source of a valid request.
fn check_begin(request: &v1::BeginRestoreRequest) -> Result<&v1::Topic, Error> {
    let source = request
        .source
        .as_ref()
        .ok_or_else(|| Error::invalid("source", "must be given"))?;
    let mut found = violations(topic_config::validate(&source.config.unwrap_or_default()));
    found.extend(check_partition_count(source.partition_count).err());
    if !(1..=2 * SOURCE_ID_MAX).contains(&source.id) {
        found.push(Violation::new("id", "must be 1 to 2^53"));
    }
    if !source.create_time.is_some_and(|it| {
        (0..SECONDS_MAX).contains(&it.seconds) && (0..1_000_000_000).contains(&it.nanos)
    }) {
        found.push(Violation::new("create_time", "must be a time from 1970 on"));
    }
    for violation in &mut found {
        violation.field.insert_str(0, "source.");
    }
    found.extend(check_replication_factor(request.replication_factor).err());
    if request.restore_id == 0 {
        found.push(Violation::new("restore_id", "must not be 0"));
    }
    if !found.is_empty() {
        return Err(Error::InvalidFields(found));
    }
    check_name(&request.name)?;
    check_not_own(&request.name).map(|()| source)
}

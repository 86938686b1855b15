//! Topics: create, look up, change, delete, and delete their oldest records.

mod checks;
mod conditional;
pub(super) mod creating;
pub(super) mod describe;
mod locate;
pub(crate) mod own;
mod restore;
mod stale;
mod tiering;
mod trim;
mod verify;

use std::{sync::Arc, time::Duration};

use checks::{
    check_not_own, check_partition_count, check_replication_factor, check_table, rejected,
    violations,
};
use kelda_consensus::{CatalogGroup, ChangeError, Groups};
use kelda_machine::{
    catalog::{Topic, TopicRange},
    topic_config,
};
use kelda_proto::{
    CLAIMS_TOPIC, TRANSACTIONS_TOPIC,
    internal::v1::{CatalogSchema, MachineKind, ReplicaSet, catalog_command as command},
    v1,
};
use kelda_types::{PartitionNumber, TopicId};

use crate::{
    Error, Placement, Proof, Reader, Violation, Visibility, catalog,
    contract::{count, describe_topic},
    directory::{TopicHandle, check_name, lookup::TopicLookup},
    may,
    readiness::Readiness,
    route::Router,
    space,
    tier::Tier,
    to_the_end::ChangeRunner,
};

pub use locate::Location;

/// How long this node may take to carry out a change of the catalog that is committed.
const CARRY_OUT_TIMEOUT: Duration = Duration::from_secs(30);
/// Replicas that a topic gets if it does not say, where there are as many nodes.
const REPLICATION_FACTOR_DEFAULT: i32 = 3;

/// Creates, describes, changes and deletes topics, and deletes their oldest records.
pub struct TopicAdmin {
    catalog: CatalogGroup,
    raft_groups: Groups,
    lookup: Arc<TopicLookup>,
    router: Arc<Router>,
    placement: Arc<Placement>,
    reader: Reader,
    readiness: Arc<Readiness>,
    changes: ChangeRunner,
    tier: Arc<Tier>,
}

impl TopicAdmin {
    #[allow(
        clippy::too_many_arguments,
        reason = "it names each part that it depends on"
    )]
    pub(crate) fn new(
        catalog: CatalogGroup,
        raft_groups: Groups,
        lookup: Arc<TopicLookup>,
        router: Arc<Router>,
        placement: Arc<Placement>,
        reader: Reader,
        readiness: Arc<Readiness>,
        changes: ChangeRunner,
        tier: Arc<Tier>,
    ) -> Self {
        Self {
            catalog,
            raft_groups,
            lookup,
            router,
            placement,
            reader,
            readiness,
            changes,
            tier,
        }
    }

    /// Creates a topic without a schema, and waits until its partitions have leaders.
    pub async fn create_topic(
        self: &Arc<Self>,
        proof: &Proof<may::Create>,
        partition_count: i32,
        replication_factor: i32,
        config: v1::TopicConfig,
        validate_only: bool,
    ) -> Result<v1::Topic, Error> {
        let request = v1::CreateTopicRequest {
            partition_count,
            replication_factor,
            config: Some(config),
            validate_only,
            ..Default::default()
        };
        self.create_with_schema(proof, &request, None).await
    }

    /// `schema` is the checked form of that in the request.
    pub(super) async fn create_with_schema(
        self: &Arc<Self>,
        proof: &Proof<may::Create>,
        request: &v1::CreateTopicRequest,
        schema: Option<CatalogSchema>,
    ) -> Result<v1::Topic, Error> {
        let (name, config) = (proof.name(), request.config.unwrap_or_default());
        creating::check_dead_letter_name(proof).await?;
        self.readiness.check()?;
        let partition_count = match request.partition_count {
            0 => 1,
            asked => asked,
        };
        let mut violations = violations(topic_config::validate(&config));
        violations.extend(check_table(name, &config).err());
        violations.extend(check_partition_count(partition_count).err());
        violations.extend(check_replication_factor(request.replication_factor).err());
        if !violations.is_empty() {
            if check_name(name).is_err() {
                let rule = "must match [a-zA-Z0-9._-]{1,249} and not be . or ..";
                violations.push(Violation::new("name", rule));
            }
            return Err(Error::InvalidFields(violations));
        }
        check_name(name)?;
        check_not_own(name)?;
        // A program that creates its topics at each start must still hear that they exist.
        if config.tiered() && (request.validate_only || !self.catalog.has_topic(name)) {
            self.check_nodes_have_tier().await?;
        }
        self.placement.wait_for_joining_nodes().await;
        let replicas = match request.replication_factor {
            0 => self.default_replication_factor(),
            asked => asked,
        };
        let partitions = self
            .placement
            .place_new(TopicId(0), partition_count, replicas)
            .await?;
        if request.validate_only {
            return self.would_create(name, config, &partitions, schema);
        }
        let create = command::CreateTopic {
            name: name.to_owned(),
            partitions,
            config: Some(config),
            machine: MachineKind::Log.into(),
            schema,
        };
        self.create(name, command::Command::CreateTopic(create))
            .await?;
        let created = self.get_topic(&Proof::own(name), None).await?;
        Ok(self.with_stale_nodes(created))
    }

    /// Creates a topic of the broker's own, with the default number of replicas.
    pub(super) async fn create_own(
        self: &Arc<Self>,
        name: &str,
        partition_count: i32,
        machine: MachineKind,
    ) -> Result<(), Error> {
        self.placement.wait_for_joining_nodes().await;
        let replicas = self.default_replication_factor();
        let placing = self
            .placement
            .place_new(TopicId(0), partition_count, replicas);
        let create = command::CreateTopic {
            name: name.to_owned(),
            partitions: placing.await?,
            config: None,
            machine: machine.into(),
            schema: None,
        };
        self.create(name, command::Command::CreateTopic(create))
            .await
    }

    #[cfg(test)]
    pub(super) fn router(&self) -> &Router {
        &self.router
    }

    /// Replicas of a topic that asks for no number.
    pub fn default_replication_factor(&self) -> i32 {
        let nodes = self.catalog.view().present_nodes().count();
        if count(nodes) >= REPLICATION_FACTOR_DEFAULT {
            REPLICATION_FACTOR_DEFAULT
        } else {
            1
        }
    }

    /// The topic of a request that has its name in `name`; only the one of this id, if the client demands one.
    async fn named(&self, name: &str, id: Option<TopicId>) -> Result<Arc<TopicHandle>, Error> {
        if name.is_empty() {
            return Err(Error::invalid("name", "must be given"));
        }
        self.lookup.find_in_any_state(name, id).await
    }

    /// A topic as this node serves it now. The catalog may be ahead of that.
    pub fn served(&self, visible: &Visibility, name: &str) -> Option<Arc<Topic>> {
        let directory = self.lookup.directory();
        let handle = directory.topic(name).ok()?;
        visible.has_topic(name).then(|| Arc::clone(&handle.topic))
    }

    /// A topic with its partitions.
    pub async fn get_topic(
        &self,
        proof: &Proof<may::Describe>,
        id: Option<TopicId>,
    ) -> Result<v1::Topic, Error> {
        let handle = self.named(proof.name(), id).await?;
        let mut topic = describe_topic(&handle.topic);
        topic.partitions = self.partitions(&handle).await;
        Ok(topic)
    }

    /// Topics whose name starts with `prefix`, behind the name `after`, at most `limit`; and the name to go on
    /// behind, if there are more.
    pub fn list_topics(
        &self,
        visible: &Visibility,
        prefix: &str,
        after: &str,
        limit: usize,
    ) -> (Vec<v1::Topic>, Option<String>) {
        let catalog = self.catalog.view();
        // Programs that go through all topics, as a backup does, could not read those of claims and transactions.
        let mut found = catalog
            .topics_from(TopicRange { prefix, after })
            .filter(|it| {
                ![CLAIMS_TOPIC, TRANSACTIONS_TOPIC].contains(&it.name.as_str())
                    || !prefix.is_empty()
            })
            .filter(|it| visible.has_topic(&it.name));
        let topics: Vec<_> = found
            .by_ref()
            .take(limit)
            .map(|topic| describe_topic(topic))
            .collect();
        let next = found
            .next()
            .and_then(|_| topics.last().map(|topic: &v1::Topic| topic.name.clone()));
        (topics, next)
    }

    /// Checks a change without making it, and returns the topic as it is.
    pub async fn check_update(
        &self,
        proof: &Proof<may::Manage>,
        change: &v1::UpdateTopicRequest,
    ) -> Result<Arc<Topic>, Error> {
        let name = &change.name;
        proof.check_covers(name)?;
        let topic = Arc::clone(&self.named(name, change.topic_id.map(TopicId)).await?.topic);
        let config = change.config.unwrap_or_default();
        let mask = change.update_mask.as_ref().map_or(&[][..], |it| &it.paths);
        let now = count(topic.partitions.len());
        // Only to say what is wrong: the values are merged where the command is applied, in the order of all updates.
        let merged = topic_config::merge(&topic.config, &config, mask);
        let turns_on = !topic.config.tiered() && merged.as_ref().is_ok_and(|it| it.tiered());
        let mut violations = violations(match merged {
            Ok(new) => Vec::from_iter(topic.check_tiering(&new).err()),
            Err(found) => found,
        });
        violations.extend(check_table(name, &config).err());
        violations.extend(check_replication_factor(change.replication_factor).err());
        if change.partition_count != 0 {
            check_not_own(name)?;
            violations.extend(check_partition_count(change.partition_count).err());
            if (1..now).contains(&change.partition_count) {
                let message = format!("must be at least {now}, the current number");
                violations.push(Violation::new("partition_count", message));
            }
        }
        if !violations.is_empty() {
            return Err(Error::InvalidFields(violations));
        }
        if turns_on {
            self.check_may_be_tiered(&topic).await?;
        }
        Ok(topic)
    }

    /// Changes a topic: all that is asked, or nothing. Its partitions get another number of replicas later.
    pub async fn update_topic(
        &self,
        proof: &Proof<may::Manage>,
        change: v1::UpdateTopicRequest,
    ) -> Result<v1::Topic, Error> {
        self.readiness.check()?;
        let topic = self.check_update(proof, &change).await?;
        let (name, now) = (&change.name, count(topic.partitions.len()));
        let config = change.config.unwrap_or_default();
        let mut mask = change.update_mask.unwrap_or_default().paths;
        // The log of the catalog keeps it: each of the few fields once, however often it was named.
        mask.sort_unstable();
        mask.dedup();
        let protocol = topic_config::protocol_of(&mask);
        self.lookup.require_protocol(protocol).await?;
        if change.replication_factor != 0 || change.partition_count != 0 {
            self.placement.wait_for_joining_nodes().await;
        }
        self.check_enough_nodes(change.replication_factor)?;
        let replicas = match change.replication_factor {
            0 => topic.replication_factor.cast_signed(),
            asked => asked,
        };
        let partitions = match change.partition_count - now {
            added @ 1.. => self.placement.place_new(topic.id, added, replicas).await?,
            _ => Vec::new(),
        };
        let is_repeated = partitions.is_empty();
        let update = command::UpdateTopic {
            name: name.clone(),
            topic_id: topic.id.0,
            config: Some(config),
            update_mask: mask,
            replication_factor: change.replication_factor.unsigned_abs(),
            partitions,
            partition_count_before: now.unsigned_abs(),
            config_before: None,
        };
        self.change(name, command::Command::UpdateTopic(update))
            .await?;
        if change.partition_count == 0 {
            return Ok(describe_topic(&self.lookup.directory().topic(name)?.topic));
        }
        self.wait_for_added(&topic, is_repeated).await?;
        self.get_topic(&Proof::own(name), None).await
    }

    /// Deletes a topic. Its records are out of sight when this returns; their space is freed in the background.
    pub async fn delete_topic(
        &self,
        proof: &Proof<may::Manage>,
        id: Option<TopicId>,
    ) -> Result<(), Error> {
        let name = proof.name();
        self.readiness.check()?;
        let handle = self.named(name, id).await?;
        let mut numbers = (0..)
            .map(PartitionNumber)
            .take(handle.topic.partitions.len());
        // If replicas are lost for good, consumer groups and claims can only start over.
        if !handle.topic.takes_records()
            && !numbers.any(|it| self.router.has_lost_quorum(&handle, it))
        {
            check_not_own(name)?;
        }
        let topic_id = handle.topic.id;
        let delete = command::DeleteTopic {
            name: name.to_owned(),
            topic_id: topic_id.0,
            only_unopened: false,
            deleter: tiering::deleter(&handle.topic, proof.principal()),
        };
        self.change(name, command::Command::DeleteTopic(delete))
            .await
            .map_err(|error| match error {
                Error::LimitReached { limit } => Error::TooManyDeletedTopics { limit },
                other => other,
            })?;
        Ok(())
    }

    /// Gives a topic more partitions, `partition_count` in all, and waits until they have leaders.
    pub async fn add_partitions(
        &self,
        proof: &Proof<may::Manage>,
        id: Option<TopicId>,
        partition_count: i32,
    ) -> Result<v1::Topic, Error> {
        let name = proof.name();
        self.readiness.check()?;
        let topic = Arc::clone(&self.named(name, id).await?.topic);
        check_not_own(name)?;
        check_partition_count(partition_count)
            .map_err(|violation| Error::InvalidFields(vec![violation]))?;
        let now = count(topic.partitions.len());
        if partition_count < now {
            let message = format!("must be at least {now}, the current number");
            return Err(Error::invalid("partition_count", message));
        }
        if partition_count > now {
            let replicas = topic.replication_factor.cast_signed();
            let add = command::AddPartitions {
                name: name.to_owned(),
                topic_id: topic.id.0,
                partition_count_before: now.unsigned_abs(),
                partitions: self
                    .placement
                    .place_new(topic.id, partition_count - now, replicas)
                    .await?,
            };
            self.change(name, command::Command::AddPartitions(add))
                .await?;
        }
        self.wait_for_added(&topic, partition_count == now).await?;
        self.get_topic(&Proof::own(name), None).await
    }

    /// Commits a change of the catalog and waits until this node has carried it out.
    pub(super) async fn change(&self, name: &str, command: command::Command) -> Result<(), Error> {
        let added: &[ReplicaSet] = match &command {
            // A program that creates its topics at each start must still hear that they exist.
            command::Command::CreateTopic(it) if !self.catalog.has_topic(name) => &it.partitions,
            command::Command::BeginRestore(command::BeginRestore {
                create: Some(it), ..
            }) if !self.catalog.has_topic(name) => &it.partitions,
            command::Command::UpdateTopic(it) => &it.partitions,
            command::Command::AddPartitions(it) => &it.partitions,
            _ => &[],
        };
        space::check_partitions(&self.raft_groups, self.catalog.group(), added)?;
        let changed = match catalog::commit(&self.catalog, command).await {
            // Whoever hears that a topic is there must find it there.
            Err(ChangeError::Rejected(rejection)) => Err(rejected(name, rejection)),
            Err(error) => return Err(error.into()),
            Ok(changed) => Ok(changed.version),
        };
        let known = self.catalog.view().version();
        let version = changed.as_ref().map_or(known, |version| *version);
        self.wait_until_carried_out(version).await?;
        changed.map(|_| ())
    }

    async fn wait_until_carried_out(&self, version: u64) -> Result<(), Error> {
        let mut directory = self.lookup.watch();
        let carried_out = directory.wait_for(|directory| directory.version >= version);
        match tokio::time::timeout(CARRY_OUT_TIMEOUT, carried_out).await {
            Ok(Ok(_)) => Ok(()),
            Ok(Err(_)) => Err(Error::NotReady),
            Err(_) => Err(Error::DeadlineExceeded),
        }
    }

    fn check_enough_nodes(&self, replication_factor: i32) -> Result<(), Error> {
        let catalog = self.catalog.view();
        let nodes = catalog
            .present_nodes()
            .filter(|node| !node.draining)
            .count();
        if replication_factor > count(nodes) {
            return Err(Error::NotEnoughNodes {
                replication_factor,
                nodes,
            });
        }
        Ok(())
    }

    fn would_create(
        &self,
        name: &str,
        config: v1::TopicConfig,
        partitions: &[ReplicaSet],
        schema: Option<CatalogSchema>,
    ) -> Result<v1::Topic, Error> {
        if self.lookup.directory().topic(name).is_ok() {
            return Err(Error::TopicExists {
                topic: name.to_owned(),
            });
        }
        Ok(v1::Topic {
            name: name.to_owned(),
            id: 0,
            partition_count: count(partitions.len()),
            replication_factor: partitions.first().map_or(0, |set| count(set.nodes.len())),
            config: Some(topic_config::Effective::of(&config).into()),
            schema: schema.and_then(|it| it.current),
            stale_nodes: self.stale_nodes(name),
            ..v1::Topic::default()
        })
    }
}

//! Commands that create, change and delete topics.

use std::sync::Arc;

use kelda_proto::{
    CLAIMS_TOPIC, TRANSACTIONS_TOPIC,
    internal::v1::{
        ReplicaSet,
        catalog_command::{AddPartitions, CreateTopic, DeleteTopic, OpenTopic, UpdateTopic},
    },
    limits::PARTITIONS_MAX,
    v1::TopicConfig,
};
use kelda_types::{NodeId, PartitionNumber, RaftGroupId, TopicId, access::is_internal_topic};

use super::{
    CLUSTER_PARTITIONS_MAX, Catalog, Change, Partition, Rejection, TOPICS_MAX, Topic, limited,
};
use crate::{protocol::THIRD, topic_config};

/// Most partitions with which the broker creates a topic of its own. Without authentication, a user may create a larger `__audit`.
const OWN_PARTITIONS_MAX: usize = 16;

impl Topic {
    /// Whether it is compacted, or once was.
    pub fn may_have_holes(&self) -> bool {
        self.was_compacted || self.config.compact()
    }

    /// Checks a new configuration against the past of this topic.
    ///
    /// # Errors
    /// Those of [`topic_config::check_tiering`].
    pub fn check_tiering(&self, new: &TopicConfig) -> Result<(), topic_config::Violation> {
        // The last carry of a pass may be committed at any time after `compact` is turned off.
        let past = TopicConfig {
            compact: Some(self.may_have_holes()),
            ..self.config
        };
        topic_config::check_tiering(self.was_tiered(), &past, new)
    }
}

impl Catalog {
    pub(super) fn create(
        &mut self,
        create: &CreateTopic,
        time_ms: i64,
    ) -> Result<Change, Rejection> {
        if self.topic(&create.name).is_none()
            && validate_name(&create.name).is_ok()
            && !self.is_exempt(create)
        {
            limited(self.topics.size() + 1, TOPICS_MAX)?;
        }
        self.add_topic(create, time_ms, true)
    }

    /// The broker creates its few topics when it first needs them, so the limits of the cluster must not stop those. A node of an
    /// earlier protocol would refuse them, and go on with another catalog.
    fn is_exempt(&self, create: &CreateTopic) -> bool {
        self.protocol >= THIRD
            && is_internal_topic(&create.name)
            && create.partitions.len() <= OWN_PARTITIONS_MAX
    }

    /// Adds a topic, even beyond [`TOPICS_MAX`]: storage format 2 allowed as many topics as partitions.
    pub(super) fn add_topic(
        &mut self,
        create: &CreateTopic,
        time_ms: i64,
        unopened: bool,
    ) -> Result<Change, Rejection> {
        validate_name(&create.name).map_err(Rejection::Malformed)?;
        if self.topics.contains_key(create.name.as_str()) {
            return Err(Rejection::TopicExists);
        }
        let cluster_max = if self.is_exempt(create) {
            usize::MAX
        } else {
            CLUSTER_PARTITIONS_MAX
        };
        self.check_partitions(0, &create.partitions, cluster_max)?;
        let schema = self.descriptor_sets.replace(None, create.schema.as_ref())?;
        let id = TopicId(self.next_topic_id);
        self.next_topic_id += 1;
        let mut topic = Topic {
            id,
            name: create.name.clone(),
            config: create.config.unwrap_or_default(),
            create_time_ms: time_ms,
            partitions: Vec::new(),
            replication_factor: replication_factor(create.partitions.first()),
            unopened,
            machine: create.machine,
            restore: None,
            growths: Vec::new(),
            longer_keys_end_ms: 0,
            tier_id: 0,
            was_compacted: false,
            schema,
        };
        topic.note_tiering();
        let name: Arc<str> = create.name.as_str().into();
        self.grow(&name, &mut topic, &create.partitions);
        self.put_topic(name, topic);
        Ok(Change::TopicCreated { topic: id })
    }

    pub(super) fn open(&mut self, open: &OpenTopic) -> Result<Change, Rejection> {
        let (name, topic) = self.find(&open.name, open.topic_id)?;
        if !topic.unopened {
            return Ok(Change::Unchanged);
        }
        let (name, mut topic) = (Arc::clone(name), topic.as_ref().clone());
        topic.unopened = false;
        self.put_topic(name, topic);
        Ok(Change::TopicOpened)
    }

    pub(super) fn update(
        &mut self,
        update: &UpdateTopic,
        time_ms: i64,
    ) -> Result<Change, Rejection> {
        let (name, topic) = self.find(&update.name, update.topic_id)?;
        if update.config_before.is_some_and(|it| it != topic.config) {
            return Err(Rejection::ConfigChanged);
        }
        let new = update.config.unwrap_or_default();
        let config = topic_config::merge(&topic.config, &new, &update.update_mask)
            .map_err(|_| Rejection::Malformed("invalid configuration or mask"))?;
        // The proposer has checked this too, so another update has come first.
        topic
            .check_tiering(&config)
            .map_err(|_| Rejection::ConfigChanged)?;
        let replication_factor = match update.replication_factor {
            0 => topic.replication_factor,
            asked => asked,
        };
        let grows = !update.partitions.is_empty();
        if grows && config.key_index() {
            return Err(Rejection::PartitionsFixed);
        } else if grows {
            self.check_growth(topic, update.partition_count_before, &update.partitions)?;
        } else if topic.config == config && topic.replication_factor == replication_factor {
            return Ok(Change::Unchanged);
        }
        let (name, mut topic) = (Arc::clone(name), topic.as_ref().clone());
        topic.note_window(&config, time_ms);
        topic.was_compacted |= topic.config.compact();
        topic.config = config;
        topic.note_tiering();
        topic.replication_factor = replication_factor;
        if grows {
            self.note_growth(&mut topic, time_ms);
            self.grow(&name, &mut topic, &update.partitions);
        }
        self.put_topic(name, topic);
        Ok(Change::TopicUpdated)
    }

    pub(super) fn delete(
        &mut self,
        delete: &DeleteTopic,
        time_ms: i64,
    ) -> Result<Change, Rejection> {
        let topic = Arc::clone(self.find(&delete.name, delete.topic_id)?.1);
        if delete.only_unopened && !topic.unopened {
            return Ok(Change::Unchanged);
        }
        if topic.was_tiered() {
            self.check_room_for_deleted(delete.deleter)?;
        }
        let groups: Vec<RaftGroupId> = topic
            .partitions
            .iter()
            .map(|partition| partition.group)
            .collect();
        self.descriptor_sets
            .replace(topic.schema.as_deref(), None)?;
        if topic.is_open() {
            self.deletions.add(&topic, time_ms);
        }
        self.note_deleted_objects(&topic, delete.deleter);
        self.remove_topic(&delete.name);
        self.delete_quotas_of(&delete.name);
        for group in &groups {
            self.groups.remove_mut(group);
        }
        Ok(Change::TopicDeleted { groups })
    }

    pub(super) fn add_partitions(
        &mut self,
        add: &AddPartitions,
        time_ms: i64,
    ) -> Result<Change, Rejection> {
        let (name, topic) = self.find(&add.name, add.topic_id)?;
        self.check_growth(topic, add.partition_count_before, &add.partitions)?;
        let name = Arc::clone(name);
        let mut topic = topic.as_ref().clone();
        self.note_growth(&mut topic, time_ms);
        self.grow(&name, &mut topic, &add.partitions);
        self.put_topic(name, topic);
        Ok(Change::PartitionsAdded)
    }

    /// The partition gets another Raft group, so that no vote or entry of the `old` one can count for it.
    pub(super) fn reset_partition(&mut self, old: RaftGroupId) -> Result<Change, Rejection> {
        let Some((name, number)) = self.groups.get(&old).cloned() else {
            return Ok(Change::Unchanged);
        };
        let mut topic = self.topic(&name).ok_or(Rejection::UnknownTopic)?.clone();
        if topic.has_records() {
            return Err(Rejection::Malformed("reset of a partition of records"));
        }
        let group = self.next_group();
        self.next_group_id += 1;
        self.groups.remove_mut(&old);
        self.groups.insert_mut(group, (Arc::clone(&name), number));
        let partition = &mut topic.partitions[number.index()];
        partition.group = group;
        partition.founders.clone_from(&partition.replicas);
        self.give(&partition.replicas);
        self.put_topic(name, topic);
        Ok(Change::PartitionReset)
    }

    /// The topic that a command means, and not another one that was given its name since.
    pub(super) fn find(&self, name: &str, id: u64) -> Result<(&Arc<str>, &Arc<Topic>), Rejection> {
        let found = self.topics.get_key_value(name);
        found
            .filter(|(_, topic)| topic.id == TopicId(id))
            .ok_or(Rejection::UnknownTopic)
    }

    /// Checks partitions that a topic shall get, which had `before` when they were placed.
    fn check_growth(
        &self,
        topic: &Topic,
        before: u32,
        added: &[ReplicaSet],
    ) -> Result<(), Rejection> {
        if topic.config.key_index() {
            return Err(Rejection::PartitionsFixed);
        }
        let count = topic.partitions.len();
        if usize::try_from(before) != Ok(count) {
            let partition_count = u32::try_from(count).unwrap_or(u32::MAX);
            return Err(Rejection::PartitionCountChanged { partition_count });
        }
        self.check_partitions(count, added, CLUSTER_PARTITIONS_MAX)
    }

    /// Checks partitions that a topic with `before` partitions shall get.
    fn check_partitions(
        &self,
        before: usize,
        added: &[ReplicaSet],
        cluster_max: usize,
    ) -> Result<(), Rejection> {
        if added.is_empty() {
            return Err(Rejection::Malformed("no partitions"));
        }
        limited(before + added.len(), PARTITIONS_MAX)?;
        limited(self.groups.size() + added.len(), cluster_max)?;
        for set in added {
            self.check_replicas(&set.nodes)?;
        }
        Ok(())
    }

    /// Gives groups to checked partitions and adds them to the topic.
    fn grow(&mut self, name: &Arc<str>, topic: &mut Topic, added: &[ReplicaSet]) {
        for (number, set) in (0..).skip(topic.partitions.len()).zip(added) {
            let group = RaftGroupId(self.next_group_id);
            self.next_group_id += 1;
            let number = PartitionNumber(number);
            self.groups.insert_mut(group, (Arc::clone(name), number));
            let replicas: Vec<NodeId> = set.nodes.iter().copied().map(NodeId).collect();
            self.give(&replicas);
            topic.partitions.push(Partition {
                group,
                founders: replicas.clone(),
                recovery: Default::default(),
                replicas,
            });
        }
    }
}

/// The catalog also takes the names of the topics of claims and transactions, which no client may give.
pub(super) fn validate_name(name: &str) -> Result<(), &'static str> {
    match name {
        CLAIMS_TOPIC | TRANSACTIONS_TOPIC => Ok(()),
        _ => topic_config::validate_name(name),
    }
}

/// As many replicas as the first partition has.
fn replication_factor(first: Option<&ReplicaSet>) -> u32 {
    let count = first.map_or(0, |set| set.nodes.len());
    u32::try_from(count).unwrap_or(u32::MAX)
}

//! The offsets and topics of Kafka's clients.
//!
//! A consumer group gains each topic that a member subscribes to, so retention knows of it before the first commit. Unless it
//! names its topics itself, it drops those again that have neither subscribers nor offsets.

use std::collections::BTreeSet;

use kelda_proto::{
    internal::v1::{ClassicCaller, ClassicOffsets, ClassicRefusal, ClassicState},
    limits::GROUP_TOPIC_NAMES_MAX,
    v1::{GroupOffset, GroupTopics},
};

use super::{CONSUMER, ConsumerGroup, Key, Outcome, Refusal, itemized};
use crate::{
    catalog::Catalog,
    consumer_group::{PartitionId, includes, rows::is_counter},
};

impl ConsumerGroup {
    /// Unlike other members, these may commit any offset of any partition.
    pub(super) fn commit_classic(
        &mut self,
        caller: &ClassicCaller,
        commit: &ClassicOffsets,
        catalog: &Catalog,
    ) -> Outcome {
        match commit.transaction {
            Some(_) => self.check_stager(caller)?,
            None => self.check_committer(caller)?,
        }
        let offsets = &commit.offsets;
        let rewinds = |it: &GroupOffset| {
            let id = self.find(&it.topic, it.partition);
            id.is_some_and(|id| self.partitions[&id].stored.offset > Some(it.offset))
        };
        if !commit.may_rewind && commit.transaction.is_none() && offsets.iter().any(rewinds) {
            return Err(ClassicRefusal::Rewinds);
        }
        self.check_metadata(offsets).map_err(|it| limit(&it))?;
        let check = |it: &GroupOffset| {
            check_partition(&it.topic, it.partition, catalog)?;
            is_counter(it.offset.max(0))
                .then_some(())
                .ok_or(ClassicRefusal::OffsetTooHigh)
        };
        let stored = offsets
            .iter()
            .filter(|it| it.offset >= 0 && check(it).is_ok());
        let topics = BTreeSet::from_iter(stored.map(|it| &it.topic));
        let mut gained = Ok(());
        if !topics.is_empty() {
            gained = self.gain_topics(topics, catalog);
        }
        if self.exists() && !self.classic.is_used() {
            self.generation_mut().set_state(ClassicState::Empty);
        }
        let mut taken = Vec::new();
        let response = itemized(offsets.iter().map(|offset| {
            check(offset)?;
            if let Some(id) = self.find(&offset.topic, offset.partition) {
                taken.push((id, offset));
            } else if offset.offset >= 0 {
                gained?;
                return Err(self.left_out.as_ref().map_or(ClassicRefusal::Full, limit));
            }
            Ok(())
        }));
        if let Some(id) = commit.transaction.filter(|_| !taken.is_empty()) {
            self.stage_classic(id, &taken)
                .map_err(|_| ClassicRefusal::Full)?;
        } else {
            for (id, offset) in taken {
                self.store_classic_offset(id, offset.offset, &offset.metadata);
            }
        }
        Ok(Some(response))
    }

    /// A negative offset deletes the stored one.
    pub(in crate::consumer_group) fn store_classic_offset(
        &mut self,
        id: PartitionId,
        offset: i64,
        metadata: &str,
    ) {
        if offset < 0 {
            self.delete_offset(id);
        } else {
            self.set_offset(id, offset, metadata);
        }
    }

    /// A producer stages offsets for its consumer. Before KIP-447 it names none, and only its own epoch fences it.
    fn check_stager(&mut self, caller: &ClassicCaller) -> Result<(), ClassicRefusal> {
        if !self.members.is_empty() {
            return Err(ClassicRefusal::NotEmpty);
        }
        if caller.generation < 0 && caller.member_id.is_empty() {
            // A static member that has lost its partitions names only its instance.
            if caller.instance_id.is_none() || self.member_count() == 0 {
                return Ok(());
            }
        }
        self.classic.hear(caller, self.now).map(drop)
    }

    fn check_committer(&mut self, caller: &ClassicCaller) -> Result<(), ClassicRefusal> {
        if caller.generation < 0 && self.member_count() == 0 {
            return Ok(());
        }
        if !self.exists() {
            return Err(ClassicRefusal::IllegalGeneration);
        }
        if caller.generation < 0 && caller.member_id.is_empty() && caller.instance_id.is_none() {
            return Err(ClassicRefusal::NotEmpty);
        }
        self.classic.hear(caller, self.now)?;
        // The member knows the new generation, but not yet its partitions.
        if self.classic.state() == ClassicState::CompletingRebalance {
            return Err(ClassicRefusal::Rebalancing);
        }
        Ok(())
    }

    pub(super) fn delete_offsets(&mut self, offsets: &[GroupOffset], catalog: &Catalog) -> Outcome {
        if !self.exists() {
            return Err(ClassicRefusal::UnknownGroup);
        }
        if self.member_count() > 0 && self.classic.generation.protocol_type != CONSUMER {
            return Err(ClassicRefusal::NotEmpty);
        }
        let subscribed = self.subscribed_topics();
        let response = itemized(offsets.iter().map(|offset| {
            check_partition(&offset.topic, offset.partition, catalog)?;
            if subscribed.contains(&offset.topic) {
                return Err(ClassicRefusal::Subscribed);
            }
            if let Some(id) = self.find(&offset.topic, offset.partition) {
                self.delete_offset(id);
            }
            Ok(())
        }));
        self.drop_unused_topics();
        Ok(Some(response))
    }

    fn delete_offset(&mut self, id: PartitionId) {
        if self.partitions[&id].stored.offset.is_none() {
            return;
        }
        self.forget_from(id, 0);
        let position = self.position_mut(id);
        // Without a position, the records that the log has deleted already do not count as lost.
        (position.offset, position.lost_end_offset, position.stall) = (None, None, None);
        (position.metadata, position.filtered_end_offset) = (String::new(), 0);
        self.schedule_cleanup();
    }

    /// Gains those of the topics that exist. Creates the consumer group if it does not exist.
    pub(super) fn gain_topics(
        &mut self,
        mut names: BTreeSet<&String>,
        catalog: &Catalog,
    ) -> Result<(), ClassicRefusal> {
        names.retain(|it| {
            !self.settings.topic_ids.contains_key(*it) && check_partition(it, 0, catalog).is_ok()
        });
        if names.is_empty() && self.exists() {
            return Ok(());
        }
        let names = names.into_iter().cloned().collect();
        let gained = if self.has_topics() {
            let prefix = String::new();
            self.add_topics(&GroupTopics { names, prefix }, catalog)
                .map(drop)
        } else {
            self.track_topics(names, catalog)
        };
        gained.map_err(|it| limit(&it))
    }

    fn subscribed_topics(&self) -> BTreeSet<String> {
        let topics = self
            .classic
            .members
            .values()
            .flat_map(|it| &it.stored.topics);
        BTreeSet::from_iter(topics).into_iter().cloned().collect()
    }

    pub(super) fn drop_unused_topics(&mut self) {
        if self.has_topics() {
            return;
        }
        let committed = self
            .partitions
            .values()
            .filter(|it| it.stored.offset.is_some());
        let mut committed = BTreeSet::from_iter(committed.map(|it| it.stored.topic_id));
        committed.extend(self.transactions.partitions().map(|id| id.topic.0));
        let (subscribed, mut kept) = (self.subscribed_topics(), self.settings.topic_ids.clone());
        kept.retain(|name, id| committed.contains(id) || subscribed.contains(name));
        self.settings
            .held_topics
            .retain(|name, _| kept.contains_key(name));
        if self.keep_topic_ids(kept) {
            self.changed.insert(Key::Settings);
        }
    }

    /// Adds the topics with offsets to those that the first gRPC member names, so that a service can move topic by topic.
    pub(in crate::consumer_group) fn inherit_classic_topics(&mut self, topics: &mut GroupTopics) {
        if !self.classic.is_used() {
            return;
        }
        self.drop_unused_topics();
        let mut others = BTreeSet::from_iter(self.topics_with_offsets().names);
        others.extend(self.settings.restoring_topic_ids.keys().cloned());
        others.retain(|it| !includes(Some(topics), it));
        if topics.names.len() + others.len() <= GROUP_TOPIC_NAMES_MAX {
            topics.names.extend(others);
            topics.names.sort_unstable();
        }
    }

    /// Notes that offsets are gone, which may have been the last.
    pub(in crate::consumer_group) fn schedule_cleanup(&mut self) {
        if self.classic.state() == ClassicState::Empty && !self.classic.generation.needs_cleanup {
            self.generation_mut().needs_cleanup = true;
            self.enter(ClassicState::Empty);
        }
    }

    /// Tools make up a name for each run, so a consumer group goes if it has nothing to remember.
    pub(super) fn clean_up(&mut self) {
        self.delete_if_unused();
        if self.exists() {
            self.generation_mut().needs_cleanup = false;
        }
    }

    pub(in crate::consumer_group) fn delete_if_unused(&mut self) {
        self.drop_unused_topics();
        let has_offsets = !self.partitions.is_empty() || self.staged.partition_count() > 0;
        if !has_offsets && !self.has_topics() && self.settings.declared.is_empty() {
            // It has no members that could prevent this.
            let _ = self.delete();
        }
    }
}

fn check_partition(topic: &str, partition: i32, catalog: &Catalog) -> Result<(), ClassicRefusal> {
    let topic = catalog
        .topic(topic)
        .filter(|it| it.takes_records() && it.is_open());
    let partition = topic.and_then(|it| it.partition(partition.into()));
    partition
        .map(|_| ())
        .ok_or(ClassicRefusal::UnknownPartition)
}

fn limit(refusal: &Refusal) -> ClassicRefusal {
    if [Refusal::TABLE_FULL, Refusal::NODE_FULL].contains(refusal) {
        ClassicRefusal::Full
    } else {
        ClassicRefusal::TooManyPartitions
    }
}

//! Offsets: committed by members or by readers of their own.

use kelda_proto::v1::{GroupMode, GroupOffset};

use super::{ConsumerGroup, PartitionId, Refusal, rows::is_counter, selected};
use crate::catalog::Catalog;

/// Most bytes of metadata that a client may store with an offset.
pub const METADATA_BYTES_MAX: usize = 1024;
/// Bytes of metadata that an offset may have when the table is full.
const METADATA_BYTES_MIN: usize = 32;

impl ConsumerGroup {
    /// Fails if the table has no capacity for the metadata of these offsets.
    pub(super) fn check_metadata(&self, offsets: &[GroupOffset]) -> Result<(), Refusal> {
        let grows = |offset: &GroupOffset| {
            let id = self.find(&offset.topic, offset.partition);
            let old = id.map_or(0, |id| self.partitions[&id].stored.metadata.len());
            offset.metadata.len() > old.max(METADATA_BYTES_MIN)
        };
        if self.is_table_full() && offsets.iter().any(grows) {
            Err(Refusal::TABLE_FULL)
        } else {
            Ok(())
        }
    }

    /// Returns whether the member owns the partition.
    pub(super) fn commit(&mut self, member: &str, offset: &GroupOffset) -> bool {
        let owned = self.owned(member, (&offset.topic, offset.partition), offset.epoch);
        let Some(id) = owned.filter(|id| {
            is_counter(offset.offset) && offset.topic_id.is_none_or(|it| it == id.topic.0)
        }) else {
            return false;
        };
        self.advance_offset(id, offset.offset, &offset.metadata);
        true
    }

    /// Commits an offset unless the stored one is higher: a call that was given up may still come after a later one.
    pub(super) fn advance_offset(&mut self, id: PartitionId, offset: i64, metadata: &str) {
        let stored = self.partitions[&id].stored.offset;
        self.activity.commits += i64::from(stored < Some(offset));
        if stored <= Some(offset) {
            self.store_offset(id, offset, metadata);
        }
    }

    /// Stores all offsets or none, without a member. Creates the consumer group if it does not exist.
    pub fn commit_offsets(
        &mut self,
        offsets: &[GroupOffset],
        catalog: &Catalog,
    ) -> Result<(), Refusal> {
        self.admit_offsets(offsets, catalog)?;
        let ids = self
            .find_all(offsets)
            .ok_or_else(|| self.left_out.clone().unwrap_or(Refusal::NotRead))?;
        for (id, offset) in ids.into_iter().zip(offsets) {
            self.set_offset(id, offset.offset, &offset.metadata);
        }
        Ok(())
    }

    /// Checks offsets of a caller that is no member, and gains their topics if it may.
    pub(super) fn admit_offsets(
        &mut self,
        offsets: &[GroupOffset],
        catalog: &Catalog,
    ) -> Result<(), Refusal> {
        if self.exists() {
            self.check_mode(!self.is_queue())?;
            self.check_inactive()?;
        }
        // Before anything is created.
        if !offsets.iter().all(|it| can_be_stored(it, catalog)) {
            return Err(Refusal::NotRead);
        }
        self.check_metadata(offsets)?;
        if !self.has_topics() && self.find_all(offsets).is_none() {
            self.track_topics(offsets.iter().map(|it| it.topic.clone()).collect(), catalog)?;
        }
        Ok(())
    }

    fn find_all(&self, offsets: &[GroupOffset]) -> Option<Vec<PartitionId>> {
        offsets
            .iter()
            .map(|it| self.find(&it.topic, it.partition))
            .collect()
    }

    /// Gains topics while it names none itself. Creates the consumer group if it does not exist.
    pub(super) fn track_topics(
        &mut self,
        names: Vec<String>,
        catalog: &Catalog,
    ) -> Result<(), Refusal> {
        let mut topics = self.topics_with_offsets();
        topics.names.extend(names);
        let topics = selected(&topics, catalog);
        self.check_capacity_for(&topics)?;
        self.create(GroupMode::Log);
        self.follow_topics(&topics, catalog);
        Ok(())
    }

    /// Commits an offset, which may be lower than the stored one.
    pub(super) fn set_offset(&mut self, id: PartitionId, offset: i64, metadata: &str) {
        let moves = self.partitions[&id].stored.offset != Some(offset);
        self.activity.commits += i64::from(moves);
        let before = self.partitions[&id].next();
        self.store_offset(id, offset, metadata);
        if let Some(next) = self.partitions[&id].next().filter(|it| Some(*it) < before) {
            self.forget_from(id, next);
            let position = self.position_mut(id);
            position.filtered_end_offset = position.filtered_end_offset.min(next);
        }
    }

    pub(super) fn store_offset(&mut self, id: PartitionId, offset: i64, metadata: &str) {
        let old = &self.partitions[&id].stored;
        if old.offset != Some(offset) || old.metadata != metadata {
            let position = self.position_mut(id);
            (position.offset, position.metadata) = (Some(offset), metadata.to_owned());
            position.stall.take_if(|it| it.offset < offset);
        }
    }

    /// The stored offsets of a topic; of all if it is empty.
    pub fn offsets(&self, topic: &str) -> Result<Vec<GroupOffset>, Refusal> {
        self.check_mode(!self.is_queue())?;
        let partitions = self
            .partitions
            .values()
            .filter(|it| topic.is_empty() || it.topic == topic);
        let offsets = partitions.filter_map(|it| {
            Some(GroupOffset {
                offset: it.stored.offset?,
                topic: it.topic.clone(),
                partition: it.stored.partition,
                epoch: 0,
                topic_id: None,
                metadata: it.stored.metadata.clone(),
            })
        });
        Ok(offsets.collect())
    }
}

fn can_be_stored(offset: &GroupOffset, catalog: &Catalog) -> bool {
    let topic = catalog.topic(&offset.topic);
    let topic = topic.filter(|it| {
        it.has_records() && it.is_open() && offset.topic_id.is_none_or(|id| id == it.id.0)
    });
    let partition = topic.and_then(|it| it.partition(offset.partition.into()));
    partition.is_some() && is_counter(offset.offset)
}

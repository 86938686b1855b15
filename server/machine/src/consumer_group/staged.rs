//! The restored topics of a consumer group.
//!
//! Imported rows are stored under their usual keys, but stay apart from the running state until their topic opens. So members
//! go on with other topics meanwhile, and never see a restored partition without its position.

use std::{collections::BTreeMap, ops::RangeInclusive};

use kelda_proto::internal::v1::{QueueChunk, QueueRecord, StoredPosition, group_row::Row};

use super::{
    ConsumerGroup, Key, PartitionId,
    queue::{At, CHUNK_RECORDS, State},
};
use crate::catalog::{Catalog, Topic};

/// The rows of topics that are being restored. Each change says which row is to be written.
#[derive(Clone, Debug, Default)]
pub(super) struct Staged {
    positions: BTreeMap<PartitionId, StoredPosition>,
    chunks: BTreeMap<At, QueueChunk>,
}

impl Staged {
    pub(super) fn partition_count(&self) -> usize {
        self.positions.len()
    }

    pub(super) fn has(&self, id: PartitionId) -> bool {
        self.positions.contains_key(&id)
    }

    pub(super) fn keys(&self) -> impl Iterator<Item = Key> {
        let chunks = self.chunks.keys().copied().map(Key::Chunk);
        self.positions
            .keys()
            .copied()
            .map(Key::Position)
            .chain(chunks)
    }

    pub(super) fn row(&self, key: &Key) -> Option<Row> {
        match key {
            Key::Position(id) => self.positions.get(id).cloned().map(Row::Position),
            Key::Chunk(first) => self.chunks.get(first).cloned().map(Row::Chunk),
            _ => None,
        }
    }

    pub(super) fn put_position(&mut self, position: StoredPosition) -> Key {
        let id = PartitionId::new(position.topic_id, position.partition);
        self.positions.insert(id, position);
        Key::Position(id)
    }

    pub(super) fn put_chunk(&mut self, chunk: QueueChunk) -> At {
        let first = (
            PartitionId::new(chunk.topic_id, chunk.partition),
            chunk.base_offset,
        );
        self.chunks.insert(first, chunk);
        first
    }

    /// Adds or replaces a record. `as_of` makes it for the time of its chunk.
    pub(super) fn put_record(
        &mut self,
        (id, offset): At,
        wall_ms: i64,
        as_of: impl FnOnce(i64) -> QueueRecord,
    ) -> Key {
        let base_offset = offset - offset % CHUNK_RECORDS;
        let chunk = self
            .chunks
            .entry((id, base_offset))
            .or_insert_with(|| QueueChunk {
                topic_id: id.topic.0,
                partition: id.number.0,
                base_offset,
                time_ms: wall_ms,
                records: Vec::new(),
            });
        let index = (offset - base_offset) as u32;
        chunk.records.retain(|it| it.index != index);
        chunk.records.push(QueueRecord {
            index,
            ..as_of(chunk.time_ms)
        });
        Key::Chunk((id, base_offset))
    }

    /// Lets the records that are back from dead letters be read from their own logs.
    pub(super) fn forget_letters(&mut self) -> Vec<Key> {
        let mut changed = Vec::new();
        for (first, chunk) in &mut self.chunks {
            let letters = chunk
                .records
                .iter_mut()
                .filter_map(|it| it.letter_offset.take());
            changed.extend(letters.map(|_| Key::Chunk(*first)));
        }
        changed
    }

    fn take_topic(&mut self, topic_id: u64) -> Self {
        let (first, last) = (
            PartitionId::new(topic_id, i32::MIN),
            PartitionId::new(topic_id, i32::MAX),
        );
        Self {
            positions: take_range(&mut self.positions, first..=last),
            chunks: take_range(&mut self.chunks, (first, i64::MIN)..=(last, i64::MAX)),
        }
    }
}

fn take_range<K: Copy + Ord, V>(
    map: &mut BTreeMap<K, V>,
    range: RangeInclusive<K>,
) -> BTreeMap<K, V> {
    let keys: Vec<K> = map.range(range).map(|(key, _)| *key).collect();
    keys.iter()
        .filter_map(|key| map.remove_entry(key))
        .collect()
}

impl ConsumerGroup {
    /// Takes the imported rows of topics that have opened, and drops those of deleted ones.
    pub(super) fn follow_restores(&mut self, catalog: &Catalog) {
        if catalog.version() < self.catalog_version() {
            return;
        }
        for (name, topic_id) in self.settings.restoring_topic_ids.clone() {
            let topic = catalog.topic(&name).filter(|it| it.id.0 == topic_id);
            if topic.is_some_and(|it| !it.is_open()) {
                continue;
            }
            self.settings.restoring_topic_ids.remove(&name);
            self.settings.catalog_version = catalog.version();
            let rows = self.staged.take_topic(topic_id);
            self.changed.insert(Key::Settings);
            self.changed
                .extend(rows.positions.keys().copied().map(Key::Position));
            for first in rows.chunks.keys() {
                // A write has each row once.
                self.changed.remove(&Key::Chunk(*first));
                self.queue.changed.insert(*first);
            }
            match topic {
                Some(topic) => self.adopt(topic, rows),
                None => rows
                    .positions
                    .keys()
                    .for_each(|id| self.forget_from(*id, 0)),
            }
        }
    }

    fn adopt(&mut self, topic: &Topic, rows: Staged) {
        self.settings
            .topic_ids
            .insert(topic.name.clone(), topic.id.0);
        let names = BTreeMap::from([(topic.id.0, topic.name.clone())]);
        // An import makes only rows that load. Any other must not stop the rest of the consumer group.
        for position in rows.positions.values() {
            let _ = self.restore_position(position.clone(), &names);
        }
        for chunk in rows.chunks.values() {
            let _ = self.restore_chunk(chunk);
        }
        for id in rows.positions.into_keys() {
            for at in self.queue.offsets(id, 0..i64::MAX) {
                // The record that held its key may have been cut off.
                if self.queue.record(at).state == State::Blocked {
                    let record = self.queue.take(at);
                    self.queue.line_up(at, record);
                }
            }
        }
        self.partitions_changed();
    }

    /// Notes which of its topics are held. Returns whether that has changed.
    pub(super) fn follow_holds(&mut self, topics: &[&Topic]) -> bool {
        let held = topics.iter().filter(|it| it.is_held());
        let held = held.filter_map(|it| Some((it.name.clone(), it.restore?.start_time_ms)));
        std::mem::replace(&mut self.settings.held_topics, held.collect())
            != self.settings.held_topics
    }

    /// Whether a record may have expired only because it lay in a backup.
    pub(super) fn is_expiry_held(&self, at: At) -> bool {
        let since = self.settings.held_topics.get(&self.partitions[&at.0].topic);
        since.is_some_and(|start_ms| self.queue.record(at).due_ms <= *start_ms)
    }
}

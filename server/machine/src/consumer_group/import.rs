//! Imports the pages of `export.rs`, each by itself and any number of times. `staged.rs` keeps them until their topics open.

use std::{
    collections::{BTreeMap, BTreeSet},
    ops::Range,
};

use kelda_proto::{
    DEAD_LETTER_SUFFIX,
    internal::v1::{JobClaim, QueueRecord, QueueState, Redriven, RestoredLog, StoredPosition},
    limits::GROUP_PARTITIONS_MAX,
    v1::{
        ExportedPartition, ExportedRecord, GroupCounts, GroupExport, GroupMode, GroupTopics,
        ImportGroupRequest, OffsetRange, RecordState,
    },
};
use kelda_types::{COUNTER_MAX, TopicId};

use super::{
    ConsumerGroup, FILTER_SETTING, Key, PartitionId, Refusal, budget::TABLE_FULL_BYTES,
    history::RANGES_MAX, rows::is_counter,
};
use crate::{
    catalog::{Catalog, Topic},
    protocol, table,
};

/// A table that was full in the backup must fit again, and its rows must still be able to grow.
const TABLE_BYTES_MAX: usize = TABLE_FULL_BYTES.midpoint(table::BYTES_MAX);

type Logs = BTreeMap<PartitionId, Range<i64>>;

/// Where the dead letters are that exported records came back from.
enum Letters {
    /// In a restored topic with these offsets.
    Restored(Range<i64>),
    /// In the topic that they were written to, unless it has deleted them since.
    Original,
    Gone,
}

/// The topic that an exported partition is being restored to.
pub fn imported_topic<'a>(
    request: &ImportGroupRequest,
    partition: &ExportedPartition,
    catalog: &'a Catalog,
) -> Option<&'a Topic> {
    let topic = catalog.topic(renamed(request, &partition.topic))?;
    (topic.is_restoring()
        && topic.is_restored_from(TopicId(partition.topic_id), request.restore_id))
    .then_some(topic)
}

/// The dead-letter topic that a page refers to, if this restore has made it. It may be open already.
pub fn imported_letters<'a>(
    request: &ImportGroupRequest,
    catalog: &'a Catalog,
) -> Option<&'a Topic> {
    let page = request.page.as_ref()?;
    let topic = catalog.topic(&dead_letter_topic(page));
    topic.filter(|it| it.is_restored_from(TopicId(page.dead_letter_topic_id), request.restore_id))
}

fn renamed<'a>(request: &'a ImportGroupRequest, topic: &'a str) -> &'a str {
    if topic == request.renamed_from {
        &request.renamed_to
    } else {
        topic
    }
}

fn dead_letter_topic(page: &GroupExport) -> String {
    format!("{}{DEAD_LETTER_SUFFIX}", page.group)
}

impl ConsumerGroup {
    /// Imports a page whose settings and counts are valid, and returns the number of partitions that it has taken. After a
    /// refusal for a limit, it may have taken some.
    pub fn import(
        &mut self,
        request: &ImportGroupRequest,
        logs: &[RestoredLog],
        catalog: &Catalog,
    ) -> Result<i32, Refusal> {
        let page = request.page.as_ref().ok_or(Refusal::NoMode)?;
        let is_new = !self.exists();
        self.check_same_mode(page.mode())?;
        if self.table_bytes >= TABLE_BYTES_MAX {
            return Err(Refusal::TABLE_FULL);
        }
        if self.is_unused() {
            self.import_settings(request, page, catalog)?;
        }
        self.check_exists()?;
        // The old cluster counted on after the backup, but not as fast as the clock.
        self.epoch = self.epoch.max(page.epoch).max(self.fresh_counter());
        self.lease_id = self.lease_id.max(page.lease_id).max(self.fresh_counter());
        // An older catalog would take the restored topics for deleted.
        self.settings.catalog_version = self.catalog_version().max(catalog.version());
        self.changed.extend([Key::Settings, Key::Counters]);
        let logs: Logs = logs
            .iter()
            .map(|it| {
                (
                    PartitionId::new(it.topic_id, it.partition),
                    it.start_offset..it.end_offset.max(0),
                )
            })
            .collect();
        let letters = self.import_redriven(request, page, &logs, catalog)?;
        let (own_topic, mut count) = (dead_letter_topic(page), 0);
        for partition in &page.partitions {
            let Some(topic) = imported_topic(request, partition, catalog) else {
                continue;
            };
            let id = PartitionId::new(topic.id.0, partition.partition);
            // Its members would process the records of the original and of the copy.
            let is_copy =
                topic.name != partition.topic && catalog.topic(&partition.topic).is_some();
            let is_wanted = (is_new || !is_copy || self.reads(&topic.name))
                && (topic.name != own_topic || !self.is_queue());
            if let Some(log) = logs.get(&id).filter(|_| is_wanted) {
                self.gain(id, topic, catalog)?;
                self.import_position(id, partition, log.end);
                self.import_records(id, partition, log, &letters);
                if self.is_queue() && catalog.protocol() >= protocol::THIRD {
                    self.import_unique_jobs(id, partition, log);
                }
                count += 1;
            }
        }
        Ok(count)
    }

    fn is_unused(&self) -> bool {
        let counts = GroupCounts {
            rebalances: 0,
            ..self.counts
        };
        self.partitions.is_empty()
            && self.staged.partition_count() == 0
            && counts == GroupCounts::default()
    }

    fn import_settings(
        &mut self,
        request: &ImportGroupRequest,
        page: &GroupExport,
        catalog: &Catalog,
    ) -> Result<(), Refusal> {
        let topics = page.topics.as_ref().map(|topics| {
            let mut names: BTreeSet<_> = topics
                .names
                .iter()
                .map(|it| renamed(request, it).to_owned())
                .collect();
            if page.mode() != GroupMode::Log {
                names.remove(&dead_letter_topic(page));
            }
            GroupTopics {
                names: names.into_iter().collect(),
                prefix: topics.prefix.clone(),
            }
        });
        if self.has_topics() {
            let prefixes = page.added_prefixes.iter().map(|it| GroupTopics {
                names: Vec::new(),
                prefix: it.clone(),
            });
            for asked in topics.into_iter().chain(prefixes) {
                self.add_topics(&asked, catalog)?;
            }
        } else {
            self.create(page.mode());
            self.settings.topics = topics;
            self.settings
                .added_prefixes
                .clone_from(&page.added_prefixes);
            self.follow(catalog);
        }
        if self.is_queue() {
            self.configure(self.undeclared(page.config.unwrap_or_default()));
            // An operator may have paused it for the restore.
            self.set_paused(self.paused().unwrap_or(page.paused()));
        }
        self.settings.skip_damaged |= page.skip_damaged;
        if self.filter().is_empty() && !self.declares(FILTER_SETTING) {
            self.set_filter(&page.filter);
        }
        let declared = page.declared.iter().map(String::as_str);
        let declared = declared.filter(|it| *it != FILTER_SETTING || page.filter == self.filter());
        self.declare(&Vec::from_iter(declared), &[], catalog);
        if catalog.protocol() >= protocol::THIRD {
            for mut consumer in page.consumers.iter().cloned() {
                for topic in &mut consumer.topics {
                    *topic = renamed(request, topic).to_owned();
                }
                self.put_consumer(consumer);
            }
            let mut priorities = page.priorities.clone();
            for it in priorities.iter_mut().flat_map(|it| &mut it.topics) {
                it.topic = renamed(request, &it.topic).to_owned();
            }
            // As with declared settings, the values of an operator stay.
            self.pace(
                priorities
                    .as_ref()
                    .filter(|_| self.settings.priorities.is_none()),
                Some(page.key_interval_ms)
                    .filter(|it| *it > 0 && self.settings.key_interval_ms == 0),
            );
            if let Some(protocol_type) = &page.kafka_protocol_type {
                self.import_classic(protocol_type);
            }
        }
        self.counts = page.counts.unwrap_or_default();
        Ok(())
    }

    fn import_redriven(
        &mut self,
        request: &ImportGroupRequest,
        page: &GroupExport,
        logs: &Logs,
        catalog: &Catalog,
    ) -> Result<Letters, Refusal> {
        let restored = imported_letters(request, catalog).filter(|_| self.is_queue());
        let Some((topic, log)) =
            restored.and_then(|it| Some((it, logs.get(&PartitionId::new(it.id.0, 0))?)))
        else {
            let original = catalog.topic(&dead_letter_topic(page)).filter(|it| {
                (it.id.0, it.create_time_ms)
                    == (page.dead_letter_topic_id, page.dead_letter_create_time_ms)
                    && it.id.0 == self.redriven.topic_id
            });
            return Ok(original.map_or(Letters::Gone, |_| Letters::Original));
        };
        if self.redriven.topic_id != topic.id.0 {
            self.switch_dead_letters(topic.id.0);
        }
        // Once it is open, its end says nothing of the backup.
        if topic.is_restoring() {
            let ranges = page.redriven.iter().map(|it| OffsetRange {
                start_offset: it.start_offset.max(0),
                end_offset: it.end_offset.min(log.end),
            });
            self.add_redriven(&Redriven {
                topic_id: topic.id.0,
                ranges: ranges.collect(),
                needed_offset: None,
            })?;
        }
        Ok(Letters::Restored(log.clone()))
    }

    /// Lets it read a partition once its topic opens.
    fn gain(&mut self, id: PartitionId, topic: &Topic, catalog: &Catalog) -> Result<(), Refusal> {
        if !self.staged.has(id)
            && self.partitions.len() + self.staged.partition_count() >= GROUP_PARTITIONS_MAX
        {
            return Err(Refusal::TOO_MANY_PARTITIONS);
        }
        if self.has_topics() && !self.reads(&topic.name) {
            let asked = GroupTopics {
                names: vec![topic.name.clone()],
                prefix: String::new(),
            };
            self.add_topics(&asked, catalog)?;
        }
        self.settings
            .restoring_topic_ids
            .insert(topic.name.clone(), topic.id.0);
        Ok(())
    }

    fn import_position(&mut self, id: PartitionId, partition: &ExportedPartition, end: i64) {
        let cut = |offset: i64| offset.clamp(0, end);
        let mut position = StoredPosition {
            topic_id: id.topic.0,
            partition: id.number.0,
            offset: partition.offset.map(cut),
            lost_records: partition.lost_records.clamp(0, COUNTER_MAX.cast_signed()),
            lost_end_offset: partition
                .lost_end_offset
                .filter(|_| !self.is_queue())
                .map(cut),
            damaged_end_offset: cut(partition.damaged_end_offset),
            filtered_end_offset: cut(partition.filtered_end_offset),
            history_offset: cut(partition.history_offset),
            restored_end_offset: Some(partition.restored_end_offset.map_or(end, cut)),
            ..StoredPosition::default()
        };
        // It describes the offset that was committed with it.
        if position.offset == partition.offset {
            position.metadata.clone_from(&partition.metadata);
        }
        self.forget_from(id, 0);
        for ending in &partition.endings {
            let offsets = cut(ending.start_offset)..cut(ending.end_offset);
            if self.history.ranges.len() < RANGES_MAX {
                self.remember(id, offsets, ending.state());
            } else {
                position.history_offset = position.history_offset.max(offsets.end);
            }
        }
        self.changed.insert(self.staged.put_position(position));
    }

    fn import_unique_jobs(
        &mut self,
        id: PartitionId,
        partition: &ExportedPartition,
        log: &Range<i64>,
    ) {
        let jobs = partition.unique_jobs.iter();
        for job in jobs.filter(|it| log.contains(&it.offset)) {
            let claim = JobClaim {
                topic_id: id.topic.0,
                key_hash: job.key_hash.clone(),
            };
            self.hold_claim(&claim, id.number.0, job.offset);
        }
    }

    fn import_records(
        &mut self,
        id: PartitionId,
        partition: &ExportedPartition,
        log: &Range<i64>,
        letters: &Letters,
    ) {
        let (is_queue, is_by_key) = (
            self.is_queue(),
            self.settings.mode() == GroupMode::QueueByKey,
        );
        for record in partition
            .records
            .iter()
            .filter(|it| is_queue && (0..log.end).contains(&it.offset))
        {
            let letter_offset = record.letter_offset.filter(|letter| match letters {
                Letters::Restored(offsets) => offsets.contains(letter),
                Letters::Original => record.offset < log.start && is_counter(*letter),
                Letters::Gone => false,
            });
            let is_read = Some(record.offset) < partition.offset;
            let is_kept = match record.state() {
                RecordState::Cancelled | RecordState::Pending => !is_read,
                // Otherwise the queue finds it in the log.
                _ => is_read || letter_offset.is_some(),
            };
            if is_kept {
                let key = record.key_hash.filter(|_| is_by_key);
                let as_of = |time_ms| QueueRecord {
                    key,
                    letter_offset,
                    ..stored(record, time_ms)
                };
                self.changed.insert(self.staged.put_record(
                    (id, record.offset),
                    self.now.wall_ms,
                    as_of,
                ));
            }
        }
    }
}

/// A record for a chunk of this time, without its key and its dead letter.
fn stored(record: &ExportedRecord, time_ms: i64) -> QueueRecord {
    let state = match record.state() {
        RecordState::Scheduled => QueueState::Scheduled,
        RecordState::Blocked => QueueState::Blocked,
        RecordState::Delayed => QueueState::Delayed,
        RecordState::DeadLetter => QueueState::Dead,
        RecordState::Cancelled => QueueState::Cancelled,
        RecordState::Pending => QueueState::Unread,
        _ => QueueState::Ready,
    };
    QueueRecord {
        state: state.into(),
        size_bytes: record.size_bytes,
        due_ms: record.due_time_ms.wrapping_sub(time_ms),
        ttl_ms: record.ttl_ms,
        attempts: record.attempts,
        left_ms: record.retry_time_ms.saturating_sub(time_ms).max(0),
        reason: record.reason().into(),
        detail: record.detail.clone(),
        cause: record.last_cause().into(),
        is_suspect: record.isolated,
        waited_ms: record
            .wait_end_time_ms
            .map(|it| it.wrapping_sub(record.due_time_ms)),
        ..QueueRecord::default()
    }
}

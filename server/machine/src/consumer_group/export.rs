//! The rows of a consumer group as pages for a backup. `import.rs` reads them.

use std::collections::BTreeMap;

use kelda_proto::{
    DEAD_LETTER_SUFFIX,
    internal::v1::{
        GroupSettings, QueueChunk, QueueRecord, QueueState, StoredPosition, UniqueJob,
        group_row::Row,
    },
    v1::{
        ExportedEnding, ExportedPartition, ExportedRecord, ExportedUniqueJob, GroupExport,
        OffsetRange, RecordState, RedeliveryCause,
    },
};
use prost::Message as _;

use super::{Key, PartitionId, queue::At, rows::decode};
use crate::{Invalid, catalog::Catalog, table::Rows};

/// A page ends after so many bytes, and an item counts for at least so many: a page must pass the limits of a request.
const PAGE_BYTES: usize = 256 << 10;
const ITEM_BYTES_MIN: usize = 32;

/// Makes one page at a time, since decoded records take ten times the memory of their rows.
#[derive(Debug, Default)]
pub struct Export {
    /// The fields that every page has.
    header: GroupExport,
    /// Without their records and unique jobs.
    partitions: BTreeMap<PartitionId, ExportedPartition>,
    chunks: Rows,
    unique_jobs: BTreeMap<PartitionId, Vec<ExportedUniqueJob>>,
    redriven: Vec<OffsetRange>,
    is_done: bool,
}

impl Export {
    /// The export of the consumer group with this name and these rows.
    pub fn of(name: &str, mut rows: Rows, catalog: &Catalog) -> Result<Self, Invalid> {
        let mut chunks = rows.split_off(&Key::Chunk(At::default()).encode());
        rows.append(&mut chunks.split_off(&Key::Redriven.encode()));
        let mut rows = rows.values().map(decode);
        let Some(Row::Settings(settings)) = rows.next().transpose()? else {
            return Err(Invalid("the mode is not known"));
        };
        let topics = settings
            .topic_ids
            .iter()
            .chain(&settings.restoring_topic_ids);
        let names: BTreeMap<_, _> = topics.map(|(name, id)| (*id, name)).collect();
        let (mut export, mut header) = (Self::default(), header(name, &settings));
        for row in rows {
            match row? {
                Row::Counters(it) => {
                    (header.epoch, header.lease_id, header.counts) =
                        (it.epoch, it.lease_id, it.counts);
                }
                Row::Position(mut it) => {
                    let topic = names
                        .get(&it.topic_id)
                        .ok_or(Invalid("a partition has no topic"))?;
                    if !settings.is_version_2 {
                        it.history_offset = it.offset();
                    }
                    export.partitions.insert(
                        PartitionId::new(it.topic_id, it.partition),
                        partition(topic, it, catalog),
                    );
                }
                Row::Redriven(it) => {
                    (header.dead_letter_topic_id, export.redriven) = (it.topic_id, it.ranges);
                }
                Row::History(history) => {
                    for it in history.ranges {
                        let id = PartitionId::new(it.topic_id, it.partition);
                        let ending = ExportedEnding {
                            start_offset: it.start_offset,
                            end_offset: it.end_offset,
                            state: it.state,
                        };
                        export
                            .partitions
                            .entry(id)
                            .and_modify(|it| it.endings.push(ending));
                    }
                }
                Row::Generation(it) => header.kafka_protocol_type = Some(it.protocol_type),
                Row::UniqueJob(it) => export.add_unique_job(it),
                Row::Settings(_)
                | Row::Member(_)
                | Row::Chunk(_)
                | Row::Cooldown(_)
                | Row::ClassicMember(_)
                | Row::Stage(_) => {}
            }
        }
        let letters = catalog.topic(&format!("{name}{DEAD_LETTER_SUFFIX}"));
        header.dead_letter_create_time_ms = letters.map_or(0, |it| it.create_time_ms);
        Ok(Self {
            header,
            chunks,
            ..export
        })
    }

    fn add_unique_job(&mut self, job: UniqueJob) {
        let claim = job.claim.unwrap_or_default();
        let id = PartitionId::new(claim.topic_id, job.partition);
        let jobs = self.unique_jobs.entry(id).or_default();
        jobs.push(ExportedUniqueJob {
            offset: job.offset,
            key_hash: claim.key_hash,
        });
    }

    fn page(&mut self) -> Result<GroupExport, Invalid> {
        let (mut page, mut bytes) = (self.header.clone(), 0);
        while bytes < PAGE_BYTES
            && let Some(first) = self.partitions.first_entry()
        {
            let mut partition = first.get().clone();
            bytes += partition.encoded_len().max(ITEM_BYTES_MIN);
            let end = Key::Chunk((*first.key(), i64::MAX)).encode();
            while bytes < PAGE_BYTES
                && let Some(row) = self.chunks.first_entry().filter(|it| *it.key() < end)
            {
                let Row::Chunk(chunk) = decode(&row.remove())? else {
                    return Err(Invalid("a row has the key of another"));
                };
                for stored in &chunk.records {
                    let record = record(stored, &chunk);
                    bytes += record.encoded_len().max(ITEM_BYTES_MIN);
                    partition.records.push(record);
                }
            }
            let jobs = self.unique_jobs.entry(*first.key()).or_default();
            while bytes < PAGE_BYTES
                && let Some(job) = jobs.pop()
            {
                bytes += job.encoded_len().max(ITEM_BYTES_MIN);
                partition.unique_jobs.push(job);
            }
            if jobs.is_empty()
                && self
                    .chunks
                    .first_key_value()
                    .is_none_or(|(key, _)| *key >= end)
            {
                first.remove();
            }
            page.partitions.push(partition);
        }
        let count = PAGE_BYTES.saturating_sub(bytes) / ITEM_BYTES_MIN;
        page.redriven = self
            .redriven
            .drain(..count.min(self.redriven.len()))
            .collect();
        Ok(page)
    }
}

impl Iterator for Export {
    type Item = Result<GroupExport, Invalid>;

    fn next(&mut self) -> Option<Self::Item> {
        if self.is_done {
            return None;
        }
        let page = self.page();
        self.is_done = page.is_err() || (self.partitions.is_empty() && self.redriven.is_empty());
        Some(page)
    }
}

fn header(name: &str, settings: &GroupSettings) -> GroupExport {
    GroupExport {
        group: name.to_owned(),
        mode: settings.mode,
        topics: settings.topics.clone(),
        added_prefixes: settings.added_prefixes.clone(),
        config: settings.config,
        paused: settings.paused,
        skip_damaged: settings.skip_damaged,
        priorities: settings.priorities.clone(),
        key_interval_ms: settings.key_interval_ms,
        filter: settings.filter.clone(),
        consumers: settings.consumers.clone(),
        declared: settings.declared.clone(),
        ..GroupExport::default()
    }
}

fn partition(topic: &str, stored: StoredPosition, catalog: &Catalog) -> ExportedPartition {
    // `cluster recover` exports with its new catalog, where the topic has another id.
    let same = catalog.topic(topic).filter(|it| it.id.0 == stored.topic_id);
    // A position that is younger than the restore vouches for no earlier dead letter.
    let restored_end_offset = stored
        .restored_end_offset
        .or(same.and_then(|it| it.restore).map(|_| 0));
    ExportedPartition {
        topic: topic.to_owned(),
        topic_id: stored.topic_id,
        partition: stored.partition,
        offset: stored.offset,
        metadata: stored.metadata,
        lost_records: stored.lost_records,
        lost_end_offset: stored.lost_end_offset,
        damaged_end_offset: stored.damaged_end_offset,
        filtered_end_offset: stored.filtered_end_offset,
        history_offset: stored.history_offset,
        restored_end_offset,
        endings: Vec::new(),
        records: Vec::new(),
        unique_jobs: Vec::new(),
    }
}

fn record(stored: &QueueRecord, chunk: &QueueChunk) -> ExportedRecord {
    let due_time_ms = stored.due_ms.wrapping_add(chunk.time_ms);
    let mut record = ExportedRecord {
        offset: chunk.base_offset.saturating_add(stored.index.into()),
        key_hash: stored.key,
        size_bytes: stored.size_bytes,
        due_time_ms,
        ttl_ms: stored.ttl_ms,
        attempts: stored.attempts,
        wait_end_time_ms: stored.waited_ms.map(|it| it.wrapping_add(due_time_ms)),
        last_cause: stored.cause,
        isolated: stored.is_suspect,
        reason: stored.reason,
        detail: stored.detail.clone(),
        letter_offset: stored.letter_offset,
        ..ExportedRecord::default()
    };
    let state = match stored.state() {
        QueueState::Scheduled => RecordState::Scheduled,
        QueueState::Blocked => RecordState::Blocked,
        QueueState::Ready | QueueState::Unspecified => RecordState::Ready,
        QueueState::Dead => RecordState::DeadLetter,
        QueueState::Cancelled => RecordState::Cancelled,
        QueueState::Unread => RecordState::Pending,
        QueueState::Delayed => {
            record.retry_time_ms = chunk.time_ms.saturating_add(stored.left_ms);
            RecordState::Delayed
        }
        QueueState::Leased => {
            record.attempts = stored.attempts.saturating_sub(1);
            record.wait_end_time_ms = Some(chunk.time_ms);
            record.set_last_cause(RedeliveryCause::Released);
            RecordState::Ready
        }
    };
    record.set_state(state);
    record
}

//! Finds out what the time since a backup has done to its records, since a restore keeps their old times.

use std::{
    collections::HashMap,
    hash::{DefaultHasher, Hash as _, Hasher as _},
};

use chrono::{DateTime, SecondsFormat};
use kelda_proto::{
    batch::{sparse, unpack},
    limits::DECOMPRESSED_BYTES_MAX,
    v1::{self, GroupExport, RecordState, StoredBatch},
};
use serde::{Serialize, Serializer};

/// The state of a topic when its restore began.
#[derive(Clone, Copy, Debug, Default, Serialize)]
pub struct Ages {
    /// Keys whose time to live had ended. They stay until the topic is released.
    pub expired_keys: u64,
    /// Keys whose time to live still ran.
    pub expiring_keys: u64,
    /// When the first of those ends.
    pub next_expiry_time: Option<Time>,
    /// When the last one does.
    pub last_expiry_time: Option<Time>,
    /// Records that this run has copied, and that were older than the retention. The release deletes them.
    pub old_records: u64,
}

/// Milliseconds since the Unix epoch, which are shown in RFC 3339.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Time(i64);

/// The same for the unsettled records that the queues had read.
#[derive(Clone, Copy, Debug, Default, Serialize)]
pub struct QueueAges {
    /// Scheduled records whose time has come since the backup.
    pub due_records: u64,
    /// Records whose `ttl_ms` has passed. The release drops them.
    pub expired_records: u64,
}

/// Follows one log in the order of its offsets.
pub(super) struct Counter {
    start_offset: i64,
    now_ms: i64,
    old_before_ms: i64,
    /// When each key with a time to live ends, by its hash. `None`: the topic ends no keys.
    expiries: Option<HashMap<u64, i64>>,
    old_records: u64,
}

/// The cluster keeps what had ended by then.
pub(super) fn start_time_ms(topic: &v1::Topic) -> i64 {
    topic.restore.map_or(0, |it| it.start_time_ms)
}

impl Counter {
    pub(super) fn new(topic: &v1::Topic, start_offset: i64) -> Self {
        let (config, now_ms) = (topic.config.unwrap_or_default(), start_time_ms(topic));
        let retention_ms = config
            .retention_ms
            .filter(|it| *it >= 0 && !config.keep_until_settled());
        Self {
            start_offset,
            now_ms,
            old_before_ms: retention_ms.map_or(i64::MIN, |it| now_ms.saturating_sub(it)),
            expiries: config.key_index().then(HashMap::new),
            old_records: 0,
        }
    }

    pub(super) fn has_keys(&self) -> bool {
        self.expiries.is_some()
    }

    /// It decompresses only the batches of a topic with a key index.
    pub(super) fn count(&mut self, batches: &[StoredBatch]) {
        for stored in batches {
            let is_old = |&(offset, time_ms): &(i64, i64)| {
                offset >= self.start_offset && time_ms < self.old_before_ms
            };
            self.old_records += sparse::places(stored).filter(is_old).count() as u64;
            let Some((expiries, batch)) = self.expiries.as_mut().zip(stored.batch.as_ref()) else {
                continue;
            };
            // The cluster refuses a batch that cannot be decoded.
            let records = unpack(batch, DECOMPRESSED_BYTES_MAX).unwrap_or_default();
            for (record, (offset, time_ms)) in records.iter().zip(sparse::places(stored)) {
                let mut hasher = DefaultHasher::new();
                record.key.hash(&mut hasher);
                let is_put = record.key.is_some() && record.value.is_some();
                let due_ms = time_ms.max(record.deliver_at_ms.unwrap_or(0));
                match record
                    .ttl_ms
                    .filter(|_| is_put && offset >= self.start_offset)
                {
                    Some(ttl_ms) => expiries.insert(hasher.finish(), due_ms.saturating_add(ttl_ms)),
                    None => expiries.remove(&hasher.finish()),
                };
            }
        }
    }

    pub(super) fn finish(self) -> Ages {
        let (expired, running): (Vec<_>, Vec<_>) = self
            .expiries
            .unwrap_or_default()
            .into_values()
            .partition(|it| *it < self.now_ms);
        Ages {
            expired_keys: expired.len() as u64,
            expiring_keys: running.len() as u64,
            next_expiry_time: running.iter().copied().min().map(Time),
            last_expiry_time: running.iter().copied().max().map(Time),
            old_records: self.old_records,
        }
    }
}

impl Ages {
    pub(super) fn with(self, other: Self) -> Self {
        let next = [self.next_expiry_time, other.next_expiry_time];
        Self {
            expired_keys: self.expired_keys + other.expired_keys,
            expiring_keys: self.expiring_keys + other.expiring_keys,
            next_expiry_time: next.into_iter().flatten().min(),
            last_expiry_time: self.last_expiry_time.max(other.last_expiry_time),
            old_records: self.old_records + other.old_records,
        }
    }
}

impl QueueAges {
    /// `now_of` gives [`start_time_ms`] for the old name of each restored topic.
    pub(super) fn count(&mut self, page: &GroupExport, now_of: impl Fn(&str) -> Option<i64>) {
        for partition in &page.partitions {
            let Some(now_ms) = now_of(&partition.topic) else {
                continue;
            };
            let is_waiting = |it: &&v1::ExportedRecord| {
                !matches!(it.state(), RecordState::Cancelled | RecordState::DeadLetter)
            };
            for record in partition.records.iter().filter(is_waiting) {
                let is_due =
                    record.state() == RecordState::Scheduled && record.due_time_ms <= now_ms;
                let end_ms = record.due_time_ms.saturating_add(record.ttl_ms);
                self.due_records += u64::from(is_due);
                self.expired_records += u64::from(record.ttl_ms > 0 && end_ms <= now_ms);
            }
        }
    }
}

impl std::fmt::Display for Time {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let time =
            DateTime::from_timestamp_millis(self.0).unwrap_or(DateTime::<chrono::Utc>::MAX_UTC);
        f.write_str(&time.to_rfc3339_opts(SecondsFormat::Millis, true))
    }
}

impl Serialize for Time {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(self)
    }
}

//! Makes the entries of responses from stored records.

use bytes::Bytes;
use kelda_proto::{
    batch::{QueueFields, queue_fields},
    internal::v1::TableRequest,
    v1::{Header, KeyEntry, LogRecord},
};
use kelda_types::{Amount, PartitionNumber};
use prost::Message as _;

use crate::produce::conditional::EXPIRED_HEADER;

/// The entries of one response of a leader.
pub(super) struct Entries {
    pub(super) taken: Vec<KeyEntry>,
    partition: i32,
    count_max: usize,
    bytes_left: u64,
}

impl Entries {
    pub(super) fn new(request: &TableRequest) -> Self {
        let most = Amount {
            records: request.entries_max.into(),
            bytes: request.bytes_max,
        };
        Self::at_most(PartitionNumber(request.partition), most)
    }

    pub(super) fn at_most(partition: PartitionNumber, most: Amount) -> Self {
        Self {
            taken: Vec::new(),
            partition: partition.0,
            count_max: most.records as usize,
            bytes_left: most.bytes,
        }
    }

    /// Returns whether the entry fits, as the first one always does.
    pub(super) fn add(&mut self, mut entry: KeyEntry) -> bool {
        let bytes = memory(&entry);
        let has_room = self.taken.len() < self.count_max && bytes <= self.bytes_left;
        if !has_room && !self.taken.is_empty() {
            return false;
        }
        entry.partition = self.partition;
        self.bytes_left = self.bytes_left.saturating_sub(bytes);
        self.taken.push(entry);
        true
    }
}

/// The entry of an encoded `LogRecord`, without its partition.
pub(super) fn entry(encoded: &[u8], offset: i64, append_time_ms: i64) -> KeyEntry {
    // Its batch has been checked, so it can be decoded.
    let record = LogRecord::decode(encoded).unwrap_or_default();
    let is_tombstone = record.value.is_none();
    let expiry = expire_time_ms(&queue_fields(encoded), append_time_ms);
    KeyEntry {
        expired: is_tombstone && record.headers.iter().any(|it| it.key == EXPIRED_HEADER),
        expire_time_ms: expiry.filter(|_| !is_tombstone),
        timestamp_ms: record.timestamp_ms.unwrap_or(append_time_ms),
        key: record.key.unwrap_or_default(),
        value: record.value,
        headers: record.headers,
        revision: Some(offset),
        partition: 0,
    }
}

/// A copy for keeping. The entry of another node is a part of its whole response.
pub(super) fn detached(entry: &KeyEntry) -> KeyEntry {
    KeyEntry::decode(Bytes::from(entry.encode_to_vec())).expect("it has just been encoded")
}

pub(super) fn revision(entry: &KeyEntry) -> u64 {
    entry.revision().cast_unsigned()
}

/// A key expires when a queue would drop its record.
pub(super) fn expire_time_ms(fields: &QueueFields<'_>, append_time_ms: i64) -> Option<i64> {
    let due_ms = append_time_ms.max(fields.deliver_at_ms.unwrap_or(0));
    Some(due_ms.saturating_add(fields.ttl_ms?))
}

/// Small entries take far more memory than bytes on the wire.
pub(super) fn memory(entry: &KeyEntry) -> u64 {
    (size_of::<KeyEntry>() + entry.headers.len() * size_of::<Header>() + entry.encoded_len()) as u64
}

/// As quotas count them.
pub(super) fn amount(entries: &[KeyEntry]) -> Amount {
    Amount {
        records: entries.len() as u64,
        bytes: entries.iter().map(|it| it.encoded_len() as u64).sum(),
    }
}

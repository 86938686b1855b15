//! The records of a local table, and how far they are complete.

use std::collections::{BTreeMap, HashMap};

use bytes::Bytes;
use kelda_proto::v1::{ListOffsetsResponse, PartitionOffset};

use crate::consumer::{ConsumedRecord, Consumer, Event};
use crate::reader::Record;

#[derive(Default)]
pub(super) struct Rows {
    /// Absent until a stream has started.
    pub(super) topic_id: Option<u64>,
    by_key: HashMap<Bytes, Record>,
    /// During a rebuild: the records from before it.
    former: Option<HashMap<Bytes, Record>>,
    /// The keys by partition and offset, so that a trim visits only those that it removes.
    by_place: BTreeMap<(u32, u64), Bytes>,
    next_offsets: HashMap<u32, u64>,
    /// The ends that partitions have yet to reach before the table is current.
    awaited: HashMap<u32, u64>,
    is_connected: bool,
}

impl Rows {
    pub(super) fn shown(&self) -> &HashMap<Bytes, Record> {
        self.former.as_ref().unwrap_or(&self.by_key)
    }

    pub(super) fn is_rebuilding(&self) -> bool {
        self.former.is_some()
    }

    /// Starts again, and shows the same records until it is current.
    pub(super) fn rebuild(&mut self) {
        let old = std::mem::take(self);
        self.former = Some(old.former.unwrap_or(old.by_key));
    }

    pub(super) fn is_current(&self) -> bool {
        self.is_connected && self.awaited.is_empty()
    }

    pub(super) fn has_reached(&self, ends: &ListOffsetsResponse) -> bool {
        let has_reached = |it: &PartitionOffset| {
            self.next_offset(it.partition.cast_unsigned()) >= it.end_offset.cast_unsigned()
        };
        self.is_current() && self.is_of(ends) && ends.offsets.iter().all(has_reached)
    }

    /// An idle stream reports a trim only with its next heartbeat.
    pub(super) fn trim_to(&mut self, ends: &ListOffsetsResponse) {
        if self.is_of(ends) {
            for it in &ends.offsets {
                self.trim(
                    it.partition.cast_unsigned(),
                    it.log_start_offset.cast_unsigned(),
                );
            }
        }
    }

    /// Takes the outcome of one step of its consumer.
    pub(super) fn take(&mut self, event: Option<Event>, consumer: &Consumer) {
        self.note(event, consumer);
        if self.is_current() {
            self.former = None;
        }
    }

    fn note(&mut self, event: Option<Event>, consumer: &Consumer) {
        if let Some(Event::Records {
            partition,
            records,
            next_offset,
            end_offset,
        }) = event
        {
            // A key in a hole has a later record, which may lie beyond the end that was awaited.
            if next_offset > self.next_offset(partition) + records.len() as u64 {
                self.awaited.insert(partition, end_offset);
            }
            for record in records {
                self.apply(partition, record);
            }
            return self.advance(partition, next_offset, consumer);
        }
        let was_connected = std::mem::replace(&mut self.is_connected, consumer.is_open());
        self.topic_id
            .get_or_insert_with(|| consumer.position().topic_id);
        for it in consumer.positions() {
            if !was_connected {
                self.awaited.insert(it.partition, it.end_offset);
            }
            self.advance(it.partition, it.next_offset, consumer);
        }
    }

    fn is_of(&self, ends: &ListOffsetsResponse) -> bool {
        self.topic_id == Some(ends.topic_id)
    }

    fn next_offset(&self, partition: u32) -> u64 {
        self.next_offsets.get(&partition).copied().unwrap_or(0)
    }

    fn advance(&mut self, partition: u32, next_offset: u64, consumer: &Consumer) {
        self.next_offsets.insert(partition, next_offset);
        if self.awaited.get(&partition) <= Some(&next_offset) {
            self.awaited.remove(&partition);
        }
        self.trim(partition, consumer.log_start_offset(partition));
    }

    fn apply(&mut self, partition: u32, ConsumedRecord { offset, mut record }: ConsumedRecord) {
        // A slice would keep its whole batch in memory.
        let headers = record.headers.iter_mut().map(|it| &mut it.value);
        for bytes in headers.chain(&mut record.key).chain(&mut record.value) {
            *bytes = Bytes::copy_from_slice(bytes);
        }
        let Some(key) = record.key.clone() else {
            return;
        };
        if let Some(old) = self.by_key.remove(&key) {
            self.by_place.remove(&(old.partition, old.offset));
        }
        if record.value.is_some() {
            self.by_place.insert((partition, offset), key.clone());
            let newest = Record {
                partition,
                offset,
                record,
            };
            self.by_key.insert(key, newest);
        }
    }

    fn trim(&mut self, partition: u32, log_start_offset: u64) {
        let trimmed = (partition, 0)..(partition, log_start_offset);
        while let Some((&place, key)) = self.by_place.range(trimmed.clone()).next() {
            self.by_key.remove(key);
            self.by_place.remove(&place);
        }
    }
}

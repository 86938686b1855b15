//! Tells each append of a transaction where its records are.

use std::collections::BTreeMap;

use kelda_proto::{
    internal::v1::PartitionShare,
    v1::{PartitionAck, TransactAppendResult},
};

/// First offset and append time of each published share, by topic id and partition.
pub(super) type Starts = BTreeMap<(u64, i32), (i64, i64)>;

/// The results, with offsets that count from the start of their share.
pub(super) fn relative(shares: &[PartitionShare]) -> Vec<TransactAppendResult> {
    let mut results = BTreeMap::new();
    for share in shares {
        let Some(place) = &share.place else { continue };
        let mut offset = 0;
        for batch in &share.batches {
            let result = results
                .entry(batch.append)
                .or_insert_with(|| TransactAppendResult {
                    topic: place.topic.clone(),
                    topic_id: place.topic_id,
                    partitions: Vec::new(),
                });
            result.partitions.push(PartitionAck {
                partition: place.partition,
                base_offset: Some(offset),
                record_count: batch.record_count.cast_signed(),
                record_indexes: batch
                    .record_indexes
                    .iter()
                    .map(|it| it.cast_signed())
                    .collect(),
                ..PartitionAck::default()
            });
            offset += i64::from(batch.record_count);
        }
    }
    results.into_values().collect()
}

/// The results, with the offsets that the records got.
pub(super) fn absolute(
    mut results: Vec<TransactAppendResult>,
    starts: &Starts,
) -> Vec<TransactAppendResult> {
    for result in &mut results {
        result.partitions.sort_by_key(|it| it.partition);
        for ack in &mut result.partitions {
            let start = starts.get(&(result.topic_id, ack.partition));
            ack.base_offset = start.map(|(offset, _)| offset + ack.base_offset());
            ack.append_time_ms = start.map(|(_, time_ms)| *time_ms);
        }
    }
    results
}

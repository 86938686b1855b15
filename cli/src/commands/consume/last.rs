//! `kelda consume --last`.

use std::{collections::VecDeque, ops::Range};

use kelda_client::{Client, Error, Event};
use kelda_proto::v1::{ConsumeRequest, OutOfRangePolicy, PartitionStart, StartPosition};

use crate::commands::topic::table;

/// Starts a request this many records before the end of each of its partitions.
pub(super) async fn start_before_end(
    client: &Client,
    request: ConsumeRequest,
    records: u64,
) -> Result<ConsumeRequest, Error> {
    // A stream from the start tells both ends of each partition, and needs no further permission.
    let probe = ConsumeRequest {
        message_bytes_max: 1,
        filter: String::new(),
        ..request.clone()
    };
    let probed = client.consume(probe).await?;
    let (positions, topic_id) = (probed.positions(), Some(probed.position().topic_id));
    drop(probed);
    let request = ConsumeRequest {
        topic_id,
        ..request
    };
    let compacted = table::glance(client, &request.topic).await;
    let mut starts = Vec::new();
    for it in positions {
        let mut offset = it.end_offset.saturating_sub(records);
        let base = compacted.get(it.partition as usize);
        let dense_from = base.map_or(0, |it| it.compacted_offset.cast_unsigned());
        let sparse = it.next_offset..dense_from.min(it.end_offset);
        if offset > sparse.start && offset < sparse.end {
            let count = sparse.end - offset;
            offset = count_back(client, &request, it.partition, sparse, count).await?;
        }
        starts.push(PartitionStart {
            partition: it.partition.cast_signed(),
            // The earliest record stays a valid start while retention deletes others.
            start: (offset > it.next_offset).then(|| StartPosition::at(offset.cast_signed())),
            // Otherwise records that arrive meanwhile would exceed the count.
            end_offset: (!request.follow).then_some(it.end_offset.cast_signed()),
            tombstone_horizon: None,
        });
    }
    Ok(ConsumeRequest {
        all_partitions: request.follow && request.partitions.is_empty(),
        partitions: starts,
        ..request
    })
}

/// The offset of the first of the last `count` records in a range with holes. It reads ever longer pieces from the end.
async fn count_back(
    client: &Client,
    request: &ConsumeRequest,
    partition: u32,
    mut range: Range<u64>,
    mut count: u64,
) -> Result<u64, Error> {
    let mut length = count;
    while !range.is_empty() {
        length = length.saturating_mul(4);
        let from = range.end.saturating_sub(length).max(range.start);
        let piece = ConsumeRequest {
            partitions: vec![PartitionStart {
                partition: partition.cast_signed(),
                start: Some(StartPosition::at(from.cast_signed())),
                end_offset: Some(range.end.cast_signed()),
                tombstone_horizon: None,
            }],
            on_out_of_range: OutOfRangePolicy::Earliest.into(),
            // The piece may reach further back than the records that are wanted.
            skip_damaged: true,
            follow: false,
            filter: String::new(),
            ..request.clone()
        };
        let (mut consumer, mut last) = (client.consume(piece).await?, VecDeque::new());
        while let Some(event) = consumer.next().await? {
            if let Event::Records { records, .. } = event {
                last.extend(records.iter().map(|it| it.offset));
                last.drain(..last.len().saturating_sub(count as usize));
            }
        }
        count -= last.len() as u64;
        if let (0, Some(first)) = (count, last.front()) {
            return Ok(*first);
        }
        range.end = from;
    }
    Ok(range.start)
}

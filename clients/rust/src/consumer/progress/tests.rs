//! Tables of messages and what they mean.

use bytes::Bytes;
use kelda_proto::v1::{Compression, LogRecord};
use kelda_proto::v1::{ConsumeEnd, ConsumeHeartbeat, ConsumePartitionsAdded};

use super::*;

fn record(value: u64, timestamp_ms: Option<i64>) -> LogRecord {
    LogRecord {
        value: Some(Bytes::from(value.to_string())),
        timestamp_ms,
        ..LogRecord::default()
    }
}

fn at(partition: i32, next_offset: i64, end_offset: i64) -> v1::PartitionPosition {
    v1::PartitionPosition {
        partition,
        next_offset,
        end_offset,
        end_age_ms: 1500,
        ..Default::default()
    }
}

fn started(follow: bool, positions: Vec<v1::PartitionPosition>) -> Progress {
    let mut progress = Progress::new(follow);
    let heartbeat_interval_ms = 100;
    progress
        .start(ConsumeStarted {
            positions,
            heartbeat_interval_ms,
            topic_id: 7,
            ..Default::default()
        })
        .expect("valid positions");
    progress
}

/// The batch with the records `[base, base + count)`.
fn batches(partition: i32, base: u64, count: u64) -> ConsumeResponse {
    let records: Vec<LogRecord> = (base..base + count)
        .map(|value| record(value, None))
        .collect();
    let batch = batch::pack(&records, Compression::Lz4).expect("valid");
    let stored = StoredBatch {
        base_offset: base.cast_signed(),
        append_time_ms: 77,
        batch: Some(batch),
        ..Default::default()
    };
    message(Message::Records(ConsumeRecords {
        partition,
        records: Vec::new(),
        batches: vec![stored],
        next_offset: (base + count).cast_signed(),
        end_offset: 100,
        ..Default::default()
    }))
}

fn message(event: Message) -> ConsumeResponse {
    ConsumeResponse { event: Some(event) }
}

fn offsets(event: Result<Option<Event>, Error>) -> Vec<u64> {
    match event {
        Ok(Some(Event::Records { records, .. })) => records.iter().map(|r| r.offset).collect(),
        Ok(None) => Vec::new(),
        other => panic!("{other:?}"),
    }
}

fn starts(request: &ConsumeRequest) -> Vec<(i32, i64)> {
    let starts = request.partitions.iter().map(|partition| {
        let position = partition.start.and_then(|start| start.position);
        match position {
            Some(Start::Offset(offset)) => (partition.partition, offset),
            other => panic!("{other:?}"),
        }
    });
    starts.collect()
}

#[test]
fn records_below_the_start_and_repeated_ones_are_skipped() {
    let mut progress = started(true, vec![at(0, 7, 100)]);
    assert_eq!(offsets(progress.take(batches(0, 5, 4))), [7, 8]);
    assert!(offsets(progress.take(batches(0, 5, 4))).is_empty());
    assert_eq!(offsets(progress.take(batches(0, 5, 6))), [9, 10]);
    assert_eq!(progress.positions()[0].next_offset, 11);
}

#[test]
fn the_append_time_is_filled_in() {
    let mut progress = started(true, vec![at(0, 0, 100)]);
    let event = progress.take(batches(0, 0, 1)).expect("valid");
    let Some(Event::Records { records, .. }) = event else {
        panic!("{event:?}");
    };
    assert_eq!(records[0].record, record(0, Some(77)));
}

#[test]
fn a_resumed_stream_starts_where_the_last_one_broke() {
    let first = ConsumeRequest {
        topic: "t".to_owned(),
        follow: true,
        ..ConsumeRequest::default()
    };
    assert_eq!(Progress::new(true).resume(&first), first);
    let mut progress = started(true, vec![at(0, 7, 100), at(1, 3, 3)]);
    progress.take(batches(0, 5, 4)).expect("valid");
    let beat = Message::Heartbeat(ConsumeHeartbeat {
        positions: vec![at(0, 9, 100), at(1, 5, 6)],
        throttled_ms: 0,
    });
    progress.take(message(beat)).expect("valid");
    let resumed = progress.resume(&first);
    assert_eq!(starts(&resumed), [(0, 9), (1, 5)]);
    assert!(resumed.follow && resumed.topic == "t");
    assert!(resumed.all_partitions, "some may be added until then");
    assert_eq!(resumed.topic_id, Some(7));
    assert_eq!(progress.positions()[0].end_age, Duration::from_millis(1500));
}

#[test]
fn added_partitions_are_read_and_resumed_like_the_others() {
    let mut progress = started(true, vec![at(0, 7, 100)]);
    let added = Message::PartitionsAdded(ConsumePartitionsAdded {
        positions: vec![at(1, 0, 5)],
    });
    let Ok(Some(Event::PartitionsAdded { positions })) = progress.take(message(added)) else {
        panic!("it is told");
    };
    assert_eq!((positions.len(), positions[0].partition), (1, 1));
    assert_eq!(offsets(progress.take(batches(1, 0, 2))), [0, 1]);
    let resumed = progress.resume(&ConsumeRequest::default());
    assert_eq!(starts(&resumed), [(0, 7), (1, 2)]);
}

#[test]
fn a_gap_moves_the_reader_either_way() {
    for to_offset in [20, 2] {
        let mut progress = started(true, vec![at(0, 7, 100)]);
        let gap = Message::Gap(ConsumeGap {
            partition: 0,
            from_offset: 7,
            to_offset,
            ..Default::default()
        });
        assert!(matches!(
            progress.take(message(gap)),
            Ok(Some(Event::Gap { .. }))
        ));
        let base = to_offset.cast_unsigned();
        assert_eq!(offsets(progress.take(batches(0, base, 1))), [base]);
    }
}

#[test]
fn without_following_a_resumed_stream_keeps_the_first_end() {
    let first = ConsumeRequest::default();
    let mut progress = started(false, vec![at(0, 0, 4), at(1, 2, 2)]);
    assert_eq!(progress.ended(), None);
    assert_eq!(offsets(progress.take(batches(0, 0, 3))), [0, 1, 2]);
    let resumed = progress.resume(&first);
    assert_eq!(starts(&resumed), [(0, 3)]);
    assert!(!resumed.all_partitions);
    // The next stream ends later, because more was written.
    let again = ConsumeStarted {
        positions: vec![at(0, 3, 9)],
        heartbeat_interval_ms: 100,
        topic_id: 7,
        ..Default::default()
    };
    progress.start(again).expect("valid");
    assert_eq!(offsets(progress.take(batches(0, 3, 6))), [3]);
    assert_eq!(
        progress.positions()[0].next_offset,
        4,
        "4 was not given out"
    );
    assert!(matches!(progress.ended(), Some(Event::End { .. })));
}

#[test]
fn a_named_end_cuts_a_batch_and_outlasts_the_stream() {
    let first = ConsumeRequest {
        partitions: vec![PartitionStart {
            end_offset: Some(4),
            ..PartitionStart::default()
        }],
        ..ConsumeRequest::default()
    };
    let mut progress = started(false, vec![at(0, 0, 9)]);
    progress.stop_early(&first);
    assert_eq!(progress.resume(&first).partitions[0].end_offset, Some(4));
    assert_eq!(offsets(progress.take(batches(0, 0, 9))), [0, 1, 2, 3]);
    assert!(progress.ended().is_some());
}

#[test]
fn the_end_carries_all_positions() {
    let mut progress = started(false, vec![at(0, 0, 4), at(1, 2, 2)]);
    let end = Message::End(ConsumeEnd {
        positions: vec![at(0, 4, 4)],
    });
    let Ok(Some(Event::End { positions })) = progress.take(message(end)) else {
        panic!("no end");
    };
    let next: Vec<_> = positions.iter().map(|p| p.next_offset).collect();
    assert_eq!(next, [4, 2]);
}

#[test]
fn broken_messages_are_errors() {
    let mut progress = started(true, vec![at(0, 0, 4)]);
    let mut damaged = batches(0, 0, 3);
    if let Some(Message::Records(records)) = &mut damaged.event
        && let Some(batch) = &mut records.batches[0].batch
    {
        batch.crc32c ^= 1;
    }
    assert!(matches!(progress.take(damaged), Err(Error::Batch(_))));
    let elsewhere = progress.take(batches(5, 0, 3));
    assert!(matches!(elsewhere, Err(Error::Protocol { .. })));
    let negative = Message::Heartbeat(ConsumeHeartbeat {
        positions: vec![at(0, -1, 4)],
        throttled_ms: 0,
    });
    let negative = progress.take(message(negative));
    assert!(matches!(negative, Err(Error::Protocol { .. })));
    assert_eq!(progress.positions()[0].next_offset, 0);
}

fn sparse(holes: &[u64], deltas_ms: &[i64]) -> ConsumeResponse {
    let mut response = batches(0, 0, 2);
    if let Some(Message::Records(records)) = &mut response.event {
        records.batches[0].holes = holes.to_vec();
        records.batches[0].append_time_deltas_ms = deltas_ms.to_vec();
        (records.next_offset, records.tombstone_horizon) = (9, 50);
    }
    response
}

#[test]
fn a_sparse_batch_is_numbered_and_timed_and_its_horizon_is_sent_again() {
    let mut progress = started(true, vec![at(0, 0, 100)]);
    let Ok(Some(Event::Records { records, .. })) = progress.take(sparse(&[3, 4], &[-7, 2])) else {
        panic!("no records");
    };
    let places = records
        .iter()
        .map(|it| (it.offset, it.record.timestamp_ms()));
    assert_eq!(Vec::from_iter(places), [(3, 70), (8, 72)]);
    let resumed = progress.resume(&ConsumeRequest::default());
    assert_eq!(resumed.partitions[0].tombstone_horizon, Some(50));
}

#[test]
fn an_end_in_a_hole_is_reached() {
    let mut progress = started(false, vec![at(0, 0, 6)]);
    assert_eq!(offsets(progress.take(sparse(&[3, 4], &[0, 0]))), [3]);
    assert!(progress.ended().is_some());
}

#[test]
fn a_sparse_batch_that_does_not_add_up_is_an_error() {
    for broken in [
        sparse(&[1], &[0]),
        sparse(&[1, 1], &[]),
        sparse(&[], &[0, 0]),
        sparse(&[0, u64::MAX], &[0, 0]),
    ] {
        let taken = started(true, vec![at(0, 0, 100)]).take(broken);
        assert!(matches!(taken, Err(Error::Protocol { .. })), "{taken:?}");
    }
}

//! Messages have the wanted records and sizes.

use kelda_broker::RECORD_OVERHEAD_MAX;
use kelda_proto::{batch, internal::v1::ScannedRecord, limits::RECORD_BYTES_MAX};
use proptest::prelude::*;

use super::*;
use crate::encoded::FETCHED_RECORDS;

fn record(value: &str, timestamp_ms: Option<i64>) -> v1::LogRecord {
    v1::LogRecord {
        value: Some(Bytes::copy_from_slice(value.as_bytes())),
        timestamp_ms,
        ..v1::LogRecord::default()
    }
}

fn read_batch(base_offset: u64, records: &[v1::LogRecord], compression: Compression) -> ReadBatch {
    let packed = batch::pack(records, compression).unwrap();
    ReadBatch {
        base_offset: Offset(base_offset),
        append_time_ms: 77,
        compression: packed.compression,
        record_count: records.len() as u32,
        crc32c: packed.crc32c,
        records: packed.records,
        buffer_bytes: None,
        sparse: None,
    }
}

fn wanted(from: u64, bytes_max: usize) -> Wanted {
    Wanted {
        records_max: u64::MAX,
        format: Format::Records,
        from: Offset(from),
        to: Offset(u64::MAX),
        field: FETCHED_RECORDS,
        bytes_max,
        in_all: 0,
    }
}

fn decoded(outgoing: &Outgoing) -> Vec<v1::ConsumedRecord> {
    let message = outgoing.records.clone();
    v1::FetchResponse::decode(message).unwrap().records
}

fn offsets(outgoing: &Outgoing) -> Vec<i64> {
    let records = decoded(outgoing);
    records.iter().map(|record| record.offset).collect()
}

fn one(batches: &[ReadBatch], wanted: Wanted) -> Outgoing {
    let mut messages = unpacked(batches, wanted).unwrap();
    assert_eq!(messages.len(), 1);
    messages.remove(0)
}

fn letters() -> Vec<ReadBatch> {
    let letters = |text: &str| -> Vec<_> { text.split(' ').map(|it| record(it, None)).collect() };
    vec![
        read_batch(5, &letters("a b c"), Compression::Zstd),
        read_batch(8, &letters("d"), Compression::None),
    ]
}

#[test]
fn records_before_the_wanted_offset_are_left_out() {
    for (from, seen) in [(5, vec![5, 6, 7, 8]), (7, vec![7, 8])] {
        let outgoing = one(&letters(), wanted(from, 1000));
        assert_eq!(offsets(&outgoing), seen);
        assert_eq!(outgoing.next_offset, Offset(9));
    }
}

#[test]
fn records_keep_their_offsets_behind_a_hole() {
    let mut batches = letters();
    batches[1].base_offset = Offset(20);
    let outgoing = one(&batches, wanted(7, 1000));
    assert_eq!(offsets(&outgoing), [7, 20]);
    assert_eq!(outgoing.next_offset, Offset(21));
}

#[test]
fn the_largest_match_stays_within_the_bound_that_a_scan_counts_with() {
    let matches = Matches {
        records: vec![ScannedRecord {
            offset: i64::MAX - 1,
            encoded: vec![0; RECORD_BYTES_MAX].into(),
            append_time_ms: i64::MIN,
            ..ScannedRecord::default()
        }],
        next_offset: Offset(i64::MAX as u64),
        scanned_bytes: 0,
    };
    for format in [Format::Records, Format::Batches] {
        let added = of_matches(&matches, format, FETCHED_RECORDS).bytes() - RECORD_BYTES_MAX;
        assert!(added <= RECORD_OVERHEAD_MAX, "{format:?}: {added}");
    }
    // Nodes of released versions count with this number when they scan for this one.
    assert_eq!(RECORD_OVERHEAD_MAX, 48);
}

#[test]
fn a_batch_is_cut_between_records_and_one_record_always_fits() {
    let outgoing = one(&letters(), wanted(6, 1));
    assert_eq!(offsets(&outgoing), [6]);
    assert_eq!(outgoing.next_offset, Offset(7));
    let outgoing = packed(&letters(), wanted(5, 1));
    assert_eq!(outgoing.batches.len(), 1);
    assert_eq!(outgoing.next_offset, Offset(8));
}

#[test]
fn a_batch_that_is_unpacked_once_makes_many_small_messages() {
    let wanted = Wanted {
        in_all: 20,
        ..wanted(5, 1)
    };
    let messages = unpacked(&letters(), wanted).unwrap();
    let came: Vec<_> = messages.iter().flat_map(offsets).collect();
    assert_eq!(came, [5, 6], "each has some ten bytes");
    assert_eq!(messages[0].next_offset, Offset(6));
    assert_eq!(messages[1].next_offset, Offset(7));
}

#[test]
fn the_append_time_stands_in_for_a_missing_timestamp() {
    let records = [record("a", None), record("b", Some(9))];
    let batch = read_batch(0, &records, Compression::Gzip);
    let outgoing = one(&[batch], wanted(0, 1000));
    let seen = decoded(&outgoing).into_iter().map(|it| it.record.unwrap());
    assert_eq!(
        seen.collect::<Vec<_>>(),
        [record("a", Some(77)), record("b", Some(9))]
    );
}

#[test]
fn stored_bytes_that_cannot_be_decoded_are_not_served() {
    let mut batch = letters().remove(0);
    batch.records = Bytes::from_static(b"damaged");
    assert_eq!(unpacked(&[batch], wanted(5, 1000)), None);
}

proptest! {
    /// Read on at each answer's next offset, everything comes once, in order, in messages of the wanted size.
    #[test]
    fn messages_are_no_larger_than_wanted_and_miss_nothing(
        lengths in proptest::collection::vec(proptest::collection::vec(0_usize..300, 1..20), 1..6),
        bytes_max in 1_usize..3000,
        format in prop_oneof![Just(Format::Records), Just(Format::Batches)],
    ) {
        let mut batches = Vec::new();
        let mut end = 0;
        for lengths in lengths {
            let records: Vec<_> = lengths.iter().map(|it| record(&"x".repeat(*it), None)).collect();
            batches.push(read_batch(end, &records, Compression::None));
            end += records.len() as u64;
        }
        let mut next = 0;
        while next < end {
            let wanted = Wanted { format, ..wanted(next, bytes_max) };
            let left: Vec<_> = batches.iter().filter(|it| it.end_offset().0 > next).cloned().collect();
            let outgoing = match format {
                Format::Batches => packed(&left, wanted),
                _ => one(&left, wanted),
            };
            let came = if format == Format::Records {
                let offsets = offsets(&outgoing);
                prop_assert_eq!(offsets[0], next as i64);
                offsets.len()
            } else {
                outgoing.batches.len()
            };
            prop_assert!(came == 1 || outgoing.bytes() <= bytes_max, "{}", outgoing.bytes());
            prop_assert!(outgoing.next_offset.0 > next);
            next = outgoing.next_offset.0;
        }
        prop_assert_eq!(next, end);
    }
}

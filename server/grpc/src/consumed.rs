//! The one encoder of a stored record as a `ConsumedRecord`. It copies the record's bytes, and does not decode them.

use kelda_broker::{LeasedRecord, PageRecord};
use kelda_proto::{batch::framed_len, limits::RECORD_BYTES_MAX};
use prost::{
    Message as _,
    encoding::{WireType, decode_key, decode_varint, encode_key, encode_varint, int32, int64},
};

use super::encoded::CONSUMED_RECORDS;

/// Fields of `ConsumedRecord`.
const OFFSET: u32 = 1;
const RECORD: u32 = 2;
const DELIVERY_COUNT: u32 = 3;
const LAST_CAUSE: u32 = 4;
/// Fields of `LogRecord`.
const HEADERS: u32 = 3;
const TIMESTAMP: u32 = 4;

/// Bytes that [`append`] adds to a message.
#[inline]
pub(super) fn len(record: PageRecord<'_>) -> usize {
    framed_len(consumed_len(record.offset, record_len(record)))
}

/// Most bytes that [`append`] adds to the bytes of a record with this append time, and at most this offset.
pub(super) fn overhead(offset: i64, append_time_ms: i64) -> usize {
    let largest = RECORD_BYTES_MAX + int64::encoded_len(TIMESTAMP, &append_time_ms);
    framed_len(consumed_len(offset, largest)) - RECORD_BYTES_MAX
}

/// Adds a record to a field of a message.
#[inline]
pub(super) fn append(record: PageRecord<'_>, field: u32, message: &mut Vec<u8>) {
    append_with(record, &[], field, message);
}

/// Adds a record of a queue to the records of a `GroupRecords`.
pub(super) fn append_leased(leased: LeasedRecord<'_>, message: &mut Vec<u8>) {
    let attempt = [
        (DELIVERY_COUNT, leased.delivery_count),
        (LAST_CAUSE, leased.last_cause),
    ];
    flattened(leased.record, |it| {
        append_with(it, &attempt, CONSUMED_RECORDS, message);
    });
}

/// `numbers` are further fields of the `ConsumedRecord`, with their values.
#[inline]
fn append_with(record: PageRecord<'_>, numbers: &[(u32, i32)], field: u32, message: &mut Vec<u8>) {
    let numbers = || numbers.iter().filter(|(_, value)| *value != 0);
    let numbers_len: usize = numbers()
        .map(|(tag, value)| int32::encoded_len(*tag, value))
        .sum();
    let record_len = record_len(record);
    encode_key(field, WireType::LengthDelimited, message);
    encode_varint(
        (consumed_len(record.offset, record_len) + numbers_len) as u64,
        message,
    );
    int64::encode(OFFSET, &record.offset, message);
    encode_key(RECORD, WireType::LengthDelimited, message);
    encode_varint(record_len as u64, message);
    message.extend_from_slice(record.encoded);
    if !record.has_timestamp {
        int64::encode(TIMESTAMP, &record.append_time_ms, message);
    }
    numbers().for_each(|(tag, value)| int32::encode(*tag, value, message));
}

fn consumed_len(offset: i64, record_len: usize) -> usize {
    int64::encoded_len(OFFSET, &offset) + framed_len(record_len)
}

/// The append time stands in for a missing timestamp.
fn record_len(record: PageRecord<'_>) -> usize {
    let timestamp = int64::encoded_len(TIMESTAMP, &record.append_time_ms);
    record.encoded.len() + if record.has_timestamp { 0 } else { timestamp }
}

/// Shows a record to `take`, without unknown groups. These may be nested too deeply for the decoder of a larger message, and
/// one such record would fail its whole lease.
fn flattened(record: PageRecord<'_>, take: impl FnOnce(PageRecord<'_>)) {
    if check_flat(record.encoded, Some(HEADERS)).is_some() {
        return take(record);
    }
    take(PageRecord {
        encoded: &record.decode().encode_to_vec(),
        has_timestamp: true,
        ..record
    });
}

/// `Some` if a message, and those in its field `nested`, have only varints and bytes.
fn check_flat(mut message: &[u8], nested: Option<u32>) -> Option<()> {
    while !message.is_empty() {
        let (field, wire_type) = decode_key(&mut message).ok()?;
        let number = decode_varint(&mut message).ok()?;
        let content = match wire_type {
            WireType::Varint => continue,
            WireType::LengthDelimited => message.split_off(..usize::try_from(number).ok()?)?,
            _ => return None,
        };
        if nested == Some(field) {
            check_flat(content, None)?;
        }
    }
    Some(())
}

#[cfg(test)]
mod tests {
    use kelda_broker::RECORD_OVERHEAD_MAX;
    use kelda_proto::v1::{ConsumedRecord, GroupRecords, LogRecord};
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn only_a_record_with_unknown_groups_is_encoded_anew() {
        // A value or a header, then the timestamp. 0x4b and 0x4c are the ends of a group.
        let cases: [(&[u8], &[u8]); 3] = [
            (
                b"\x12\x02\x4b\x4c\x1a\x00\x30\x01",
                b"\x12\x02\x4b\x4c\x1a\x00\x30\x01",
            ),
            (b"\x12\x01v\x4b\x4c", b"\x12\x01v\x20\x07"),
            (b"\x1a\x02\x4b\x4c", b"\x1a\x00\x20\x07"),
        ];
        for (encoded, expected) in cases {
            let record = PageRecord {
                offset: 0,
                encoded,
                append_time_ms: 7,
                has_timestamp: false,
            };
            let mut seen = Vec::new();
            flattened(record, |it| seen.extend_from_slice(it.encoded));
            assert_eq!(seen, expected);
        }
    }

    proptest! {
        #[test]
        fn a_record_decodes_as_it_was_stored_and_stays_within_its_bounds(
            offset in prop_oneof![0_i64..300, 0..=i64::MAX],
            append_time_ms: i64,
            timestamp_ms: Option<i64>,
            bytes in prop_oneof![0_usize..300, 16_300_usize..16_400],
            delivery_count in prop_oneof![0..3, 0..=i32::MAX],
            last_cause in 0..5,
        ) {
            let stored = LogRecord { value: Some(vec![7; bytes].into()), timestamp_ms, ..LogRecord::default() };
            let encoded = &stored.encode_to_vec();
            let record = PageRecord { offset, encoded, append_time_ms, has_timestamp: timestamp_ms.is_some() };
            let mut message = Vec::new();
            append(record, CONSUMED_RECORDS, &mut message);
            prop_assert_eq!(message.len(), len(record));
            prop_assert!(message.len() <= encoded.len() + overhead(offset, append_time_ms));
            append_leased(LeasedRecord { record, delivery_count, last_cause }, &mut message);
            prop_assert!(message.len() - len(record) <= encoded.len() + RECORD_OVERHEAD_MAX);
            let timestamp_ms = timestamp_ms.or(Some(append_time_ms));
            let plain = ConsumedRecord { offset, record: Some(LogRecord { timestamp_ms, ..stored }), ..ConsumedRecord::default() };
            let leased = ConsumedRecord { delivery_count, last_cause, ..plain.clone() };
            prop_assert_eq!(GroupRecords::decode(&*message).unwrap().records, [plain, leased]);
        }
    }
}

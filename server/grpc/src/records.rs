//! Puts stored batches into the form that a client wants, and no more of them than fit its message.
//!
//! Plain records are copied as they are on the disk: decoded, small ones would take many times their size.

use bytes::Bytes;
use kelda_broker::{MESSAGE_OVERHEAD_MAX, Matches, Page, PageRecord, ReadBatch, Reader};
use kelda_proto::{
    batch::{crc32c, framed_len},
    internal::v1::ScannedRecord,
    v1::{self, Compression},
};
use kelda_types::{Amount, Offset};
use prost::Message as _;

use super::{
    consumed,
    convert::{self, Format},
};

/// Batches of up to this many bytes are unpacked where they are; more would hold up the other connections of the
/// worker.
const INLINE_BYTES_MAX: usize = 64 << 10;

/// Which records of what was read a client wants.
#[derive(Clone, Copy, Debug)]
pub(super) struct Wanted {
    pub(super) format: Format,
    /// The first one.
    pub(super) from: Offset,
    /// Field of the message that has the records, if they are plain.
    pub(super) field: u32,
    /// Bytes of the whole message. Only a single record, or a single packed batch, may be larger.
    pub(super) bytes_max: usize,
    /// More messages follow until there are so many bytes: to go on in a compressed batch later means to decompress it
    /// from its start again.
    pub(super) in_all: usize,
    /// Records of all messages together, above 0. Only a packed batch may take them beyond it.
    pub(super) records_max: u64,
}

/// A message on its way to a client.
#[derive(Debug, Default, PartialEq)]
pub(super) struct Outgoing {
    /// Encoded `ConsumedRecord`s, each in the field that was wanted.
    pub(super) records: Bytes,
    pub(super) batches: Vec<v1::StoredBatch>,
    /// Whether it keeps hardly more memory alive than [`Outgoing::bytes`]. Otherwise only a copy may wait for a client.
    pub(super) fills_buffers: bool,
    /// Where to go on; may be before the end of what was read, if that did not all fit.
    pub(super) next_offset: Offset,
    /// Its records, and their bytes without offsets and times.
    pub(super) amount: Amount,
    /// With a filter: the offsets of its records.
    pub(super) matches: Vec<i64>,
    /// With a filter: the bytes that were scanned for them.
    pub(super) scanned_bytes: u64,
}

impl Outgoing {
    /// Room that it needs until it is sent. Never more than is sent, or some would stay behind.
    pub(super) fn bytes(&self) -> usize {
        let batches = self.batches.iter().map(|it| framed_len(it.encoded_len()));
        self.records.len() + batches.sum::<usize>()
    }
}

impl Wanted {
    /// Whether a message whose plain records have `bytes` takes one more with `len` bytes. It always takes its first.
    fn has_room(self, bytes: usize, len: usize) -> bool {
        bytes == 0 || bytes + len + MESSAGE_OVERHEAD_MAX <= self.bytes_max
    }
}

/// A message of plain records that is being filled.
struct Plain {
    field: u32,
    records: Vec<u8>,
    amount: Amount,
    next_offset: Offset,
}

impl Plain {
    fn new(field: u32, from: Offset, capacity: usize) -> Self {
        Self {
            field,
            records: Vec::with_capacity(capacity),
            amount: Amount::default(),
            next_offset: from,
        }
    }

    #[inline]
    fn push(&mut self, record: PageRecord<'_>) {
        consumed::append(record, self.field, &mut self.records);
        self.amount.records += 1;
        self.amount.bytes += framed_len(record.encoded.len()) as u64;
        self.next_offset = Offset(record.offset.cast_unsigned() + 1);
    }

    /// Ends this message, and begins the next.
    fn take(&mut self) -> Outgoing {
        Outgoing {
            // Without what it has grown by in advance.
            records: std::mem::take(&mut self.records).into_boxed_slice().into(),
            fills_buffers: true,
            amount: std::mem::take(&mut self.amount),
            next_offset: self.next_offset,
            ..Outgoing::default()
        }
    }
}

/// Picks from what was read: one message or more. `None` if stored batches cannot be decoded.
pub(super) async fn outgoing(
    batches: &[ReadBatch],
    wanted: Wanted,
    reader: &Reader,
) -> Option<Vec<Outgoing>> {
    if wanted.format == Format::Batches {
        return Some(vec![packed(batches, wanted)]);
    }
    let plain = i32::from(Compression::None);
    let bytes: usize = batches.iter().map(|batch| batch.records.len()).sum();
    if bytes <= INLINE_BYTES_MAX && batches.iter().all(|batch| batch.compression == plain) {
        return unpacked(batches, wanted);
    }
    // Uncompressed ones take turns too, or one client could keep all cores busy.
    let batches = batches.to_vec();
    let unpacking = reader.decompress(move || unpacked(&batches, wanted));
    unpacking.await.ok()?
}

fn packed(batches: &[ReadBatch], wanted: Wanted) -> Outgoing {
    let mut left = wanted.bytes_max.saturating_sub(MESSAGE_OVERHEAD_MAX);
    let mut next_offset = wanted.from;
    let mut amount = Amount::default();
    let mut fitting = Vec::with_capacity(batches.len());
    for batch in batches {
        let stored = v1::StoredBatch {
            base_offset: convert::offset(batch.base_offset),
            append_time_ms: batch.append_time_ms,
            batch: Some(batch.packed()),
        };
        let bytes = framed_len(stored.encoded_len());
        if (bytes > left && !fitting.is_empty()) || amount.records >= wanted.records_max {
            break;
        }
        left = left.saturating_sub(bytes);
        next_offset = batch.end_offset();
        amount.records += u64::from(batch.record_count);
        amount.bytes += batch.records.len() as u64;
        fitting.push(stored);
    }
    Outgoing {
        records: Bytes::new(),
        fills_buffers: ReadBatch::fill_buffers(&batches[..fitting.len()]),
        batches: fitting,
        amount,
        next_offset,
        ..Outgoing::default()
    }
}

fn unpacked(batches: &[ReadBatch], wanted: Wanted) -> Option<Vec<Outgoing>> {
    // A buffer that grows step by step leaves as much again to the allocator, which frees it late. One that is much too large
    // is copied when it shrinks.
    let about = |batch: &ReadBatch| {
        let overhead = consumed::overhead(batch.end_offset().into(), batch.append_time_ms);
        batch.records.len() + batch.record_count as usize * overhead
    };
    let bytes_max = wanted.bytes_max.saturating_sub(MESSAGE_OVERHEAD_MAX);
    let capacity = bytes_max.min(batches.iter().map(about).sum());
    if wanted.format == Format::RecordsOfWholeBatches {
        return Some(vec![super::legacy_records::unpacked(
            batches, wanted, capacity,
        )?]);
    }
    let mut message = Plain::new(wanted.field, wanted.from, capacity);
    let (mut messages, mut in_all, mut count) = (Vec::new(), 0, 0);
    'batches: for batch in batches {
        let mut stored = batch.records_from(message.next_offset.into())?;
        while let Some(record) = stored.next_record().ok()? {
            if !wanted.has_room(message.records.len(), consumed::len(record)) {
                in_all += message.records.len();
                messages.push(message.take());
                if in_all >= wanted.in_all {
                    break 'batches;
                }
            }
            message.push(record);
            count += 1;
            if count >= wanted.records_max {
                break 'batches;
            }
        }
    }
    if !message.records.is_empty() || messages.is_empty() {
        messages.push(message.take());
    }
    Some(messages)
}

/// One message of plain records.
pub(super) fn of_page(page: &Page, wanted: Wanted) -> Outgoing {
    let records = || page.records_from(wanted.from.into());
    let (mut bytes, mut count) = (0, 0);
    for len in records().map(consumed::len) {
        if count as u64 >= wanted.records_max || !wanted.has_room(bytes, len) {
            break;
        }
        (bytes, count) = (bytes + len, count + 1);
    }
    let mut message = Plain::new(wanted.field, wanted.from, bytes);
    records().take(count).for_each(|it| message.push(it));
    message.take()
}

/// One message with all the matches of a filter. `field` is as in [`Wanted`].
pub(super) fn of_matches(matches: &Matches, format: Format, field: u32) -> Outgoing {
    let message = if format == Format::Batches {
        let runs = matches
            .records
            .chunk_by(|a, b| a.offset + 1 == b.offset && a.append_time_ms == b.append_time_ms);
        Outgoing {
            batches: runs.map(repacked).collect(),
            amount: matches.amount(),
            ..Outgoing::default()
        }
    } else {
        let records = || matches.records.iter().map(PageRecord::from);
        let bytes = records().map(consumed::len).sum();
        let mut message = Plain::new(field, matches.next_offset, bytes);
        records().for_each(|it| message.push(it));
        message.take()
    };
    Outgoing {
        next_offset: matches.next_offset,
        matches: matches.records.iter().map(|it| it.offset).collect(),
        scanned_bytes: matches.scanned_bytes,
        ..message
    }
}

/// A batch of one or more consecutive records that were appended at the same time.
fn repacked(run: &[ScannedRecord]) -> v1::StoredBatch {
    const RECORDS_FIELD: u32 = 1;

    let mut records: Vec<u8> =
        Vec::with_capacity(run.iter().map(|it| framed_len(it.encoded.len())).sum());
    for record in run {
        prost::encoding::bytes::encode(RECORDS_FIELD, &record.encoded, &mut records);
    }
    v1::StoredBatch {
        base_offset: run[0].offset,
        append_time_ms: run[0].append_time_ms,
        batch: Some(v1::RecordBatch {
            compression: Compression::None.into(),
            record_count: run.len() as i32,
            crc32c: crc32c(&records),
            records: records.into(),
        }),
    }
}

#[cfg(test)]
mod tests {
    use kelda_broker::RECORD_OVERHEAD_MAX;
    use kelda_proto::{batch, limits::RECORD_BYTES_MAX};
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

    fn read_batch(
        base_offset: u64,
        records: &[v1::LogRecord],
        compression: Compression,
    ) -> ReadBatch {
        let packed = batch::pack(records, compression).unwrap();
        ReadBatch {
            base_offset: Offset(base_offset),
            append_time_ms: 77,
            compression: packed.compression,
            record_count: records.len() as u32,
            crc32c: packed.crc32c,
            records: packed.records,
            buffer_bytes: None,
        }
    }

    fn wanted(from: u64, bytes_max: usize) -> Wanted {
        Wanted {
            records_max: u64::MAX,
            format: Format::Records,
            from: Offset(from),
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
        let letters =
            |text: &str| -> Vec<_> { text.split(' ').map(|it| record(it, None)).collect() };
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
}

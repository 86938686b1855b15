//! Checks the batches of a restore, and makes log entries of them.

use std::ops::Range;

use bytes::Bytes;
use kelda_proto::{
    batch::{self, Rules, sparse},
    internal::v1::{BatchHeader, partition_command::Append},
    limits::{BATCH_BYTES_MAX, BATCH_RECORDS_MAX},
    v1::{Compression, RestoreRecordsRequest, RestoredBatch, StoredBatch, restored_batch::Content},
};
use kelda_storage::Part;
use kelda_types::Amount;

use super::carries;
use crate::{Error, produce::validate::refused_in};

/// Offsets stay where JSON numbers are exact.
const OFFSET_MAX: i64 = 1 << 53;
/// Lost records of a request, and of one batch in the log.
const LOST_RECORDS_MAX: i64 = 1 << 40;
const LOST_BATCH_RECORDS: i64 = 1 << 30;
/// An entry is closed at this size, as for a produce: a read of one batch loads all of its entry.
const ENTRY_BYTES: usize = 1 << 20;

/// A checked batch. Its header has its offset.
pub(super) type Batch = (BatchHeader, Part);

/// Checks all but the records, and returns how many they are.
pub(super) fn check_request(request: &RestoreRecordsRequest) -> Result<Amount, Error> {
    if !(0..OFFSET_MAX).contains(&request.log_start_offset) {
        return Err(Error::invalid(
            "log_start_offset",
            "must be 0 or more, and below 2^53",
        ));
    }
    if request.no_records && !request.batches.is_empty() {
        return Err(Error::invalid("batches", "must be empty with no_records"));
    }
    let (mut end, mut records, mut bytes, mut lost) = (None, 0, 0, 0);
    for (index, batch) in request.batches.iter().enumerate() {
        let invalid = |rule| Error::invalid(format!("batches[{index}]"), rule);
        let offsets =
            offsets(batch).filter(|it| (0..it.end).contains(&it.start) && it.end < OFFSET_MAX);
        let offsets = offsets
            .ok_or_else(|| invalid("must have records, at offsets from 0 and below 2^53, and a hole and a time for each or for none"))?;
        if end
            .replace(offsets.end)
            .is_some_and(|end| end != offsets.start)
        {
            return Err(invalid("must begin where the one before it ends"));
        }
        match &batch.content {
            Some(Content::Stored(it)) if it.append_time_ms < 0 => {
                return Err(invalid("must have an append time of 0 or more"));
            }
            Some(Content::Stored(it)) => {
                // The count is not checked yet, and must not use a quota up.
                let count = it.batch.as_ref().map_or(0, |it| it.record_count);
                records += u64::from(count.unsigned_abs()).min(BATCH_RECORDS_MAX as u64);
                bytes += it.batch.as_ref().map_or(0, |it| it.records.len());
            }
            _ => lost += offsets.end - offsets.start,
        }
    }
    if lost >= LOST_RECORDS_MAX {
        return Err(Error::invalid(
            "batches",
            "must have fewer than 2^40 lost records",
        ));
    }
    if bytes > BATCH_BYTES_MAX {
        return Err(Error::BatchTooLarge {
            size_bytes: bytes,
            limit_bytes: BATCH_BYTES_MAX,
        });
    }
    carries::check_request(request)?;
    Ok(Amount {
        records,
        bytes: bytes as u64,
    })
}

pub(super) fn offsets(batch: &RestoredBatch) -> Option<Range<i64>> {
    Some(match batch.content.as_ref()? {
        Content::Stored(it) => it.base_offset..sparse::end_offset(it)?,
        Content::Lost(it) => it.start_offset..it.end_offset,
    })
}

/// Checks the records of a request that has passed [`check_request`]. It decompresses them.
pub(super) fn check_records(batches: Vec<RestoredBatch>) -> Result<Vec<Batch>, Error> {
    let mut checked = Vec::with_capacity(batches.len());
    for content in batches.into_iter().filter_map(|it| it.content) {
        match content {
            Content::Stored(stored) => checked.push(check_stored(stored)?),
            Content::Lost(range) => checked.extend(lost(range.start_offset..range.end_offset)),
        }
    }
    Ok(checked)
}

fn check_stored(stored: StoredBatch) -> Result<Batch, Error> {
    let packed = stored.batch.unwrap_or_default();
    let rules = Rules {
        batch_bytes_max: BATCH_BYTES_MAX,
        ..Rules::default()
    };
    let summary = batch::check_stored(&packed, &rules, |_| {})
        .map_err(|error| refused_in("batches.stored.batch", &error))?;
    let compression = match packed.compression() {
        Compression::Unspecified => Compression::None,
        given => given,
    };
    let header = BatchHeader {
        compression: compression.into(),
        record_count: summary.record_count,
        max_timestamp_ms: summary.max_timestamp_seen_ms(stored.append_time_ms).max(0),
        expected_offset: Some(stored.base_offset),
        append_time_ms: Some(stored.append_time_ms),
        ..BatchHeader::default()
    };
    Ok((
        header,
        Part {
            bytes: packed.records,
            crc32c: packed.crc32c,
        },
    ))
}

fn lost(offsets: Range<i64>) -> impl Iterator<Item = Batch> {
    let end = offsets.end;
    offsets
        .step_by(LOST_BATCH_RECORDS as usize)
        .map(move |first| {
            let header = BatchHeader {
                record_count: (end - first).min(LOST_BATCH_RECORDS) as u32,
                expected_offset: Some(first),
                lost: true,
                ..BatchHeader::default()
            };
            (
                header,
                Part {
                    bytes: Bytes::new(),
                    crc32c: batch::crc32c(&[]),
                },
            )
        })
}

/// The entries for the batches from offset `end` on. They have no time of their own, so the log keeps that of its batches.
pub(super) fn entries(mut batches: Vec<Batch>, end: i64) -> Vec<(Append, Vec<Part>)> {
    // A search for a time between two batches must meet the lost records between them.
    let mut following = (None, 0);
    for (header, _) in batches.iter_mut().rev() {
        if header.lost {
            (header.append_time_ms, header.max_timestamp_ms) = following;
        } else {
            following = (header.append_time_ms, (header.max_timestamp_ms - 1).max(0));
        }
    }
    let (mut entries, mut bytes) = (Vec::<(Append, Vec<Part>)>::new(), 0);
    for (header, part) in batches
        .into_iter()
        .filter(|(it, _)| it.expected_offset >= Some(end))
    {
        bytes += part.bytes.len();
        match entries.last_mut() {
            Some((append, parts)) if bytes <= ENTRY_BYTES => {
                append.batches.push(header);
                parts.push(part);
            }
            _ => {
                bytes = part.bytes.len();
                entries.push((
                    Append {
                        batches: vec![header],
                        ..Append::default()
                    },
                    vec![part],
                ));
            }
        }
    }
    entries
}

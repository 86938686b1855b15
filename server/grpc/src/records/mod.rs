//! Puts stored batches into the form that a client wants, and no more of them than fit its message.
//!
//! Plain records are copied as they are on the disk: decoded, small ones would take many times their size.

mod dense;

use bytes::Bytes;
use dense::Runs;
use kelda_broker::{MESSAGE_OVERHEAD_MAX, Matches, Page, PageRecord, ReadBatch, Reader};
use kelda_proto::{
    batch::framed_len,
    v1::{self, Compression},
};
use kelda_types::{Amount, Offset};
use prost::Message as _;

use super::{consumed, convert::Format};

/// Batches of up to this many bytes are unpacked where they are; more would hold up the other connections of the
/// worker.
const INLINE_BYTES_MAX: usize = 64 << 10;

/// Which records of what was read a client wants.
#[derive(Clone, Copy, Debug)]
pub(super) struct Wanted {
    pub(super) format: Format,
    /// The first one.
    pub(super) from: Offset,
    /// The offset to stop before. Only a whole batch may reach beyond it.
    pub(super) to: Offset,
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
    /// Offset of its first record, unless its batches are as they were stored.
    pub(super) first_offset: Option<i64>,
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
    /// Whether a message whose records have `bytes` takes one more with `len` bytes. It always takes its first.
    fn has_room(self, bytes: usize, len: usize) -> bool {
        bytes == 0 || bytes + len + MESSAGE_OVERHEAD_MAX <= self.bytes_max
    }
}

/// A message that is filled record by record.
struct Filling {
    field: u32,
    records: Vec<u8>,
    /// Takes the place of `records` for a client that wants batches.
    runs: Option<Runs>,
    amount: Amount,
    first_offset: Option<i64>,
    next_offset: Offset,
}

impl Filling {
    fn new(format: Format, field: u32, from: Offset, capacity: usize) -> Self {
        let is_packed = matches!(format, Format::Batches | Format::SparseBatches);
        Self {
            field,
            records: Vec::with_capacity(if is_packed { 0 } else { capacity }),
            runs: is_packed.then(Runs::default),
            amount: Amount::default(),
            first_offset: None,
            next_offset: from,
        }
    }

    /// Its bytes, and those that a record would add, at most.
    #[inline]
    fn sizes(&self, record: PageRecord<'_>) -> (usize, usize) {
        match &self.runs {
            Some(runs) => (runs.bytes_max(), runs.len_max(record)),
            None => (self.records.len(), consumed::len(record)),
        }
    }

    #[inline]
    fn push(&mut self, record: PageRecord<'_>) {
        match &mut self.runs {
            Some(runs) => runs.push(record),
            None => consumed::append(record, self.field, &mut self.records),
        }
        self.amount.records += 1;
        self.amount.bytes += framed_len(record.encoded.len()) as u64;
        self.first_offset.get_or_insert(record.offset);
        self.next_offset = Offset(record.offset.cast_unsigned() + 1);
    }

    /// Ends this message, and begins the next.
    fn take(&mut self) -> Outgoing {
        Outgoing {
            // Without what it has grown by in advance.
            records: std::mem::take(&mut self.records).into_boxed_slice().into(),
            batches: self.runs.as_mut().map(Runs::take).unwrap_or_default(),
            fills_buffers: self.runs.is_none(),
            amount: std::mem::take(&mut self.amount),
            first_offset: self.first_offset.take(),
            next_offset: self.next_offset,
            ..Outgoing::default()
        }
    }
}

/// All batches of one read are sparse, or none is.
fn are_sparse(batches: &[ReadBatch]) -> bool {
    batches.first().is_some_and(|it| it.sparse.is_some())
}

/// Picks from what was read: one message or more. `None` if stored batches cannot be decoded.
pub(super) async fn outgoing(
    batches: &[ReadBatch],
    wanted: Wanted,
    reader: &Reader,
) -> Option<Vec<Outgoing>> {
    if wanted.format == Format::SparseBatches
        || (wanted.format == Format::Batches && !are_sparse(batches))
    {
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
        let stored = batch.stored();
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
    // The records of a sparse batch were not produced together.
    if wanted.format == Format::RecordsOfWholeBatches && !are_sparse(batches) {
        return Some(vec![super::legacy_records::unpacked(
            batches, wanted, capacity,
        )?]);
    }
    let mut message = Filling::new(wanted.format, wanted.field, wanted.from, capacity);
    let (mut messages, mut in_all, mut count) = (Vec::new(), 0, 0);
    'batches: for batch in batches {
        let mut stored = batch.records_from(message.next_offset.into())?;
        while let Some(record) = stored.next_record().ok()? {
            // The read ends in a hole.
            if record.offset.cast_unsigned() >= wanted.to.0 {
                message.next_offset = wanted.to;
                break 'batches;
            }
            let (bytes, len) = message.sizes(record);
            if !wanted.has_room(bytes, len) {
                in_all += bytes;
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
    if message.amount.records > 0 || messages.is_empty() {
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
    let mut message = Filling::new(wanted.format, wanted.field, wanted.from, bytes);
    records().take(count).for_each(|it| message.push(it));
    message.take()
}

/// One message with all the matches of a filter. `field` is as in [`Wanted`].
pub(super) fn of_matches(matches: &Matches, format: Format, field: u32) -> Outgoing {
    let records = || matches.records.iter().map(PageRecord::from);
    let bytes = records().map(consumed::len).sum();
    let mut message = Filling::new(format, field, matches.next_offset, bytes);
    records().for_each(|it| message.push(it));
    Outgoing {
        next_offset: matches.next_offset,
        matches: matches.records.iter().map(|it| it.offset).collect(),
        scanned_bytes: matches.scanned_bytes,
        ..message.take()
    }
}

#[cfg(test)]
mod tests;

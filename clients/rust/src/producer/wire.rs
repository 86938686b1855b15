//! A batch as it is sent, and what its ack says.

use bytes::{Bytes, BytesMut};
use kelda_proto::v1::{Compression, ProduceResponse, RecordBatch, RecordViolation};
use kelda_proto::{batch, limits};

use super::delivery::RecordPosition;
use super::outbox::Entry;
use crate::error::Error;

/// Packs a batch, compressed if that makes it smaller.
pub(super) fn pack(
    records: &Bytes,
    count: u32,
    compression: Compression,
) -> Result<RecordBatch, batch::Error> {
    let count = count as usize;
    let packed = batch::pack_encoded(records, count, compression)?;
    if packed.records.len() < records.len() || compression == Compression::None {
        return Ok(packed);
    }
    batch::pack_encoded(records, count, Compression::None)
}

/// Takes the records that an ack names out of a batch. Nothing, and no change, unless it names some of them in ascending order.
pub(super) fn remove_invalid(entry: &mut Entry, violations: Vec<RecordViolation>) -> Option<()> {
    let mut violations = violations.into_iter().peekable();
    violations.peek()?;
    let records = batch::unpack(&entry.batch, limits::DECOMPRESSED_BYTES_MAX).ok()?;
    let first_indexes = (0..).filter(|index| !entry.invalid.contains_key(index));
    let (mut kept, mut invalid) = (BytesMut::new(), Vec::new());
    for ((index, record), first_index) in (0..).zip(&records).zip(first_indexes) {
        match violations.next_if(|it| it.record_index == index) {
            Some(violation) => invalid.push((first_index, Error::invalid_record(violation))),
            None => batch::append_record(&mut kept, record),
        }
    }
    if violations.next().is_some() {
        return None;
    }
    let count = entry.sealed.record_count - invalid.len() as u32;
    if count > 0 {
        entry.batch = pack(&kept.freeze(), count, entry.batch.compression()).ok()?;
    }
    entry.sealed.record_count = count;
    entry.invalid.extend(invalid);
    Some(())
}

/// Where the batch is, by its ack, and whether it was there before.
pub(super) fn position(
    entry: &Entry,
    response: &ProduceResponse,
) -> Result<(RecordPosition, bool), Error> {
    let [ack] = response.partitions.as_slice() else {
        return Err(Error::Protocol {
            detail: "an ack of one batch does not name one partition",
        });
    };
    let partition = entry.sealed.partition;
    let same_partition = u32::try_from(ack.partition) == Ok(partition);
    let same_count = u32::try_from(ack.record_count) == Ok(entry.sealed.record_count);
    if !same_partition || !same_count {
        return Err(Error::Protocol {
            detail: "an ack is not about the batch that was sent",
        });
    }
    let position = RecordPosition {
        partition,
        offset: ack
            .base_offset
            .and_then(|offset| u64::try_from(offset).ok()),
    };
    Ok((position, ack.duplicate))
}

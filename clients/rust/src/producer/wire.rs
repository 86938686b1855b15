//! A batch as it is sent, and what its ack says.

use kelda_proto::batch;
use kelda_proto::v1::{Compression, ProduceResponse, RecordBatch};

use super::accumulator::Sealed;
use super::delivery::RecordPosition;
use super::outbox::Entry;
use crate::error::Error;

/// Packs a batch, compressed if that makes it smaller.
pub(super) fn pack(sealed: &Sealed, compression: Compression) -> Result<RecordBatch, batch::Error> {
    let count = sealed.record_count as usize;
    let packed = batch::pack_encoded(&sealed.records, count, compression)?;
    if packed.records.len() < sealed.records.len() || compression == Compression::None {
        return Ok(packed);
    }
    batch::pack_encoded(&sealed.records, count, Compression::None)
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

//! Checks the sparse batches of a restore, and makes the carries of a base of them.

use bytes::Bytes;
use kelda_machine::compaction::RestoredBase;
use kelda_proto::{
    batch::{crc32c, sparse},
    internal::v1::partition_command::Carry,
    v1::{Compression, RestoreRecordsRequest, RestoredBatch, StoredBatch, restored_batch::Content},
};
use kelda_storage::Part;

use crate::{Error, produce::validate::refused_in};

pub(super) const ORDER_RULE: &str =
    "must not be sparse after a dense batch, or after lost offsets that ended a request";

fn stored(batch: &RestoredBatch) -> Option<&StoredBatch> {
    match &batch.content {
        Some(Content::Stored(it)) => Some(it),
        _ => None,
    }
}

/// The batches up to the last sparse one, which belong to the base, and the others.
pub(super) fn split(batches: &[RestoredBatch]) -> (&[RestoredBatch], &[RestoredBatch]) {
    let last = batches
        .iter()
        .rposition(|it| stored(it).is_some_and(sparse::is_sparse));
    batches.split_at(last.map_or(0, |at| at + 1))
}

/// The memory of the decoded holes and times.
pub(super) fn list_bytes(batches: &[RestoredBatch]) -> usize {
    batches
        .iter()
        .filter_map(stored)
        .map(|it| 2 * size_of_val(&it.holes[..]))
        .sum()
}

/// Checks what only sparse batches have. Their offsets are valid.
pub(super) fn check_request(request: &RestoreRecordsRequest) -> Result<(), Error> {
    if request.tombstone_horizon < 0 {
        return Err(Error::invalid("tombstone_horizon", "must be 0 or more"));
    }
    for (index, batch) in split(&request.batches).0.iter().enumerate() {
        let rule = match stored(batch) {
            Some(it) if !sparse::is_sparse(it) => {
                return Err(Error::invalid("batches", ORDER_RULE));
            }
            Some(it) if sparse::places(it).any(|(_, time_ms)| time_ms < 0) => {
                "must have append times of 0 or more"
            }
            Some(StoredBatch {
                batch: Some(it), ..
            }) if it.compression() != Compression::Lz4 => {
                "must have COMPRESSION_LZ4, since it is sparse"
            }
            _ => continue,
        };
        return Err(Error::invalid(format!("batches[{index}]"), rule));
    }
    Ok(())
}

/// Checks the records of batches that belong to the base. It decompresses them.
pub(super) fn check_records(
    batches: Vec<RestoredBatch>,
    base: RestoredBase,
) -> Result<Vec<(Carry, Part)>, Error> {
    let check = |content| {
        let (carry, bytes) = match content {
            Content::Stored(it) => base
                .carry(it)
                .map_err(|error| refused_in("batches.stored.batch", &error))?,
            Content::Lost(it) => (base.lost(it.start_offset..it.end_offset), Bytes::new()),
        };
        let crc32c = crc32c(&bytes);
        Ok((carry, Part { bytes, crc32c }))
    };
    batches
        .into_iter()
        .filter_map(|it| it.content)
        .map(check)
        .collect()
}

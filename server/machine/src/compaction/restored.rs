//! Makes the carries with which a restore or a salvage rebuilds a base.

use std::ops::Range;

use bytes::Bytes;
use kelda_proto::{
    batch::{self, Error, Rules, queue_fields, sparse, value_of},
    internal::v1::{SparseBatch, partition_command::Carry},
    limits::BATCH_BYTES_MAX,
    v1::{Compression, StoredBatch},
};
use prost::Message as _;

/// What a rebuilt base has beside its records.
#[derive(Clone, Copy, Debug, Default)]
pub struct RestoredBase {
    /// That of the old base.
    pub tombstone_horizon: i64,
    /// The age of its tombstones counts from this time.
    pub time_ms: i64,
    /// Whether retention limits its size. The old base may have counted as its records did before a pass gave them LZ4, so this one
    /// counts as if it had zstd.
    pub has_size_limit: bool,
}

impl RestoredBase {
    /// The carry for a sparse batch, and its part.
    ///
    /// # Errors
    /// If the batch is not sparse, is damaged, or exceeds the broker's limits.
    pub fn carry(self, stored: StoredBatch) -> Result<(Carry, Bytes), Error> {
        let end = sparse::end_offset(&stored).filter(|_| sparse::is_sparse(&stored));
        let (end, packed) = end.zip(stored.batch.as_ref()).ok_or(Error::Malformed {
            detail: "not a sparse batch",
        })?;
        let rules = Rules {
            batch_bytes_max: BATCH_BYTES_MAX,
            ..Rules::default()
        };
        let mut carry = Carry {
            lost: false,
            ..self.lost(stored.base_offset..end)
        };
        let mut times = sparse::places(&stored).map(|(_, time_ms)| time_ms);
        batch::check_stored(packed, &rules, |record| {
            let time_ms = times.next().unwrap_or_default();
            let timestamp_ms = batch::timestamp_of(record).unwrap_or(time_ms);
            carry.record_count += 1;
            carry.append_time_ms = carry.append_time_ms.max(time_ms);
            carry.max_timestamp_ms = carry.max_timestamp_ms.max(timestamp_ms);
            carry.has_new_tombstones |=
                value_of(record).is_none() && queue_fields(record).key.is_some();
        })?;
        drop(times);
        if self.has_size_limit {
            let records =
                batch::decompress(packed.compression(), &packed.records, BATCH_BYTES_MAX)?;
            let count = carry.record_count as usize;
            let repacked = batch::pack_encoded(&records, count, Compression::Zstd)?;
            carry.record_bytes = repacked.records.len() as u64;
        }
        let mut append_time_deltas_ms = stored.append_time_deltas_ms;
        append_time_deltas_ms[0] = append_time_deltas_ms[0].wrapping_add(stored.append_time_ms);
        let part = SparseBatch {
            batch: stored.batch,
            holes: stored.holes,
            append_time_deltas_ms,
        };
        Ok((carry, part.encode_to_vec().into()))
    }

    /// The carry for offsets whose records are lost. Its part is empty.
    pub fn lost(self, offsets: Range<i64>) -> Carry {
        Carry {
            start_offset: offsets.start,
            end_offset: offsets.end,
            lost: true,
            restored: true,
            // A restore up to a time may end the log here.
            tombstone_horizon: self.tombstone_horizon.min(offsets.end),
            time_ms: self.time_ms,
            ..Carry::default()
        }
    }
}

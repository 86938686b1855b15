//! The part of a partition's state that readers watch.

use kelda_machine::partition::{LogPosition, Partition, stages::StageCounts, tier::TierView};
use kelda_types::Offset;

/// What readers may see of a partition: `[log_start, end)`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct PartitionView {
    /// Oldest offset. A replica that catches up may lack the base or descriptions of objects: then it is later than on the
    /// leader, and falls afterwards.
    pub log_start: Offset,
    /// The replicated log start. `log_start` exceeds it while this replica lacks records.
    pub trimmed_before: Offset,
    /// Offset behind the newest committed record.
    pub end: Offset,
    /// See [`Partition::end_bytes`].
    pub end_bytes: u64,
    /// Append time of the newest batch.
    pub append_time_ms: i64,
    /// See [`Partition::keep_from`]. The records before its offset are in the base, or in objects.
    pub keep_from: LogPosition,
    /// See [`Partition::carried_bytes`].
    pub carried_bytes: u64,
    /// The offset after the newest tombstone that compaction has dropped; 0 without a base.
    pub tombstone_horizon: Offset,
    /// Its open transactions.
    pub stages: StageCounts,
    /// How far it is tiered.
    pub tier: TierView,
}

impl PartitionView {
    /// See [`Partition::upload_from`].
    pub fn upload_from(&self) -> Offset {
        self.tier.uploaded_end.max(self.trimmed_before)
    }

    /// Whether this replica serves an offset from objects, and not from its log.
    pub fn is_cold(&self, offset: Offset) -> bool {
        (self.log_start..self.keep_from.offset.min(self.tier.uploaded_end)).contains(&offset)
    }
}

pub(super) fn view_of(partition: &Partition, superseded: LogPosition) -> PartitionView {
    let base = partition.compaction().and_then(|it| it.base);
    PartitionView {
        log_start: partition.readable_from(superseded),
        trimmed_before: partition.log_start(),
        end: partition.next_offset(),
        end_bytes: partition.end_bytes(),
        append_time_ms: partition.append_time_ms(),
        keep_from: partition.keep_from(superseded),
        carried_bytes: partition.carried_bytes(),
        tombstone_horizon: Offset(base.map_or(0, |it| it.tombstone_horizon.cast_unsigned())),
        stages: partition.stage_counts(),
        tier: partition.tier(),
    }
}

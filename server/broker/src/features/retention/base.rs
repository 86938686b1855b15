//! Retention within the base of a compacted partition, which has no offset rows.

use kelda_consensus::PartitionView;
use kelda_machine::compaction::inflation;
use kelda_storage::{Error, Search};
use kelda_types::{Offset, Since, lock::Locked as _};

use super::State;
use crate::{
    log::Log,
    read::rows::{first_carried_since, record_bytes_from},
};

/// Whether a search that has found this offset among the offset rows must go on in the base.
pub(super) fn decides(view: &PartitionView, found: Offset) -> bool {
    view.log_start < view.keep_from.offset
        && found <= view.keep_from.offset
        && !view.is_cold(view.log_start)
}

/// The end of the older records, and the append time of the next one; `None` if the whole base is older.
pub(super) async fn first_since(
    log: &Log,
    view: &PartitionView,
    since: Since,
) -> Result<Option<(Offset, i64)>, Error> {
    let start = view.log_start;
    let oldest = *log.state::<State>().oldest.locked();
    if let Some((_, time_ms)) = oldest.filter(|(at, time_ms)| since.matches(*at, *time_ms)) {
        return Ok(Some((start, time_ms)));
    }
    let Some(young) = first_carried_since(log, start, since).await? else {
        return Ok(None);
    };
    if young.older_end == start {
        *log.state::<State>().oldest.locked() = young.offset.map(|it| (it, young.time_ms));
    }
    Ok(Some((young.older_end, young.time_ms)))
}

/// The start of the first carry that has some of the partition's last `bytes_max` bytes. The copy of an open pass does not count.
pub(super) async fn first_within(
    log: &Log,
    view: &PartitionView,
    bytes_max: u64,
) -> Result<Offset, Error> {
    let (raft_group, base_end) = (&log.raft_group, view.keep_from.offset);
    let rows = raft_group
        .store()
        .bracket(Search::Contains(base_end))
        .await?;
    let appended = match rows.after {
        Some(row) => record_bytes_from(log, view, &row, base_end).await,
        None => 0,
    };
    if appended >= bytes_max {
        return Ok(base_end);
    }
    let base = raft_group.compaction().base.unwrap_or_default();
    let kept = (bytes_max - appended) as f64 * inflation(&base);
    let deletable = base.bytes.saturating_sub(kept.ceil() as u64);
    let first = raft_group.with_carries(|rows| {
        // The machine is ahead of the view, and may have another base by now.
        rows.last()
            .filter(|it| deletable > 0 && it.end_offset == base_end.0)?;
        rows[..rows.partition_point(|it| it.bytes_before <= deletable)]
            .last()
            .copied()
    });
    let is_same = raft_group.compaction().base == Some(base);
    Ok(first
        .filter(|_| is_same)
        .map_or(view.log_start, |it| Offset(it.start_offset)))
}

//! Finds offsets and sizes by the offset rows of a replica, without reading a record.

use kelda_consensus::PartitionView;
use kelda_storage::{self as storage, Search};
use kelda_types::{LogIndex, Offset, OffsetRow};

use super::local::batch_headers;
use crate::log::Log;

/// The offset of the first batch in the log that may match, and the first readable row that does.
pub(crate) async fn first_local_match(
    log: &Log,
    view: &PartitionView,
    search: Search,
) -> Result<(Offset, Option<OffsetRow>), storage::Error> {
    let store = log.raft_group.store();
    let (offset, row) = match store.find(search).await {
        Ok(Some(row)) => (row.base_offset, Some(row)),
        Err(error) if !error.is_corrupt() => return Err(error),
        // The last rows may be lost without a trace.
        _ => {
            let rows = store.bracket(search).await?;
            (
                rows.before.map_or(view.log_start, |row| row.end_offset()),
                rows.after,
            )
        }
    };
    Ok((offset.min(view.end), row))
}

/// The bytes of the batches from an offset on, given the row that has it. Those that transactions have aborted do not count.
pub(crate) async fn record_bytes_from(
    log: &Log,
    view: &PartitionView,
    row: &OffsetRow,
    at: Offset,
) -> u64 {
    let before = bytes_before(log, row, at).await;
    let aborted = log
        .raft_group
        .with_state(|it| it.aborted_bytes_since(before));
    view.end_bytes.saturating_sub(before + aborted)
}

/// The bytes of all batches that begin before an offset, given the row that has it. The row before that one may be purged, so
/// the size of the batch comes from its entry. If that cannot be read, the batch counts too.
pub(crate) async fn bytes_before(log: &Log, row: &OffsetRow, at: Offset) -> u64 {
    if row.base_offset < at {
        return row.end_bytes;
    }
    let store = log.raft_group.store();
    let heads = store
        .read_heads(row.index, LogIndex(row.index.0 + 1), 1)
        .await;
    let length = heads.ok().and_then(|mut heads| {
        let (head, part) = (heads.pop()?, row.part as usize);
        match *head.part_lengths.get(part)? {
            0 => Some(batch_headers(head.header)?.get(part)?.source?.bytes),
            length => Some(length),
        }
    });
    row.end_bytes.saturating_sub(length.map_or(0, u64::from))
}

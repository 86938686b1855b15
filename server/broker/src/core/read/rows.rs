//! Finds offsets and sizes by the offset rows and the carries of a replica.

use kelda_consensus::PartitionView;
use kelda_storage::{self as storage, Search};
use kelda_types::{LogIndex, Offset, OffsetRow, Since};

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

/// The first record of a base that is not older than a time.
pub(crate) struct Young {
    /// The end of the older records.
    pub(crate) older_end: Offset,
    /// `None` if its carry cannot be read.
    pub(crate) offset: Option<Offset>,
    pub(crate) time_ms: i64,
}

/// `None` if the whole base is older from `start` on. It reads a carry, since a pass may pack old records together with new ones.
pub(crate) async fn first_carried_since(
    log: &Log,
    start: Offset,
    since: Since,
) -> Result<Option<Young>, storage::Error> {
    let (row, has_rows) = log.raft_group.with_carries(|rows| {
        let mut visible = rows.iter().skip_while(|it| it.end_offset <= start.0);
        let row = visible.find(|it| since.matches(Offset(it.end_offset - 1), it.append_time_ms));
        (row.copied(), !rows.is_empty())
    });
    let Some(row) = row else {
        // Without rows, a snapshot or a trim has just taken the base, and nothing is known of its age.
        return Ok((!has_rows).then_some(Young {
            older_end: start,
            offset: None,
            time_ms: 0,
        }));
    };
    let (mut end, mut found) = (Offset(row.start_offset).max(start), None);
    // A damaged carry goes as a whole, by the time in its row.
    let source = match log.raft_group.read_base(end).await {
        Err(error) if error.is_corrupt() => None,
        read => read?,
    };
    if let Some(source) = source {
        let _ = source.for_each(|record| {
            if found.is_some() || record.offset < end {
                return;
            }
            match since.matches(record.offset, record.append_time_ms) {
                true => found = Some((record.offset, record.append_time_ms)),
                false => end = Offset(record.offset.0 + 1),
            }
        });
    }
    Ok(Some(Young {
        older_end: end,
        offset: found.map(|it| it.0),
        time_ms: found.map_or(row.append_time_ms, |it| it.1),
    }))
}

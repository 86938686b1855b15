//! Retention within the base of a compacted partition, which has no offset rows.

use kelda_consensus::PartitionView;
use kelda_machine::compaction::inflation;
use kelda_storage::{Error, Search};
use kelda_types::{Offset, Since, lock::Locked as _};

use super::State;
use crate::{log::Log, read::rows::record_bytes_from};

/// Whether a search that has found this offset among the offset rows must go on in the base.
pub(super) fn decides(view: &PartitionView, found: Offset) -> bool {
    view.log_start < view.keep_from.offset
        && found <= view.keep_from.offset
        && !view.is_cold(view.log_start)
}

/// The end of the older records, and the append time of the next one; `None` if the whole base is older.
///
/// It looks at single records, since each pass may pack an old one together with new ones.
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
    let (row, has_rows) = log.raft_group.with_carries(|rows| {
        let mut visible = rows.iter().skip_while(|it| it.end_offset <= start.0);
        let row = visible.find(|it| since.matches(Offset(it.end_offset - 1), it.append_time_ms));
        (row.copied(), !rows.is_empty())
    });
    let Some(row) = row else {
        // Without rows, a snapshot or a trim has just taken the base, and nothing is known of its age.
        return Ok((!has_rows).then_some((start, 0)));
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
    if end == start {
        *log.state::<State>().oldest.locked() = found;
    }
    Ok(Some((end, found.map_or(row.append_time_ms, |it| it.1))))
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

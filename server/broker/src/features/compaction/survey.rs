//! Measures a log by its rows.

use kelda_machine::{
    compaction::{Backlog, GAIN_BYTES_MIN, Needs, Situation, Whole, inflation},
    partition::Partition,
};
use kelda_proto::v1::CompactionHold;
use kelda_storage::Search;
use kelda_types::{Offset, OffsetRow};

use super::status::Seen;
use crate::{
    Error,
    contract::offset,
    log::Log,
    read::rows::{bytes_before, first_carried_since, record_bytes_from},
};

pub(super) struct Survey {
    pub(super) situation: Situation,
    /// Why the backlog ends before the log does.
    pub(super) hold: CompactionHold,
    /// When the time alone changes the situation.
    pub(super) valid_until_ms: i64,
}

pub(super) async fn survey(
    log: &Log,
    seen: &Seen,
    needs: Needs,
    now_ms: i64,
) -> Result<Survey, Error> {
    let (raft_group, Seen { view, config, .. }) = (&log.raft_group, seen);
    let (mut end, mut hold, mut valid_until_ms) = (view.end, CompactionHold::Unspecified, i64::MAX);
    let after_ms = config.compact_after_ms;
    if after_ms > 0 && view.keep_from.offset < end {
        let young = raft_group.appended_since(now_ms.saturating_sub(after_ms), now_ms);
        if let Some(row) = find(log, young).await?.filter(|it| it.base_offset < end) {
            (end, hold) = (
                row.base_offset.max(view.keep_from.offset),
                CompactionHold::Age,
            );
            valid_until_ms = raft_group
                .appended_at(&row, now_ms)
                .saturating_add(after_ms);
        }
    }
    let state = raft_group.compaction();
    let base = state.base.unwrap_or_default();
    // A pass over the whole log has carried young records too.
    if let Some(keeps_from) = base.keeps_from.filter(|_| after_ms > 0) {
        let newest_ms =
            raft_group.with_carries(|rows| rows.iter().map(|it| it.append_time_ms).max());
        let old_at_ms = newest_ms.unwrap_or(0).saturating_add(after_ms);
        if old_at_ms > now_ms {
            (end, hold) = (offset(keeps_from).max(view.log_start), CompactionHold::Age);
            valid_until_ms = old_at_ms;
            // Otherwise full passes could follow each other for ever, and compact nothing.
            if state.pass.is_some()
                || raft_group.with_state(Partition::refused_bytes) >= GAIN_BYTES_MIN
            {
                let since = raft_group
                    .with_state(|it| it.appended_since(now_ms.saturating_sub(after_ms), now_ms));
                let young = first_carried_since(log, end, since).await;
                end = young
                    .map_err(|error| log.storage_error(&error))?
                    .map_or(end, |it| it.older_end);
            }
        }
    }
    let unsettled = offset(needs.unsettled_offset).max(view.log_start);
    if unsettled < end {
        (end, hold) = (unsettled, CompactionHold::ConsumerGroup);
        // A batch is freed and backed up only as a whole.
        if end > view.keep_from.offset
            && let Some(row) = find(log, Search::Contains(end)).await?
        {
            end = row.base_offset.clamp(view.keep_from.offset, end);
        }
    }
    let trimmed_bytes = raft_group.with_carries(|rows| {
        let trimmed = rows.partition_point(|it| it.start_offset < view.log_start.0);
        rows[..trimmed].last().map(|it| it.bytes_before)
    });
    let carried = base.bytes.saturating_sub(trimmed_bytes.unwrap_or(0)) as f64 / inflation(&base);
    let situation = Situation {
        config: *config,
        state,
        log_start: view.log_start.into(),
        trimmed_bytes,
        whole: whole(log, seen, carried as u64).await?,
        backlog: backlog(log, seen, end, now_ms).await?,
        unread_offset: needs.unread_offset,
        now_ms,
    };
    Ok(Survey {
        valid_until_ms: valid_until_ms.min(situation.next_deadline_ms().unwrap_or(i64::MAX)),
        situation,
        hold,
    })
}

async fn whole(log: &Log, Seen { view, .. }: &Seen, mut record_bytes: u64) -> Result<Whole, Error> {
    let start = view.keep_from.offset;
    if start < view.end
        && let Some(first) = find(log, Search::Contains(start)).await?
    {
        record_bytes += record_bytes_from(log, view, &first, start).await;
    }
    Ok(Whole {
        end_offset: view.end.into(),
        record_bytes,
        refused_bytes: log.raft_group.with_state(Partition::refused_bytes),
    })
}

async fn backlog(
    log: &Log,
    Seen { view, .. }: &Seen,
    end: Offset,
    now_ms: i64,
) -> Result<Backlog, Error> {
    let (start, mut end_bytes) = (view.keep_from.offset, view.end_bytes);
    let mut backlog = Backlog {
        end_offset: end.into(),
        ..Backlog::default()
    };
    if (start..view.end).contains(&end)
        && let Some(next) = find(log, Search::Contains(end)).await?
    {
        backlog.next_index = Some(next.index.0);
        end_bytes = bytes_before(log, &next, end).await;
    }
    if start < end
        && let Some(first) = find(log, Search::Contains(start)).await?
    {
        backlog.oldest_ms = Some(log.raft_group.appended_at(&first, now_ms));
        backlog.bytes = end_bytes.saturating_sub(bytes_before(log, &first, start).await);
    }
    Ok(backlog)
}

async fn find(log: &Log, search: Search) -> Result<Option<OffsetRow>, Error> {
    let store = log.raft_group.store();
    let found = match store.find(search).await {
        // The only replica goes on with the next sound row, or no pass could accept the damage.
        Err(error) if error.is_corrupt() && log.condemn().is_ok() => {
            store.bracket(search).await.map(|it| it.after)
        }
        found => found,
    };
    found.map_err(|error| log.storage_error(&error))
}

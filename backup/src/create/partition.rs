//! Describes the copy of one partition: whether it continues the last one, and which records it lacks.

use std::ops::Range;

use kelda_proto::v1::ErrorReason;

use super::{
    Run, copier,
    log::{self, Log},
    reuse::Earlier,
};
use crate::{
    Error, Gap, GapCause,
    format::{manifest::Partition, segment::holes},
};

/// Describes the copy of `range`, and the records that it lacks. An unavailable partition has no range.
pub(super) async fn copy(
    run: &Run<'_>,
    earlier: &Earlier,
    log: Log<'_>,
    range: Option<Range<i64>>,
) -> Result<(Partition, Vec<Gap>), Error> {
    if let Some(range) = range {
        let copied = copy_range(run, earlier, log, range).await;
        // A silent tier looks like a silent leader, but must not become a gap.
        let is_silent = |error: &Error| error.is_unavailable() && error.reason().is_none();
        if run.options.skips_unavailable
            && copied.as_ref().is_err_and(is_silent)
            && Box::pin(log.is_tiered_with_leader()).await
        {
            return copied;
        }
        if let Some(copied) = run.unless_skipped(copied)? {
            return Ok(copied);
        }
    }
    // A restore takes the newest backup, which must not have less than the one before it.
    let mut copy = earlier.remains(log);
    copy.since = since(run, &copy);
    let mut gaps = gaps(log, copy.log_start_offset, &copy, earlier.backup(log));
    gaps.push(log.gap(copy.end_offset..copy.end_offset, GapCause::Unavailable));
    Ok((copy, gaps))
}

async fn copy_range(
    run: &Run<'_>,
    earlier: &Earlier,
    log: Log<'_>,
    range: Range<i64>,
) -> Result<(Partition, Vec<Gap>), Error> {
    let mut copy = copier::copy(run, earlier, log, range.clone()).await?;
    if let Some(last) = earlier.backup(log)
        && continues(log, &copy, last).await?
    {
        copy.since = since(run, last);
    }
    let gaps = gaps(log, range.start, &copy, earlier.backup(log));
    Ok((copy, gaps))
}

/// For a copy that continues the `last` one. Before format 4 there is nothing to go on from.
fn since(run: &Run<'_>, last: &Partition) -> String {
    let known = Some(&last.since).filter(|it| !it.is_empty());
    known.unwrap_or(&run.id).clone()
}

/// Whether a copy has all records of the last one that retention has left. Otherwise a prune must keep the last one.
async fn continues(log: Log<'_>, copy: &Partition, last: &Partition) -> Result<bool, Error> {
    if !copy.covers(last) {
        return Ok(false);
    }
    // A log that went back may have given the same offsets to other records.
    let newest = last.segments.last();
    let doubtful =
        newest.filter(|it| it.end_offset > copy.log_start_offset && !copy.segments.contains(it));
    let Some(segment) = doubtful else {
        return Ok(true);
    };
    let has = match log.has(segment).await {
        // A pass leaves nothing to compare, and a prune must not keep a backup for each one.
        Ok(false) => {
            log.is_compacted(segment.end_offset - 1..segment.end_offset)
                .await
        }
        has => has,
    };
    match has {
        Err(error) if error.reason() == Some(ErrorReason::OffsetOutOfRange) => Ok(true),
        has => has,
    }
}

/// The records that a copy lacks, which was to begin at `start`.
fn gaps(log: Log<'_>, start: i64, copy: &Partition, last: Option<&Partition>) -> Vec<Gap> {
    let mut gaps = Vec::new();
    let deleted = start..copy.log_start_offset;
    if log::keeps_until_settled(log.topic) {
        gaps.push(log.gap(deleted, GapCause::Settled));
    } else {
        gaps.extend(last.map(|it| log.gap(it.end_offset..start, GapCause::Missed)));
        gaps.push(log.gap(deleted, GapCause::Overtaken));
    }
    let damaged = |it: &Partition| holes(&(it.log_start_offset..it.end_offset), &it.segments);
    let known = last.map(damaged).unwrap_or_default();
    for hole in damaged(copy) {
        let is_known = known
            .iter()
            .any(|it| it.start <= hole.start && hole.end <= it.end);
        let cause = if is_known {
            GapCause::DamagedBefore
        } else {
            GapCause::Damaged
        };
        gaps.push(log.gap(hole, cause));
    }
    gaps.retain(|it| it.start_offset < it.end_offset);
    gaps
}

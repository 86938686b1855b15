//! Copies the offsets of one partition that no segment has yet.

use std::ops::Range;

use kelda_proto::v1::ErrorReason;
use prost::Message as _;

use super::{
    Run,
    log::{self, Log},
    reuse::Earlier,
    upload::Uploader,
};
use crate::{
    Error, Gap, GapCause,
    format::{
        manifest::Partition,
        segment::{self, Segment, holes},
    },
};

struct Copier<'a> {
    run: &'a Run<'a>,
    log: Log<'a>,
    /// The offsets to copy. Its start follows the log's when retention overtakes the copy.
    range: Range<i64>,
    /// The meter knows of the records before this offset.
    counted: i64,
}

/// Describes the copy of `range`, and the records that it lacks. An unavailable partition has no range.
pub(super) async fn copy(
    run: &Run<'_>,
    earlier: &Earlier,
    log: Log<'_>,
    range: Option<Range<i64>>,
) -> Result<(Partition, Vec<Gap>), Error> {
    if let Some(range) = range
        && let Some(copied) = run.unless_skipped(copy_range(run, earlier, log, range).await)?
    {
        return Ok(copied);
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
    let mut copier = Copier {
        run,
        log,
        range: range.clone(),
        counted: range.start,
    };
    let segments = loop {
        match copier.copy_all(earlier).await {
            Err(error) if error.reason() == Some(ErrorReason::OffsetOutOfRange) => {
                // The copy starts where the log does now: a hole would stop every reader of the restored topic.
                let start = log.start_offset().await?.min(range.end);
                if start <= copier.range.start {
                    return Err(error);
                }
                copier.range.start = start;
            }
            segments => break segments?,
        }
    };
    let mut copy = Partition {
        log_start_offset: copier.range.start,
        end_offset: range.end,
        segments,
        since: run.id.clone(),
    };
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
    match log.has(segment).await {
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

impl Copier<'_> {
    async fn copy_all(&mut self, earlier: &Earlier) -> Result<Vec<Segment>, Error> {
        let mut segments = if self.run.options.is_full {
            Vec::new()
        } else {
            earlier.segments(self.log, &self.range).await?
        };
        let mut uploader = Uploader::new(self.run, self.log.folder());
        for hole in holes(&self.range, &segments) {
            self.copy_hole(hole, &mut uploader).await?;
        }
        segments.extend(uploader.finish().await?);
        segments.sort_unstable();
        self.count(self.range.end);
        Ok(segments)
    }

    async fn copy_hole(
        &mut self,
        hole: Range<i64>,
        uploader: &mut Uploader<'_>,
    ) -> Result<(), Error> {
        let mut next = hole.start;
        while next < hole.end {
            self.count(next);
            let mut fetched = self.log.fetch(next, self.run.meter.call_bytes()).await?;
            if fetched.gap.is_some() {
                next = fetched.next_offset;
                continue;
            }
            fetched.batches.retain(|it| it.base_offset < hole.end);
            if fetched.batches.is_empty() {
                return Err(self.log.broken(next));
            }
            let bytes = fetched.batches.iter().map(|it| it.encoded_len()).sum();
            self.run.meter.transfer(bytes).await;
            for batch in fetched.batches {
                let (base, end) = (batch.base_offset, segment::end_offset(&batch));
                // Only the start of a log may lie inside a batch.
                let follows = base == next || (base < next && next == self.range.start);
                if !follows || end <= next || end > hole.end || !segment::is_sound(&batch) {
                    return Err(self.log.broken(next));
                }
                next = end;
                uploader.push(batch).await?;
            }
        }
        Ok(())
    }

    fn count(&mut self, offset: i64) {
        self.run.meter.advance((offset - self.counted).max(0));
        self.counted = self.counted.max(offset);
    }
}

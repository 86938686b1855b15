//! Copies the offsets of one partition that no segment has yet.
//!
//! A pass may replace the records meanwhile. Two rules keep the copy a whole table:
//!
//! - It starts again if a tombstone is dropped that it has not reached, since it may have the deleted value.
//! - It ends after the base, since a later record of the base may be the only one of its key.

use std::{collections::VecDeque, ops::Range};

use kelda_proto::{
    batch::sparse::is_sparse,
    v1::{ErrorReason, FetchResponse, StoredBatch},
};
use prost::Message as _;
use tokio::time::Instant;

use super::{Run, log::Log, reuse::Earlier, upload::Uploader};
use crate::{
    Error,
    format::{
        manifest::Partition,
        segment::{self, Segment},
    },
};

/// How many times passes may make a copy start again or end later.
const SETBACKS_MAX: u32 = 16;

struct Copier<'a> {
    run: &'a Run<'a>,
    log: Log<'a>,
    /// The offsets to copy. Its start follows the log's when retention overtakes the copy.
    range: Range<i64>,
    /// The meter knows of the records before this offset.
    counted: i64,
    /// That of the last read, or of the last reused segment.
    tombstone_horizon: i64,
    /// Whether it has met a sparse batch or segment.
    has_base: bool,
    setbacks: u32,
}

/// Copies `range`, as far as retention has left it, and further if a pass demands that.
pub(super) async fn copy(
    run: &Run<'_>,
    earlier: &Earlier,
    log: Log<'_>,
    range: Range<i64>,
) -> Result<Partition, Error> {
    let mut copier = Copier {
        run,
        log,
        counted: range.start,
        range,
        tombstone_horizon: 0,
        has_base: false,
        setbacks: 0,
    };
    let mut earlier = (!run.options.is_full).then_some(earlier);
    let segments = loop {
        match copier.copy_all(earlier).await {
            Ok(Some(segments)) => break segments,
            Ok(None) => {
                copier.note_setback()?;
                earlier = None;
            }
            Err(error) if error.reason() == Some(ErrorReason::OffsetOutOfRange) => {
                // The copy starts where the log does now: a gap would stop every reader of the restored topic.
                let start = log.start_offset().await?.min(copier.range.end);
                if start <= copier.range.start {
                    return Err(error);
                }
                copier.range.start = start;
            }
            Err(error) => return Err(error),
        }
    };
    Ok(Partition {
        log_start_offset: copier.range.start,
        end_offset: copier.range.end,
        segments,
        since: run.id.clone(),
        loss_accept_time_ms: None,
    })
}

impl Copier<'_> {
    async fn fetch(&self, offset: i64) -> Result<FetchResponse, Error> {
        let (meter, began) = (self.run.meter, Instant::now());
        let fetched = self.log.fetch(offset, meter.call_bytes()).await?;
        meter.note_call(fetched.encoded_len(), began.elapsed());
        Ok(fetched)
    }

    /// `None` if it may have missed a deletion.
    async fn copy_all(&mut self, earlier: Option<&Earlier>) -> Result<Option<Vec<Segment>>, Error> {
        let mut reusable = VecDeque::new();
        if let Some(earlier) = earlier {
            reusable.extend(earlier.segments(self.log, &self.range).await?);
        }
        let mut uploader = Uploader::new(self.run, self.log.folder());
        let (mut segments, mut next, mut base_end_max) = (Vec::new(), self.range.start, 0);
        let mut is_empty = true;
        while next < self.range.end.max(base_end_max) {
            if next >= self.range.end {
                // A base that has waited for the cut ends with it.
                if !self.log.is_compacted(next..base_end_max).await? {
                    break;
                }
                self.extend(base_end_max)?;
            }
            self.count(next);
            if let Some(segment) = reusable
                .front()
                .copied()
                .filter(|it| it.start_offset <= next)
            {
                self.tombstone_horizon = segment.sparse.map_or(0, |it| it.tombstone_horizon);
                self.has_base |= segment.sparse.is_some();
                (next, is_empty) = (segment.end_offset, false);
                segments.extend(reusable.pop_front());
                continue;
            }
            let mut fetched = self.fetch(next).await?;
            let known = std::mem::replace(&mut self.tombstone_horizon, fetched.tombstone_horizon);
            if fetched.tombstone_horizon > known.max(next) {
                if !is_empty {
                    return Ok(None);
                }
                // The horizon may be newer than the records of this response.
                self.note_setback()?;
                continue;
            }
            if fetched.batches.iter().any(is_sparse) {
                // Later segments may be of another base.
                reusable.clear();
                self.has_base = true;
            }
            let end = reusable
                .front()
                .map_or(self.range.end, |it| it.start_offset);
            if fetched.gap.is_some() {
                next = fetched.next_offset.min(end);
                continue;
            }
            fetched
                .batches
                .retain(|it| is_sparse(it) || it.base_offset < end);
            let last = fetched
                .batches
                .last()
                .ok_or_else(|| self.log.broken(next))?;
            is_empty = false;
            base_end_max = match is_sparse(last) {
                true => fetched.end_offset.max(segment::end_offset(last)),
                false => 0,
            };
            next = self
                .upload(fetched.batches, next..end, &mut uploader)
                .await?;
        }
        self.extend(next)?;
        segments.extend(uploader.finish().await?);
        segments.sort_unstable();
        self.count(self.range.end);
        Ok(Some(segments))
    }

    /// Returns the offset after the batches. Only sparse ones may pass the end of `offsets`.
    async fn upload(
        &self,
        batches: Vec<StoredBatch>,
        offsets: Range<i64>,
        uploader: &mut Uploader<'_>,
    ) -> Result<i64, Error> {
        let bytes = batches.iter().map(|it| it.encoded_len()).sum();
        self.run.meter.transfer(bytes).await;
        let mut next = offsets.start;
        for batch in batches {
            let (base, end) = (batch.base_offset, segment::end_offset(&batch));
            // Without a base, only the start of a log may lie inside a batch.
            let follows =
                base == next || (base < next && (next == self.range.start || self.has_base));
            let fits = next < end && (end <= offsets.end || is_sparse(&batch));
            if !follows || !fits || !segment::is_sound(&batch) {
                return Err(self.log.broken(next));
            }
            if base < next && self.has_base {
                for piece in self.log.cut(&batch, &(next..end))? {
                    uploader.push(piece, self.tombstone_horizon).await?;
                }
            } else {
                uploader.push(batch, self.tombstone_horizon).await?;
            }
            next = end;
        }
        Ok(next)
    }

    /// Lets the copy end no earlier than this offset.
    fn extend(&mut self, end: i64) -> Result<(), Error> {
        if end > self.range.end {
            self.run.meter.plan(end - self.range.end);
            self.range.end = end;
            self.note_setback()?;
        }
        Ok(())
    }

    fn note_setback(&mut self) -> Result<(), Error> {
        self.setbacks += 1;
        if self.setbacks > SETBACKS_MAX {
            return Err(Error::Outrun {
                topic: self.log.topic.name.clone(),
                partition: self.log.partition,
            });
        }
        Ok(())
    }

    fn count(&mut self, offset: i64) {
        self.run.meter.advance((offset - self.counted).max(0));
        self.counted = self.counted.max(offset);
    }
}

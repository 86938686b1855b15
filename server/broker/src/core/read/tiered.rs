//! Times and sizes of records that have no offset rows any more, because only the store has them.

use std::ops::Range;

use kelda_machine::partition::tier::bytes_at;
use kelda_proto::internal::v1::TierObject;
use kelda_types::{Offset, Since};

use super::local::LocalReader;
use crate::{Error, ReadBatch};

/// One turn at decompression in a search by time.
const STEP_BYTES: usize = 256 << 10;

impl LocalReader {
    /// The append time of a cold offset, and the bytes before it. Lag is measured all the time, so these are estimates
    /// that need no request.
    pub(super) fn estimate_cold(&self, at: Offset) -> Option<(i64, u64)> {
        let view = Some(self.view()).filter(|it| it.is_cold(at))?;
        Some(match self.log.raft_group.tier_object_from(at) {
            Some(object) => (time_at(&object, at), bytes_at(&object, at)),
            None => (view.append_time_ms, view.tier.uploaded_end_bytes),
        })
    }

    /// The first cold record before `end` with this timestamp or a later one.
    pub(super) async fn cold_at_time(
        &self,
        timestamp_ms: i64,
        end: Offset,
    ) -> Result<Option<Offset>, Error> {
        loop {
            let view = self.view();
            if !view.is_cold(view.log_start) {
                return Ok(None);
            }
            match self.search_objects(view.log_start..end, timestamp_ms).await {
                // Retention has overtaken the search.
                Err(Error::OffsetOutOfRange { .. }) => tokio::task::yield_now().await,
                found => return found,
            }
        }
    }

    /// The descriptions name the segment. A second one is read only if the late records of the first are deleted.
    async fn search_objects(
        &self,
        mut rest: Range<Offset>,
        timestamp_ms: i64,
    ) -> Result<Option<Offset>, Error> {
        let raft_group = &self.log.raft_group;
        let now_ms = raft_group.group().now_ms();
        let since = raft_group.with_state(|it| it.timestamp_since(timestamp_ms, now_ms));
        rest.start = rest.start.max(since.not_before);
        while let Some(object) =
            raft_group.with_state(|it| skip_early(it.tier_objects(), since, &mut rest))
        {
            let segments = self.log.cold.segments_of(&self.log, &object).await?;
            let Some(segment) = skip_early(&segments, since, &mut rest) else {
                rest.start = Offset(object.end_offset);
                continue;
            };
            let start = Offset(segment.start_offset).max(rest.start);
            let end = Offset(segment.end_offset).min(rest.end);
            if rest.start < start {
                let (first, later_ms) =
                    (start..Offset(start.0 + 1), timestamp_ms.saturating_add(1));
                if self.search_records(first, later_ms).await? == Some(start) {
                    // The time lies among lost records, so this fails with their offsets.
                    self.read_loaded(rest.start, start, 0).await?;
                }
            }
            if let Some(found) = self.search_records(start..end, timestamp_ms).await? {
                return Ok(Some(found));
            }
            rest.start = end;
        }
        Ok(None)
    }

    async fn search_records(
        &self,
        mut rest: Range<Offset>,
        timestamp_ms: i64,
    ) -> Result<Option<Offset>, Error> {
        while rest.start < rest.end {
            let batches = self.read_loaded(rest.start, rest.end, STEP_BYTES).await?;
            let next = batches.last().map_or(rest.end, ReadBatch::end_offset);
            match self.first_in(batches, rest.start, timestamp_ms).await? {
                None => rest.start = next,
                found => return Ok(found),
            }
        }
        Ok(None)
    }
}

/// Moves the start of `rest` past the objects that are too early, and returns the next one within it.
fn skip_early(
    objects: &[TierObject],
    since: Since,
    rest: &mut Range<Offset>,
) -> Option<TierObject> {
    let first = objects.partition_point(|it| {
        it.end_offset <= rest.start.0
            || !since.matches(Offset(it.end_offset - 1), it.max_timestamp_ms)
    });
    let is_early = |it: &&TierObject| it.own_timestamp_ms.is_some_and(|own| own < since.time_ms);
    let (early, late) =
        objects.split_at(first + objects[first..].iter().take_while(is_early).count());
    rest.start = rest
        .start
        .max(Offset(early.last().map_or(0, |it| it.end_offset)));
    late.first().copied().filter(|_| rest.start < rest.end)
}

/// The append time at an offset of an object, as if its records had come at one rate.
fn time_at(object: &TierObject, at: Offset) -> i64 {
    let count = object.end_offset.saturating_sub(object.start_offset).max(1);
    let share = at.0.saturating_sub(object.start_offset) as f64 / count as f64;
    let span_ms = object
        .append_time_ms
        .saturating_sub(object.first_append_time_ms);
    object
        .first_append_time_ms
        .saturating_add((span_ms as f64 * share) as i64)
}

//! The uploaded records of one partition.
//!
//! ```text
//!      log start                  cold end                 uploaded end
//!   |  page  :  |  page  | segment |    :  segment | segment |
//!                                       |------- in the old log --------|
//! ```
//!
//! A new cluster takes over the objects before the cold end. It gets all later records on its disk, from whichever copy is sound.

use std::collections::VecDeque;

use kelda_machine::{
    compaction::RestoredBase,
    partition::{
        Partition,
        tier::{is_page, object_from},
    },
    recovery::heir,
};
use kelda_proto::internal::v1::{PartitionSnapshot, TierObject};
use kelda_storage::salvage::Log;
use kelda_tier::{object, page};
use kelda_types::Offset;

use super::{Folder, Listing};
use crate::{
    Batch, Cause, Error, OffsetRange, Piece, batch::MALFORMED, offsets::Walk, staged::Staged,
};

/// See the module. It holds one page and one segment at a time.
pub(crate) struct Uploaded<'a> {
    folder: Folder<'a>,
    listing: Listing,
    /// The end of an object, or 0.
    pub(crate) cold_end: u64,
    /// The last page that was read, and its segments.
    page: Option<TierObject>,
    segments: Vec<TierObject>,
    /// The rest of the last segment that was read.
    batches: VecDeque<Batch>,
}

impl<'a> Uploaded<'a> {
    pub(crate) fn new(
        folder: Folder<'a>,
        mut listing: Listing,
        log: &Log<'_>,
        log_start: u64,
    ) -> Result<Self, Error> {
        let local_start = match folder.tier.is_skipped {
            true => end_of_needed(&listing, log)?,
            false => first_offset(log)?,
        };
        let objects = &mut listing.objects;
        let at = objects.partition_point(|it| it.end_offset <= local_start);
        // A page may have gigabytes, of which the log has only the last.
        if let Some(cut) = objects.get(at).copied().filter(is_page)
            && !folder.tier.is_skipped
            && let Some(mut segments) = folder.read(&cut, page::decode)?
        {
            segments.retain(|it| it.end_offset > log_start);
            objects.splice(at..=at, segments);
        }
        let last_cold = objects.iter().rfind(|it| it.end_offset <= local_start);
        let cold_end = last_cold.map_or(0, |it| it.end_offset);
        Ok(Self {
            cold_end,
            ..Self::whole(folder, listing)
        })
    }

    /// Without a log, a new cluster takes over all objects.
    pub(crate) fn whole(folder: Folder<'a>, listing: Listing) -> Self {
        Self {
            folder,
            cold_end: listing.end,
            listing,
            page: None,
            segments: Vec::new(),
            batches: VecDeque::new(),
        }
    }

    /// A new cluster takes over the objects before this offset unverified.
    pub(crate) fn unread_end(&self) -> u64 {
        match self.folder.tier.is_skipped {
            true => self.cold_end,
            false => 0,
        }
    }

    /// The machine of a new log that begins at the cold end; `None` if no object lies before that.
    pub(crate) fn heir(&self, log_start: u64) -> Result<Option<Partition>, Error> {
        let mut objects = self.listing.objects.clone();
        objects.retain(|it| it.end_offset <= self.cold_end);
        if objects.is_empty() {
            return Ok(None);
        }
        let mut earlier = PartitionSnapshot::default();
        earlier.state.get_or_insert_default().falls = self.listing.falls.clone();
        Ok(Some(heir(earlier, log_start, objects)?))
    }

    /// The first piece of a hole in the log: a batch of the tier, or a part of that hole. Holes must come in ascending order.
    pub(crate) fn fill(&mut self, hole: OffsetRange) -> Result<Piece, Error> {
        let start = hole.start_offset;
        let until = |end: u64, cause: Cause| Piece::Hole(cause.of(start..end.min(hole.end_offset)));
        let next = self.segment_from(start)?;
        let Some(found) = next.filter(|it| it.start_offset <= start) else {
            let end = next.map_or(u64::MAX, |it| it.start_offset);
            // A page has all descriptions of its offsets.
            let around = self.page.filter(|it| it.start_offset <= start);
            let whole_end = around
                .map_or(0, |it| it.end_offset)
                .max(self.listing.whole_end);
            return Ok(match start < whole_end {
                true => until(end.min(whole_end), Cause::LostBefore),
                false => until(end, hole.cause),
            });
        };
        if self.folder.tier.is_skipped {
            let cause = match start < self.cold_end {
                true => Cause::Unread,
                false => hole.cause,
            };
            return Ok(until(found.end_offset, cause));
        }
        let batch = self.batch_at(&found, start)?;
        let Some(mut batch) = batch.filter(|it| it.end_offset() <= hole.end_offset) else {
            return Ok(until(found.end_offset, hole.cause));
        };
        if start >= self.cold_end {
            // A new log needs it for searches by time, and a segment does not have it.
            let records = batch.unpack().map_err(|_| MALFORMED)?;
            let times = records.iter().filter_map(|(_, it)| it.timestamp_ms);
            batch.header.max_timestamp_ms = times.fold(0, i64::max);
        }
        Ok(Piece::Batch(batch))
    }

    /// Verifies the objects after the cold end, which become the only copy at the node's next purge.
    pub(crate) fn verify_rest(&mut self, progress: &mut dyn FnMut(u64)) -> Result<(), Error> {
        let mut next = self.cold_end;
        while !self.folder.tier.is_skipped
            && let Some(found) = self.segment_from(next)?
        {
            if !is_page(&found) {
                self.folder.read(&found, object::decode)?;
                progress(found.bytes);
            }
            next = found.end_offset;
        }
        Ok(())
    }

    /// The first segment that ends after an offset, or its page if that cannot be read.
    fn segment_from(&mut self, offset: u64) -> Result<Option<TierObject>, Error> {
        let found = object_from(&self.listing.objects, Offset(offset));
        let Some(listed) = found.filter(|it| is_page(it) && !self.folder.tier.is_skipped) else {
            return Ok(found);
        };
        if self.page != found {
            self.segments = self.folder.read(&listed, page::decode)?.unwrap_or_default();
            self.page = found;
        }
        Ok(object_from(&self.segments, Offset(offset)).or(found))
    }

    fn batch_at(&mut self, found: &TierObject, offset: u64) -> Result<Option<Batch>, Error> {
        if !is_page(found)
            && self
                .batches
                .back()
                .is_none_or(|it| it.end_offset() <= offset)
        {
            let stored = self.folder.read(found, object::decode)?.unwrap_or_default();
            let batches = stored
                .into_iter()
                .map(|it| Batch::of(it, RestoredBase::default()));
            self.batches = batches.collect();
        }
        Ok(std::iter::from_fn(|| self.batches.pop_front()).find(|it| it.end_offset() > offset))
    }
}

/// The end of the last object that has records which the log lacks. An unread store may be gone, so no later one is trusted.
fn end_of_needed(listing: &Listing, log: &Log<'_>) -> Result<u64, Error> {
    let (mut walk, mut staged, mut unbroken) = (Walk::new(log), Staged::default(), 0..0);
    while unbroken.end < listing.end {
        let Some(batches) = walk.step(log)? else {
            return Ok(u64::MAX);
        };
        for batch in batches {
            if let Some(batch) = staged.resolve(log, batch)? {
                if batch.base_offset > unbroken.end {
                    unbroken.start = batch.base_offset;
                }
                unbroken.end = batch.end_offset();
            }
        }
    }
    let mut objects = listing.objects.iter();
    let last = objects.rfind(|it| it.start_offset < unbroken.start);
    Ok(last.map_or(0, |it| it.end_offset))
}

/// That of the first sound batch of a log, or the highest of all if it has none.
fn first_offset(log: &Log<'_>) -> Result<u64, Error> {
    let mut walk = Walk::new(log);
    while let Some(batches) = walk.step(log)? {
        if let Some(first) = batches.first() {
            return Ok(first.base_offset);
        }
    }
    Ok(u64::MAX)
}

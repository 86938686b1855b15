//! The objects that hold the older records of a tiered partition (ADR 0062).
//!
//! ```text
//!      log start         paged end     local start    uploaded end      end
//!   |  page  :  |  page  | segment | lost | : segment |                  |
//!                                           |--------- in the log -------|
//! ```
//!
//! The descriptions are state rows. One goes when a trim passes its end, so the first may begin before the log start.

mod commands;
mod sweep;

use bytes::Bytes;
use kelda_proto::internal::v1::{TierObject, TierState};
use kelda_types::{LogIndex, Offset, OffsetRow};
use prost::Message as _;

pub use self::sweep::{Found, Sweep, Verdict};
use super::{Partition, idempotency::Row};
use crate::{Invalid, ensure};

/// First byte of the keys of descriptions. The key of a session is UTF-8, which never has it.
pub const ROW_PREFIX: &[u8] = &[0xfb];
/// Most descriptions in the state of a partition, since a snapshot must fit into one message. Further segments are ignored.
pub const OBJECTS_MAX: usize = 32_768;

/// How far a partition is tiered. All is zero until its first upload.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct TierView {
    /// Each visible offset before it is in a segment, or lost. A trim may have passed it.
    pub uploaded_end: Offset,
    /// [`Partition::end_bytes`] there.
    pub uploaded_end_bytes: u64,
    /// Where the newest page ends.
    pub paged_end: Offset,
    /// A replica that has seen the objects may purge the records before it.
    pub local_start: Offset,
    /// Bytes of the visible batches in objects. It is an estimate while the log starts within an object.
    pub bytes: u64,
}

impl Partition {
    /// Takes over the stored descriptions, in ascending order.
    ///
    /// # Errors
    /// If they contradict each other or the state.
    pub fn with_tier_objects(mut self, objects: Vec<TierObject>) -> Result<Self, Invalid> {
        let state = self.tier_state();
        let fits = |it: &TierObject| {
            it.start_offset.max(self.log_start().0) < it.end_offset
                && it.end_offset <= state.uploaded_end_offset
                && match is_page(it) {
                    true => it.end_offset <= state.paged_end_offset,
                    false => it.start_offset >= state.paged_end_offset,
                }
        };
        ensure(
            state.local_start_offset.max(state.paged_end_offset) <= state.uploaded_end_offset
                && state.uploaded_end_offset <= self.next_offset().0
                && objects.iter().all(fits)
                && objects.is_sorted_by(|a, b| a.end_offset <= b.start_offset),
            "objects of a partition are not in order",
        )?;
        self.objects = objects;
        Ok(self)
    }

    /// How far it is tiered.
    pub fn tier(&self) -> TierView {
        let state = self.tier_state();
        let start_bytes = self
            .objects
            .first()
            .map(|it| bytes_at(it, self.log_start()));
        TierView {
            uploaded_end: Offset(state.uploaded_end_offset),
            uploaded_end_bytes: state.uploaded_end_bytes,
            paged_end: Offset(state.paged_end_offset),
            local_start: Offset(state.local_start_offset),
            bytes: start_bytes.map_or(0, |it| state.uploaded_end_bytes.saturating_sub(it)),
        }
    }

    /// The first offset that is neither uploaded nor trimmed.
    pub fn upload_from(&self) -> Offset {
        Offset(self.tier_state().uploaded_end_offset).max(self.log_start())
    }

    /// The descriptions in ascending order: first those of pages, then those of segments.
    pub fn tier_objects(&self) -> &[TierObject] {
        &self.objects
    }

    /// The descriptions of the segments that no page has.
    pub fn unpaged_segments(&self) -> &[TierObject] {
        &self.objects[self.objects.partition_point(is_page)..]
    }

    /// The state rows of all descriptions.
    pub fn tier_rows(&self) -> impl Iterator<Item = Row> {
        self.objects.iter().map(row)
    }

    /// Memory that the descriptions take.
    pub fn tier_row_bytes(&self) -> u64 {
        size_of_val(self.tier_objects()) as u64
    }

    pub(super) fn tier_state(&self) -> TierState {
        self.state.tier.unwrap_or_default()
    }
}

/// Whether it describes a page, and not a segment.
pub fn is_page(object: &TierObject) -> bool {
    object.segment_count > 0
}

/// The first of these objects that ends after an offset. If it also begins after it, the offsets in between are lost.
pub fn object_from(objects: &[TierObject], offset: Offset) -> Option<TierObject> {
    let at = objects.partition_point(|it| it.end_offset <= offset.0);
    objects.get(at).copied()
}

/// The last record of an object as an offset row. A search by time or bytes ends in the first object whose row matches.
pub fn last_row(object: &TierObject) -> OffsetRow {
    OffsetRow {
        base_offset: Offset(object.end_offset.saturating_sub(1)),
        record_count: 1,
        index: LogIndex(0),
        part: 0,
        append_time_ms: object.append_time_ms,
        max_timestamp_ms: object.max_timestamp_ms,
        end_bytes: object.end_bytes,
    }
}

/// [`Partition::end_bytes`] at an offset of an object, as if all its records had one size.
pub fn bytes_at(object: &TierObject, offset: Offset) -> u64 {
    let count = object.end_offset.saturating_sub(object.start_offset);
    let before = offset.0.saturating_sub(object.start_offset).min(count);
    let bytes = object.end_bytes.saturating_sub(object.start_bytes);
    let share = u128::from(bytes) * u128::from(before) / u128::from(count.max(1));
    object.start_bytes + u64::try_from(share).unwrap_or(bytes)
}

/// Describes a page of these segments, whose object has this checksum and size. `None` without segments.
pub fn page_of(
    segments: &[TierObject],
    generation: u64,
    crc32c: u32,
    bytes: u64,
) -> Option<TierObject> {
    let first = segments.first()?;
    Some(TierObject {
        start_offset: first.start_offset,
        start_bytes: first.start_bytes,
        first_append_time_ms: first.first_append_time_ms,
        generation,
        crc32c,
        bytes,
        index_bytes: 0,
        own_timestamp_ms: segments
            .iter()
            .try_fold(i64::MIN, |max, it| Some(max.max(it.own_timestamp_ms?))),
        segment_count: u32::try_from(segments.len()).ok()?,
        ..*segments.last()?
    })
}

fn key(object: &TierObject) -> Bytes {
    [ROW_PREFIX, &object.end_offset.to_be_bytes()]
        .concat()
        .into()
}

fn row(object: &TierObject) -> Row {
    (key(object), Some(object.encode_to_vec().into()))
}

#[cfg(test)]
mod tests;

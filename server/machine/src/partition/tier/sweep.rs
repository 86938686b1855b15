//! The one rule for which objects may be deleted (ADR 0062). A mistake here deletes the only copy of records.
//!
//! An object goes if it is trimmed, or if another one has taken its place. Both facts are final, so any committed state may
//! judge, however old it is.

use kelda_proto::internal::v1::{TierObject, TierState};
use kelda_types::Offset;

use super::{is_page, object_from};
use crate::partition::Partition;

/// An object in the store, as its name describes it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Found {
    /// Whether it is a page, and not a segment.
    pub is_page: bool,
    /// As in [`TierObject`].
    pub start_offset: u64,
    /// As in [`TierObject`].
    pub end_offset: u64,
    /// As in [`TierObject`].
    pub generation: u64,
    /// As in [`TierObject`].
    pub crc32c: u32,
}

impl From<&TierObject> for Found {
    fn from(object: &TierObject) -> Self {
        Self {
            is_page: is_page(object),
            start_offset: object.start_offset,
            end_offset: object.end_offset,
            generation: object.generation,
            crc32c: object.crc32c,
        }
    }
}

impl Found {
    /// Decides a [`Verdict::AskPage`] by the verified content of that page.
    pub fn judge_by_page(&self, segments: &[TierObject]) -> Verdict {
        match object_from(segments, Offset(self.start_offset)) {
            Some(listed) if Self::from(&listed) == *self => Verdict::Keep,
            _ => Verdict::Delete,
        }
    }
}

/// What becomes of an object.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Verdict {
    /// It stays, at least until the log start reaches its end.
    Keep,
    /// It may still be committed. That is decided when the uploaded end, or for a page the paged end, passes its start.
    Undecided,
    /// No later state needs it.
    Delete,
    /// This page knows: see [`Found::judge_by_page`].
    AskPage(TierObject),
}

/// A copy of the committed state that judges the objects of a partition.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Sweep {
    generation: u64,
    log_start: Offset,
    state: TierState,
    objects: Vec<TierObject>,
}

impl Partition {
    /// `generation` is that of this replica's log. A replica that a recovery has fenced must not get the new one.
    pub fn sweep(&self, generation: u64) -> Sweep {
        Sweep {
            generation,
            log_start: self.log_start(),
            state: self.tier_state(),
            objects: self.objects.clone(),
        }
    }
}

impl Sweep {
    /// Judges an object in the partition's folder.
    pub fn judge(&self, found: &Found) -> Verdict {
        if found.end_offset <= self.log_start.0 && found.generation <= self.generation {
            return Verdict::Delete;
        }
        // An older one may have records that a forced recovery has lost, and a newer one belongs to another log.
        if found.generation != self.generation {
            return Verdict::Keep;
        }
        let decided_end = match found.is_page {
            true => self.state.paged_end_offset,
            false => self.state.uploaded_end_offset,
        };
        if found.start_offset >= decided_end {
            return Verdict::Undecided;
        }
        match object_from(&self.objects, Offset(found.start_offset)) {
            Some(listed) if Found::from(&listed) == *found => Verdict::Keep,
            Some(page) if is_page(&page) && !found.is_page => Verdict::AskPage(page),
            _ => Verdict::Delete,
        }
    }
}

//! How a log reaches its cold records, which have left the disk. `tier/` implements it.

use std::{any::Any, ops::Range, sync::Arc};

use kelda_proto::{internal::v1::TierObject, v1::ErrorReason};
use kelda_types::Offset;

use super::{Answer, Log};
use crate::{Error, ReadBatch};

/// The limit that the error of a read names while its records are on their way. No client gets that error.
pub(crate) const LOADING: &str = "loads from the tier";

/// Has the cold records of all logs of a node.
pub(crate) trait ColdStore: Any + Send + Sync {
    /// Batches from the one that holds the first of these offsets, which is cold, up to their end: about `bytes_max`, and at least one.
    ///
    /// # Errors
    /// [`Error::is_loading`] unless they are at hand. Only the leader reads: it loads a run once for the readers of all nodes,
    /// and a follower may have another store, or list objects that a trim has deleted.
    fn read<'a>(
        &'a self,
        log: &'a Log,
        offsets: Range<Offset>,
        bytes_max: usize,
    ) -> Answer<'a, Vec<ReadBatch>>;

    /// Waits until a read at this offset has an outcome. Safe to cancel.
    ///
    /// # Errors
    /// [`Error::is_loading`] after a second, so that a call of another node stays short.
    fn load<'a>(&self, log: &'a Log, at: Offset, purpose: Purpose) -> Answer<'a, ()>;

    /// The descriptions of the segments in a page, with the trimmed ones. A segment gives itself, without a request.
    ///
    /// # Errors
    /// As a read of its records, except that it waits for the store.
    fn segments_of<'a>(
        &self,
        log: &'a Log,
        object: &'a TierObject,
    ) -> Answer<'a, Arc<[TierObject]>>;
}

/// Why a value is needed.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Purpose {
    Read,
    ReadAhead,
    /// The caller has a deadline, and cannot wait for the rate limit.
    Urgent,
}

impl Error {
    /// Whether a read has begun to load its records from the store. Repeat it after [`crate::PartitionReader::load`].
    pub fn is_loading(&self) -> bool {
        self.reason() == ErrorReason::Overloaded
            && self.reply().get::<String>("limit").as_deref() == Some(LOADING)
    }

    /// Whether a read has failed because the store of tiered topics does.
    pub fn is_tier_outage(&self) -> bool {
        self.reason() == ErrorReason::TierUnavailable
    }
}

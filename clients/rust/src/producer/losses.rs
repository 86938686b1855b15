//! The records that have failed, and whose error no caller has seen.

use std::collections::HashSet;
use std::sync::{Arc, Mutex, PoisonError};

use kelda_proto::v1::ErrorReason;

use crate::error::Error;

/// The failure of a batch, which its deliveries share.
#[derive(Debug)]
pub(super) struct Loss {
    error: Error,
    records: u64,
    /// Indexes of the records whose delivery has returned the error.
    seen: Mutex<HashSet<u64>>,
}

/// It grows only with the deliveries that the program holds.
#[derive(Default)]
pub(super) struct Losses {
    batches: Vec<Arc<Loss>>,
    /// Unseen records of the batches that no delivery is left of, and the first of their errors.
    forgotten: Option<(u64, Error)>,
}

impl Loss {
    /// The error, which a caller now sees for the record of this index.
    pub(super) fn show(&self, index: Option<u64>) -> Error {
        let mut seen = self.seen.lock().unwrap_or_else(PoisonError::into_inner);
        seen.extend(index);
        self.error.clone()
    }

    fn add_unseen_to(&self, sum: &mut Option<(u64, Error)>) {
        let seen = self.seen.lock().unwrap_or_else(PoisonError::into_inner);
        let unseen = self.records - seen.len() as u64;
        if unseen > 0 {
            let (records, error) = sum.get_or_insert_with(|| (0, self.error.clone()));
            *records += unseen;
            keep_worse(error, &self.error);
        }
    }
}

impl Losses {
    pub(super) fn add(&mut self, records: u64, error: Error) -> Arc<Loss> {
        if self.batches.len() == self.batches.capacity() {
            for loss in self.batches.extract_if(.., |it| Arc::strong_count(it) == 1) {
                loss.add_unseen_to(&mut self.forgotten);
            }
            // Each invalid record is an entry. Without spare room, every further one would scan them all.
            self.batches.reserve(self.batches.len());
        }
        let seen = Mutex::default();
        let loss = Arc::new(Loss {
            error,
            records,
            seen,
        });
        self.batches.push(Arc::clone(&loss));
        loss
    }

    /// Takes all as one [`Error::Lost`].
    pub(super) fn take(&mut self) -> Option<Error> {
        for loss in self.batches.drain(..) {
            loss.add_unseen_to(&mut self.forgotten);
        }
        let (records, cause) = self.forgotten.take()?;
        let cause = Box::new(cause);
        Some(Error::Lost { records, cause })
    }
}

/// Programs go on after an invalid record, so its error must not stand for the loss of valid ones.
pub(super) fn keep_worse(kept: &mut Error, later: &Error) {
    let is_invalid = |error: &Error| error.reason() == Some(ErrorReason::InvalidRecord);
    if is_invalid(kept) && !is_invalid(later) {
        kept.clone_from(later);
    }
}

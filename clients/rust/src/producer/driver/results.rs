//! How batches get their results, and which of them fail together.

use std::collections::BTreeMap;

use tokio::time::Instant;

use super::Driver;
use crate::error::Error;
use crate::producer::accumulator::Sealed;
use crate::producer::delivery::{Outcome, Told};
use crate::producer::outbox::Entry;

impl Driver {
    /// Fails what is on its way for too long; whether the stream has to be left for it.
    pub(super) fn expire(&mut self, now: Instant) -> bool {
        if self.expiry().is_none_or(|at| at > now) {
            return false;
        }
        let error = self.late();
        if self.has_session() {
            self.abandon(&error, now);
        } else {
            for entry in self
                .outbox
                .take_expired(self.target.options.delivery_timeout, now)
            {
                self.settle(entry, Err(error.clone()), false);
            }
        }
        true
    }

    /// Fails what would expire before `allowed_at`, when the pause ends that `refusal` asks for.
    pub(super) fn fail_early(&mut self, allowed_at: Instant, refusal: &Error) {
        if self.expiry().is_none_or(|at| at > allowed_at) {
            return;
        }
        let timeout = self.target.options.delivery_timeout;
        let failed = match self.has_session() {
            true => self.outbox.abandon(timeout, allowed_at),
            false => self.outbox.take_expired(timeout, allowed_at),
        };
        for entry in failed {
            // An attempt without an ack may have written it.
            let error = if entry.sends > entry.refusals {
                Error::GaveUp {
                    after: entry.sealed.born.elapsed(),
                    cause: Box::new(refusal.clone()),
                }
            } else {
                refusal.clone()
            };
            self.settle(entry, Err(error), false);
        }
    }

    /// The error of what is on its way for too long: with what the broker said, if it was not silent.
    fn late(&self) -> Error {
        let after = self.target.options.delivery_timeout;
        Error::Timeout { after }.after(self.failure.clone(), after)
    }

    /// Fails every batch that may have been written, because `cause` leaves a hole in front of them.
    pub(super) fn abandon(&mut self, cause: &Error, now: Instant) {
        let timeout = self.target.options.delivery_timeout;
        for entry in self.outbox.abandon(timeout, now) {
            let error = if entry.sealed.born + timeout <= now {
                self.late()
            } else {
                Error::Abandoned {
                    cause: Box::new(cause.clone()),
                }
            };
            self.settle(entry, Err(error), false);
        }
    }

    /// Fails everything, now and from now on.
    pub(super) fn stop(&mut self, error: &Error) {
        self.shared.lock().stopped = Some(error.clone());
        self.fail_all(error);
        self.shared.lock().accumulator.forget_taken();
        self.shared.results.notify_waiters();
    }

    /// Fails all records. The producer MUST take no further ones meanwhile.
    pub(super) fn fail_all(&mut self, error: &Error) {
        for entry in self.outbox.take_all() {
            let error = refusal(error, entry.sends > 0);
            self.settle(entry, Err(error), false);
        }
        self.shared.lock().accumulator.seal_all();
        loop {
            let sealed = self.shared.lock().accumulator.take_sealed();
            let Some(sealed) = sealed else { break };
            let bytes = sealed.records.len();
            self.resolve(sealed, bytes, BTreeMap::new(), Err(error.clone()), false);
        }
    }

    pub(super) fn settle(&self, entry: Entry, outcome: Outcome, duplicate: bool) {
        self.resolve(entry.sealed, entry.bytes, entry.invalid, outcome, duplicate);
    }

    /// Gives a batch its result, and the records that were taken out of it their errors.
    pub(super) fn resolve(
        &self,
        sealed: Sealed,
        bytes: usize,
        invalid: BTreeMap<u32, Error>,
        outcome: Outcome,
        duplicate: bool,
    ) {
        let count = u64::from(sealed.record_count);
        let mut state = self.shared.lock();
        state.accumulator.resolve(sealed.id, bytes);
        if outcome.is_ok() {
            state.summary.acknowledged += count;
            state.summary.duplicates += if duplicate { count } else { 0 };
        }
        let invalid = (!invalid.is_empty()).then(|| {
            let fail = |(index, error): (u32, Error)| (u64::from(index), state.fail(1, error));
            invalid.into_iter().map(fail).collect()
        });
        let rest = outcome.map_err(|error| state.fail(count, error));
        drop(state);
        if let Some(completion) = sealed.completion {
            completion.complete(Told { invalid, rest });
        }
        self.shared.results.notify_waiters();
    }
}

/// The error of a batch. A refusal says nothing of an attempt that it does not answer, so it then names the doubt.
pub(super) fn refusal(error: &Error, is_in_doubt: bool) -> Error {
    let mut error = error.clone();
    if is_in_doubt
        && !error.retryable()
        && let Error::Rpc {
            message, metadata, ..
        } = &mut error
    {
        message.push_str("; the record may have been written");
        metadata.insert("outcome".to_owned(), "unknown".to_owned());
    }
    error
}

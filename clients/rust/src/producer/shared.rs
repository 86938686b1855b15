//! The state that the callers of a producer, its driver and its client share.

use std::pin::pin;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use tokio::sync::Notify;

use super::accumulator::Accumulator;
use super::horizon::Horizon;
use super::limits::Limits;
use super::losses::{Loss, Losses, keep_worse};
use super::stream::Welcome;
use super::{ProducerOptions, Summary};
use crate::close::Parts;
use crate::error::Error;
use crate::log;

pub(crate) struct Shared {
    state: Mutex<State>,
    parts: Arc<Parts>,
    pub(super) topic: String,
    /// Tells the driver that there is something to do.
    pub(super) work: Notify,
    /// Tells callers that a batch has got its result, or that another wait of theirs is over.
    pub(super) results: Notify,
}

pub(super) struct State {
    pub(super) accumulator: Accumulator,
    /// Of the last welcome or update.
    pub(super) limits: Limits,
    pub(super) summary: Summary,
    /// First failure since the last flush.
    pub(super) unflushed: Option<Error>,
    pub(super) losses: Losses,
    /// The caller closed the producer: the driver ends when nothing is left.
    pub(super) closing: bool,
    /// Why nothing can be sent any more.
    pub(super) stopped: Option<Error>,
    pub(super) refusal: Option<Refusal>,
    /// Counts the refusals, so that a send fails only with one that is newer than itself.
    pub(super) refusal_count: u64,
    pub(super) horizon: Horizon,
    is_abandoned: bool,
}

/// The broker has refused the producer, which has no stream and takes no record until a send has tried again.
pub(super) struct Refusal {
    pub(super) error: Error,
    /// A send waits for the next attempt.
    pub(super) is_awaited: bool,
}

impl Shared {
    pub(super) fn new(
        parts: Arc<Parts>,
        topic: &str,
        options: &ProducerOptions,
        welcome: &Welcome,
    ) -> Self {
        let limits = Limits::new(&welcome.limits, options);
        let bounds = limits.bounds(options);
        Shared {
            state: Mutex::new(State {
                accumulator: Accumulator::new(bounds, welcome.partition_count, options.partition),
                limits,
                summary: Summary::default(),
                unflushed: None,
                losses: Losses::default(),
                closing: false,
                stopped: None,
                refusal: None,
                refusal_count: 0,
                horizon: Horizon::Unknown,
                is_abandoned: false,
            }),
            parts,
            topic: topic.to_owned(),
            work: Notify::new(),
            results: Notify::new(),
        }
    }

    pub(super) fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Ends the linger, and waits until all records taken until now have a result.
    pub(super) async fn drain(&self) {
        let pressed = self.lock().accumulator.press();
        self.work.notify_one();
        loop {
            let mut result = pin!(self.results.notified());
            // Counts as waiting from here on, so no result is missed before it waits.
            result.as_mut().enable();
            if self.lock().accumulator.resolved_below(pressed) {
                return;
            }
            result.await;
        }
    }

    /// Takes no more records, and waits until all have a result.
    pub(crate) async fn close(&self) {
        self.lock().closing = true;
        self.results.notify_waiters();
        self.drain().await;
    }

    /// The failures that no caller has seen, for one that will.
    pub(crate) fn take_loss(&self) -> Option<Error> {
        let mut state = self.lock();
        state.losses.take().filter(|_| !state.is_abandoned)
    }

    /// The producer or its runtime is dropped. It logs the loss now, since the process may end before any task runs again.
    pub(super) fn abandon(&self) {
        let mut state = self.lock();
        if std::mem::replace(&mut state.is_abandoned, true) {
            return;
        }
        let pending = state.summary.sent - state.summary.acknowledged - state.summary.failed;
        state.losses.add(pending, Error::Closed);
        let lost = state.losses.take();
        drop(state);
        if let Some(lost) = lost {
            let topic = &self.topic;
            log::warn(&format!(
                "a producer of {topic} was dropped: {lost}; await its `close` first"
            ));
            self.parts.keep(lost);
        }
    }
}

impl State {
    /// Counts records that have failed.
    pub(super) fn fail(&mut self, records: u64, error: Error) -> Arc<Loss> {
        self.summary.failed += records;
        self.summary
            .first_error
            .get_or_insert_with(|| error.clone());
        keep_worse(self.unflushed.get_or_insert_with(|| error.clone()), &error);
        self.losses.add(records, error)
    }

    /// Whether records are taken.
    pub(super) fn check_open(&self) -> Result<(), Error> {
        match &self.stopped {
            Some(error) => Err(error.clone()),
            None if self.closing => Err(Error::Closed),
            None => Ok(()),
        }
    }
}

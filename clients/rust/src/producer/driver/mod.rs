//! The task behind a producer: owns outbox and stream, sends what is due, takes acks, and opens a new stream when
//! the old one breaks.

mod pacing;
mod refusal;
mod reopen;
mod results;

use std::collections::BTreeMap;
use std::panic::AssertUnwindSafe;
use std::sync::Arc;
use std::time::Duration;

use futures::FutureExt as _;
use kelda_proto::v1::produce_ack::Result as AckResult;
use kelda_proto::v1::{ErrorReason, ProduceAck, RecordViolation};
use tokio::time::{Instant, timeout_at};

use super::accumulator::Sealed;
use super::doubt::Doubt;
use super::outbox::Outbox;
use super::stream::{Answer, Stream};
use super::target::Target;
use super::window::Window;
use super::wire::{pack, position, remove_invalid};
use super::{ProducerOptions, Shared};
use crate::client::{Client, FOREVER};
use crate::connection::Pool;
use crate::error::Error;
use crate::log::Limiter;
use crate::retry::Backoff;
use crate::wait::{QuotaWait, Wait};
use refusal::is_topic_gone;

/// Longest time without a look at the clock: far beyond any deadline, near enough to add.
const FAR: Duration = Duration::from_secs(24 * 60 * 60);
/// The broker repeats its notice of a quota at least once a second, and tells the time only with the next ack.
const THROTTLE_NOTICE_TIME: Duration = Duration::from_millis(500);

/// Why a stream is no longer used.
enum Leave {
    /// Everything is acknowledged and the producer is being closed.
    Finished,
    /// It broke, or an append failed in a way that may pass.
    Broken(Error),
    /// What is on it was given up, so the rest needs a new one.
    GivenUp,
    /// No retry of its records can help.
    Refused(Error),
}

/// Owner of a producer's outbox and stream.
pub(super) struct Driver {
    target: Arc<Target>,
    shared: Arc<Shared>,
    session_id: String,
    /// Records that are taken go to no other topic of the same name.
    topic_id: u64,
    outbox: Outbox,
    window: Window,
    backoff: Backoff,
    /// Connections of the last stream, and whether they failed.
    pool: Arc<Pool>,
    pool_failed: bool,
    /// Why the last attempt failed, unless something was acknowledged since.
    failure: Option<Error>,
    wait: Wait,
    quota_wait: QuotaWait,
    refusal_log: Limiter,
}

impl Driver {
    pub(super) fn new(
        client: &Client,
        topic: &str,
        options: ProducerOptions,
        shared: Arc<Shared>,
        stream: &Stream,
    ) -> Driver {
        Driver {
            target: Arc::new(Target {
                client: client.clone(),
                topic: topic.to_owned(),
                options,
            }),
            shared,
            session_id: stream.session.id.clone(),
            topic_id: stream.topic_id,
            outbox: Outbox::new(stream.session.epoch),
            window: Window::default(),
            backoff: Backoff::new(client.options().retry),
            pool: Arc::clone(&stream.pool),
            pool_failed: false,
            failure: None,
            wait: Wait::new(format!("the producer of {topic}")),
            quota_wait: QuotaWait::default(),
            refusal_log: Limiter::default(),
        }
    }

    /// Runs until the producer is closed or stopped.
    pub(super) async fn run(mut self, first: Stream) {
        // So that `drop` runs after a panic, not during it: there, a second one would end the process.
        let _ = AssertUnwindSafe(self.drive(first)).catch_unwind().await;
    }

    async fn drive(&mut self, first: Stream) {
        let mut stream = Some(first);
        let error = loop {
            let current = match stream.take() {
                Some(stream) => Ok(Some(stream)),
                None => self.reopen().await,
            };
            let leave = match current {
                Ok(Some(current)) => self.serve(current).await,
                Ok(None) => return,
                Err(error) => Leave::Refused(error),
            };
            match leave {
                Leave::Finished => return,
                Leave::GivenUp => {}
                Leave::Refused(error) => match Box::pin(self.outlast(error)).await {
                    Ok(next) => stream = next,
                    Err(error) => break error,
                },
                Leave::Broken(error) => {
                    self.pool_failed = error.blames_server();
                    self.narrow(&error);
                    self.pause(&error).await;
                }
            }
            self.outbox.restart();
            self.window.restart();
        };
        self.stop(&error);
    }

    /// Uses a stream until it has to be left.
    async fn serve(&mut self, mut stream: Stream) -> Leave {
        let mut doubt = Doubt::default();
        loop {
            let now = Instant::now();
            if self.expiry().is_some_and(|at| at <= now) {
                self.extend(&stream, now);
                if self.expire(now) {
                    return Leave::GivenUp;
                }
            }
            if let Err(leave) = self.feed(&stream, now) {
                return leave;
            }
            if self.is_finished() {
                stream.finish(&self.target.client).await;
                return Leave::Finished;
            }
            let ack_timeout = self.target.options.ack_timeout + self.window.patience();
            let silent_since = self.outbox.silent_since();
            doubt.note(silent_since, ack_timeout, &self.target.client, &stream);
            // All are safe to cancel: an ack stays in the stream, a notice in the Notify, a check in the doubt.
            tokio::select! {
                answer = stream.answer() => {
                    let leave = match answer {
                        Ok(answer) => self.take_answer(answer),
                        Err(error) => Some(broken(self.target.client.renew(error, stream.credentials))),
                    };
                    if let Some(leave) = leave {
                        return leave;
                    }
                }
                error = doubt.confirmed() => return Leave::Broken(error),
                () = self.idle(None) => {}
            }
        }
    }

    /// Seals what is due and sends what the window allows.
    fn feed(&mut self, stream: &Stream, now: Instant) -> Result<(), Leave> {
        if self.outbox.rewind(self.has_session(), now) {
            return Err(Leave::GivenUp);
        }
        // Without sequences, later batches would pass one that is refused for its invalid records.
        let is_serial = !self.has_session() && self.shared.lock().limits.validates_records;
        let window = if is_serial { 1 } else { stream.window };
        loop {
            while let Some((append, bytes)) = self.outbox.next(window, self.window.room(), now) {
                self.window.sent(append.correlation_id, bytes, now);
                stream.append(append).map_err(broken)?;
            }
            match self.next_sealed(now) {
                // Sent before the next one is compressed.
                Some(sealed) => self.admit(sealed, now),
                None if self.waits_for_new_epoch(now) && self.outbox.is_empty() => {
                    self.outbox
                        .abandon(self.target.options.delivery_timeout, now);
                    return Err(Leave::GivenUp);
                }
                None => return Ok(()),
            }
        }
    }

    /// Seals what is due while there is no stream, so that it can expire.
    fn gather(&mut self, now: Instant) {
        if self.outbox.is_empty() && self.waits_for_new_epoch(now) {
            self.outbox
                .abandon(self.target.options.delivery_timeout, now);
        }
        while let Some(sealed) = self.next_sealed(now) {
            self.admit(sealed, now);
        }
    }

    fn next_sealed(&mut self, now: Instant) -> Option<Sealed> {
        let mut state = self.shared.lock();
        state.accumulator.seal_due(now);
        let partition = state.accumulator.next_sealed_partition()?;
        if self.has_session() && self.outbox.is_stale(partition, now) {
            return None;
        }
        state.accumulator.take_sealed()
    }

    /// Whether the next batch must wait until all others have their result and the session has a new epoch.
    fn waits_for_new_epoch(&self, now: Instant) -> bool {
        let next = self.shared.lock().accumulator.next_sealed_partition();
        self.has_session() && next.is_some_and(|partition| self.outbox.is_stale(partition, now))
    }

    fn admit(&mut self, sealed: Sealed, now: Instant) {
        match pack(
            &sealed.records,
            sealed.record_count,
            self.target.options.compression,
        ) {
            Ok(batch) => self.outbox.admit(sealed, batch, now),
            Err(error) => {
                let bytes = sealed.records.len();
                self.resolve(sealed, bytes, BTreeMap::new(), Err(error.into()), false);
            }
        }
    }

    /// A quota slows the stream, for so long as far as the broker has told: that is no reason to give anything up.
    fn throttled(&mut self, told: Duration) {
        self.outbox.renew(Instant::now());
        self.window.throttled();
        let waited = if told.is_zero() {
            THROTTLE_NOTICE_TIME
        } else {
            told
        };
        self.quota_wait.note("producer", &self.target.topic, waited);
        let throttled = &mut self.shared.lock().summary.throttled;
        *throttled = Some(throttled.unwrap_or_default().saturating_add(told));
    }

    fn take_answer(&mut self, answer: Answer) -> Option<Leave> {
        let now = Instant::now();
        self.outbox.heard(now);
        match answer {
            Answer::Ack(ack) => return self.take_ack(ack, now),
            Answer::Throttled => self.throttled(Duration::ZERO),
            Answer::Update(update) => {
                let partition_count = update.partition_count.try_into().unwrap_or_default();
                self.adapt(&update.limits.unwrap_or_default(), partition_count);
            }
        }
        None
    }

    fn take_ack(&mut self, ack: ProduceAck, now: Instant) -> Option<Leave> {
        if ack.throttled_ms > 0 {
            self.throttled(Duration::from_millis(ack.throttled_ms.unsigned_abs()));
        }
        let id = ack.correlation_id;
        self.widen(id, now);
        match ack.result {
            Some(AckResult::Ok(response)) => {
                let entry = self.outbox.settle(id)?;
                self.renew_backlog(&entry, now);
                self.backoff.reset();
                self.failure = None;
                self.wait.end();
                match position(&entry, &response) {
                    Ok((position, duplicate)) => self.settle(entry, Ok(position), duplicate),
                    Err(error) => {
                        self.settle(entry, Err(error.clone()), false);
                        return Some(Leave::Refused(error));
                    }
                }
                None
            }
            Some(AckResult::Error(error)) => self.take_error(id, error.into(), ack.invalid_records),
            None => Some(Leave::Refused(Error::Protocol {
                detail: "an ack has no result",
            })),
        }
    }

    fn take_error(
        &mut self,
        correlation_id: u64,
        error: Error,
        violations: Vec<RecordViolation>,
    ) -> Option<Leave> {
        let entry = self.outbox.find(correlation_id)?;
        entry.refusals += 1;
        let is_recalled = match error.reason() {
            Some(ErrorReason::InvalidRecord) => remove_invalid(entry, violations).is_some(),
            Some(ErrorReason::SequenceOutOfOrder) => self.outbox.is_behind_invalid(correlation_id),
            _ => false,
        };
        if is_recalled {
            self.backoff.reset();
            if let Some(empty) = self.outbox.recall(correlation_id) {
                self.settle(empty, Err(error), false);
            }
            return None;
        }
        let missing_predecessor = error.reason() == Some(ErrorReason::SequenceOutOfOrder)
            && self.outbox.has_predecessor(correlation_id);
        if error.retryable() || missing_predecessor {
            return Some(Leave::Broken(error));
        }
        let entry = self.outbox.settle(correlation_id)?;
        let own = results::refusal(&error, entry.sends > 1);
        self.settle(entry, Err(own), false);
        if is_topic_gone(&error) || self.is_final(&error) {
            return Some(Leave::Refused(error));
        }
        if !self.has_session() {
            return None;
        }
        self.renew_session(&error);
        self.abandon(&error, Instant::now());
        Some(Leave::GivenUp)
    }

    fn has_session(&self) -> bool {
        !self.session_id.is_empty()
    }

    fn is_finished(&self) -> bool {
        let state = self.shared.lock();
        state.closing && state.accumulator.is_empty()
    }

    /// When the time of the oldest batch is up.
    fn expiry(&self) -> Option<Instant> {
        Some(self.outbox.oldest_born()? + self.target.options.delivery_timeout)
    }

    /// When there is something to do that nobody announces.
    fn wake_at(&self, now: Instant) -> Instant {
        let linger = self.shared.lock().accumulator.next_due();
        let far = now + FAR;
        far.min(linger.unwrap_or(far))
            .min(self.expiry().unwrap_or(far))
    }

    /// Waits for news from the senders or for a deadline, and at most `until`.
    async fn idle(&self, until: Option<Instant>) {
        let wake = self.wake_at(Instant::now());
        let wake = until.map_or(wake, |until| until.min(wake));
        // A notice stays in the Notify.
        let _ = timeout_at(wake, self.shared.work.notified()).await;
    }

    /// Waits before the next stream: as long as the broker asks, otherwise not beyond a deadline. Batches that cannot wait
    /// so long fail at once.
    async fn pause(&mut self, error: &Error) {
        self.failure = Some(error.clone());
        self.wait.note(error);
        let (now, asked) = (Instant::now(), error.retry_after());
        let allowed_at = now + asked.unwrap_or_default().min(FOREVER);
        let until = now + self.backoff.pause(asked);
        let until = self.expiry().map_or(until, |at| at.min(until));
        let until = until.max(allowed_at);
        loop {
            let now = Instant::now();
            self.expire(now);
            self.gather(now);
            if now < allowed_at {
                self.fail_early(allowed_at, error);
            }
            if now >= until || self.is_finished() {
                return;
            }
            self.idle(Some(until)).await;
        }
    }
}

impl Drop for Driver {
    /// The task was aborted, by a drop or at the deadline of a close, or it has panicked: its records get their result.
    fn drop(&mut self) {
        let is_stopped = self.shared.lock().stopped.is_some();
        if !is_stopped && !self.is_finished() {
            // A producer in a static is never dropped, but its runtime is.
            if !self.shared.lock().closing {
                self.shared.abandon();
            }
            self.stop(&Error::Closed);
        }
    }
}

/// A stream is left for an error of its own.
fn broken(error: Error) -> Leave {
    if error.retryable() {
        Leave::Broken(error)
    } else {
        Leave::Refused(error)
    }
}

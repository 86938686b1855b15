//! The next stream of a producer, and the changes of its topic.

use std::sync::Arc;
use std::time::Duration;

use kelda_proto::v1;
use tokio::time::Instant;

use super::Driver;
use super::refusal::is_topic_gone;
use crate::client::FOREVER;
use crate::error::Error;
use crate::producer::limits::Limits;
use crate::producer::stream::{Session, Stream};
use crate::random;

impl Driver {
    /// Opens a stream, however many attempts it takes. Nothing: the producer was closed with nothing left to send.
    pub(super) async fn reopen(&mut self) -> Result<Option<Stream>, Error> {
        let mut idle_until = Instant::now() + idle_pause();
        loop {
            let now = Instant::now();
            self.expire(now);
            self.gather(now);
            if self.is_finished() {
                return Ok(None);
            }
            let is_idle = self.outbox.is_empty();
            if is_idle && now < idle_until {
                self.idle(Some(idle_until)).await;
                continue;
            }
            let error = match self.open(Some(self.topic_id)).await {
                // An epoch given up meanwhile.
                Ok(Some(stream)) if stream.session.epoch != self.outbox.epoch() => continue,
                Ok(stream) => {
                    // Otherwise only an ack ends the wait.
                    if self.outbox.is_empty() && stream.is_some() {
                        self.wait.end();
                    }
                    return Ok(stream);
                }
                Err(error) => error,
            };
            self.pool_failed |= error.blames_server();
            match (is_idle, error.retryable()) {
                (false, true) => self.pause(&error).await,
                (false, false) => return Err(error),
                (true, true) => {
                    self.wait.note(&error);
                    let asked = error.retry_after().unwrap_or_default();
                    idle_until = Instant::now() + asked.clamp(idle_pause(), FOREVER);
                }
                // No record is left that was meant for this topic, so the next may go to a new one of its name.
                (true, false) if is_topic_gone(&error) && !self.is_final(&error) => {
                    return Err(error);
                }
                // No record has failed. The next one finds out whether the error lasts.
                (true, false) => {
                    self.warn_of_refusal(&error);
                    idle_until = now + FOREVER;
                }
            }
        }
    }

    /// Takes the limits and partitions of a welcome or an update.
    pub(super) fn adapt(&self, limits: &v1::Limits, partition_count: u32) {
        let mut state = self.shared.lock();
        state.limits = Limits::new(limits, &self.target.options);
        let bounds = self.bounds(&state.limits);
        state.accumulator.adapt(bounds, partition_count);
        state.horizon.forget();
    }

    /// Opens a stream, unless the producer finishes first; deadlines go on meanwhile.
    pub(super) async fn open(&mut self, topic_id: Option<u64>) -> Result<Option<Stream>, Error> {
        let session = Session {
            id: self.session_id.clone(),
            epoch: self.outbox.epoch(),
            // By this producer: what has no ack is sent again, whatever became of it.
            may_be_known: false,
            topic_id,
        };
        let target = Arc::clone(&self.target);
        let failed = self.pool_failed.then_some(self.pool.generation);
        let mut opening = std::pin::pin!(target.open(failed, session));
        let (pool, opened) = loop {
            // The opening is not dropped, so it gets on however often deadlines pass.
            tokio::select! {
                done = &mut opening => break done?,
                () = self.idle(None) => {
                    let now = Instant::now();
                    self.expire(now);
                    self.gather(now);
                }
            }
            if self.is_finished() {
                return Ok(None);
            }
        };
        // If it fails on these connections, the next attempt replaces them and not those before.
        self.pool = pool;
        self.pool_failed = false;
        let (stream, welcome) = opened?;
        if std::mem::replace(&mut self.topic_id, welcome.topic_id) != welcome.topic_id {
            let mut state = self.shared.lock();
            state.accumulator.replace_topic(welcome.partition_count);
        }
        self.adapt(&welcome.limits, welcome.partition_count);
        Ok(Some(stream))
    }
}

/// A producer without records needs a stream only to learn of changes, so it is in no hurry.
fn idle_pause() -> Duration {
    Duration::from_millis(1000 + random::number() % 1000)
}

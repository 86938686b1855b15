//! A producer that the broker refuses: its records fail, and each later send tries again.

use kelda_proto::v1::ErrorReason;
use tokio::time::Instant;

use super::Driver;
use crate::error::Error;
use crate::producer::shared::Refusal;
use crate::producer::stream::{Session, Stream};

impl Driver {
    /// Whether the error concerns a session or a topic that the user has named, so that no other may take its place.
    pub(super) fn is_final(&self, error: &Error) -> bool {
        let options = &self.target.options;
        (options.session.is_some() && is_session_lost(error))
            || (options.topic_id.is_some() && is_topic_gone(error))
    }

    /// Takes a new random session, if the error says that the present one is another producer's.
    pub(super) fn renew_session(&mut self, error: &Error) {
        if is_session_lost(error) && self.target.options.session.is_none() {
            self.session_id = Session::new(&self.target.options).id;
        }
    }

    /// Fails all records, and makes an attempt whenever a send asks for one. Returns when the producer takes records again or is
    /// closed, with a stream if it has one.
    ///
    /// # Errors
    /// One that is final.
    pub(super) async fn outlast(&mut self, error: Error) -> Result<Option<Stream>, Error> {
        if self.is_final(&error) {
            return Err(error);
        }
        self.note_refusal(&error);
        self.fail_all(&error);
        // Some of them may have been written, so their sequences must not stand for other records.
        let timeout = self.target.options.delivery_timeout;
        self.outbox.abandon(timeout, Instant::now());
        loop {
            while !self.is_awaited() {
                if self.is_finished() {
                    return Ok(None);
                }
                self.shared.work.notified().await;
            }
            // No record is left that was meant for the old topic.
            let stream = match self.open(self.target.options.topic_id).await {
                Ok(stream) => stream,
                Err(outage) if outage.retryable() => {
                    self.pool_failed |= outage.blames_server();
                    None
                }
                Err(refusal) if self.is_final(&refusal) => return Err(refusal),
                Err(refusal) => {
                    self.note_refusal(&refusal);
                    continue;
                }
            };
            self.shared.lock().refusal = None;
            self.shared.results.notify_waiters();
            return Ok(stream);
        }
    }

    pub(super) fn warn_of_refusal(&mut self, error: &Error) {
        let topic = &self.target.topic;
        self.refusal_log.warn(format!(
            "the producer of {topic} is refused, and tries again with its next record: {error}"
        ));
    }

    fn note_refusal(&mut self, error: &Error) {
        self.warn_of_refusal(error);
        self.renew_session(error);
        self.failure = None;
        let mut state = self.shared.lock();
        state.refusal_count += 1;
        state.refusal = Some(Refusal {
            error: error.clone(),
            is_awaited: false,
        });
        drop(state);
        self.shared.results.notify_waiters();
    }

    fn is_awaited(&self) -> bool {
        let state = self.shared.lock();
        state.refusal.as_ref().is_some_and(|it| it.is_awaited)
    }
}

fn is_session_lost(error: &Error) -> bool {
    matches!(
        error.reason(),
        Some(ErrorReason::ProducerFenced | ErrorReason::SessionNotOwned)
    )
}

pub(super) fn is_topic_gone(error: &Error) -> bool {
    matches!(
        error.reason(),
        Some(ErrorReason::UnknownTopic | ErrorReason::TopicReplaced)
    )
}

//! A producer on a slow link, or behind a proxy that cuts its streams.

use tokio::time::Instant;

use super::{Driver, results};
use crate::error::Error;
use crate::producer::accumulator::Bounds;
use crate::producer::limits::Limits;
use crate::producer::outbox::Entry;
use crate::producer::stream::Stream;
use crate::transport::{is_soft, proxy};

/// A batch that has used up such a part of its delivery timeout before its ack shows a backlog.
const BACKLOG_PARTS: u32 = 8;

impl Driver {
    /// The batches that the options ask for, as far as the topic and the window take them.
    pub(super) fn bounds(&self, limits: &Limits) -> Bounds {
        let bounds = limits.bounds(&self.target.options);
        Bounds {
            batch_bytes: self.window.batch_bytes().min(bounds.batch_bytes),
            ..bounds
        }
    }

    /// An append has its ack, and leaves the window.
    pub(super) fn widen(&mut self, correlation_id: u64, now: Instant) {
        let before = self.batch_bytes();
        if let Some(entry) = self.outbox.find(correlation_id) {
            self.window
                .acked(correlation_id, entry.batch.records.len(), now);
        }
        if self.batch_bytes() != before {
            self.resize_batches();
        }
    }

    /// The stream has broken. A batch that cannot pass the proxy fails, so that the later ones go on.
    pub(super) fn narrow(&mut self, error: &Error) {
        let hopeless = self.window.broken(error);
        self.resize_batches();
        if let Some((correlation_id, bytes)) = hopeless
            && let Some(entry) = self.outbox.settle(correlation_id)
        {
            let error = Error::from(proxy::too_large(bytes));
            self.settle(entry, Err(results::refusal(&error, true)), false);
            if self.has_session() {
                self.abandon(&error, Instant::now());
            }
            self.backoff.reset();
        }
    }

    /// A batch is written. If it has waited long for that, a soft delivery timeout begins anew for those behind it.
    pub(super) fn renew_backlog(&mut self, written: &Entry, now: Instant) {
        let timeout = self.target.options.delivery_timeout;
        if is_soft(timeout) && now - written.sealed.born > timeout / BACKLOG_PARTS {
            self.outbox.renew(now);
        }
    }

    /// Lets a soft delivery timeout begin anew while a slow link still carries a batch.
    pub(super) fn extend(&mut self, stream: &Stream, now: Instant) {
        let is_soft = is_soft(self.target.options.delivery_timeout);
        if is_soft && stream.channel.is_congested() {
            self.outbox.renew(now);
        }
    }

    fn batch_bytes(&self) -> usize {
        self.window
            .batch_bytes()
            .min(self.target.options.batch_bytes)
    }

    fn resize_batches(&self) {
        let mut state = self.shared.lock();
        let (bounds, partition_count) = (
            self.bounds(&state.limits),
            state.accumulator.partition_count(),
        );
        state.accumulator.adapt(bounds, partition_count);
    }
}

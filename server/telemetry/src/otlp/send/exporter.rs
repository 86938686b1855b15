//! One export: it is retried with exponential backoff until its time is over, and then counted.

use std::{sync::Arc, time::Duration};

use bytes::Bytes;
use tokio::time::{Instant, sleep_until, timeout_at};
use tokio_util::sync::CancellationToken;

use super::{
    client::Client,
    response::{Failure, PartialSuccess},
};
use crate::otlp::{
    Export, collector::Collector, outcomes::Outcomes, resource::NodeResource, signal::Signal,
};

const BACKOFF_MIN: Duration = Duration::from_millis(100);
/// Short, since the queue fills up meanwhile.
const BACKOFF_MAX: Duration = Duration::from_secs(2);

/// Exports one signal.
pub(super) struct Exporter {
    pub(super) resource: Arc<NodeResource>,
    pub(super) ending: CancellationToken,
    signal: Signal,
    client: Client,
    /// For one export with its retries.
    timeout: Duration,
    outcomes: Arc<Outcomes>,
}

impl Exporter {
    pub(super) fn new(export: &Export, collector: Collector, timeout: Duration) -> Self {
        Self {
            resource: Arc::clone(&export.resource),
            ending: export.ending.clone(),
            signal: collector.signal,
            client: Client::new(collector, export.proxies.clone()),
            timeout,
            outcomes: Arc::clone(&export.outcomes),
        }
    }

    /// Sends an encoded request, and counts each of its `count` items as exported or as dropped.
    pub(super) async fn export(&mut self, count: usize, request: Vec<u8>) {
        let body = self.client.body(request);
        let (dropped, reason) = match self.call_with_retries(body).await {
            Ok(PartialSuccess { rejected, message }) if rejected > 0 => (
                // A push of metrics is one item, however many data points were rejected.
                usize::try_from(rejected).map_or(count, |it| it.min(count)),
                Some(format!(
                    "the collector rejected {rejected} items: {message}"
                )),
            ),
            Ok(PartialSuccess { message, .. }) => {
                if !message.is_empty() {
                    self.warn("the collector took an export with a warning", &message);
                }
                (0, None)
            }
            Err(failure) => (count, Some(failure.reason)),
        };
        let reason = reason.map(|it| self.client.redacted(&it));
        self.outcomes.dropped(self.signal, dropped);
        self.outcomes.exported(self.signal, count - dropped);
        self.outcomes.log_drops(reason);
    }

    async fn call_with_retries(&mut self, body: Bytes) -> Result<PartialSuccess, Failure> {
        let deadline = Instant::now() + self.timeout;
        let mut backoff = BACKOFF_MIN;
        loop {
            // A node that stops does not wait for a collector to come back.
            let is_last = self.ending.is_cancelled();
            let limit = deadline.min(Instant::now() + self.client.timeout());
            let failure = match timeout_at(limit, self.client.call(body.clone())).await {
                Ok(Ok(taken)) => return Ok(taken),
                Ok(Err(failure)) => failure,
                Err(_) => Failure::transient("no answer in time".to_owned()),
            };
            let Some(asked) = failure.retry_after.filter(|_| !is_last) else {
                return Err(failure);
            };
            // A single failure may be a connection that was closed for being idle.
            if backoff > BACKOFF_MIN {
                self.warn(
                    "an export to the collector has failed, and is retried",
                    &failure.reason,
                );
            }
            let next = Instant::now() + asked.min(self.timeout).max(with_jitter(backoff));
            self.ending
                .run_until_cancelled(sleep_until(next.min(deadline)))
                .await;
            if next >= deadline {
                return Err(failure);
            }
            backoff = BACKOFF_MAX.min(2 * backoff);
        }
    }

    fn warn(&self, event: &str, reason: &str) {
        if self.outcomes.may_warn() {
            let (signal, reason) = (self.signal.name(), self.client.redacted(reason));
            tracing::warn!(signal, reason, "{event}");
        }
    }
}

/// From half of it to all of it, so that the nodes do not all return at the same moment.
fn with_jitter(backoff: Duration) -> Duration {
    let random = f64::from(getrandom::u32().unwrap_or_default()) / f64::from(u32::MAX);
    backoff.mul_f64((1.0 + random) / 2.0)
}

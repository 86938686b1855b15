//! Timeouts that wait for a slow link.
//!
//! A message that is late is still on its way if bytes keep moving, and the link is slow. Moving bytes alone prove nothing: on a
//! LAN, they are those of other streams. So a small call probes the link.

use std::time::Duration;

use futures::FutureExt as _;
use futures::future::BoxFuture;
use tokio::time::{Instant, sleep, timeout};
use tonic::Streaming;

use super::Channel;
use crate::choice;
use crate::client::FOREVER;
use crate::error::Error;

/// Longest that a slow link extends a timeout. The largest request takes 9 minutes at 256 kbit/s.
pub(crate) const EXTENSION_MAX: Duration = Duration::from_secs(15 * 60);
/// If a probe is answered in this time, no message waits for the link.
const PROBE_TIME_MAX: Duration = Duration::from_millis(100);
/// Bounds of the period in which bytes must have moved once for each second. The answer to a probe does not suffice for the shortest.
const PERIOD_MIN: Duration = Duration::from_secs(3);
const PERIOD_MAX: Duration = Duration::from_secs(5);

/// A timeout of so many seconds that a slow link extends, as the defaults of [`crate::Options::call_timeout`] and
/// [`crate::ProducerOptions::delivery_timeout`]. Any other value of these is a fixed deadline.
// The structs can gain no field, so a nanosecond marks it.
pub const fn soft_timeout(seconds: u64) -> Duration {
    Duration::new(seconds, 1)
}

pub(crate) fn is_soft(timeout: Duration) -> bool {
    timeout.subsec_nanos() == 1 || timeout >= FOREVER
}

impl Channel {
    /// Waits for `time`, and then for as long as a slow link explains the delay.
    pub(crate) async fn silence(&self, time: Duration) -> Error {
        sleep(time).await;
        self.extension(time).await
    }

    /// The next message of a stream on this channel, unless its [`Channel::silence`] ends first.
    pub(crate) async fn receive<T>(
        &self,
        stream: &mut Streaming<T>,
        time: Duration,
    ) -> Result<T, Error> {
        tokio::select! {
            biased;
            message = stream.message() => message?.ok_or_else(Error::ended),
            error = self.silence(time) => Err(error),
        }
    }

    /// The second half of [`Channel::silence`]. Boxed, as it is seldom needed, and large for every call to carry along.
    pub(crate) fn extension(&self, time: Duration) -> BoxFuture<'static, Error> {
        let channel = self.clone();
        async move {
            if channel.has_moved_within(time.min(PERIOD_MAX)) || channel.may_hide_upload() {
                let period = time.clamp(PERIOD_MIN, PERIOD_MAX);
                let _ = timeout(EXTENSION_MAX, channel.congestion(period)).await;
            }
            Error::Timeout { after: time }
        }
        .boxed()
    }

    /// Whether bytes have moved, other than the answers to pings.
    pub(crate) fn has_moved_within(&self, time: Duration) -> bool {
        is_within(self.traffic.signs().moved_at, time)
    }

    /// Whether a slow link extends a timeout at present.
    pub(crate) fn is_congested(&self) -> bool {
        is_within(self.traffic.signs().slow_at, 2 * PERIOD_MAX)
    }

    fn may_hide_upload(&self) -> bool {
        self.traffic.signs().upload.may_be_hidden(Instant::now())
    }

    /// Lasts while the link is slow and busy.
    async fn congestion(&self, period: Duration) {
        while self.is_slow(period).await {
            let moves = self.traffic.signs().moves;
            sleep(period).await;
            let is_busy = self.traffic.signs().moves - moves >= period.as_secs();
            if !is_busy && !self.may_hide_upload() {
                return;
            }
        }
    }

    async fn is_slow(&self, period: Duration) -> bool {
        // The holder may be a reader that nobody polls.
        let _probing = timeout(2 * PROBE_TIME_MAX, self.traffic.probing.lock()).await;
        if is_within(self.traffic.signs().slow_at, period) {
            return true;
        }
        let answer = choice::is_ready(self.clone(), PROBE_TIME_MAX).await;
        let is_slow = matches!(answer, Err(Error::Timeout { .. }));
        if is_slow {
            self.traffic.signs().slow_at = Some(Instant::now());
        }
        is_slow
    }
}

fn is_within(at: Option<Instant>, time: Duration) -> bool {
    at.is_some_and(|at| at.elapsed() < time)
}

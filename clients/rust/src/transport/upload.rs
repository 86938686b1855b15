//! Uploads that show no progress. A broker pings during a slow one, but an older broker does not, and a proxy does not pass it on.
//!
//! Once a connection has timed out in an upload, later ones to the same server get the time that the slowest link needs for theirs.
//! That ends with a quick upload.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use tokio::time::Instant;

use crate::pace::slowest_time;

/// An upload was quick if it was answered within this time, and the slowest link would have needed this much more.
const QUICK: Duration = Duration::from_secs(1);

/// The bytes that a channel has written since its last response.
pub(super) struct Upload {
    /// When they began to leave, and when the slowest link would have carried them.
    span: Option<(Instant, Instant)>,
    /// Whether the present socket has received anything. The kernel of a frozen server takes connections too.
    pub(super) is_greeted: bool,
    /// Shared by all channels to the server.
    has_timed_out: Arc<AtomicBool>,
}

impl Upload {
    pub(super) fn new(has_timed_out: Arc<AtomicBool>) -> Self {
        Upload {
            span: None,
            is_greeted: false,
            has_timed_out,
        }
    }

    pub(super) fn connected(&mut self) {
        (self.span, self.is_greeted) = (None, false);
    }

    pub(super) fn wrote(&mut self, bytes: usize, now: Instant) {
        let (start, end) = self.unfinished(now).unwrap_or((now, now));
        self.span = Some((start, end + slowest_time(bytes)));
    }

    pub(super) fn answered(&mut self, now: Instant) {
        if let Some((start, end)) = self.span.take()
            && now < start + QUICK
            && now + QUICK < end
        {
            self.has_timed_out.store(false, Ordering::Relaxed);
        }
    }

    pub(super) fn timed_out(&self, now: Instant) {
        if self.unfinished(now).is_some() {
            self.has_timed_out.store(true, Ordering::Relaxed);
        }
    }

    /// Whether it explains the silence of the server.
    pub(super) fn may_be_hidden(&self, now: Instant) -> bool {
        self.is_greeted
            && self.unfinished(now).is_some()
            && self.has_timed_out.load(Ordering::Relaxed)
    }

    fn unfinished(&self, now: Instant) -> Option<(Instant, Instant)> {
        self.span.filter(|(_, end)| now < *end)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn uploads_get_time_after_a_timeout_and_until_one_is_quick() {
        let (mut upload, start) = (Upload::new(Arc::default()), Instant::now());
        let at = |seconds| start + Duration::from_secs(seconds);
        upload.is_greeted = true;
        upload.wrote(160_000, at(0));
        assert!(!upload.may_be_hidden(at(2)));
        upload.timed_out(at(2));

        upload.connected();
        upload.wrote(160_000, at(2));
        assert!(!upload.may_be_hidden(at(4)), "the server may be frozen");
        upload.is_greeted = true;
        assert!(upload.may_be_hidden(at(11)) && !upload.may_be_hidden(at(12)));

        for (written_at, answered_at, is_patient) in [(20, 25, true), (30, 30, false)] {
            upload.wrote(160_000, at(written_at));
            upload.answered(at(answered_at));
            upload.wrote(160_000, at(answered_at));
            assert_eq!(upload.may_be_hidden(at(answered_at + 2)), is_patient);
            upload.span = None;
        }
    }
}

//! Warnings about waits: outages and quotas.

use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use kelda_proto::v1::ErrorReason;
use tokio::time::Instant;
use tonic::Code;

use crate::error::Error;
use crate::log;

/// A shorter wait, as at a failover, is not worth a line.
const SILENT_FOR: Duration = Duration::from_secs(1);
const OUTAGE_REMINDER: Duration = Duration::from_secs(10);
const QUOTA_REMINDER: Duration = Duration::from_secs(60);

/// Logs attempts that fail in a row. Clones share one limit on their lines.
#[derive(Clone)]
pub(crate) struct Wait {
    subject: Arc<str>,
    since: Option<Instant>,
    is_logged: bool,
    /// The last refusal that has cut the quiet short.
    refusal: Option<(Code, Option<ErrorReason>)>,
    quiet_until: Arc<Mutex<Option<Instant>>>,
}

impl Wait {
    /// `subject` begins each line, such as "the reader of orders".
    pub(crate) fn new(subject: impl Into<Arc<str>>) -> Self {
        Wait {
            subject: subject.into(),
            since: None,
            is_logged: false,
            refusal: None,
            quiet_until: Arc::default(),
        }
    }

    /// An attempt has failed, and another one follows.
    pub(crate) fn note(&mut self, error: &Error) {
        if self.is_due(error, Instant::now()) {
            log::warn(&format!("{} waits and retries: {error}", self.subject));
        }
    }

    /// An attempt has succeeded.
    pub(crate) fn end(&mut self) {
        let Some(since) = self.since.take() else {
            return;
        };
        self.refusal = None;
        if std::mem::take(&mut self.is_logged) {
            let (subject, seconds) = (&self.subject, since.elapsed().as_secs().max(1));
            log::warn(&format!("{subject} goes on after a wait of {seconds} s"));
            self.quiet_until = Arc::default();
        }
    }

    fn is_due(&mut self, error: &Error, now: Instant) -> bool {
        let since = *self.since.get_or_insert(now);
        let is_long = match error {
            Error::Timeout { after } => *after > SILENT_FOR,
            _ => error.is_refusal() || error.retry_after().is_some_and(|it| it > SILENT_FOR),
        };
        let quiet_until = self.quiet_until.lock();
        let mut quiet_until = quiet_until.unwrap_or_else(PoisonError::into_inner);
        let kind = (error.code(), error.reason());
        if error.is_refusal() && self.refusal.replace(kind) != Some(kind) {
            // Somebody must act on it, so the warning of an earlier cause must not hide it.
            *quiet_until = None;
        }
        let is_due =
            (is_long || now >= since + SILENT_FOR) && quiet_until.is_none_or(|at| at <= now);
        if is_due {
            *quiet_until = Some(now + OUTAGE_REMINDER);
            self.is_logged = true;
        }
        is_due
    }
}

/// Logs that a quota slows a stream.
#[derive(Default)]
pub(crate) struct QuotaWait {
    /// Since the last line.
    waited: Duration,
    quiet_until: Option<Instant>,
}

impl QuotaWait {
    /// The producer or reader of `topic` has waited for so long.
    pub(crate) fn note(&mut self, role: &str, topic: &str, waited: Duration) {
        if !waited.is_zero() && self.is_due(waited, Instant::now()) {
            log::warn(&format!(
                "a quota slows the {role} of {topic}: see `kelda quota list`"
            ));
        }
    }

    fn is_due(&mut self, waited: Duration, now: Instant) -> bool {
        self.waited = self.waited.saturating_add(waited);
        let is_due = self.waited >= SILENT_FOR && self.quiet_until.is_none_or(|at| at <= now);
        if is_due {
            self.waited = Duration::ZERO;
            self.quiet_until = Some(now + QUOTA_REMINDER);
        }
        is_due
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The seconds of 70 at which a line is due.
    fn lines(mut is_due: impl FnMut(Instant) -> bool) -> Vec<u64> {
        let start = Instant::now();
        let seconds = (0..70).filter(|it| is_due(start + Duration::from_secs(*it)));
        seconds.collect()
    }

    #[test]
    fn an_outage_is_logged_after_a_second_and_then_seldom_however_many_calls_wait() {
        let (mut first, error) = (Wait::new("a call"), Error::ended());
        let mut second = first.clone();
        let due = lines(|now| {
            let is_due = first.is_due(&error, now);
            assert!(!second.is_due(&error, now));
            is_due
        });
        assert_eq!(due, [1, 11, 21, 31, 41, 51, 61]);
    }

    #[test]
    fn a_new_kind_of_refusal_is_logged_at_once_and_only_once() {
        let (mut wait, now) = (Wait::new("a reader"), Instant::now());
        let after = Duration::from_secs(9);
        assert!(wait.is_due(&Error::Timeout { after }, now));
        for code in [Code::PermissionDenied, Code::Unauthenticated] {
            let refusal = Error::from(tonic::Status::new(code, "no"));
            assert!(wait.is_due(&refusal, now));
            assert!(!wait.is_due(&Error::Timeout { after }, now));
            assert!(!wait.is_due(&refusal, now));
        }
    }

    #[test]
    fn a_long_silence_is_logged_at_its_first_failure() {
        let after = Duration::from_secs(9);
        assert!(Wait::new("a call").is_due(&Error::Timeout { after }, Instant::now()));
    }

    #[test]
    fn a_quota_is_logged_when_a_second_has_added_up_and_then_once_a_minute() {
        let (mut wait, waited) = (QuotaWait::default(), Duration::from_millis(400));
        assert_eq!(lines(|now| wait.is_due(waited, now)), [2, 62]);
    }
}

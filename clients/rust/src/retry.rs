//! How often and when to try again.

use std::time::Duration;

use kelda_proto::v1::ErrorReason;
use tokio::time::Instant;

use crate::client::{FOREVER, Options};
use crate::error::Error;
use crate::random;
use crate::wait::Wait;

/// Shortest pause of a member or a reader that waits for a grant or for new credentials.
const REFUSAL_PAUSE: Duration = Duration::from_secs(1);

/// How a failed call is repeated.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Retry {
    /// Most attempts of a call, the first included: many, since a server that cannot help says so at once, and
    /// [`crate::Options::call_timeout`] ends them. A producer goes by its delivery timeout instead, and for a consumer only
    /// attempts in a row without progress count. A member that has joined ignores it, and a following consumer ignores the
    /// default.
    pub attempts: u32,
    /// Longest pause after the first failure, which doubles with every further one. A pause is a random part of it.
    pub backoff: Duration,
    /// Longest pause.
    pub backoff_max: Duration,
}

impl Default for Retry {
    fn default() -> Self {
        Retry {
            attempts: 150,
            backoff: Duration::from_millis(50),
            backoff_max: Duration::from_secs(3),
        }
    }
}

/// Counts failures in a row and says how long to pause.
#[derive(Clone, Debug)]
pub(crate) struct Backoff {
    retry: Retry,
    failures: u32,
}

impl Backoff {
    pub(crate) fn new(retry: Retry) -> Self {
        Backoff { retry, failures: 0 }
    }

    /// A call succeeded.
    pub(crate) fn reset(&mut self) {
        self.failures = 0;
    }

    /// A call failed: how long to pause before the next one. Any part of the doubled pause (full jitter), so
    /// that clients which failed together do not come back together; never less than the broker asks for.
    pub(crate) fn pause(&mut self, asked: Option<Duration>) -> Duration {
        self.pause_with(asked, random::number())
    }

    /// A call failed: the pause, or nothing if it was the last attempt.
    pub(crate) fn next_attempt(&mut self, asked: Option<Duration>) -> Option<Duration> {
        let pause = self.pause(asked);
        (self.failures < self.retry.attempts).then_some(pause)
    }

    fn pause_with(&mut self, asked: Option<Duration>, random: u64) -> Duration {
        let doubled = self
            .retry
            .backoff
            .saturating_mul(1 << self.failures.min(20))
            .min(self.retry.backoff_max);
        self.failures = self.failures.saturating_add(1);
        let jittered = doubled.mul_f64((random % 1000) as f64 / 1000.0);
        jittered.max(asked.unwrap_or_default()).min(FOREVER)
    }
}

/// As `sleep`, which waits for the next millisecond also if `pause` is zero.
pub(crate) async fn pause_for(pause: Duration) {
    if !pause.is_zero() {
        tokio::time::sleep(pause).await;
    }
}

/// Decides how long a reader goes on opening streams that get nowhere.
pub(crate) struct Patience {
    backoff: Backoff,
    call_timeout: Duration,
    /// Since when it gets nowhere.
    stuck_since: Option<Instant>,
    /// What that was when the last stream opened.
    stuck_before_open: Option<Instant>,
    /// What a broker said last while it does.
    said: Option<Error>,
    wait: Wait,
}

impl Patience {
    /// For a reader that begins to open its first stream. `subject` names it in the log.
    pub(crate) fn new(options: &Options, subject: String) -> Self {
        Patience {
            backoff: Backoff::new(options.retry),
            call_timeout: options.call_timeout,
            stuck_since: Some(Instant::now()),
            stuck_before_open: None,
            said: None,
            wait: Wait::new(subject),
        }
    }

    /// From now on, it may get nowhere for so long, however many attempts that takes.
    pub(crate) fn allow(&mut self, time: Duration) {
        self.backoff.retry.attempts = u32::MAX;
        self.call_timeout = time.min(FOREVER);
        self.stuck_since = self.stuck_since.map(|_| Instant::now());
    }

    /// From now on, it outlasts every outage, unless the user has set a limit.
    pub(crate) fn follow(&mut self, options: &Options) {
        if options.call_timeout == Options::CALL_TIMEOUT_AUTO
            && options.retry.attempts == Retry::default().attempts
        {
            self.allow(FOREVER);
        }
    }

    /// Whether it outlasts every outage.
    pub(crate) fn is_endless(&self) -> bool {
        self.call_timeout >= FOREVER && self.backoff.retry.attempts == u32::MAX
    }

    /// The caller gets a refusal, and may go on at any time. Returns the pause before its next stream.
    pub(crate) fn refused(&mut self) -> Duration {
        (self.stuck_since, self.said) = (None, None);
        self.backoff.pause(None)
    }

    /// A stream has sent its first message.
    pub(crate) fn opened(&mut self) {
        self.stuck_before_open = self.stuck_since.take();
    }

    /// It has sent a further one.
    pub(crate) fn progressed(&mut self) {
        self.backoff.reset();
        self.said = None;
        self.wait.end();
    }

    /// How long it may go on to get nowhere.
    pub(crate) fn time_left(&self) -> Duration {
        let spent = self.stuck_since.map(|since| since.elapsed());
        self.call_timeout.saturating_sub(spent.unwrap_or_default())
    }

    /// The pause before the next stream, at least `asked`, or the error to give up with.
    pub(crate) fn pause(
        &mut self,
        error: Error,
        asked: Option<Duration>,
    ) -> Result<Duration, Error> {
        let may_pass = error.retryable();
        self.pause_if(may_pass, error, asked)
    }

    /// The same for a refusal that it treats as an outage.
    pub(crate) fn outlast(&mut self, refusal: Error) -> Result<Duration, Error> {
        self.pause_if(true, refusal, Some(REFUSAL_PAUSE))
    }

    fn pause_if(
        &mut self,
        may_pass: bool,
        error: Error,
        asked: Option<Duration>,
    ) -> Result<Duration, Error> {
        // Streams open even while the tier is down, so only a further message ends that outage.
        if self.said.is_some() && error.reason() == Some(ErrorReason::TierUnavailable) {
            self.stuck_since = self.stuck_since.or(self.stuck_before_open);
        }
        self.stuck_since.get_or_insert_with(Instant::now);
        let left = self.time_left();
        let pause = self.backoff.next_attempt(asked);
        let Some(pause) = pause.filter(|pause| may_pass && *pause < left) else {
            return Err(error.after(self.said.take(), self.call_timeout));
        };
        self.wait.note(&error);
        if !matches!(error, Error::Timeout { .. }) {
            self.said = Some(error);
        }
        Ok(pause)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pauses_double_up_to_the_longest_and_start_anew_after_a_success() {
        let retry = Retry {
            attempts: 3,
            backoff: Duration::from_millis(100),
            backoff_max: Duration::from_millis(350),
        };
        let mut backoff = Backoff::new(retry);
        let pauses: Vec<_> = (0..4)
            .map(|_| backoff.pause_with(None, 500).as_millis())
            .collect();
        assert_eq!(pauses, [50, 100, 175, 175]);
        backoff.reset();
        assert_eq!(backoff.pause_with(None, 999).as_micros(), 99_900);
        assert_eq!(backoff.pause_with(None, 0), Duration::ZERO);
        for _ in 0..100 {
            assert!(backoff.pause(None) <= retry.backoff_max);
        }
    }

    #[test]
    fn a_follower_outlasts_an_outage_unless_the_user_has_set_a_limit() {
        let outlasts = |change: fn(&mut Options)| {
            let mut options = Options::default();
            change(&mut options);
            let mut patience = Patience::new(&options, "a reader".to_owned());
            patience.follow(&options);
            let asked = Some(Duration::from_secs(3600));
            (0..1000).all(|_| patience.pause(Error::ended(), asked).is_ok())
        };
        assert!(outlasts(|_| {}));
        assert!(!outlasts(|it| it.call_timeout = Duration::from_secs(60)));
        assert!(!outlasts(|it| it.retry.attempts = 10));
    }

    #[test]
    fn the_broker_may_ask_for_more() {
        let mut backoff = Backoff::new(Retry::default());
        let asked = Some(Duration::from_secs(9));
        assert_eq!(backoff.pause(asked), Duration::from_secs(9));
    }

    #[test]
    fn attempts_are_counted_with_the_first() {
        let retry = Retry {
            attempts: 3,
            ..Retry::default()
        };
        let mut backoff = Backoff::new(retry);
        let allowed = (0..5)
            .filter(|_| backoff.next_attempt(None).is_some())
            .count();
        assert_eq!(allowed, 2);
    }
}

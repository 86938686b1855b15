//! The one place that repeats requests. Every request to a bucket is safe to send twice.
//!
//! A silent attempt is not given up: another one starts beside it, and the first response wins. So a forgotten connection costs
//! only a part of the timeout, while a slow store still has all of it.

use std::{
    sync::{Arc, Mutex, MutexGuard, PoisonError},
    time::Duration,
};

use futures::future::select_all;
use tokio::time::{Instant, sleep, sleep_until};

use super::fault::{Fault, Kind};
use crate::store::random;

const AT_ONCE_MAX: usize = 4;
/// The next attempt starts after this silence, or after its share of a shorter timeout.
const SILENCE_MAX: Duration = Duration::from_secs(15);
const PAUSE_FIRST: Duration = Duration::from_millis(100);
const PAUSE_MAX: Duration = Duration::from_secs(2);
/// Keeps sums of times from overflowing.
const TIMEOUT_MAX: Duration = Duration::from_secs(365 * 24 * 3600);

#[derive(Clone, Copy)]
pub(in crate::store) struct Retry {
    /// Counts from the first fault. It never ends a transfer that moves.
    pub(in crate::store) timeout: Duration,
    pub(in crate::store) attempts_max: u32,
}

/// Lets an attempt show that it is alive.
#[derive(Clone)]
pub(in crate::store) struct Attempt {
    pub(super) is_repeat: bool,
    /// Shared by all attempts of a request.
    activity: Arc<Mutex<Activity>>,
}

struct Activity {
    moved: Instant,
    server: String,
}

impl Retry {
    /// Returns the first success, the first lasting fault, or the last passing one.
    pub(in crate::store) async fn run<T, F>(self, begin: impl Fn(Attempt) -> F) -> Result<T, Fault>
    where
        F: Future<Output = Result<T, Fault>>,
    {
        let timeout = self.timeout.min(TIMEOUT_MAX);
        let silence = SILENCE_MAX.min(timeout / AT_ONCE_MAX as u32);
        let mut attempt = Attempt::first();
        let mut running = Vec::new();
        let (mut begun, mut may_begin) = (0, true);
        let mut deadline = None;
        loop {
            if may_begin {
                if running.len() == AT_ONCE_MAX {
                    // The oldest one stays, since it is the closest to a slow response.
                    drop(running.remove(1));
                }
                attempt.moved();
                running.push(Box::pin(begin(attempt.clone())));
                attempt.is_repeat = true;
                begun += 1;
            }
            let ended = tokio::select! {
                biased;
                (result, at, _) = select_all(running.iter_mut()) => Some((result, at)),
                () = attempt.silent_for(silence, deadline.filter(|_| !may_begin)) => None,
            };
            let (fault, pause) = match ended {
                Some((Err(fault), at)) if fault.kind == Kind::Passing => {
                    drop(running.remove(at));
                    let pause = backoff(begun).max(fault.retry_after);
                    (fault, pause)
                }
                Some((result, _)) => return result,
                None if may_begin => (attempt.timed_out(), Duration::ZERO),
                None => return Err(attempt.timed_out()),
            };
            let end = *deadline.get_or_insert(attempt.last_moved() + timeout);
            let left = end.saturating_duration_since(Instant::now());
            may_begin = begun < self.attempts_max && !left.is_zero();
            if may_begin {
                sleep(pause.min(left)).await;
            } else if running.is_empty() {
                return Err(fault);
            }
        }
    }
}

/// Random in its upper half, so that parallel requests do not come back together.
fn backoff(begun: u32) -> Duration {
    let doubled = PAUSE_FIRST.saturating_mul(2_u32.saturating_pow(begun - 1));
    doubled.min(PAUSE_MAX) * (500 + random() % 500) / 1000
}

impl Attempt {
    fn first() -> Self {
        let activity = Activity {
            moved: Instant::now(),
            server: "the store".to_owned(),
        };
        Self {
            is_repeat: false,
            activity: Arc::new(Mutex::new(activity)),
        }
    }

    /// Names the server to blame for a silence, which may be the one that gives credentials.
    pub(super) fn calls(&self, server: &str) {
        server.clone_into(&mut self.activity().server);
    }

    /// Some bytes were sent or received.
    pub(super) fn moved(&self) {
        self.activity().moved = Instant::now();
    }

    fn last_moved(&self) -> Instant {
        self.activity().moved
    }

    async fn silent_for(&self, silence: Duration, not_before: Option<Instant>) {
        if let Some(instant) = not_before {
            sleep_until(instant).await;
        }
        loop {
            let moved = self.last_moved();
            sleep_until(moved + silence).await;
            if self.last_moved() == moved {
                return;
            }
        }
    }

    fn timed_out(&self) -> Fault {
        Fault::passing(format!("timed out: {} is silent", self.activity().server))
    }

    fn activity(&self) -> MutexGuard<'_, Activity> {
        self.activity.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;

    use super::*;

    /// An attempt moves for so many seconds, is silent for so many, and ends with this fault or none.
    type Script = (u64, u64, Option<Kind>);

    const SILENT: Script = (0, 9999, None);
    const FAILING: Script = (0, 0, Some(Kind::Passing));
    const SOUND: Script = (0, 0, None);

    /// Whether it succeeded, after how many seconds and attempts. The last script repeats.
    async fn run(attempts_max: u32, scripts: &[Script]) -> (bool, u64, usize) {
        let retry = Retry {
            timeout: Duration::from_secs(60),
            attempts_max,
        };
        let (start, begun) = (Instant::now(), Cell::new(0));
        let running = retry.run(|attempt| {
            let at = begun.replace(begun.get() + 1);
            let (moving, silent, kind) = scripts[at.min(scripts.len() - 1)];
            async move {
                for _ in 0..moving {
                    sleep(Duration::from_secs(1)).await;
                    attempt.moved();
                }
                sleep(Duration::from_secs(silent)).await;
                kind.map_or(Ok(()), |it| Err(Fault::new(it, "scripted")))
            }
        });
        let is_ok = running.await.is_ok();
        (is_ok, start.elapsed().as_secs(), begun.get())
    }

    #[tokio::test(start_paused = true)]
    async fn silence_is_repeated_within_the_timeout_and_a_slow_response_still_counts() {
        assert_eq!(run(99, &[SILENT, SOUND]).await, (true, 15, 2));
        assert_eq!(
            run(99, &[SILENT, SILENT, SILENT, SOUND]).await,
            (true, 45, 4)
        );
        assert_eq!(run(99, &[SILENT]).await, (false, 60, 4));
        assert_eq!(run(99, &[(0, 55, None)]).await, (true, 55, 4));
    }

    #[tokio::test(start_paused = true)]
    async fn a_transfer_that_moves_is_never_cut_off_and_is_repeated_if_it_breaks_late() {
        assert_eq!(run(99, &[(500, 0, None)]).await, (true, 500, 1));
        let broken = (500, 0, Some(Kind::Passing));
        assert_eq!(run(99, &[broken, (500, 0, None)]).await, (true, 1000, 2));
        assert_eq!(run(99, &[broken]).await, (false, 1000, 2));
        assert_eq!(run(99, &[(500, 9999, None), SOUND]).await, (true, 515, 2));
    }

    #[tokio::test(start_paused = true)]
    async fn the_timeout_the_number_of_attempts_or_a_lasting_fault_ends_the_repeats() {
        let (is_ok, seconds, attempts) = run(999, &[FAILING]).await;
        assert!(!is_ok && seconds == 60 && (30..70).contains(&attempts));
        assert_eq!(run(3, &[FAILING]).await, (false, 0, 3));
        assert_eq!(run(1, &[SILENT]).await, (false, 60, 1));
        let refused = (0, 0, Some(Kind::Refused));
        assert_eq!(run(99, &[FAILING, refused]).await, (false, 0, 2));
    }
}

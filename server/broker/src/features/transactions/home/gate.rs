//! Delays the publishes of all homes of a node while a cut is taken.
//!
//! A pause ends by itself, and the node then rests for three times as long. So no caller, dead or greedy, can stop the commits.

use std::{
    sync::{Arc, Mutex},
    time::Duration,
};

use kelda_types::lock::Locked as _;
use tokio::{
    sync::Notify,
    time::{Instant, timeout_at},
};

/// The contract says 250 ms, and a timer may be late.
const PAUSE_MAX: Duration = Duration::from_millis(240);
const REST_FACTOR: u32 = 3;

#[derive(Default)]
pub(crate) struct Gate {
    state: Mutex<State>,
    /// A pause was ended, or the last pass was dropped.
    changed: Notify,
}

#[derive(Default)]
struct State {
    /// Passes that were given out, and those of them that still exist.
    given: u64,
    inside: usize,
    last: Option<Pause>,
}

#[derive(Clone, Copy)]
struct Pause {
    cut_id: u64,
    start: Instant,
    end: Instant,
}

/// A transaction has this for as long as only a part of it may be visible.
pub(super) struct Pass(Arc<Gate>);

impl Gate {
    pub(super) async fn enter(self: &Arc<Self>) -> Pass {
        loop {
            let changed = self.changed.notified();
            let end = {
                let mut state = self.state.locked();
                match state.last.filter(|it| it.end > Instant::now()) {
                    Some(pause) => pause.end,
                    None => return self.admit(&mut state),
                }
            };
            let _ = timeout_at(end, changed).await;
        }
    }

    /// For a transaction that an earlier tenure may have published in part.
    pub(super) fn enter_at_once(self: &Arc<Self>) -> Pass {
        self.admit(&mut self.state.locked())
    }

    fn admit(self: &Arc<Self>, state: &mut State) -> Pass {
        state.given += 1;
        state.inside += 1;
        Pass(Arc::clone(self))
    }

    /// The time until it pauses again.
    pub(crate) fn rest(&self) -> Duration {
        self.state.locked().rest()
    }

    /// Pauses unless it rests, and waits until no pass is left. Returns the number of passes so far.
    pub(crate) async fn pause(&self, cut_id: u64) -> Option<u64> {
        let start = Instant::now();
        let end = start + PAUSE_MAX;
        {
            let mut state = self.state.locked();
            if state.rest().is_zero() {
                state.last = Some(Pause { cut_id, start, end });
            }
        }
        loop {
            let changed = self.changed.notified();
            if let Some(given) = self.given() {
                return Some(given);
            }
            timeout_at(end, changed).await.ok()?;
        }
    }

    /// Ends the pause of this cut. If it returns the same number as `pause`, nothing was published in between, however late it is.
    pub(crate) fn resume(&self, cut_id: u64) -> Option<u64> {
        let given = self.given();
        let mut state = self.state.locked();
        if let Some(pause) = state.last.as_mut().filter(|it| it.cut_id == cut_id) {
            pause.end = pause.end.min(Instant::now());
            self.changed.notify_waiters();
        }
        given
    }

    fn given(&self) -> Option<u64> {
        let state = self.state.locked();
        (state.inside == 0).then_some(state.given)
    }
}

impl State {
    fn rest(&self) -> Duration {
        let until = self
            .last
            .map(|it| it.end + REST_FACTOR * (it.end - it.start));
        until.map_or(Duration::ZERO, |it| {
            it.saturating_duration_since(Instant::now())
        })
    }
}

impl Drop for Pass {
    fn drop(&mut self) {
        let mut state = self.0.state.locked();
        state.inside -= 1;
        if state.inside == 0 {
            self.0.changed.notify_waiters();
        }
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt as _;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_pause_waits_for_passes_and_notices_later_ones() {
        let gate = Arc::<Gate>::default();
        let pass = gate.enter().await;
        let (paused, ()) = tokio::join!(biased; gate.pause(1), async { drop(pass) });
        assert_eq!(paused, Some(1));
        assert_eq!(gate.resume(2), paused);
        assert!(gate.enter().now_or_never().is_none());
        assert_eq!(gate.resume(1), paused);

        let paused = gate.pause(3).await;
        let pass = gate.enter_at_once();
        assert_eq!(gate.pause(4).await, None);
        drop(pass);
        assert_ne!(gate.resume(3), paused);
    }

    #[tokio::test(start_paused = true)]
    async fn callers_that_never_resume_stop_commits_for_a_quarter_of_the_time() {
        let (gate, start) = (Arc::<Gate>::default(), Instant::now());
        let (mut waited, mut cut_id) = (Duration::ZERO, 0);
        while start.elapsed() < 40 * PAUSE_MAX {
            cut_id += 1;
            gate.pause(cut_id).await;
            let arrived = Instant::now();
            gate.enter().await;
            assert!(arrived.elapsed() <= PAUSE_MAX);
            waited += arrived.elapsed();
            tokio::time::advance(PAUSE_MAX / 10).await;
        }
        assert_eq!(waited, 10 * PAUSE_MAX);
    }
}

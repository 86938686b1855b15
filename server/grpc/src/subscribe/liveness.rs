//! Whether a member is alive, and whether it works.

use std::time::Duration;

use tokio::time::Instant;

/// Two heartbeats fit into the longest silence, which leaves a second of the ten in which a silent peer must be noticed.
const HEARTBEAT_MAX: Duration = Duration::from_secs(4);
const SILENCE_MAX: Duration = Duration::from_secs(9);
/// The bytes that move may be those of other streams, beside a member that hangs.
const EXCUSE_MAX: Duration = Duration::from_secs(120);

/// The times of a stream.
#[derive(Clone, Copy, Debug)]
pub(super) struct Times {
    pub(super) heartbeat: Duration,
    pub(super) silence: Duration,
    pub(super) session: Duration,
    pub(super) processing: Duration,
}

/// See the module.
pub(super) struct Liveness {
    pub(super) times: Times,
    heard: Instant,
    excused: Instant,
    /// Since when records wait for a member that does nothing.
    blocked: Option<Instant>,
}

/// How long a member has let records wait.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Pace {
    Fine,
    /// For half of its processing timeout.
    Stalled,
    /// For all of it.
    TimedOut,
}

impl Times {
    pub(super) fn new(session: Duration, processing: Duration) -> Self {
        Self {
            // The pace is looked at with each heartbeat.
            heartbeat: HEARTBEAT_MAX.min(session * 2 / 5).min(processing / 4),
            silence: SILENCE_MAX.min(session),
            session,
            processing,
        }
    }
}

impl Liveness {
    pub(super) fn new(times: Times) -> Self {
        Self {
            times,
            heard: Instant::now(),
            excused: Instant::now(),
            blocked: None,
        }
    }

    pub(super) fn hear(&mut self) {
        self.heard = Instant::now();
    }

    /// Its connection has moved slowly at that time, so its heartbeats may wait behind other bytes.
    pub(super) fn excuse_until(&mut self, moved: Instant) {
        self.excused = moved.min(self.heard + EXCUSE_MAX);
    }

    /// The member has sent a credit, a commit or a settle.
    pub(super) fn see_work(&mut self) {
        self.blocked = None;
    }

    /// When the member has been silent for too long.
    pub(super) fn deadline(&self) -> Instant {
        self.heard.max(self.excused) + self.times.silence
    }

    pub(super) fn pace(&mut self, is_blocked: bool) -> Pace {
        self.blocked = is_blocked.then(|| self.blocked.unwrap_or_else(Instant::now));
        match self.blocked.map(|since| since.elapsed()) {
            Some(time) if time >= self.times.processing => Pace::TimedOut,
            Some(time) if time >= self.times.processing / 2 => Pace::Stalled,
            _ => Pace::Fine,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_slow_link_excuses_a_silent_member_but_not_without_end() {
        let mut liveness = Liveness::new(Times::new(SILENCE_MAX, SILENCE_MAX));
        let began = Instant::now();
        for moved in [EXCUSE_MAX / 2, EXCUSE_MAX, EXCUSE_MAX * 2] {
            liveness.excuse_until(began + moved);
            let excused = liveness.deadline() - began;
            assert_eq!(excused, moved.min(EXCUSE_MAX) + SILENCE_MAX);
        }
    }
}

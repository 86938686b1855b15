//! What a replica remembers of its compaction between two turns. None of it is stored.

use std::{sync::Mutex, time::Duration};

use kelda_consensus::PartitionView;
use kelda_machine::topic_config::Effective;
use kelda_proto::v1::{CompactionHold, TablePartition};
use kelda_types::lock::Locked as _;
use tokio::time::Instant;

use crate::log::Log;

/// The pause after a blocked pass doubles between these.
const RETRY_MIN: Duration = Duration::from_millis(500);
const RETRY_MAX: Duration = Duration::from_secs(120);

#[derive(Default)]
pub(super) struct Status {
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    /// Requests that no turn has served yet.
    requests: u64,
    /// Those of them up to the last one that accepts a loss.
    accepting: u64,
    /// Set while a pass runs.
    progress_percent: Option<i32>,
    hold: CompactionHold,
    last: Option<(Seen, Next)>,
    /// The bytes of all carries when the last purge was started.
    purged_at: u64,
}

/// All but the time and the consumer groups that decides a turn.
#[derive(Clone, Copy)]
pub(super) struct Seen {
    pub(super) term: u64,
    pub(super) config: Effective,
    pub(super) view: PartitionView,
}

/// How a turn has ended.
#[derive(Clone, Copy)]
pub(super) enum Outcome {
    /// Nothing is due before this time, unless the log changes.
    Idle { until_ms: i64 },
    /// All is compacted that may be.
    Done(CompactionHold),
    /// A pass is due, and cannot run.
    Blocked(CompactionHold),
    /// The next turn must decide anew, also about the requests.
    Again,
}

#[derive(Clone, Copy)]
enum Next {
    ChangeOr { time_ms: i64 },
    Retry { at: Instant, pause: Duration },
}

impl Log {
    pub(super) fn compaction(&self) -> &Status {
        self.state()
    }
}

impl State {
    fn serve(&mut self, requests: u64) {
        self.requests -= requests;
        self.accepting = self.accepting.saturating_sub(requests);
    }
}

impl Status {
    pub(super) fn request(&self, accepts_loss: bool) {
        let mut state = self.state.locked();
        state.requests += 1;
        if accepts_loss {
            state.accepting = state.requests;
        }
    }

    pub(super) fn accepts_loss(&self) -> bool {
        self.state.locked().accepting > 0
    }

    pub(super) fn requests(&self) -> u64 {
        self.state.locked().requests
    }

    /// The time at which the log needs its next turn.
    pub(super) fn next_turn_ms(&self, now: &Seen, now_ms: i64) -> i64 {
        let state = self.state.locked();
        let last = state.last.filter(|(then, _)| {
            state.requests == 0 && (then.term, then.config) == (now.term, now.config)
        });
        match last {
            Some((then, Next::ChangeOr { time_ms })) if then.view == now.view => time_ms,
            Some((_, Next::Retry { at, .. })) => {
                now_ms + at.saturating_duration_since(Instant::now()).as_millis() as i64
            }
            _ => now_ms,
        }
    }

    pub(super) fn advance(&self, percent: i32) {
        let mut state = self.state.locked();
        state.progress_percent = state.progress_percent.max(Some(percent));
    }

    /// Ends a turn that began with so many requests.
    pub(super) fn end_turn(&self, seen: Seen, requests: u64, outcome: Outcome, took: Duration) {
        let mut state = self.state.locked();
        state.progress_percent = None;
        let last_pause = match state.last.take() {
            Some((_, Next::Retry { pause, .. })) if requests == 0 => pause,
            _ => Duration::ZERO,
        };
        let (hold, next) = match outcome {
            Outcome::Again => {
                state.hold = CompactionHold::Unspecified;
                return;
            }
            Outcome::Idle { until_ms } => (state.hold, Next::ChangeOr { time_ms: until_ms }),
            Outcome::Done(hold) => (hold, Next::ChangeOr { time_ms: 0 }),
            Outcome::Blocked(hold) => {
                let pause = (last_pause * 2).clamp(RETRY_MIN, RETRY_MAX);
                // An attempt may read a large log before it fails.
                let at = Instant::now() + pause.max(took * 2);
                (hold, Next::Retry { at, pause })
            }
        };
        state.serve(requests);
        (state.hold, state.last) = (hold, Some((seen, next)));
    }

    /// This replica runs no passes for now.
    pub(super) fn stand_down(&self, requests: u64) {
        let mut state = self.state.locked();
        state.serve(requests);
        (state.hold, state.last) = (CompactionHold::Unspecified, None);
    }

    /// Whether carries were applied since the last call.
    pub(super) fn take_purge(&self, view: &PartitionView) -> bool {
        std::mem::replace(&mut self.state.locked().purged_at, view.carried_bytes)
            != view.carried_bytes
    }

    /// Why a pass that is due cannot run.
    pub(super) fn obstacle(&self) -> Option<CompactionHold> {
        let state = self.state.locked();
        matches!(state.last, Some((_, Next::Retry { .. }))).then_some(state.hold)
    }

    /// An open pass counts as running until a turn has decided otherwise, so a failover does not look like its end.
    pub(super) fn describe(&self, has_open_pass: bool) -> TablePartition {
        let state = self.state.locked();
        TablePartition {
            compacting: state.requests > 0
                || state.progress_percent.is_some()
                || has_open_pass && state.last.is_none(),
            progress_percent: state.progress_percent.unwrap_or(0),
            hold: state.hold.into(),
            ..TablePartition::default()
        }
    }
}

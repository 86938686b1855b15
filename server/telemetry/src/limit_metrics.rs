//! How full the node's memory budgets are, and how long its limits make others wait.

use std::time::{Duration, Instant};

use kelda_types::quota::{KINDS, SCOPES};
use opentelemetry::{KeyValue, metrics::Counter};

use super::Instruments;

/// Bytes of memory that a setting allows.
#[derive(Clone, Copy, Debug)]
pub enum Budget {
    /// `--in-flight-bytes`, for the clients of this node.
    InFlight,
    /// As much again, for records that other nodes forward.
    Forwarded,
    /// `--receive-bytes`. Requests wait for it only for a while, and are then refused.
    Receive,
    /// A quarter as much again, for bytes that HTTP holds for calls that wait.
    Unread,
    /// `--answer-bytes`.
    Answer,
}

/// See the module.
pub struct LimitMetrics {
    budget_wait: Counter<f64>,
    throttled: Counter<f64>,
    refused: Counter<f64>,
    peer_throttled: Counter<f64>,
}

/// A wait for a budget. It is counted when this is dropped: the longest waits end because their callers give up.
pub struct Waiting<'a> {
    limits: &'a LimitMetrics,
    budget: Budget,
    since: Instant,
}

impl Budget {
    fn name(self) -> &'static str {
        match self {
            Self::InFlight => "in_flight",
            Self::Forwarded => "forwarded",
            Self::Receive => "receive",
            Self::Unread => "unread",
            Self::Answer => "answer",
        }
    }

    /// Shows its size in bytes, and how many of them `used` says are taken.
    pub fn observe(
        self,
        instruments: &Instruments,
        size: usize,
        used: impl Fn() -> usize + Send + Sync + 'static,
    ) {
        let labels = [("budget", self.name())];
        instruments.observe_gauges(
            "kelda.budget.limit_bytes",
            "Size of a memory budget, in bytes.",
            move |series| series.show(size as f64, &labels),
        );
        instruments.observe_gauges(
            "kelda.budget.used_bytes",
            "Bytes of a memory budget that are in use.",
            move |series| series.show(used() as f64, &labels),
        );
    }
}

impl LimitMetrics {
    pub(super) fn new(instruments: &Instruments) -> Self {
        let counter = |name, help| instruments.counter(name, help);
        let limits = Self {
            budget_wait: counter(
                "kelda.budget.wait_seconds",
                "Time that calls waited for a memory budget.",
            ),
            throttled: counter(
                "kelda.throttled_seconds",
                "Time that streams waited for a quota.",
            ),
            refused: counter(
                "kelda.throttled_calls",
                "Number of calls that a quota refused.",
            ),
            peer_throttled: counter(
                "kelda.peer.throttled_seconds",
                "Time that messages of other nodes waited for their rate limits.",
            ),
        };
        // A series that starts at its first event hides that event from rate().
        for budget in [Budget::InFlight, Budget::Forwarded, Budget::Answer] {
            limits.waited(budget, Duration::ZERO);
        }
        for scope in SCOPES {
            for (_, kind) in KINDS {
                limits.throttled(scope, kind, Duration::ZERO);
                limits.refused.add(0.0, &quota_labels(scope, kind));
            }
        }
        limits.peer_throttled(Duration::ZERO);
        limits
    }

    /// A call begins to wait for a budget.
    pub fn waiting(&self, budget: Budget) -> Waiting<'_> {
        Waiting {
            limits: self,
            budget,
            since: Instant::now(),
        }
    }

    /// A call waited for a budget.
    pub fn waited(&self, budget: Budget, time: Duration) {
        let labels = [KeyValue::new("budget", budget.name())];
        self.budget_wait.add(time.as_secs_f64(), &labels);
    }

    /// A stream waited for a quota.
    pub fn throttled(&self, scope: &'static str, kind: &'static str, time: Duration) {
        self.throttled
            .add(time.as_secs_f64(), &quota_labels(scope, kind));
    }

    /// A quota refused a call.
    pub fn refused(&self, scope: &'static str, kind: &'static str) {
        self.refused.add(1.0, &quota_labels(scope, kind));
    }

    /// A message of another node waited for its rate limit.
    pub fn peer_throttled(&self, time: Duration) {
        self.peer_throttled.add(time.as_secs_f64(), &[]);
    }
}

impl Drop for Waiting<'_> {
    fn drop(&mut self) {
        self.limits.waited(self.budget, self.since.elapsed());
    }
}

fn quota_labels(scope: &'static str, kind: &'static str) -> [KeyValue; 2] {
    [KeyValue::new("scope", scope), KeyValue::new("kind", kind)]
}

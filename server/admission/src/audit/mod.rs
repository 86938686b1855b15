//! The audit events of a node, until `broker/features/audit.rs` has written them to their topic. A call never waits for that.
//!
//! No caller can displace the events of another: `queue.rs` sees to that while they wait, and `shares.rs` in the topic. Nor can
//! it hide a change of its own: changes have their own shares, and `pace.rs` slows a caller that exceeds them.

mod pace;
mod queue;
mod shares;

use std::{
    mem,
    net::IpAddr,
    sync::{
        Arc, Mutex,
        atomic::{AtomicU64, Ordering::Relaxed},
    },
};

use kelda_proto::v1::ErrorReason;
use kelda_telemetry::{Metrics, clock};
use kelda_types::{lock::Locked as _, quota::site};
use serde::Serialize;
use tokio::sync::Notify;

pub use self::shares::{Room, Shares};
use self::{
    pace::Pace,
    queue::{Limits, Queue},
};
use crate::reply::Reply;

/// Administrative calls that wait.
const CALLS: Limits = Limits {
    entries_max: 8192,
    source_entries_max: 8192,
    sums_equal_events: false,
};
/// Different refusals that wait. They have their own limits, since anybody can cause them.
const REFUSALS: Limits = Limits {
    entries_max: 1024,
    source_entries_max: 256,
    sums_equal_events: true,
};
/// Bytes of a text in the event of an administrative call, and of a refusal.
const CALL_TEXT_MAX: usize = 4096;
const REFUSAL_TEXT_MAX: usize = 512;
/// Events that the detail of a successful call may fill: enough for the largest change of grants.
const PARTS_MAX: usize = 256;
const ELLIPSIS: &str = "…";

/// A refusal or an administrative call. No field may hold a secret or a record.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize)]
pub struct AuditEvent {
    /// The caller; `None` without valid credentials.
    pub principal: Option<String>,
    /// Whether it has valid credentials and may do everything.
    #[serde(skip)]
    pub is_admin: bool,
    /// Whether it may have changed a topic, a consumer group, the cluster or its access. A gap may stand for such events.
    #[serde(skip)]
    pub is_change: bool,
    /// Id of its token.
    pub token_id: Option<String>,
    /// Its address.
    pub address: Option<IpAddr>,
    /// `package.Service/Method`, or the path of a page.
    pub method: String,
    /// How the call ended.
    pub outcome: Outcome,
    /// The `ErrorReason` without its prefix; empty after a success.
    pub reason: String,
    /// The request of an administrative call, or the cause of a refusal.
    pub detail: String,
}

/// How an audited call ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum Outcome {
    /// An administrative call succeeded.
    Succeeded,
    /// An administrative call was allowed, and failed.
    Failed,
    /// An administrative call was cancelled or timed out, and may have had its effect.
    Cancelled,
    /// A call was refused, or a stream was ended.
    Refused,
    /// A call passed only because of `--auth report`.
    WouldRefuse,
    /// Stands for events that were dropped.
    Gap,
}

/// An event with the number of times that it happened.
#[derive(Debug, Serialize)]
pub struct AuditEntry {
    /// When it happened first.
    pub time_ms: i64,
    /// The event.
    #[serde(flatten)]
    pub event: AuditEvent,
    /// 1, except for equal refusals.
    pub count: u64,
}

/// The entries of one kind that have waited, oldest first.
#[derive(Debug, Default)]
pub struct AuditBatch {
    /// The entries.
    pub entries: Vec<AuditEntry>,
    /// Events that found the queue full.
    pub dropped: u64,
}

/// See the module.
#[derive(Debug)]
pub struct AuditLog {
    calls: Mutex<Queue>,
    refusals: Mutex<Queue>,
    pace: Mutex<Pace>,
    recorded: Notify,
    call_recorded: Notify,
    dropped: Arc<AtomicU64>,
}

/// The caller that an event counts for.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
enum Source {
    /// An administrator, or without a name the node.
    Admin(Option<String>),
    Principal(String),
    /// A caller without credentials.
    Address(Option<IpAddr>),
}

impl AuditLog {
    /// Makes the log of a node.
    pub fn new(metrics: &Metrics) -> Self {
        Self {
            calls: Mutex::new(Queue::new(CALLS)),
            refusals: Mutex::new(Queue::new(REFUSALS)),
            pace: Mutex::default(),
            recorded: Notify::new(),
            call_recorded: Notify::new(),
            dropped: metrics.instruments().tally(
                "kelda.audit.dropped_events",
                "Number of events that are missing from the audit log, because too many were waiting.",
            ),
        }
    }

    /// Queues an event, or counts it as dropped.
    pub fn record(&self, mut event: AuditEvent) {
        if event.outcome == Outcome::Succeeded && event.detail.len() > CALL_TEXT_MAX {
            let detail = mem::take(&mut event.detail);
            let mut rest = detail.as_str();
            for _ in 1..PARTS_MAX {
                let part = head(rest, CALL_TEXT_MAX - ELLIPSIS.len());
                if part == rest {
                    break;
                }
                self.queue(AuditEvent {
                    detail: format!("{part}{ELLIPSIS}"),
                    ..event.clone()
                });
                rest = &rest[part.len()..];
            }
            rest.clone_into(&mut event.detail);
        }
        self.queue(event);
    }

    fn queue(&self, event: AuditEvent) {
        let dropped = if matches!(event.outcome, Outcome::Refused | Outcome::WouldRefuse) {
            let event = event.shortened(REFUSAL_TEXT_MAX);
            self.refusals.locked().push(event)
        } else {
            let event = event.shortened(CALL_TEXT_MAX);
            let dropped = self.calls.locked().push(event);
            self.call_recorded.notify_one();
            dropped
        };
        self.dropped.fetch_add(dropped, Relaxed);
        self.recorded.notify_one();
    }

    /// Counts taken events that cannot be written. The next batch of administrative calls has their gap.
    pub fn count_dropped(&self, count: u64) {
        self.calls.locked().dropped += count;
        self.dropped.fetch_add(count, Relaxed);
    }

    /// Takes note of the topic's `retention_bytes`.
    pub fn set_limit(&self, retention_bytes: Option<u64>) {
        self.pace.locked().set_limit(retention_bytes);
    }

    /// Counts an event of so many bytes that is beyond its caller's share. Administrators could delete the log anyway.
    pub fn count_overflow(&self, event: &AuditEvent, bytes: u64, room: &Room) {
        if event.is_change && !event.is_admin {
            self.pace
                .locked()
                .count(event.principal.clone(), bytes, room);
        }
    }

    /// The refusal of a caller that must wait before its next change.
    pub(crate) fn refusal(&self, principal: Option<&str>) -> Option<Reply> {
        let (wait, limit) = self.pace.locked().wait(principal)?;
        let message = "the caller's changes have filled its share of the audit log: wait and try again, or have the retention_bytes of __audit raised";
        let refusal = Reply::new(ErrorReason::Overloaded, message).with("limit", &limit);
        Some(refusal.with_retry_after(wait))
    }

    /// Waits until an event was recorded since this last returned.
    pub async fn recorded(&self) {
        self.recorded.notified().await;
    }

    /// The same for administrative calls alone.
    pub async fn call_recorded(&self) {
        self.call_recorded.notified().await;
    }

    /// Takes the administrative calls and the refusals.
    pub fn take(&self) -> [AuditBatch; 2] {
        [&self.calls, &self.refusals].map(|it| it.locked().take())
    }
}

impl AuditBatch {
    /// The entry that stands for the dropped events, if there are any.
    pub fn gap(&self) -> Option<AuditEntry> {
        (self.dropped > 0).then(|| AuditEntry {
            time_ms: clock::now_ms(),
            count: self.dropped,
            event: AuditEvent {
                principal: None,
                // The node itself says this, so no flood must use up its room.
                is_admin: true,
                is_change: true,
                token_id: None,
                address: None,
                method: String::new(),
                outcome: Outcome::Gap,
                reason: String::new(),
                detail: String::new(),
            },
        })
    }
}

impl Source {
    /// What one waiting event weighs when the queue is full. Addresses are easier to come by than credentials.
    fn weight(&self) -> usize {
        match self {
            Self::Admin(_) => 1,
            Self::Principal(_) => 16,
            Self::Address(_) => 256,
        }
    }
}

impl AuditEvent {
    fn source(&self) -> Source {
        match self.principal.clone() {
            principal if self.is_admin => Source::Admin(principal),
            Some(principal) => Source::Principal(principal),
            None => Source::Address(self.address.map(site)),
        }
    }

    fn shortened(mut self, bytes_max: usize) -> Self {
        for text in [&mut self.method, &mut self.detail] {
            if text.len() > bytes_max {
                *text = format!("{}{ELLIPSIS}", head(text, bytes_max));
            }
        }
        self
    }
}

fn head(text: &str, bytes_max: usize) -> &str {
    let end = (0..=bytes_max).rfind(|at| text.is_char_boundary(*at));
    &text[..end.unwrap_or(0)]
}

#[cfg(test)]
mod tests {
    use super::*;

    fn event(outcome: Outcome, host: u8, detail: &dyn ToString) -> AuditEvent {
        AuditEvent {
            principal: None,
            is_admin: false,
            is_change: outcome == Outcome::Succeeded,
            token_id: None,
            address: Some([10, 0, 0, host].into()),
            method: "/metrics".to_owned(),
            outcome,
            reason: String::new(),
            detail: detail.to_string(),
        }
    }

    fn log() -> AuditLog {
        AuditLog::new(&Metrics::new("test"))
    }

    #[test]
    fn equal_refusals_are_summed_and_equal_calls_are_not() {
        let log = log();
        for _ in 0..3 {
            log.record(event(Outcome::Refused, 1, &"a"));
            log.record(event(Outcome::Succeeded, 1, &"a"));
        }
        log.record(event(Outcome::WouldRefuse, 1, &"a"));
        let counts = |it: AuditBatch| it.entries.iter().map(|it| it.count).collect::<Vec<_>>();
        assert_eq!(log.take().map(counts), [vec![1, 1, 1], vec![3, 1]]);
        log.record(event(Outcome::Refused, 1, &"a"));
        assert_eq!(log.take().map(counts), [vec![], vec![1]]);
    }

    #[test]
    fn a_flood_from_one_address_hides_neither_other_addresses_nor_calls() {
        let log = log();
        (0..10_000).for_each(|it| log.record(event(Outcome::Refused, 1, &it)));
        log.record(event(Outcome::Refused, 2, &"other"));
        log.record(event(Outcome::Succeeded, 1, &"call"));
        let [calls, refusals] = log.take();
        assert_eq!((calls.entries.len(), calls.dropped), (1, 0));
        assert_eq!(refusals.entries[256].event.detail, "other");
    }

    #[test]
    fn a_full_queue_takes_the_events_of_other_callers_and_keeps_them() {
        let of = |principal: &str, outcome, detail: &dyn ToString| AuditEvent {
            principal: Some(principal.to_owned()),
            is_admin: principal == "admin",
            ..event(outcome, 1, detail)
        };
        for (kind, outcome) in [Outcome::Failed, Outcome::Refused].into_iter().enumerate() {
            for (principals, addresses) in [(1, 0), (50, 0), (0, 1), (0, 1100)] {
                let log = log();
                let flood = |numbers: std::ops::Range<u32>| {
                    for number in numbers {
                        log.record(AuditEvent {
                            principal: number.checked_rem(principals).map(|it| it.to_string()),
                            address: number
                                .checked_rem(addresses)
                                .map(|it| it.to_be_bytes().into()),
                            ..event(outcome, 1, &number)
                        });
                    }
                };
                flood(0..8200);
                (0..100).for_each(|it| log.record(of("admin", outcome, &it)));
                (0..5).for_each(|it| log.record(of("app", outcome, &it)));
                flood(8200..8400);
                let batch = &log.take()[kind];
                let count = |name| {
                    let principals = batch.entries.iter().map(|it| it.event.principal.as_deref());
                    principals.filter(|it| *it == Some(name)).count()
                };
                assert_eq!([count("admin"), count("app")], [100, 5]);
                assert_eq!(batch.entries.len() as u64 + batch.dropped, 8505);
            }
        }
    }

    #[test]
    fn a_change_gets_into_a_queue_that_its_caller_has_filled_with_failures() {
        let log = log();
        (0..8200).for_each(|it| log.record(event(Outcome::Failed, 1, &it)));
        log.record(event(Outcome::Succeeded, 1, &"change"));
        (0..10).for_each(|it| log.record(event(Outcome::Failed, 1, &it)));
        assert_eq!(log.take()[0].entries[8191].event.detail, "change");
    }

    #[test]
    fn an_ipv6_network_counts_as_one_address() {
        let log = log();
        for host in 0..2000_u16 {
            log.record(AuditEvent {
                address: Some([0x2001, 0xdb8, 0, 0, 0, 0, 0, host].into()),
                ..event(Outcome::Refused, 1, &"a")
            });
        }
        assert_eq!(log.take()[1].entries.len(), 256);
    }

    #[test]
    fn events_beyond_the_limits_are_counted() {
        let log = log();
        for number in 0..10_000_usize {
            log.record(event(Outcome::Refused, number as u8, &number));
            log.record(event(Outcome::Failed, 1, &number));
        }
        let sizes = log.take().map(|it| (it.entries.len(), it.dropped));
        assert_eq!(sizes, [(8192, 1808), (1024, 8976)]);
        assert_eq!(log.dropped.load(Relaxed), 1808 + 8976);
    }

    #[test]
    fn the_long_detail_of_a_success_goes_on_in_further_events() {
        let (log, detail) = (log(), "€".repeat(3000) + "admin");
        log.record(event(Outcome::Succeeded, 1, &detail));
        let [calls, _] = log.take();
        let parts: Vec<_> = calls
            .entries
            .into_iter()
            .map(|it| it.event.detail)
            .collect();
        assert_eq!(
            (parts.len(), parts.concat().replace(ELLIPSIS, "")),
            (3, detail)
        );
    }

    #[test]
    fn long_text_is_cut_between_characters() {
        let log = log();
        log.record(event(Outcome::Refused, 1, &"€".repeat(1000)));
        assert_eq!(log.take()[1].entries[0].event.detail, "€".repeat(170) + "…");
    }
}

//! Metrics of consumer groups. Those that a node coordinates first get series of their own; the rest share the counters.
//!
//! Lag cannot be read without asking other nodes. So a scrape shows what was measured last, and wakes the task that measures.

use std::{
    collections::{BTreeMap, BTreeSet, HashMap},
    sync::{Arc, Mutex},
    time::Duration,
};

use kelda_proto::v1::{GroupCounts, GroupStall, StallReason, ThrottleReason};
use kelda_types::{PartitionNumber, lock::Locked as _};
use opentelemetry::metrics::Histogram;
use tokio::sync::Notify;

use super::{Instruments, Series, topic_metrics::OTHER};

/// Name, help, and how its value is read.
type Metric<From, Value> = (&'static str, &'static str, fn(&From) -> Value);

const COUNTERS: [Metric<GroupCounts, i64>; 9] = [
    (
        "kelda.group.rebalances",
        "Number of changes of members or topics that moved partitions.",
        |it| it.rebalances,
    ),
    (
        "kelda.group.acked_records",
        "Number of records of a queue that were acked.",
        |it| it.acked,
    ),
    (
        "kelda.group.redeliveries",
        "Number of deliveries after a failed one.",
        |it| it.redeliveries,
    ),
    (
        "kelda.group.dead_letters",
        "Number of dead letters written.",
        |it| it.dead_letters,
    ),
    (
        "kelda.group.expired_records",
        "Number of records of a queue whose time to live ran out.",
        |it| it.expired,
    ),
    (
        "kelda.group.skipped_records",
        "Number of records that were deleted before a consumer group had processed them.",
        |it| it.skipped,
    ),
    (
        "kelda.group.dropped_records",
        "Number of unprocessed records that resets have passed over.",
        |it| it.dropped,
    ),
    (
        "kelda.group.damaged_records",
        "Number of damaged records that a consumer group has skipped.",
        |it| it.damaged,
    ),
    (
        "kelda.group.filtered_records",
        "Number of records that did not match the filter of a consumer group.",
        |it| it.filtered,
    ),
];
/// The values of the label `cause`, in the order of [`by_cause`].
const CAUSES: [&str; 5] = [
    "nacked",
    "lease_expired",
    "member_lost",
    "released",
    "redriven",
];
const GAUGES: [Metric<GroupState, Option<f64>>; 5] = [
    (
        "kelda.group.members",
        "Number of members of a consumer group.",
        |it| Some(it.members.into()),
    ),
    (
        "kelda.group.lag.records",
        "Number of records that a consumer group has not processed yet.",
        |it| Some(it.lag?.records as f64),
    ),
    (
        "kelda.group.lag_seconds",
        "Time that the oldest unprocessed record of a consumer group has waited.",
        |it| Some(it.lag?.oldest_ms as f64 / 1000.0),
    ),
    (
        "kelda.group.retention_used_ratio",
        "Part of its topic's retention, by age or size, that the oldest unprocessed record of a consumer group has used.",
        |it| Some(it.lag?.retention_used),
    ),
    (
        "kelda.group.waiting_dead_letters",
        "Number of dead letters that are neither redriven nor purged.",
        |it| Some(it.dead_letters? as f64),
    ),
];
const PAUSES: [(&str, ThrottleReason); 2] = [
    ("operator", ThrottleReason::Paused),
    ("breaker", ThrottleReason::Breaker),
];
pub(super) const STALLS: [StallReason; 9] = [
    StallReason::Filter,
    StallReason::Damaged,
    StallReason::DeadLetters,
    StallReason::Breaker,
    StallReason::Unavailable,
    StallReason::Limit,
    StallReason::Member,
    StallReason::Crashes,
    StallReason::Permission,
];

/// See the module.
pub struct GroupMetrics {
    named_max: usize,
    values: Arc<Mutex<Values>>,
    scraped: Arc<Notify>,
    settle_duration: Histogram<f64>,
    commit_duration: Histogram<f64>,
}

/// What was measured of a consumer group.
#[derive(Clone, Copy, Debug)]
pub struct GroupState {
    /// Number of members.
    pub members: i32,
    /// Why it is paused.
    pub paused: Option<ThrottleReason>,
    /// `None` if that of a partition is not known.
    pub lag: Option<Lag>,
    /// Number of dead letters that wait for an operator, if it is known.
    pub dead_letters: Option<i64>,
}

/// The records that a consumer group has not processed yet.
#[derive(Clone, Copy, Debug, Default)]
pub struct Lag {
    /// Their number.
    pub records: i64,
    /// How long the oldest has waited.
    pub oldest_ms: i64,
    /// The largest part of its topic's retention that one of them has used. At 1, retention deletes it.
    pub retention_used: f64,
}

#[derive(Default)]
struct Values {
    named: HashMap<String, Group>,
    other: Group,
    table_bytes: Vec<(PartitionNumber, usize)>,
}

#[derive(Default)]
struct Group {
    counts: [i64; COUNTERS.len()],
    causes: [i64; CAUSES.len()],
    state: Option<GroupState>,
    /// How many of the consumer groups that it stands for are stalled for each reason.
    stalls: [u32; STALLS.len()],
}

impl GroupMetrics {
    pub(super) fn new(instruments: &Instruments, named_max: usize) -> Self {
        let (values, scraped) = (Arc::<Mutex<Values>>::default(), Arc::<Notify>::default());
        for (index, (name, help, _)) in COUNTERS.into_iter().enumerate() {
            let read = Arc::clone(&values);
            instruments.observe_counters(name, help, move |series| {
                read.locked()
                    .show(series, |it| Some(it.counts[index] as f64));
            });
        }
        for (name, help, pick) in GAUGES {
            let read = Arc::clone(&values);
            instruments.observe_gauges(name, help, move |series| {
                read.locked().show(series, |it| pick(it.state.as_ref()?));
            });
        }
        let read = Arc::clone(&values);
        instruments.observe_gauges(
            "kelda.group.paused",
            "1 if a consumer group is paused for this reason, otherwise 0.",
            move |series| read.locked().show_pauses(series),
        );
        let read = Arc::clone(&values);
        instruments.observe_gauges(
            "kelda.group.stalled",
            "1 while a consumer group is stalled for this reason. With (other): the number of further ones.",
            move |series| read.locked().show_stalls(series),
        );
        let read = Arc::clone(&values);
        instruments.observe_counters(
            "kelda.group.redeliveries_by_cause",
            "Number of records that a queue delivered again, by cause.",
            move |series| read.locked().show_causes(series),
        );
        let (read, wake) = (Arc::clone(&values), Arc::clone(&scraped));
        instruments.observe_gauges(
            "kelda.coordinator.used_bytes",
            "Size of the consumer groups in a partition of __groups that this node leads, in bytes.",
            move |series| {
                for (partition, bytes) in &read.locked().table_bytes {
                    series.show(*bytes as f64, &[("partition", &partition.to_string())]);
                }
                wake.notify_one();
            },
        );
        Self {
            named_max,
            values,
            scraped,
            settle_duration: instruments.histogram(
                "kelda.settle.duration_seconds",
                "Time to carry out a settle of a queue.",
            ),
            commit_duration: instruments.histogram(
                "kelda.offset_commit.duration_seconds",
                "Time to carry out a commit of offsets.",
            ),
        }
    }

    /// Counts what has happened in a consumer group between two commits.
    pub fn count(&self, name: &str, [before, after]: &[GroupCounts; 2]) {
        let values = &mut *self.values.locked();
        if values.named.len() < self.named_max && !values.named.contains_key(name) {
            values.named.insert(name.to_owned(), Group::default());
        }
        let group = values.named.get_mut(name).unwrap_or(&mut values.other);
        for (count, (_, _, pick)) in group.counts.iter_mut().zip(COUNTERS) {
            // The counts of a deleted consumer group fall to 0.
            *count += (pick(after) - pick(before)).max(0);
        }
        for ((count, before), after) in group
            .causes
            .iter_mut()
            .zip(by_cause(before))
            .zip(by_cause(after))
        {
            *count += (after - before).max(0);
        }
    }

    /// A settle was carried out after `elapsed`.
    pub fn settled(&self, elapsed: Duration) {
        self.settle_duration.record(elapsed.as_secs_f64(), &[]);
    }

    /// A commit of offsets was carried out after `elapsed`.
    pub fn committed(&self, elapsed: Duration) {
        self.commit_duration.record(elapsed.as_secs_f64(), &[]);
    }

    /// Waits for a scrape or a push, unless there was one since the last call.
    pub async fn scraped(&self) {
        self.scraped.notified().await;
    }

    /// The consumer groups that have series of their own.
    pub fn named(&self) -> Vec<String> {
        self.values.locked().named.keys().cloned().collect()
    }

    /// Gives series to these consumer groups while there are any left.
    pub fn name<'a>(&self, mut names: impl Iterator<Item = &'a String>) {
        let named = &mut self.values.locked().named;
        while named.len() < self.named_max
            && let Some(name) = names.next()
        {
            named.entry(name.clone()).or_default();
        }
    }

    /// Frees the series of a consumer group for another.
    pub fn forget(&self, name: &str) {
        self.values.locked().named.remove(name);
    }

    /// Shows this state of a named consumer group from now on.
    pub fn set_state(&self, name: &str, state: Option<GroupState>) {
        if let Some(group) = self.values.locked().named.get_mut(name) {
            group.state = state;
        }
    }

    /// Shows that these consumer groups are stalled from now on, and no others.
    pub fn set_stalls(&self, stalled: &BTreeMap<String, Vec<GroupStall>>) {
        let Values { named, other, .. } = &mut *self.values.locked();
        for group in named.values_mut().chain([&mut *other]) {
            group.stalls = Default::default();
        }
        for (name, stalls) in stalled {
            let reasons: BTreeSet<_> = stalls.iter().map(GroupStall::reason).collect();
            let group = named.get_mut(name).unwrap_or(&mut *other);
            for (count, reason) in group.stalls.iter_mut().zip(STALLS) {
                *count += u32::from(reasons.contains(&reason));
            }
        }
    }

    /// Shows these sizes of the partitions that store consumer groups from now on.
    pub fn set_table_bytes(&self, table_bytes: Vec<(PartitionNumber, usize)>) {
        self.values.locked().table_bytes = table_bytes;
    }
}

impl Values {
    fn all(&self) -> impl Iterator<Item = (&str, &Group)> {
        let named = self
            .named
            .iter()
            .map(|(name, group)| (name.as_str(), group));
        named.chain([(OTHER, &self.other)])
    }

    fn show_causes(&self, series: &Series<'_>) {
        for (name, group) in self.all() {
            for (cause, count) in CAUSES.into_iter().zip(group.causes) {
                series.show(count as f64, &[("group", name), ("cause", cause)]);
            }
        }
    }

    fn show(&self, series: &Series<'_>, pick: impl Fn(&Group) -> Option<f64>) {
        for (name, group) in self.all() {
            if let Some(value) = pick(group) {
                series.show(value, &[("group", name)]);
            }
        }
    }

    /// Nine series of zeros for each consumer group would be most of the page.
    fn show_stalls(&self, series: &Series<'_>) {
        for (name, group) in self.all() {
            for (reason, count) in STALLS.into_iter().zip(group.stalls) {
                if count > 0 || name == OTHER {
                    let reason = reason.to_string();
                    series.show(count.into(), &[("group", name), ("reason", &reason)]);
                }
            }
        }
    }

    fn show_pauses(&self, series: &Series<'_>) {
        for (name, group) in &self.named {
            let Some(state) = group.state else { continue };
            for (label, reason) in PAUSES {
                series.show(
                    (state.paused == Some(reason)).into(),
                    &[("group", name), ("reason", label)],
                );
            }
        }
    }
}

fn by_cause(counts: &GroupCounts) -> [i64; CAUSES.len()] {
    [
        counts.redeliveries_nacked,
        counts.redeliveries_lease_expired,
        counts.redeliveries_member_lost,
        counts.redeliveries_released,
        counts.redeliveries_redriven,
    ]
}

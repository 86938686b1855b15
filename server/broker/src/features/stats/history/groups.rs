//! The last minutes of consumer groups. They are part of the coordinator's snapshot, so that the topics which decide who may see
//! them are those of the same moment.

use std::{cmp::Reverse, collections::BTreeMap};

use kelda_machine::consumer_group::Outline;
use kelda_proto::{
    internal::v1::{FailingGroup, MeasureRequest, MeasuredLag, MeasuredTable, TopicsOfGroup},
    v1,
};
use kelda_telemetry::history::STEPS;
use kelda_types::TopicId;

use super::{Span, TopicPast, lag};
use crate::{
    Visibility,
    consumer_groups::GroupPast,
    stats::{
        add,
        gather::{Gathered, Logs},
        sees_all,
    },
};

/// A minute, and the present step.
const MINUTE_STEPS: usize = 13;
/// A consumer group is failing if one in so many deliveries fails.
const FAILING_ONE_IN: i64 = 10;
const FAILING_MAX: usize = 20;
/// Consumer groups of a table whose changing lag is kept. Any number of idle ones may read an active topic.
const LINES_MAX: usize = 512;

/// The histories of the consumer groups of one table, in the order in which they were added.
#[derive(Default)]
pub(in crate::stats) struct TableHistory {
    time_ms: i64,
    groups: Vec<Kept>,
    /// The failures of the last minute in each failing consumer group, with its index.
    failing: Vec<(Reverse<i64>, usize)>,
    lines: usize,
    /// The sum of their lags by age, as far as all are known. `None`: it has no consumer groups.
    lag: Option<Vec<i64>>,
}

struct Kept {
    past: GroupPast,
    /// By age. The last value holds up to `lag_known`.
    lag: Vec<i64>,
    lag_known: usize,
}

impl TableHistory {
    /// Adds the next consumer group. Its past and those of the topics are as of `time_ms`.
    pub(in crate::stats) fn add(
        &mut self,
        time_ms: i64,
        (outline, past): (Option<&Outline>, GroupPast),
        logs: &Logs,
        topics: &BTreeMap<TopicId, TopicPast>,
    ) {
        self.time_ms = time_ms;
        let readings = outline.and_then(|it| lag::readings(it, logs, topics));
        let line = readings.map(|it| lag::line(&it, past.known(), |age| past.progress(age)));
        let mut line = line.unwrap_or_default();
        let total = self.lag.get_or_insert_with(|| vec![0; STEPS]);
        if !past.is_whole_life || line.len() < past.known() {
            total.truncate(line.len());
        }
        for (sum, lag) in total.iter_mut().zip(&line) {
            add(sum, *lag);
        }
        let mut lag_known = line.len();
        if line.iter().all(|it| *it == line[0]) {
            line.truncate(1);
        } else if self.lines < LINES_MAX {
            self.lines += 1;
        } else {
            line.truncate(1);
            lag_known = 1;
        }
        line.shrink_to_fit();
        if let Some(minute) = last_minute(&past, time_ms).filter(is_failing) {
            self.failing
                .push((Reverse(minute.failed), self.groups.len()));
            self.failing.sort_unstable();
            self.failing.truncate(FAILING_MAX);
        }
        self.groups.push(Kept {
            past,
            lag: line,
            lag_known,
        });
    }

    /// Adds the histories to a response. Its consumer groups are those at the indexes `asked` in `groups` and `topics`.
    pub(in crate::stats) fn complete(
        &self,
        table: &mut MeasuredTable,
        request: &MeasureRequest,
        asked: &[usize],
        (groups, topics): (&[v1::GroupStats], &[TopicsOfGroup]),
    ) {
        let with_history = request.history_time_ms.is_some();
        for (stats, index) in table.groups.iter_mut().zip(asked) {
            self.describe(*index, stats, with_history);
        }
        for (_, index) in self.failing.iter().filter(|_| request.failing) {
            let mut stats = groups[*index].clone();
            self.describe(*index, &mut stats, false);
            table.failing.push(FailingGroup {
                stats: Some(stats),
                topics: Some(topics[*index].clone()),
            });
        }
        let lag = self.lag.as_ref().filter(|_| with_history);
        table.lag_history = lag.map(|records| MeasuredLag {
            time_ms: self.time_ms,
            records: records.clone(),
        });
    }

    fn describe(&self, index: usize, stats: &mut v1::GroupStats, with_history: bool) {
        let kept = &self.groups[index];
        stats.last_minute = last_minute(&kept.past, self.time_ms);
        stats.failing = stats.last_minute.as_ref().is_some_and(is_failing);
        if !with_history {
            return;
        }
        let with_lag = |span: Span| {
            let age = span.ages.start;
            let lag = kept.lag.get(age).or(kept.lag.last());
            v1::GroupSample {
                lag_records: lag.copied().filter(|_| age < kept.lag_known),
                ..sample(&kept.past, span)
            }
        };
        let spans = Span::all(kept.past.known(), self.time_ms);
        stats.history = spans.map(with_lag).collect();
        stats.causes.clone_from(&kept.past.causes);
    }
}

fn sample(past: &GroupPast, span: Span) -> v1::GroupSample {
    v1::GroupSample {
        time_ms: span.time_ms,
        duration_ms: span.duration_ms,
        ..past.sum(span.ages)
    }
}

fn last_minute(past: &GroupPast, now_ms: i64) -> Option<v1::GroupSample> {
    let steps = past.known().min(MINUTE_STEPS);
    (steps > 0).then(|| sample(past, Span::last(steps, now_ms)))
}

fn is_failing(minute: &v1::GroupSample) -> bool {
    let is_common = minute.failed * FAILING_ONE_IN >= minute.acked + minute.failed;
    minute.dead_letters > 0 || (minute.failed > 0 && is_common)
}

/// Those whose counts the caller may see, with the most failures first.
pub(in crate::stats) fn failing_groups(
    found: &Gathered,
    visible: &Visibility,
) -> Vec<v1::GroupStats> {
    let all = found.tables.values().flat_map(|it| &it.failing);
    let mut failing: Vec<_> = all
        .filter(|it| it.topics.as_ref().is_some_and(|it| sees_all(visible, it)))
        .filter_map(|it| it.stats.as_ref())
        .filter(|it| visible.has_group(&it.group))
        .collect();
    failing.sort_unstable_by_key(|&it| (Reverse(it.last_minute.map(|it| it.failed)), &it.group));
    // The stalls have a list of their own, in which their messages fit the caller's grants.
    let shown = |it: &v1::GroupStats| v1::GroupStats {
        stalls: Vec::new(),
        ..it.clone()
    };
    failing.into_iter().take(FAILING_MAX).map(shown).collect()
}

/// For a caller that may not describe all topics of the consumer group.
pub(in crate::stats) fn hide_counts(stats: &mut v1::GroupStats) {
    (stats.last_minute, stats.failing) = (None, false);
    stats.history.clear();
    stats.causes.clear();
}

/// A detail may quote a record, so it is for those who may read the dead letters. The others get one cause for each reason.
pub(in crate::stats) fn hide_details(stats: &mut v1::GroupStats, visible: &Visibility) {
    if stats.causes.is_empty() || visible.has_dead_letters(&stats.group) {
        return;
    }
    let mut reasons: BTreeMap<i32, v1::FailureCause> = BTreeMap::new();
    for cause in std::mem::take(&mut stats.causes) {
        let sum = reasons.entry(cause.reason).or_default();
        sum.reason = cause.reason;
        sum.last_time_ms = sum.last_time_ms.max(cause.last_time_ms);
        add(&mut sum.count, cause.count);
    }
    stats.causes = reasons.into_values().collect();
    stats.causes.sort_by_key(|it| Reverse(it.count));
    stats.has_hidden_details = true;
}

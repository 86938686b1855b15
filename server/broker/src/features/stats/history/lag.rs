//! The lag of the last minutes. Nobody has measured it then, since that would keep idle consumer groups busy. It follows from the
//! lag now, less the records that came since, plus those that went.

use std::collections::BTreeMap;

use kelda_machine::consumer_group::{Outline, PartitionId};
use kelda_proto::internal::v1::{MeasuredLag, MeasuredTable};
use kelda_telemetry::history::{STEPS, step_of};
use kelda_types::TopicId;

use super::TopicPast;
use crate::stats::{add, gather::Logs};

/// A consumer group in one of its topics, now.
pub(super) struct Reading<'a> {
    lag: i64,
    /// Of the topic.
    records: i64,
    past: &'a TopicPast,
}

/// One for each topic of a consumer group, if all are known.
pub(super) fn readings<'a>(
    outline: &Outline,
    logs: &Logs,
    topics: &'a BTreeMap<TopicId, TopicPast>,
) -> Option<Vec<Reading<'a>>> {
    let bounds = |id: PartitionId| logs.get(&id).map(|it| it.start_offset..it.end_offset);
    let mut records: BTreeMap<TopicId, i64> = BTreeMap::new();
    for (id, _) in outline.needed() {
        let log = bounds(id)?;
        add(records.entry(id.topic).or_default(), log.end - log.start);
    }
    let reading = |(topic, lag): (TopicId, Option<i64>)| {
        Some(Reading {
            lag: lag?,
            records: *records.get(&topic)?,
            past: topics.get(&topic)?,
        })
    };
    let lags = outline.lag_by_topic(bounds);
    lags.into_iter().map(reading).collect()
}

/// The lag at the end of each step, newest first. The consumer group's `progress` is known for `known` steps.
pub(super) fn line(
    readings: &[Reading<'_>],
    known: usize,
    progress: impl Fn(usize) -> i64,
) -> Vec<i64> {
    let known = readings
        .iter()
        .map(|it| it.past.known)
        .fold(known, usize::min);
    let (mut lag, mut most) = (0, 0);
    for reading in readings {
        add(&mut lag, reading.lag);
        // Retried dead letters may be in no log.
        add(&mut most, reading.records.max(reading.lag));
    }
    let active = Vec::from_iter(readings.iter().filter(|it| !it.past.rows.is_empty()));
    let mut line = Vec::with_capacity(known);
    for age in 0..known {
        // A first commit passes all offsets below it, also those that the log no longer had.
        line.push(lag.min(most).max(0));
        add(&mut lag, progress(age));
        for reading in &active {
            let [appended, _, deleted] = reading.past.at(age);
            let needs_all = reading.lag >= reading.records && reading.lag > 0;
            let lost = if needs_all { deleted } else { 0 };
            add(&mut lag, lost.saturating_sub(appended));
            add(&mut most, deleted.saturating_sub(appended));
        }
    }
    line
}

/// The sum over all tables at the end of a step. After its measurement, a table keeps its lag.
pub(super) fn total<'a>(tables: impl Iterator<Item = &'a MeasuredTable>, step: i64) -> Option<i64> {
    let mut sum = 0;
    for table in tables.filter(|it| it.group_count > 0) {
        let MeasuredLag { time_ms, records } = table.lag_history.as_ref()?;
        let age = (step_of(*time_ms) - step).clamp(0, STEPS as i64);
        add(&mut sum, *records.get(age as usize)?);
    }
    Some(sum)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Each step has the records that were appended, deleted and passed by the consumer group.
    fn line_of(lag: i64, records: i64, steps: &[[i64; 3]]) -> Vec<i64> {
        let past = TopicPast {
            known: steps.len() + 1,
            rows: steps.iter().map(|it| [it[0], 0, it[1]]).collect(),
        };
        let reading = Reading {
            lag,
            records,
            past: &past,
        };
        line(&[reading], STEPS, |age| {
            steps.get(age).map_or(0, |it| it[2])
        })
    }

    #[test]
    fn earlier_lag_follows_from_the_records_that_came_and_went() {
        // It has caught up with a burst.
        assert_eq!(
            line_of(0, 500, &[[0, 0, 60], [0, 0, 40], [100, 0, 0]]),
            [0, 60, 100, 0]
        );
        // It is idle while its topic grows, and retention deletes records that it has passed.
        assert_eq!(line_of(30, 500, &[[10, 10, 0]; 2]), [30, 20, 10]);
        // It is so far behind that retention keeps its lag level.
        assert_eq!(line_of(500, 500, &[[10, 10, 0]; 2]), [500; 3]);
        // It was reset to the start.
        assert_eq!(line_of(500, 500, &[[0, 0, -500]]), [500, 0]);
        // Its first commit is in a log that begins at a high offset.
        assert_eq!(line_of(400, 500, &[[0, 0, 9_000_100]]), [400, 500]);
    }
}

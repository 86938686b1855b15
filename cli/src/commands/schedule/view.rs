//! Shows schedules.

use bytes::Bytes;
use kelda_proto::v1::Schedule;
use serde::Serialize;

use super::missed_name;
use crate::{
    commands::dlq::view::time, output::Table, parse::duration::human, printable::printable,
};

#[derive(Serialize)]
pub(super) struct View {
    topic: String,
    name: String,
    interval_ms: Option<i64>,
    cron: Option<String>,
    time_zone: Option<String>,
    missed_ticks: &'static str,
    grace_ms: i64,
    key: Option<String>,
    value: Option<String>,
    paused: bool,
    creator: Option<String>,
    next_tick_time_ms: Option<i64>,
    last_tick_time_ms: Option<i64>,
    last_skip_time_ms: Option<i64>,
    job_count: i64,
    failure: Option<String>,
}

impl From<Schedule> for View {
    fn from(schedule: Schedule) -> Self {
        let given = |text: String| Some(text).filter(|it| !it.is_empty());
        let text = |bytes: Bytes| String::from_utf8(bytes.into()).ok();
        let mut config = schedule.config.unwrap_or_default();
        let record = config.record.take().unwrap_or_default();
        Self {
            topic: schedule.topic,
            name: schedule.name,
            missed_ticks: missed_name(config.missed_ticks()),
            interval_ms: Some(config.interval_ms).filter(|it| *it > 0),
            cron: given(config.cron),
            time_zone: given(config.time_zone),
            grace_ms: config.grace_ms,
            key: record.key.and_then(text),
            value: record.value.and_then(text),
            paused: schedule.paused,
            creator: schedule.creator.map(|it| it.principal),
            next_tick_time_ms: schedule.next_tick_time_ms,
            last_tick_time_ms: schedule.last_tick_time_ms,
            last_skip_time_ms: schedule.last_skip_time_ms,
            job_count: schedule.job_count,
            failure: given(schedule.failure),
        }
    }
}

impl View {
    pub(super) fn outlook(&self) -> String {
        match self.next_tick_time_ms {
            Some(next_ms) => format!("its next tick is at {}", time(next_ms)),
            None => "it has no ticks until kelda schedule resume".to_owned(),
        }
    }

    fn cells(&self) -> [String; 7] {
        let times = match (&self.cron, &self.time_zone) {
            (Some(cron), Some(zone)) => format!("{} ({zone})", printable(cron)),
            _ => format!("every {}", human(self.interval_ms.unwrap_or(0))),
        };
        let state = match (self.paused, &self.failure) {
            (true, _) => "paused",
            (false, Some(_)) => "failing",
            (false, None) => "active",
        };
        let [last, next] = [self.last_tick_time_ms, self.next_tick_time_ms]
            .map(|it| it.map_or_else(|| "-".to_owned(), time));
        [
            self.topic.clone(),
            self.name.clone(),
            times,
            state.to_owned(),
            self.job_count.to_string(),
            last,
            next,
        ]
    }
}

pub(super) fn table(views: &[View]) -> String {
    if views.is_empty() {
        return "no schedules: create one with kelda schedule set".to_owned();
    }
    let mut table = Table::new([
        "TOPIC",
        "NAME",
        "TICKS",
        "STATE",
        "JOBS",
        "LAST TICK",
        "NEXT TICK",
    ]);
    for view in views {
        table.row(view.cells());
    }
    let failures = views.iter().filter_map(|it| {
        let failure = printable(it.failure.as_ref()?);
        Some(format!(
            "\nschedule {} of topic {} fails: {failure}",
            it.name, it.topic
        ))
    });
    table.render() + &String::from_iter(failures)
}

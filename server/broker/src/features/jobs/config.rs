//! Checks the configuration of a schedule, and makes its jobs.

use jiff::Timestamp;
use kelda_machine::topic_config::validate_name;
use kelda_proto::{
    limits::{GROUP_NAME_BYTES_MAX, RECORD_HEADERS_MAX},
    v1::{Header, MissedTicks, Schedule, ScheduleConfig, TransactAppend, TransactRequest},
};
use kelda_types::parse::text::clean;
use prost::Message as _;

use super::timetable::{DURATIONS_MS, SEARCH_YEARS, Timetable};
use crate::Error;

/// A schedule waits for a clock that has gone back by less, so that it repeats no tick.
pub(super) const CLOCK_AHEAD_MAX_MS: i64 = 60 * 60 * 1000;
/// Each tick writes the schedule's row again, with this record in it.
const RECORD_BYTES_MAX: usize = 16 << 10;
const CRON_BYTES_MAX: usize = 256;
/// They have the name of the schedule, and the time of the tick.
const HEADERS: [&str; 2] = ["kelda-schedule", "kelda-tick"];

/// Schedules are named like consumer groups.
pub(super) fn check_name(field: &str, name: &str) -> Result<(), Error> {
    if name.len() > GROUP_NAME_BYTES_MAX || validate_name(name).is_err() {
        return Err(Error::invalid(
            field,
            "must match [a-zA-Z0-9._-]{1,200} and not be . or ..",
        ));
    }
    Ok(())
}

/// Checks a configuration that has its defaults. The topic has further rules for the record.
pub(super) fn check(config: &ScheduleConfig) -> Result<(), Error> {
    const DURATION: &str = "must be from 1 second to 366 days";
    let has_interval = config.interval_ms != 0;
    let (field, rule) = match &config.record {
        _ if has_interval != config.cron.is_empty() => (
            "config",
            "must have either an interval or a cron expression",
        ),
        _ if has_interval && !DURATIONS_MS.contains(&config.interval_ms) => {
            ("config.interval_ms", DURATION)
        }
        _ if has_interval && !config.time_zone.is_empty() => {
            ("config.time_zone", "is only for a cron expression")
        }
        _ if config.cron.len() > CRON_BYTES_MAX || !clean(&config.cron).is_ascii() => {
            ("config.cron", "must have at most 256 characters of ASCII")
        }
        _ if !DURATIONS_MS.contains(&config.grace_ms) => ("config.grace_ms", DURATION),
        _ if MissedTicks::try_from(config.missed_ticks).is_err() => {
            ("config.missed_ticks", "must be a known value")
        }
        None => ("config.record", "must be given"),
        Some(it) if it.encoded_len() > RECORD_BYTES_MAX => {
            ("config.record", "must have at most 16 KiB")
        }
        Some(it) if it.headers.len() + HEADERS.len() > RECORD_HEADERS_MAX => {
            ("config.record.headers", "must be at most 62")
        }
        Some(it) if it.headers.iter().any(|it| HEADERS.contains(&&*it.key)) => (
            "config.record.headers",
            "must leave kelda-schedule and kelda-tick to the broker",
        ),
        Some(it) if it.timestamp_ms.or(it.deliver_at_ms).is_some() => (
            "config.record",
            "must have no timestamp_ms or deliver_at_ms, since each tick has its own time",
        ),
        Some(it) if it.ttl_ms.is_some_and(|it| it <= 0) => {
            ("config.record.ttl_ms", "must be above 0")
        }
        Some(_) => return Ok(()),
    };
    Err(Error::invalid(field, rule))
}

pub(super) fn first_tick(config: &ScheduleConfig, after_ms: i64) -> Result<i64, Error> {
    let timetable = Some(Timetable::new(config, after_ms)?).filter(|it| it.has_a_day(after_ms));
    let first = timetable.and_then(|it| it.after(after_ms));
    first.ok_or_else(|| {
        Error::invalid(
            "config.cron",
            format!("must match a time in the next {SEARCH_YEARS} years"),
        )
    })
}

/// Whether the next tick was chosen by a clock that was far ahead of this one.
pub(super) fn is_ahead(schedule: &Schedule, now_ms: i64) -> bool {
    let after_ms = now_ms.saturating_add(CLOCK_AHEAD_MAX_MS);
    let next = schedule.next_tick_time_ms.zip(schedule.config.as_ref());
    next.is_some_and(|(next_ms, config)| {
        next_ms > after_ms && first_tick(config, after_ms).is_ok_and(|it| next_ms > it)
    })
}

/// The transaction that appends the job of a tick.
pub(super) fn job(schedule: &Schedule, topic_id: u64, tick_ms: i64) -> TransactRequest {
    let config = schedule.config.clone().unwrap_or_default();
    let mut record = config.record.unwrap_or_default();
    let tick = Timestamp::from_millisecond(tick_ms).unwrap_or_default();
    let headers = HEADERS
        .into_iter()
        .zip([schedule.name.clone(), tick.to_string()]);
    record
        .headers
        .extend(headers.map(|(key, value)| Header::nullable(key.to_owned(), Some(value.into()))));
    record.timestamp_ms = Some(tick_ms);
    TransactRequest {
        appends: vec![TransactAppend {
            topic: schedule.topic.clone(),
            topic_id: Some(topic_id),
            records: vec![record],
            json_values: config.json_value,
            ..Default::default()
        }],
        ..Default::default()
    }
}

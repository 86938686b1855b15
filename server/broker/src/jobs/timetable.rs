//! When a schedule ticks, and which ticks get a job. Times are milliseconds since the Unix epoch.

use croner::{
    Cron,
    parser::{CronParser, FixedTimeRule},
};
use jiff::{Timestamp, ZonedDateTime, tz::TimeZone};
use kelda_proto::v1::{MissedTicks, ScheduleConfig};

use crate::Error;

/// Bounds the search for a tick that never comes. Leap days are at most 8 years apart.
pub(super) const SEARCH_YEARS: i16 = 10;

pub(super) enum Timetable {
    Interval(i64),
    Cron(Box<Cron>, TimeZone),
}

/// The next step of a schedule whose tick has come.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Step {
    /// The last missed tick that it passes over.
    pub(super) skipped_ms: Option<i64>,
    /// The tick that gets a job.
    pub(super) tick_ms: Option<i64>,
    pub(super) next_ms: Option<i64>,
}

impl Timetable {
    /// It reaches [`SEARCH_YEARS`] beyond `now_ms`.
    pub(super) fn new(config: &ScheduleConfig, now_ms: i64) -> Result<Self, Error> {
        if config.interval_ms > 0 {
            return Ok(Self::Interval(config.interval_ms));
        }
        let zone = TimeZone::get(&config.time_zone).map_err(|_| {
            let rule = "must be the IANA name of a time zone, such as Europe/Berlin";
            Error::invalid("config.time_zone", rule)
        })?;
        let last_year = local(now_ms, &zone).map_or(0, |it| it.year()) + SEARCH_YEARS;
        let text = config.cron.trim();
        let pattern = match text.split_whitespace().count() {
            1 if text.starts_with('@') => text.to_owned(),
            5 => format!("0 {text} 1970-{last_year}"),
            6 => format!("{text} 1970-{last_year}"),
            _ => {
                let rule =
                    "must have 5 fields, such as `30 2 * * MON-FRI`, or 6 with the second in front";
                return Err(Error::invalid("config.cron", rule));
            }
        };
        // As in Vixie cron, `30 2,14 * * *` names two times of day, and neither is lost or doubled.
        let parser = CronParser::builder().fixed_time_rule(FixedTimeRule::NoWildcard);
        // Kubernetes and Quartz take `5/15` for `5-59/15`.
        let parser = parser.sloppy_ranges(true);
        let cron = parser.build().parse(&pattern).map_err(|cause| {
            Error::invalid("config.cron", format!("must be a cron expression: {cause}"))
        })?;
        Ok(Self::Cron(Box::new(cron), zone))
    }

    /// The first tick after a time.
    pub(super) fn after(&self, time_ms: i64) -> Option<i64> {
        match self {
            Self::Interval(ms) => (time_ms.div_euclid(*ms) + 1).checked_mul(*ms),
            Self::Cron(cron, zone) => {
                let found = cron.find_next_occurrence(&local(time_ms, zone)?, false);
                Some(found.ok()?.timestamp().as_millisecond())
            }
        }
    }

    /// The last tick before a time.
    fn before(&self, time_ms: i64) -> Option<i64> {
        match self {
            Self::Interval(ms) => (time_ms - 1).div_euclid(*ms).checked_mul(*ms),
            Self::Cron(cron, zone) => {
                let found = cron.find_previous_occurrence(&local(time_ms - 1, zone)?, true);
                Some(found.ok()?.timestamp().as_millisecond())
            }
        }
    }

    /// The step from the tick at `due_ms`. Its cost does not depend on the number of missed ticks.
    pub(super) fn step(&self, config: &ScheduleConfig, due_ms: i64, now_ms: i64) -> Step {
        let last_before = |time_ms| {
            (due_ms < time_ms).then(|| self.before(time_ms).map_or(due_ms, |it| it.max(due_ms)))
        };
        let missed = last_before(now_ms - config.grace_ms);
        let (skipped_ms, first_ms) = match (missed, config.missed_ticks()) {
            (None, _) | (_, MissedTicks::All) => (None, Some(due_ms)),
            (Some(latest), MissedTicks::Skip) => (Some(latest), self.after(latest)),
            (Some(latest), MissedTicks::Latest | MissedTicks::Unspecified) => {
                (last_before(latest), Some(latest))
            }
        };
        let tick_ms = first_ms.filter(|it| *it <= now_ms);
        Step {
            skipped_ms,
            tick_ms,
            next_ms: tick_ms.map_or(first_ms, |it| self.after(it)),
        }
    }
}

/// The second that a time lies in.
fn local(time_ms: i64, zone: &TimeZone) -> Option<ZonedDateTime> {
    let second = Timestamp::from_second(time_ms.div_euclid(1000));
    Some(second.ok()?.to_zoned_datetime(zone.clone()))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(utc: &str) -> i64 {
        let time: Timestamp = format!("2027-{utc}:00Z").parse().unwrap();
        time.as_millisecond()
    }

    fn cron(text: &str, zone: &str) -> Timetable {
        let config = ScheduleConfig {
            cron: text.to_owned(),
            time_zone: zone.to_owned(),
            ..Default::default()
        };
        Timetable::new(&config, at("01-01T00:00")).unwrap()
    }

    #[test]
    fn changes_of_daylight_saving_time_neither_lose_nor_double_a_tick() {
        // Berlin skips 02:00 to 03:00 on 28 March and repeats it on 31 October. Santiago skips a midnight.
        #[rustfmt::skip]
        let cases = [
            ("30 2 * * *", "Europe/Berlin", ["03-27T01:30", "03-28T01:00", "03-29T00:30"]),
            ("30 2 * * *", "Europe/Berlin", ["10-30T00:30", "10-31T00:30", "11-01T01:30"]),
            ("30 2,14 * * *", "Europe/Berlin", ["03-27T13:30", "03-28T01:00", "03-28T12:30"]),
            ("30 2,14 * * *", "Europe/Berlin", ["10-30T12:30", "10-31T00:30", "10-31T13:30"]),
            ("30 * * * *", "Europe/Berlin", ["03-28T00:30", "03-28T01:30", "03-28T02:30"]),
            ("30 * * * *", "Europe/Berlin", ["10-31T00:30", "10-31T01:30", "10-31T02:30"]),
            ("15/30 2 * * *", "Europe/Berlin", ["10-31T00:15", "10-31T00:45", "10-31T01:15"]),
            ("@daily", "America/Santiago", ["09-04T04:00", "09-05T04:00", "09-06T03:00"]),
        ];
        for (text, zone, ticks) in cases {
            let timetable = cron(text, zone);
            for pair in ticks.map(at).windows(2) {
                // A new home may take over at any moment between two ticks.
                for time in (pair[0]..pair[1]).step_by(1_234_567).chain([pair[1] - 1]) {
                    let around = [timetable.before(time + 1), timetable.after(time)];
                    assert_eq!(around, [Some(pair[0]), Some(pair[1])], "{text} at {time}");
                }
            }
        }
    }

    #[test]
    fn the_search_finds_a_leap_day_and_ends_for_a_time_that_never_comes() {
        let next = |text| cron(text, "Europe/Berlin").after(at("01-01T00:00"));
        assert!(next("0 0 29 2 *").is_some());
        assert_eq!(next(" @daily "), next("0 0 * * *"));
        assert_eq!([next("0 0 30 2 *"), next("* 2 * 3 0L")], [None, None]);
    }

    #[test]
    fn the_setting_decides_only_about_ticks_beyond_the_grace() {
        use MissedTicks::{All, Latest, Skip};
        let minute = |number: i64| at("01-01T00:00") + number * 60_000;
        for timetable in [Timetable::Interval(600_000), cron("*/10 * * * *", "UTC")] {
            for (missed_ticks, now, skipped, tick, next) in [
                (Skip, 1, None, Some(0), 10),
                (Skip, 2, Some(0), None, 10),
                (Skip, 31, Some(20), Some(30), 40),
                (Latest, 2, None, Some(0), 10),
                (Latest, 35, Some(20), Some(30), 40),
                (All, 35, None, Some(0), 10),
            ] {
                let config = ScheduleConfig {
                    missed_ticks: missed_ticks.into(),
                    grace_ms: 60_000,
                    ..Default::default()
                };
                let expected = Step {
                    skipped_ms: skipped.map(minute),
                    tick_ms: tick.map(minute),
                    next_ms: Some(minute(next)),
                };
                assert_eq!(timetable.step(&config, minute(0), minute(now)), expected);
            }
        }
    }
}

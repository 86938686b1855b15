//! When a schedule ticks, and which ticks get a job. Times are milliseconds since the Unix epoch.

use std::{iter::successors, ops::RangeInclusive};

use croner::{Cron, Weekday};
use jiff::{Timestamp, ZonedDateTime, tz::TimeZone};
use kelda_proto::v1::{MissedTicks, ScheduleConfig};
use kelda_types::parse::{duration::duration, text::clean};

use super::cron;
use crate::Error;

pub(super) const DURATIONS_MS: RangeInclusive<i64> = 1000..=366 * 86_400_000;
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
        let text = clean(&config.cron);
        if let Some(interval) = cron::interval(text) {
            return Self::every(interval, &config.time_zone);
        }
        let zone = TimeZone::get(&config.time_zone).map_err(|_| {
            let rule = "must be the IANA name of a time zone, such as Europe/Berlin";
            Error::invalid("config.time_zone", rule)
        })?;
        let last_year = local(now_ms, &zone).map_or(0, |it| it.year()) + SEARCH_YEARS;
        let cron =
            cron::parse(text, last_year).map_err(|rule| Error::invalid("config.cron", rule))?;
        Ok(Self::Cron(Box::new(cron), zone))
    }

    /// An interval that was given as a cron expression, and so has got the default time zone.
    fn every(text: &str, zone: &str) -> Result<Self, Error> {
        let rule = match duration(text).map(|it| it.as_millis() as i64) {
            Err(cause) => format!("must have a valid interval: {cause}"),
            Ok(ms) if !DURATIONS_MS.contains(&ms) => {
                "must have an interval from 1 second to 366 days".to_owned()
            }
            Ok(_) if !zone.eq_ignore_ascii_case("UTC") => {
                "is an interval, which counts in UTC: leave the time zone out".to_owned()
            }
            Ok(ms) => return Ok(Self::Interval(ms)),
        };
        Err(Error::invalid("config.cron", rule))
    }

    /// Whether its fields for days match any day within its reach. Otherwise `croner` searches thousands of years, whatever the last
    /// year of the expression is.
    pub(super) fn has_a_day(&self, now_ms: i64) -> bool {
        let Self::Cron(cron, zone) = self else {
            return true;
        };
        let today = local(now_ms, zone).map(|it| it.date());
        let days = successors(today, |it| it.tomorrow().ok());
        days.take((SEARCH_YEARS as usize + 1) * 366).any(|it| {
            let weekday = it.weekday().to_sunday_zero_offset() as u32;
            let (year, month, day) = (it.year().into(), it.month() as u32, it.day() as u32);
            let matches =
                cron.pattern
                    .day_match(year, month, day, Weekday::from_days_from_sunday(weekday));
            matches.unwrap_or(false)
        })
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
    fn days_that_never_come_are_found_without_a_search() {
        let has_a_day = |text| cron(text, "UTC").has_a_day(at("01-01T00:00"));
        assert!(!has_a_day("0 0 0 1 * +MON#5"));
        assert!(has_a_day("0 0 0 29 * +MON#5") && has_a_day("0 0 29 2 *"));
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
    fn an_interval_may_be_written_as_in_robfig_or_aws() {
        for text in ["@every 1h30m", "'@Every 90m'", "rate(90 minutes)"] {
            assert!(
                matches!(cron(text, "UTC"), Timetable::Interval(5_400_000)),
                "{text}"
            );
        }
        for (text, zone) in [("0s", "UTC"), ("5", "UTC"), ("1d", "Asia/Tokyo")] {
            assert!(Timetable::every(text, zone).is_err(), "{text}");
        }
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

//! Points in time as RFC 3339 text and as milliseconds since the Unix epoch.
//!
//! Written here because it takes two pages, and a calendar library would be the larger half of the
//! command line. The calendar is the proleptic Gregorian one; leap seconds do not exist in Unix time.

use prost_types::Timestamp;

const DAY_MS: i64 = 86_400_000;
const EXPECTED: &str =
    "expected a time such as 2026-01-31T12:00:00Z, with the year first, or a number since 1970";

/// A point in time as it was understood.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Time {
    /// Since the Unix epoch.
    pub(super) ms: i64,
    /// The unit or zone that the text left open, and that was assumed.
    pub(super) assumption: Option<String>,
}

impl Time {
    pub(super) fn exact(ms: i64) -> Self {
        let assumption = None;
        Self { ms, assumption }
    }

    pub(super) fn assumed(ms: i64, assumption: String) -> Self {
        let assumption = Some(assumption);
        Self { ms, assumption }
    }
}

/// Reads `2026-01-31T12:30:00Z`, with a fraction or an offset if need be, or a date alone for its midnight in UTC.
pub fn parse(text: &str) -> Option<i64> {
    read(text).ok().map(|time| time.ms)
}

/// The same, with the cause of a refusal. The seconds may be missing, and the zone may be `UTC`, `+0100` or `+01`.
pub(super) fn read(text: &str) -> Result<Time, String> {
    let (date, rest) = text.split_at_checked(10).ok_or(EXPECTED)?;
    let (year, month, day) = date_parts(date).ok_or(EXPECTED)?;
    let days = days_from_date(year, month, day).ok_or_else(|| format!("there is no day {date}"))?;
    if rest.is_empty() {
        let assumption = "midnight in UTC, since it has no zone".to_owned();
        return Ok(Time::assumed(days * DAY_MS, assumption));
    }
    let rest = rest.strip_prefix(|c: char| matches!(c, 'T' | 't') || c.is_whitespace());
    let (clock_ms, zone) = rest.and_then(clock).ok_or(EXPECTED)?;
    let advice = "add Z for UTC, or an offset such as +01:00";
    let offset_minutes = match zone.trim_start() {
        "" => return Err(format!("the time zone is missing: {advice}")),
        zone => {
            offset_minutes(zone).ok_or_else(|| format!("unknown time zone '{zone}': {advice}"))?
        }
    };
    Ok(Time::exact(
        days * DAY_MS + clock_ms - offset_minutes * 60_000,
    ))
}

/// Writes a time as RFC 3339, in UTC.
pub fn written(ms: i64) -> String {
    let timestamp = Timestamp {
        seconds: ms.div_euclid(1000),
        nanos: ms.rem_euclid(1000) as i32 * 1_000_000,
    };
    timestamp.to_string()
}

fn date_parts(date: &str) -> Option<(i64, i64, i64)> {
    let (year, month_day) = date.split_once(['-', '/'])?;
    let (month, day) = month_day.split_once(['-', '/'])?;
    Some((fixed(year, 4)?, fixed(month, 2)?, fixed(day, 2)?))
}

/// Milliseconds since midnight, and what follows them.
fn clock(text: &str) -> Option<(i64, &str)> {
    let (hour, rest) = text.split_once(':')?;
    let (minute, rest) = rest.split_at_checked(2)?;
    let (second, rest) = match rest.strip_prefix(':') {
        Some(rest) => rest.split_at_checked(2)?,
        None if rest.starts_with(['.', ',']) => return None,
        None => ("00", rest),
    };
    let hour = fixed(hour, 2).or_else(|| fixed(hour, 1))?;
    let (minute, second) = (fixed(minute, 2)?, fixed(second, 2)?);
    let (fraction_ms, zone) = match rest.strip_prefix(['.', ',']) {
        Some(rest) => fraction(rest)?,
        None => (0, rest),
    };
    let seconds = (hour * 60 + minute) * 60 + second;
    (hour <= 23 && minute <= 59 && second <= 59).then_some((seconds * 1000 + fraction_ms, zone))
}

/// A number of exactly `digits` digits.
fn fixed(text: &str, digits: usize) -> Option<i64> {
    let all_digits = text.len() == digits && text.bytes().all(|byte| byte.is_ascii_digit());
    all_digits.then(|| text.parse().ok()).flatten()
}

/// Milliseconds of a fraction (digits beyond the third are dropped), and what follows it.
pub(super) fn fraction(text: &str) -> Option<(i64, &str)> {
    let digits = text
        .find(|c: char| !c.is_ascii_digit())
        .unwrap_or(text.len());
    let (fraction, zone) = text.split_at(digits);
    if fraction.is_empty() {
        return None;
    }
    let value = fraction.bytes().chain(*b"000").take(3);
    let value = value.fold(0, |sum, digit| sum * 10 + i64::from(digit - b'0'));
    Some((value, zone))
}

fn offset_minutes(zone: &str) -> Option<i64> {
    if matches!(&*zone.to_ascii_uppercase(), "Z" | "UTC" | "GMT") {
        return Some(0);
    }
    let (sign, clock) = match zone.split_at_checked(1)? {
        ("+", clock) => (1, clock),
        ("-", clock) => (-1, clock),
        _ => return None,
    };
    let (hour, minute) = match clock.split_at_checked(2)? {
        (hour, "") => (hour, "00"),
        (hour, rest) => (hour, rest.strip_prefix(':').unwrap_or(rest)),
    };
    let (hour, minute) = (fixed(hour, 2)?, fixed(minute, 2)?);
    (hour <= 23 && minute <= 59).then_some(sign * (hour * 60 + minute))
}

/// Days since the epoch. A year is counted from March, so that the leap day is its last day.
fn days_from_date(year: i64, month: i64, day: i64) -> Option<i64> {
    if !(1..=12).contains(&month) || day < 1 || day > days_of_month(year, month) {
        return None;
    }
    let year = if month <= 2 { year - 1 } else { year };
    let era = year.div_euclid(400);
    let year_of_era = year.rem_euclid(400);
    let day_of_year = (153 * ((month + 9) % 12) + 2) / 5 + day - 1;
    let day_of_era = year_of_era * 365 + year_of_era / 4 - year_of_era / 100 + day_of_year;
    Some(era * 146_097 + day_of_era - 719_468)
}

fn days_of_month(year: i64, month: i64) -> i64 {
    match month {
        2 if year % 4 == 0 && (year % 100 != 0 || year % 400 == 0) => 29,
        2 => 28,
        4 | 6 | 9 | 11 => 30,
        _ => 31,
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn known_times_are_read() {
        assert_eq!(parse("1970-01-01T00:00:00Z"), Some(0));
        assert_eq!(parse("2001-09-09T01:46:40Z"), Some(1_000_000_000_000));
        assert_eq!(parse("2001-09-09 01:46:40.1239Z"), Some(1_000_000_000_123));
        assert_eq!(parse("2001-09-09T03:46:40+02:00"), Some(1_000_000_000_000));
        assert_eq!(parse("2001-09-08T20:16:40-05:30"), Some(1_000_000_000_000));
        assert_eq!(parse("2000-02-29"), Some(951_782_400_000));
        assert_eq!(parse("1969-12-31T23:59:59.999Z"), Some(-1));
    }

    #[test]
    fn times_are_read_as_people_and_the_date_command_write_them() {
        for text in [
            "2026-12-01 09:00Z",
            "2026/12/01 9:00 utc",
            "2026-12-01 10:00:00 +0100",
            "2026-12-01 10:00:00+01",
            "2026-12-01T10:00:00,000000000+01:00",
        ] {
            assert_eq!(read(text), Ok(Time::exact(1_796_115_600_000)), "{text}");
        }
    }

    #[test]
    fn a_refusal_names_its_cause() {
        for (text, cause) in [
            ("2026-12-01 10:00", "zone is missing"),
            ("2026-12-01T10:00:00.5", "zone is missing"),
            ("2026-12-01 10:00 CET", "unknown time zone 'CET'"),
            ("2026-02-30", "no day 2026-02-30"),
            ("01/12/2026", "year first"),
        ] {
            let error = read(text).unwrap_err();
            assert!(error.contains(cause), "{text}: {error}");
        }
    }

    #[test]
    fn wrong_times_are_refused() {
        for text in [
            "",
            "2026",
            "2026-02-29",
            "1900-02-29",
            "2026-13-01",
            "2026-00-10",
            "2026-01-00",
            "2026-01-01T",
            "2026-01-01T00:00:00",
            "2026-01-01T24:00:00Z",
            "2026-01-01T00:60:00Z",
            "2026-01-01T00:00:00.Z",
            "2026-01-01T00:00:00+24:00",
            "2026-01-01T00:00:00Zx",
            "2026-01-01X00:00:00Z",
            "+026-01-01",
            "2026-01-01T00:00:00é",
            "äääää",
        ] {
            assert_eq!(parse(text), None, "{text}");
        }
    }

    proptest! {
        #[test]
        fn what_brokers_tell_is_read_back(milliseconds in -62_167_219_200_000..253_402_300_800_000_i64) {
            prop_assert_eq!(parse(&written(milliseconds)), Some(milliseconds));
        }

        #[test]
        fn no_text_makes_it_panic(text in "[0-9:TZ+. é-]{0,30}") {
            let _ = parse(&text);
        }
    }
}

//! Timestamps and durations.

use chrono::{DateTime, FixedOffset, NaiveDateTime, Timelike};
use jiff::{Timestamp, tz::TimeZone};

use super::Outcome;
use crate::context::Context;
use crate::data::{SECOND_NS, Value};
use crate::error::Cause;

/// The years 1 to 9999.
const TIMESTAMPS_NS: std::ops::Range<i128> =
    -62_135_596_800 * SECOND_NS..253_402_300_800 * SECOND_NS;
/// The cost of a conversion to or from the calendar.
const CALENDAR_FUEL: usize = 16;

type Part = fn(&NaiveDateTime) -> u32;

pub(crate) fn timestamp<'a>(context: &Context<'a>, of: &[Value<'a>]) -> Outcome<'a> {
    match of[0] {
        Value::Timestamp(_) => Ok(of[0]),
        Value::Int(_) | Value::Uint(_) | Value::Double(_) => from_seconds(of[0]),
        other => {
            context.burn(CALENDAR_FUEL)?;
            parse_timestamp(other.text(context)?)
        }
    }
}

pub(crate) fn duration<'a>(context: &Context<'a>, of: &[Value<'a>]) -> Outcome<'a> {
    if let Value::Duration(_) = of[0] {
        return Ok(of[0]);
    }
    let text = of[0].text(context)?;
    context.burn(2 * text.len())?;
    parse_duration(text)
}

/// A double has no digits below the microseconds of today's times.
pub(crate) fn from_seconds(seconds: Value<'_>) -> Outcome<'static> {
    let ns = match seconds {
        Value::Double(seconds) => Value::Double((seconds * 1e6).round())
            .whole()
            .map(|us| us * 1000),
        _ => seconds.integer().map(|seconds| seconds * SECOND_NS),
    };
    ns.and_then(|ns| checked_timestamp(ns).ok())
        .ok_or(Cause::Seconds)
}

pub(crate) fn parse_timestamp(text: &str) -> Outcome<'static> {
    let time = DateTime::parse_from_rfc3339(text)
        .map_err(|_| Cause::Text("a timestamp such as 2026-01-31T12:00:00Z"))?;
    checked_timestamp(i128::from(time.timestamp()) * SECOND_NS + i128::from(time.nanosecond()))
}

pub(crate) fn parse_duration(text: &str) -> Outcome<'static> {
    let ns = match text.strip_prefix('-') {
        Some(rest) => magnitude(rest).map(|ns| -ns),
        None => magnitude(text.strip_prefix('+').unwrap_or(text)),
    };
    checked_duration(ns.ok_or(Cause::Text(
        "a duration such as 1h30m, in h, m, s, ms, us or ns",
    ))?)
}

pub(super) fn checked_timestamp(ns: i128) -> Outcome<'static> {
    TIMESTAMPS_NS
        .contains(&ns)
        .then_some(Value::Timestamp(ns))
        .ok_or(Cause::Range)
}

pub(super) fn checked_duration(ns: i128) -> Outcome<'static> {
    i64::try_from(ns)
        .map(|_| Value::Duration(ns))
        .map_err(|_| Cause::Range)
}

pub(super) fn print_timestamp(ns: i128) -> Result<String, Cause> {
    Ok(format!(
        "{}{}Z",
        calendar(ns)?.format("%Y-%m-%dT%H:%M:%S"),
        fraction(ns)
    ))
}

pub(super) fn print_duration(ns: i128) -> String {
    let sign = if ns < 0 { "-" } else { "" };
    format!("{sign}{}{}s", ns.abs() / SECOND_NS, fraction(ns.abs()))
}

/// A part of a timestamp, in UTC or in the time zone that follows it.
pub(super) fn part<'a>(context: &Context<'a>, of: &[Value<'a>], pick: Part) -> Outcome<'a> {
    let Value::Timestamp(ns) = of[0] else {
        return Err(Cause::mismatch(of));
    };
    context.burn(CALENDAR_FUEL)?;
    let mut time = calendar(ns)?;
    if let Some(zone) = of.get(1) {
        time = time + zone_offset(zone.text(context)?, time)?;
    }
    Ok(Value::Int(pick(&time).into()))
}

/// The whole units in a duration, or a part of a timestamp.
pub(super) fn units<'a>(
    context: &Context<'a>,
    of: &[Value<'a>],
    unit_ns: i128,
    pick: Part,
) -> Outcome<'a> {
    match of {
        [Value::Duration(ns)] => (ns / unit_ns)
            .try_into()
            .map(Value::Int)
            .map_err(|_| Cause::Range),
        _ => part(context, of, pick),
    }
}

pub(super) fn milliseconds<'a>(context: &Context<'a>, of: &[Value<'a>]) -> Outcome<'a> {
    match of {
        [Value::Duration(ns)] => Ok(Value::Int((ns % SECOND_NS / 1_000_000) as i64)),
        _ => part(context, of, |time| time.nanosecond() / 1_000_000),
    }
}

pub(crate) fn zone_offset(zone: &str, utc: NaiveDateTime) -> Result<FixedOffset, Cause> {
    let fixed = |(hours, minutes): (&str, &str)| {
        let minutes = minutes.parse::<u8>().ok().filter(|minutes| *minutes < 60)?;
        let seconds = i32::from(hours.parse::<i8>().ok()?).abs() * 3600 + i32::from(minutes) * 60;
        FixedOffset::east_opt(if hours.starts_with('-') {
            -seconds
        } else {
            seconds
        })
    };
    let named = || {
        let zone = TimeZone::get(zone).ok().filter(|it| !it.is_unknown())?;
        // The library's range ends a day before that of CEL.
        let time = Timestamp::from_second(utc.and_utc().timestamp()).unwrap_or(Timestamp::MAX);
        FixedOffset::east_opt(zone.to_offset(time).seconds())
    };
    zone.split_once(':')
        .map_or_else(named, fixed)
        .ok_or(Cause::Text("a time zone such as Europe/Berlin or +01:00"))
}

fn calendar(ns: i128) -> Result<NaiveDateTime, Cause> {
    checked_timestamp(ns)?;
    let time = DateTime::from_timestamp(
        ns.div_euclid(SECOND_NS) as i64,
        ns.rem_euclid(SECOND_NS) as u32,
    );
    Ok(time.ok_or(Cause::Range)?.naive_utc())
}

fn fraction(ns: i128) -> String {
    format!(".{:09}", ns.rem_euclid(SECOND_NS))
        .trim_end_matches(['0', '.'])
        .to_owned()
}

/// The nanoseconds of a duration without a sign.
fn magnitude(mut text: &str) -> Option<i128> {
    if text == "0" {
        return Some(0);
    }
    let in_number = |character: char| character.is_ascii_digit() || character == '.';
    let mut total = 0_i128;
    loop {
        let (number, rest) = text.split_at(text.find(|character| !in_number(character))?);
        let (unit, rest) = rest.split_at(rest.find(in_number).unwrap_or(rest.len()));
        let unit_ns = match unit {
            "h" => 3600 * SECOND_NS,
            "m" => 60 * SECOND_NS,
            "s" => SECOND_NS,
            "ms" => 1_000_000,
            "us" | "µs" => 1000,
            "ns" => 1,
            _ => return None,
        };
        let (whole, decimals) = number.split_once('.').unwrap_or((number, ""));
        let digits: i128 = [whole, decimals].concat().parse().ok()?;
        let scale = 10_i128.checked_pow(decimals.len().try_into().ok()?)?;
        total = total.checked_add(digits.checked_mul(unit_ns)? / scale)?;
        if rest.is_empty() {
            return Some(total);
        }
        text = rest;
    }
}

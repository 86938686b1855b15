//! Durations with units: `250ms`, `90s`, `1h30m`, `1.5h`, `7 days`.

use std::time::Duration;

use super::{
    number::{self, Decimal, Fraction},
    text::{clean, word},
};

/// Milliseconds of each unit, and its names. Kelda prints the first.
const UNITS: [(u64, &[&str]); 6] = [
    (
        1,
        &[
            "ms",
            "msec",
            "msecs",
            "millis",
            "millisecond",
            "milliseconds",
        ],
    ),
    (1_000, &["s", "sec", "secs", "second", "seconds"]),
    (60_000, &["m", "min", "mins", "minute", "minutes"]),
    (3_600_000, &["h", "hr", "hrs", "hour", "hours"]),
    (86_400_000, &["d", "day", "days"]),
    (604_800_000, &["w", "wk", "week", "weeks"]),
];
/// Units that have no fixed length.
const CALENDAR_UNITS: [&str; 7] = ["mo", "month", "months", "y", "yr", "year", "years"];
const EXPECTED: &str = "expected a duration such as 250ms, 90s, 12h, 7d or 1h30m";

/// Reads a duration; the largest is that of 2^63 - 1 milliseconds.
pub fn duration(text: &str) -> Result<Duration, String> {
    milliseconds(text).map(|value| Duration::from_millis(value as u64))
}

/// Reads a duration for a field in which -1 means forever: `7d` or `forever`.
pub fn duration_or_forever(text: &str) -> Result<i64, String> {
    if matches!(word(text).as_str(), "forever" | "unlimited" | "-1") {
        return Ok(-1);
    }
    milliseconds(text)
}

fn milliseconds(typed: &str) -> Result<i64, String> {
    let mut rest = clean(typed);
    let (mut total, mut previous_ms) = (0_i64, None);
    loop {
        let (number, tail) = number::split(rest).ok_or(EXPECTED)?;
        let letters = tail.find(|c: char| !c.is_alphabetic());
        let (unit, tail) = tail.split_at(letters.unwrap_or(tail.len()));
        let amount = Decimal::read(number, Fraction::Possible)?;
        if unit.is_empty() && tail.is_empty() && amount.is_zero() {
            return Ok(total);
        }
        let unit_ms = unit_ms(number, unit, previous_ms)?;
        let part = amount.times(unit_ms);
        // Zero often means "never" or "the default".
        if part == Some(0) && !amount.is_zero() {
            return Err(format!(
                "{number}{unit} is below 1ms, the shortest duration"
            ));
        }
        total = part
            .and_then(|part| total.checked_add(part))
            .ok_or("the duration is too long")?;
        if tail.is_empty() {
            return Ok(total);
        }
        let next = tail.strip_prefix(", ").unwrap_or(tail).trim_start();
        rest = next.strip_prefix("and ").unwrap_or(next);
        previous_ms = Some(unit_ms);
    }
}

fn unit_ms(number: &str, unit: &str, previous_ms: Option<u64>) -> Result<u64, String> {
    // After hours, as in 1H30M, it can only be minutes.
    if unit == "M" && previous_ms != Some(3_600_000) {
        return Err(format!(
            "{number}M is ambiguous: write {number}m for minutes, or months as days, such as 30d"
        ));
    }
    let name = unit.to_lowercase();
    match UNITS.iter().find(|(_, names)| names.contains(&&*name)) {
        Some((unit_ms, _)) => Ok(*unit_ms),
        None if unit.is_empty() => Err(format!("{EXPECTED}: {number} has no unit")),
        None if CALENDAR_UNITS.contains(&&*name) => {
            Err("months and years differ in length: write days, such as 30d or 365d".to_owned())
        }
        None => Err(format!("unknown unit '{unit}': use ms, s, m, h, d or w")),
    }
}

/// Writes a number of milliseconds for people, exactly: `7d`, `1h30m`.
pub fn human(milliseconds: i64) -> String {
    if milliseconds < 0 {
        return "forever".to_owned();
    }
    let mut rest = milliseconds as u64;
    let mut text = String::new();
    // Weeks are read but not written: people say 14 days.
    for (unit_ms, names) in UNITS.iter().take(5).rev() {
        if rest >= *unit_ms {
            text.push_str(&format!("{}{}", rest / unit_ms, names[0]));
            rest %= unit_ms;
        }
    }
    if text.is_empty() {
        "0s".to_owned()
    } else {
        text
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn units_are_understood() {
        assert_eq!(duration("0"), Ok(Duration::ZERO));
        assert_eq!(duration("250ms"), Ok(Duration::from_millis(250)));
        assert_eq!(duration("90s"), Ok(Duration::from_secs(90)));
        assert_eq!(duration("1h30m"), Ok(Duration::from_secs(5_400)));
        assert_eq!(duration("1h 30m"), Ok(Duration::from_secs(5_400)));
        assert_eq!(duration_or_forever("7d"), Ok(604_800_000));
        assert_eq!(duration_or_forever("2w"), Ok(1_209_600_000));
        assert_eq!(duration_or_forever("forever"), Ok(-1));
    }

    #[test]
    fn ordinary_forms_mean_the_same_as_clean_ones() {
        for (typed, clean) in [
            ("1.5h", "90m"),
            ("1,5 h", "90m"),
            (".5d", "12h"),
            ("1H30M", "90m"),
            ("1 hour, 30 minutes", "90m"),
            ("1 hour and 30 mins", "90m"),
            ("30min", "30m"),
            ("7 days", "7d"),
            ("7\u{a0}Days\r", "7d"),
            ("\"7D\"", "7d"),
            ("1.500 s", "1500ms"),
            ("60_000ms", "1m"),
            ("Forever\r", "forever"),
        ] {
            let expected = duration_or_forever(clean).expect("it is clean");
            assert_eq!(duration_or_forever(typed), Ok(expected), "{typed:?}");
        }
    }

    #[test]
    fn a_refusal_names_its_cause() {
        for (text, cause) in [
            ("1M", "1m for minutes"),
            ("1d1M", "ambiguous"),
            ("1,500s", "write 1500, or 1.5"),
            ("30", "30 has no unit"),
            ("1h30", "30 has no unit"),
            ("2 months", "differ in length"),
            ("0.4ms", "below 1ms"),
            ("3 fortnights", "unknown unit 'fortnights'"),
        ] {
            let error = duration(text).unwrap_err();
            assert!(error.contains(cause), "{text}: {error}");
        }
    }

    #[test]
    fn nonsense_is_refused() {
        for text in [
            "",
            " ",
            "7",
            "d",
            "-7d",
            "1h,",
            "1:30",
            "7d3",
            "99999999999999999w",
            "9223372036854775807d",
        ] {
            assert!(duration(text).is_err(), "{text}");
        }
    }

    proptest! {
        #[test]
        fn what_is_written_is_read_back(value in 0..i64::MAX) {
            prop_assert_eq!(duration_or_forever(&human(value)), Ok(value));
        }

        /// Messages about timeouts have this form.
        #[test]
        fn what_rust_writes_is_read_back(value in 1..1_u64 << 40) {
            let written = Duration::from_millis(value);
            prop_assert_eq!(duration(&format!("{written:?}")), Ok(written));
        }

        #[test]
        fn no_text_makes_it_panic(text in ".{0,40}|[0-9.,_ dhMé]{0,50}") {
            let _ = duration(&text);
        }
    }
}

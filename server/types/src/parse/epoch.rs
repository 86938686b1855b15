//! Times as numbers since 1970. Programs count them in seconds, milliseconds, microseconds or nanoseconds, and for any time
//! from 1973 to 2286 the number of digits tells which.

use super::time::{self, Time};

const DAY_MS: i64 = 86_400_000;

/// Reads a number; `None` if the text is none.
pub(super) fn read(text: &str) -> Option<Result<Time, String>> {
    let (whole, fraction) = text.split_once('.').unwrap_or((text, ""));
    let number: i64 = whole.parse().ok()?;
    if !fraction.bytes().all(|byte| byte.is_ascii_digit()) {
        return None;
    }
    let as_unit = |ms, unit: &str| Ok(Time::assumed(ms, format!("{unit} since 1970")));
    let digits = number.checked_ilog10().map_or(0, |log| log + 1);
    Some(match digits {
        9 | 10 => {
            let fraction_ms = time::fraction(fraction).map_or(0, |(ms, _)| ms);
            as_unit(number * 1000 + fraction_ms, "seconds")
        }
        _ if number == 0 && fraction.is_empty() => Ok(Time::exact(0)),
        _ if is_compact_date(whole) => Err(format!(
            "{text} looks like a date, but a number is a time since 1970: write the date as {}-{}-{}",
            &whole[..4],
            &whole[4..6],
            &whole[6..8]
        )),
        13 => Ok(Time::exact(number)),
        14.. if is_end_of_time(number) => Ok(Time::exact(number)),
        16 => as_unit(number / 1000, "microseconds"),
        19 => as_unit(number / 1_000_000, "nanoseconds"),
        // Records of tests and simulations have such times.
        ..=8 | 12 if fraction.is_empty() => as_unit(number, "milliseconds"),
        _ => Err(format!(
            "{text} is no plausible time: since 1970, seconds have 10 digits, milliseconds 13, microseconds 16 and nanoseconds 19"
        )),
    })
}

/// Whether the digits are those of `date +%Y%m%d`, with or without the time of day.
fn is_compact_date(digits: &str) -> bool {
    matches!(digits.len(), 8 | 12 | 14 | 17)
        && (digits.starts_with("19") || digits.starts_with("20"))
        && time::parse(&[&digits[..4], &digits[4..6], &digits[6..8]].join("-")).is_some()
}

/// Whether a script means "never" by these milliseconds: the largest number, nines, a power of ten, or the turn of a millennium.
fn is_end_of_time(ms: i64) -> bool {
    let Some(next) = ms.checked_add(1) else {
        return true;
    };
    let is_power_of_ten = |number: i64| number == 10_i64.pow(number.ilog10());
    let midnight = ms.saturating_add(1000) / DAY_MS * DAY_MS;
    let is_millennium =
        ms < 10_i64.pow(15) && midnight >= ms && time::written(midnight).contains("000-01-01T");
    is_power_of_ten(ms) || is_power_of_ten(next) || is_millennium
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn time(text: &str) -> Result<Time, String> {
        read(text).expect("it is a number")
    }

    #[test]
    fn milliseconds_that_scripts_use_stay_milliseconds() {
        let year_10000 = 253_402_300_800_000;
        for ms in [
            0,
            1_769_860_800_000,
            9_999_999_999_999,
            999_999_999_999_999,
            1_000_000_000_000_000,
            32_503_680_000_000,
            year_10000 - 1000,
            year_10000 - 1,
            i64::MAX,
        ] {
            assert_eq!(time(&ms.to_string()), Ok(Time::exact(ms)));
        }
        for ms in [-5, 1, 3600, 86_400_000, 946_684_800_000, i64::MIN] {
            let time = time(&ms.to_string()).expect("it is taken");
            assert_eq!((time.ms, time.assumption.is_some()), (ms, true));
        }
    }

    #[test]
    fn implausible_numbers_are_refused_with_the_cause() {
        for (text, cause) in [
            ("20271201", "2027-12-01"),
            ("202712011000", "2027-12-01"),
            ("20271201100000", "2027-12-01"),
            ("17698608000", "no plausible time"),
            ("17698608000000", "no plausible time"),
            ("176986080000000", "no plausible time"),
            ("176986080000000000", "no plausible time"),
            ("1.5", "no plausible time"),
        ] {
            let error = time(text).unwrap_err();
            assert!(error.contains(cause), "{text}: {error}");
        }
    }

    /// As milliseconds, each of these numbers would be a midnight too, and some a new year's.
    #[test]
    fn no_midnight_is_taken_for_the_end_of_time() {
        for day in 12_000..50_000 {
            for zeros in ["000", "000000"] {
                let ms = day * DAY_MS;
                assert_eq!(time(&format!("{ms}{zeros}")).map(|it| it.ms), Ok(ms));
            }
        }
    }

    proptest! {
        #[test]
        fn every_unit_gives_the_same_time(seconds in 1_000_000_001..9_000_000_000_i64, ms in 0..1000_i64) {
            let expected = seconds * 1000 + ms;
            for (text, unit) in [
                (format!("{seconds}.{ms:03}5"), Some("seconds since 1970")),
                (format!("{expected}"), None),
                (format!("{expected}123"), Some("microseconds since 1970")),
                (format!("{expected}123456"), Some("nanoseconds since 1970")),
            ] {
                let time = time(&text).expect("it is taken");
                prop_assert_eq!((time.ms, time.assumption.as_deref()), (expected, unit));
            }
            prop_assert_eq!(time(&seconds.to_string()).map(|it| it.ms), Ok(seconds * 1000));
        }

        #[test]
        fn no_text_makes_it_panic(text in "[+-]?[0-9]{0,20}(\\.[0-9é]{0,5})?") {
            let _ = read(&text);
        }
    }
}

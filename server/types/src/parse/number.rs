//! Numbers as people write them: `1000`, `1_000`, `1,000`, `1 000`, `2.5k`, `1,5`.

use super::text::clean;

/// Marks that may stand between digits.
const MARKS: [char; 9] = [
    '.', ',', '_', '\'', '’', ' ', '\u{a0}', '\u{2009}', '\u{202f}',
];
/// Further decimals change no result, and would overflow.
const DECIMALS_MAX: usize = 18;
const TOO_LARGE: &str = "the number is too large";

/// A number that is not negative, with its exact fraction.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Decimal {
    whole: u128,
    numerator: u128,
    denominator: u128,
}

/// Whether a number may have a fraction, which decides what `1,000` and `1.000` mean.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Fraction {
    /// It has a unit that can be divided.
    Possible,
    /// It counts things.
    Impossible,
}

/// Reads a whole number. It may end in k, M, G or T, as `kelda top` prints it.
///
/// # Errors
/// Says how to write it.
pub fn whole(typed: &str) -> Result<i128, String> {
    let text = clean(typed);
    if let Ok(number) = text.parse() {
        return Ok(number);
    }
    let wrong = || "it must be a number, such as 1000".to_owned();
    let (number, unit) = split(text).ok_or_else(wrong)?;
    let (factor, fraction) = match unit {
        "" => (1, Fraction::Impossible),
        "k" | "K" => (1_000, Fraction::Possible),
        "M" => (1_000_000, Fraction::Possible),
        "G" => (1_000_000_000, Fraction::Possible),
        "T" => (1_000_000_000_000, Fraction::Possible),
        _ => return Err(wrong()),
    };
    let decimal = Decimal::read(number, fraction)?;
    if !decimal.is_whole_times(factor) {
        return Err("it must be a whole number".to_owned());
    }
    let product = decimal.times(factor).ok_or(TOO_LARGE)?;
    Ok(product.into())
}

/// The amount of a rate as Kelda prints it: `9.54 MiB` of `9.54 MiB/s`, `100` of `100 records/s`.
pub fn per_second(typed: &str) -> &str {
    let without = |text, endings: &[&str]| {
        let rest = endings.iter().find_map(|it| strip_ending(text, it));
        rest.unwrap_or(text)
    };
    let amount = without(clean(typed), &["/s", "/sec", "/second", "per second"]);
    without(amount, &["records", "requests"])
}

fn strip_ending<'a>(text: &'a str, ending: &str) -> Option<&'a str> {
    let (rest, end) = text.split_at_checked(text.len().checked_sub(ending.len())?)?;
    end.eq_ignore_ascii_case(ending).then(|| rest.trim_end())
}

/// The number at the start of a text, and the rest.
pub(super) fn split(text: &str) -> Option<(&str, &str)> {
    let is_digit = |c: char| c.is_ascii_digit();
    let mut characters = text.char_indices();
    let end = characters.find(|&(at, c)| {
        let is_before_digit = text[at + c.len_utf8()..].starts_with(is_digit);
        let may_be_here = if at == 0 {
            c == '.'
        } else {
            MARKS.contains(&c)
        };
        !(is_digit(c) || (may_be_here && is_before_digit))
    });
    let (number, rest) = text.split_at(end.map_or(text.len(), |(at, _)| at));
    (!number.is_empty()).then(|| (number, rest.trim_start()))
}

/// Whether `mark` separates the thousands of a number, and nothing else stands between its digits.
pub fn is_grouped(number: &str, mark: char) -> bool {
    let is_digits = |group: &str| group.bytes().all(|byte| byte.is_ascii_digit());
    number.split_once(mark).is_some_and(|(first, rest)| {
        (1..=3).contains(&first.len())
            && is_digits(first)
            && !first.starts_with('0')
            && rest.split(mark).all(|it| it.len() == 3 && is_digits(it))
    })
}

impl Decimal {
    /// Reads a number that [`split`] has found. A point before a unit is always a decimal point, since Kelda prints it so.
    pub(super) fn read(number: &str, fraction: Fraction) -> Result<Self, String> {
        let text = number.replace('_', "");
        let is_once = |mark: &char| text.matches(*mark).count() == 1;
        let last_mark = text.chars().rfind(|c| !c.is_ascii_digit());
        let mark = last_mark
            .filter(|it| matches!(it, '.' | ','))
            .filter(is_once);
        let parts = match (mark, fraction) {
            (Some(mark @ ','), Fraction::Possible) | (Some(mark @ '.'), Fraction::Impossible)
                if is_grouped(&text, mark) =>
            {
                let thousands = text.replace(mark, "");
                return Err(format!(
                    "{number} is ambiguous, since '{mark}' may separate thousands or a fraction: write {thousands}, or {}",
                    as_fraction(&text, mark)
                ));
            }
            (Some(','), Fraction::Impossible) => None,
            (mark, _) => mark.and_then(|mark| text.split_once(mark)),
        };
        let (whole, decimals) = parts.unwrap_or((&text, ""));
        let is_digit = |c: &char| c.is_ascii_digit();
        if let Some(mark) = whole.chars().find(|c| !is_digit(c))
            && !is_grouped(whole, mark)
        {
            return Err(format!(
                "the separators in {number} do not mark thousands: leave them out"
            ));
        }
        let decimals = &decimals[..decimals.len().min(DECIMALS_MAX)];
        let value = |digits: &str| {
            let digits = String::from_iter(digits.chars().filter(is_digit));
            format!("0{digits}").parse().map_err(|_| TOO_LARGE)
        };
        Ok(Self {
            whole: value(whole)?,
            numerator: value(decimals)?,
            denominator: 10_u128.pow(decimals.len() as u32),
        })
    }

    /// The nearest whole number to the product; `None` if that needs more than 63 bits.
    pub(super) fn times(self, unit: u64) -> Option<i64> {
        let unit = u128::from(unit);
        let part = (self.numerator * unit + self.denominator / 2) / self.denominator;
        let product = self.whole.checked_mul(unit)?.checked_add(part)?;
        product.try_into().ok()
    }

    /// Whether [`Self::times`] need not round.
    pub(super) fn is_whole_times(self, unit: u64) -> bool {
        (self.numerator * u128::from(unit)).is_multiple_of(self.denominator)
    }

    pub(super) fn is_zero(self) -> bool {
        self.whole == 0 && self.numerator == 0
    }
}

/// `1.5` for `1,500`.
fn as_fraction(number: &str, mark: char) -> String {
    let text = number.replace(mark, ".");
    text.trim_end_matches('0').trim_end_matches('.').to_owned()
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn thousands_may_be_separated_or_abbreviated() {
        for text in [
            "2500000",
            "+2500000",
            "2500000\r",
            "2_500_000",
            "2,500,000",
            "2.500.000",
            "2 500 000",
            "2\u{202f}500\u{202f}000",
            "2'500'000",
            "2,500,000.0",
            "2.5M",
            "2,5 M",
            "2500k",
        ] {
            assert_eq!(whole(text), Ok(2_500_000), "{text:?}");
        }
        assert_eq!(whole("1,000"), Ok(1000));
        assert_eq!(whole("-1"), Ok(-1));
    }

    #[test]
    fn a_refusal_names_its_cause() {
        for (text, cause) in [
            (
                "1.000",
                "ambiguous, since '.' may separate thousands or a fraction: write 1000, or 1",
            ),
            ("1,500k", "write 1500, or 1.5"),
            ("1.5", "whole number"),
            ("1,5", "do not mark thousands"),
            ("1,2,3", "do not mark thousands"),
            ("10 00", "do not mark thousands"),
            ("5m", "must be a number"),
            ("", "must be a number"),
            ("99999999999T", "too large"),
        ] {
            let error = whole(text).unwrap_err();
            assert!(error.contains(cause), "{text}: {error}");
        }
    }

    #[test]
    fn a_rate_may_say_that_it_is_one() {
        for text in ["12", "12/s", "12 /S\r", "12 records/s", "12 per second"] {
            assert_eq!(per_second(text), "12", "{text:?}");
        }
        assert_eq!(per_second("12/min"), "12/min");
    }

    proptest! {
        #[test]
        fn no_text_makes_it_panic(text in "[0-9.,_ 'kMTé\u{a0}/s]{0,50}") {
            let _ = whole(per_second(&text));
        }
    }
}

//! Floating-point numbers. A parser rounds any text to the nearest one, which is right for 0.1 and wrong for an id of 19 digits.
//!
//! Whatever a protobuf library prints for a number is accepted, and so is a fraction of ordinary length.

use std::{fmt::LowerExp, str::FromStr};

use super::{JsonError, Result};

/// So many digits tell all doubles apart. Printers do not agree on the last one.
const PRINTED_DIGITS: usize = 17;
/// The exact decimal form of a double is never longer.
const EXACT_DIGITS_MAX: usize = 767;
/// No 64-bit integer is larger. A short text of a larger number is a measure, not an id.
const INTEGER_MAX: f64 = u64::MAX as f64;

/// `f32` or `f64`.
pub(super) trait Float: Copy + FromStr + LowerExp + Into<f64> {
    const NAME: &str;
    /// A smaller number has fewer digits.
    const NORMAL_MIN: f64;
    /// From here on, rounding can reach the units.
    const COARSE_MIN: f64;
    const IS_DOUBLE: bool;
}

impl Float for f32 {
    const NAME: &str = "float";
    const NORMAL_MIN: f64 = Self::MIN_POSITIVE as f64;
    const COARSE_MIN: f64 = 16_777_216.0;
    const IS_DOUBLE: bool = false;
}

impl Float for f64 {
    const NAME: &str = "double";
    const NORMAL_MIN: f64 = Self::MIN_POSITIVE;
    const COARSE_MIN: f64 = 1e15;
    const IS_DOUBLE: bool = true;
}

/// `None` if the text is no number, or too large for the type.
pub(super) fn parse<F: Float>(text: &str) -> Option<Result<F>> {
    let number = text.parse::<F>().ok()?;
    let size = number.into().abs();
    if !size.is_finite() {
        return matches!(text, "Infinity" | "-Infinity").then_some(Ok(number));
    }
    // Decides most texts without a pass over them. Above 1, one character is the point.
    let length = text.trim_start_matches(['-', '0', '.']).len();
    let is_short = length <= PRINTED_DIGITS + usize::from(size > 1.0);
    let is_ordinary = (F::NORMAL_MIN..F::COARSE_MIN).contains(&size)
        && (!F::IS_DOUBLE || is_short || has_few_digits(text));
    if is_ordinary || is_zero(text) || is_kept(text, number) {
        return Some(Ok(number));
    }
    Some(Err(JsonError::new(format!(
        "a {} would change {text:.40} to {}: round it, or send it as a string to a Struct or a string field",
        F::NAME,
        whole_text(number).unwrap_or_else(|| format!("{number:e}")),
    ))))
}

/// All digits of a large integer, as its sender wrote them. `None` for other numbers.
pub(super) fn whole_text<F: Float>(number: F) -> Option<String> {
    let wide: f64 = number.into();
    if !(F::COARSE_MIN..1e21).contains(&wide.abs()) || wide.fract() != 0.0 {
        return None;
    }
    // A round number such as 1e11 is no float, but its sender expects it back.
    let shortest = format!("{number:e}");
    let is_round = digits(&shortest).len() <= f32::DIGITS as usize;
    let shown = shortest.parse().ok().filter(|_| is_round);
    Some(shown.unwrap_or(wide).to_string())
}

fn is_kept<F: Float>(text: &str, number: F) -> bool {
    let (given, size) = (digits(text), number.into().abs());
    if size > INTEGER_MAX && has_exponent(text) && given.len() <= PRINTED_DIGITS {
        return true;
    }
    if size == 0.0 || given.len() > EXACT_DIGITS_MAX {
        return false;
    }
    if given == digits(&format!("{number:e}")) {
        return true;
    }
    // JSON output shows the shortest digits of a double, so an id with other ones would not come back.
    let fraction = text.split_once('.').map_or("", |it| it.1);
    let is_id = F::IS_DOUBLE && !has_exponent(text) && fraction.bytes().all(|it| it == b'0');
    !is_id && given == digits(&format!("{number:.*e}", given.len() - 1))
}

fn is_zero(text: &str) -> bool {
    let mut mantissa = text.bytes().take_while(|it| !matches!(it, b'e' | b'E'));
    !mantissa.any(|it| matches!(it, b'1'..=b'9'))
}

fn has_exponent(text: &str) -> bool {
    text.contains(['e', 'E'])
}

/// Whether all digits after the first [`PRINTED_DIGITS`] significant ones are zeros.
fn has_few_digits(text: &str) -> bool {
    let text = text.as_bytes();
    let start = text
        .iter()
        .position(|it| matches!(it, b'1'..=b'9' | b'e' | b'E'));
    let rest = &text[start.unwrap_or(text.len())..];
    let mantissa = rest.iter().take_while(|it| !matches!(it, b'e' | b'E'));
    let mut later = mantissa.filter(|it| **it != b'.').skip(PRINTED_DIGITS);
    later.all(|it| *it == b'0')
}

/// The significant digits of a number.
fn digits(text: &str) -> String {
    let mantissa = text.split(['e', 'E']).next().unwrap_or_default();
    let all = String::from_iter(mantissa.chars().filter(char::is_ascii_digit));
    all.trim_matches('0').to_owned()
}

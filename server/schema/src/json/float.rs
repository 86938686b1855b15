//! Floating-point numbers. A parser rounds any text to the nearest one, which is right for 0.1 and wrong for an id of 19 digits.
//!
//! Whatever a protobuf library prints for a number is accepted, and so is a fraction of ordinary length. A field that is
//! declared as `double` or `float` takes more than a `Struct`, whose sender has not chosen to round.

use std::{fmt::LowerExp, str::FromStr};

use super::{JsonError, Result, scalar};

/// So many digits tell all doubles apart. Printers do not agree on the last one.
const PRINTED_DIGITS: usize = 17;
/// The exact decimal form of a double is never longer.
const EXACT_DIGITS_MAX: usize = 767;
/// No 64-bit integer is larger. A short text of a larger number is a measure, not an id.
const INTEGER_MAX: f64 = u64::MAX as f64;

/// From here on, a double has hardly any room for a fraction.
const FRACTION_MAX: f64 = 1e15;
/// So many zero bits at the end of a double are no accident: it is a float, or a number such as 2^60.
const ROUND_ZERO_BITS: u32 = 16;

/// Where a number stands.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Place {
    /// In a field of type `double` or `float`, or in their wrappers.
    Declared,
    /// In a `Struct` or `Value`.
    Untyped,
}

/// `f32` or `f64`.
pub(super) trait Float: Copy + FromStr + LowerExp + Into<f64> {
    const NAME: &str;
    /// Any number with so many digits survives the rounding.
    const SAFE_DIGITS: usize;
    /// From here on, rounding can reach the units.
    const COARSE_MIN: f64;
    const IS_DOUBLE: bool;
}

impl Float for f32 {
    const NAME: &str = "float";
    const SAFE_DIGITS: usize = Self::DIGITS as usize;
    const COARSE_MIN: f64 = 16_777_216.0;
    const IS_DOUBLE: bool = false;
}

impl Float for f64 {
    const NAME: &str = "double";
    const SAFE_DIGITS: usize = Self::DIGITS as usize;
    const COARSE_MIN: f64 = 1e15;
    const IS_DOUBLE: bool = true;
}

/// `None` if the text is no number, or too large for the type.
pub(super) fn parse<F: Float>(text: &str, place: Place) -> Option<Result<F>> {
    let number = text.parse::<F>().ok()?;
    let size = number.into().abs();
    if !size.is_finite() {
        return matches!(text, "Infinity" | "-Infinity").then_some(Ok(number));
    }
    let is_ordinary = match place {
        Place::Declared => {
            let is_fraction = || size <= FRACTION_MAX && scalar::whole(text).is_none();
            size > 0.0 && (size < F::COARSE_MIN || is_fraction())
        }
        Place::Untyped => {
            // Decides most texts without a pass over them. Above 1, one character is the point.
            let length = text.trim_start_matches(['-', '0', '.']).len();
            let is_short = length <= PRINTED_DIGITS + usize::from(size > 1.0);
            (f64::MIN_POSITIVE..F::COARSE_MIN).contains(&size) && (is_short || has_few_digits(text))
        }
    };
    if is_ordinary || is_zero(text) || is_kept(text, number, place) {
        return Some(Ok(number));
    }
    Some(Err(JsonError::new(format!(
        "a {} would change {text:.40} to {}: round it, or send it as a string to a Struct or a string field",
        F::NAME,
        whole_text(number, place).unwrap_or_else(|| format!("{number:e}")),
    ))))
}

/// A large integer without an exponent. `None` for other numbers.
///
/// Many integers round to one number, so this picks the one that was most likely sent: a round one such as 1e11, then in a
/// declared `double` an exact one such as 2^60, then the one with the shortest digits. Filters see the shortest digits of a float.
pub(super) fn whole_text<F: Float>(number: F, place: Place) -> Option<String> {
    let wide: f64 = number.into();
    if !(F::COARSE_MIN..1e21).contains(&wide.abs()) || wide.fract() != 0.0 {
        return None;
    }
    let shortest = format!("{number:e}");
    if F::IS_DOUBLE
        && place == Place::Declared
        && wide.to_bits().trailing_zeros() >= ROUND_ZERO_BITS
        && digits(&shortest).len() > F::SAFE_DIGITS
    {
        return Some(format!("{wide:.0}"));
    }
    Some(shortest.parse::<f64>().ok()?.to_string())
}

fn is_kept<F: Float>(text: &str, number: F, place: Place) -> bool {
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
    let fraction = text.split_once('.').map_or("", |it| it.1);
    let is_id = F::IS_DOUBLE && !has_exponent(text) && fraction.bytes().all(|it| it == b'0');
    if !is_id {
        return given == digits(&format!("{number:.*e}", given.len() - 1));
    }
    // An id must come back with its digits. Output with an exponent is read as a double, which is exact then.
    let shown = || whole_text(number, place).unwrap_or_else(|| format!("{size:.0}"));
    place == Place::Declared && given == digits(&shown())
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

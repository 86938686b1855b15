//! Numbers and bytes, between their text and their wire form.

use base64::{
    Engine as _, alphabet,
    engine::{DecodePaddingMode, GeneralPurpose, GeneralPurposeConfig},
};
use prost_reflect::Kind;

use super::{
    JsonError, Result,
    float::{self, Place},
};
use crate::wire::{Value, zigzag32, zigzag64};

/// Padding is optional. Stray bits in the last character are refused: they would be lost, and mean that the text is no base64.
const LENIENT: GeneralPurposeConfig =
    GeneralPurposeConfig::new().with_decode_padding_mode(DecodePaddingMode::Indifferent);
static STANDARD: GeneralPurpose = GeneralPurpose::new(&alphabet::STANDARD, LENIENT);
static URL_SAFE: GeneralPurpose = GeneralPurpose::new(&alphabet::URL_SAFE, LENIENT);
/// Rust does not promise the bits of its own constants, and equal JSON must give equal bytes on every node.
const DOUBLE_NAN: u64 = 0x7ff8 << 48;
const FLOAT_NAN: u32 = 0x7fc0 << 16;

/// The bits of a number; 0 for anything else.
pub(super) fn bits(value: Value<'_>) -> u64 {
    match value {
        Value::Varint(bits) | Value::Fixed64(bits) => bits,
        Value::Fixed32(bits) => bits.into(),
        Value::Bytes(_) | Value::Group(_) => 0,
    }
}

/// The bytes of a string or a message; none for a number.
pub(super) fn payload(value: Value<'_>) -> &[u8] {
    match value {
        Value::Bytes(bytes) | Value::Group(bytes) => bytes,
        _ => &[],
    }
}

pub(super) fn text(value: Value<'_>) -> Result<&str> {
    str::from_utf8(payload(value)).map_err(|_| JsonError::new("the string is not UTF-8"))
}

/// The value of an integer, an enum or a bool, and the bits of a float.
pub(super) fn integer(kind: &Kind, value: Value<'_>) -> i128 {
    let bits = bits(value);
    match kind {
        Kind::Int32 | Kind::Sfixed32 | Kind::Enum(_) => (bits as i32).into(),
        Kind::Int64 | Kind::Sfixed64 => bits.cast_signed().into(),
        Kind::Uint32 => (bits as u32).into(),
        Kind::Sint32 => zigzag32(bits).into(),
        Kind::Sint64 => zigzag64(bits).into(),
        Kind::Bool => (bits != 0).into(),
        _ => bits.into(),
    }
}

pub(super) fn is_default(kind: &Kind, value: Value<'_>) -> bool {
    integer(kind, value) == 0 && payload(value).is_empty()
}

/// JSON has these in quotes, since JavaScript would round them.
pub(super) fn has_64_bits(kind: &Kind) -> bool {
    matches!(
        kind,
        Kind::Int64 | Kind::Uint64 | Kind::Sint64 | Kind::Fixed64 | Kind::Sfixed64
    )
}

/// Parses a bool or a number.
pub(super) fn parse(kind: &Kind, text: &str) -> Result<Value<'static>> {
    let value = match kind {
        Kind::Bool => text.parse::<bool>().ok().map(|it| Value::Varint(it.into())),
        Kind::Double if text == "NaN" => Some(Value::Fixed64(DOUBLE_NAN)),
        Kind::Float if text == "NaN" => Some(Value::Fixed32(FLOAT_NAN)),
        Kind::Double => float::parse::<f64>(text, Place::Declared)
            .transpose()?
            .map(|it| Value::Fixed64(it.to_bits())),
        Kind::Float => float::parse::<f32>(text, Place::Declared)
            .transpose()?
            .map(|it| Value::Fixed32(it.to_bits())),
        _ => whole(text).and_then(|it| from_integer(kind, it)),
    };
    value.ok_or_else(|| unfit(kind, text))
}

pub(super) fn unfit(kind: &Kind, text: &str) -> JsonError {
    JsonError::new(format!(
        "expected a value of type {kind:?}, found \"{text:.40}\""
    ))
}

pub(super) fn parse_bytes(text: &str) -> Result<Vec<u8>> {
    let bytes = STANDARD.decode(text).or_else(|_| URL_SAFE.decode(text));
    bytes.map_err(|_| JsonError::new("expected bytes as base64"))
}

pub(super) fn base64(bytes: &[u8]) -> String {
    STANDARD.encode(bytes)
}

/// `None` if the number is outside the range of the kind.
fn from_integer(kind: &Kind, number: i128) -> Option<Value<'static>> {
    let value = match kind {
        Kind::Sint32 | Kind::Sint64 => Value::Varint(((number << 1) ^ (number >> 127)) as u64),
        Kind::Fixed32 | Kind::Sfixed32 => Value::Fixed32(number as u32),
        Kind::Fixed64 | Kind::Sfixed64 => Value::Fixed64(number as u64),
        _ => Value::Varint(number as u64),
    };
    (integer(kind, value) == number).then_some(value)
}

/// Also takes `1.0` and `1e3`, and never rounds.
pub(super) fn whole(text: &str) -> Option<i128> {
    if let Ok(number) = text.parse() {
        return Some(number);
    }
    // Only to check the syntax.
    text.parse::<f64>().ok()?;
    let (mantissa, exponent) = text.split_once(['e', 'E']).unwrap_or((text, "0"));
    let (before, after) = mantissa.split_once('.').unwrap_or((mantissa, ""));
    let digits = [before, after].concat();
    let significant = digits.trim_end_matches('0');
    if matches!(significant, "" | "-" | "+") {
        return Some(0);
    }
    let zeros =
        i64::from(exponent.parse::<i32>().ok()?) + before.len() as i64 - significant.len() as i64;
    let scale = 10_i128.checked_pow(zeros.try_into().ok()?)?;
    significant.parse::<i128>().ok()?.checked_mul(scale)
}

//! Reads numbers and times of every type as integers with the same order, so that one comparison serves them all.

use kelda_schema::wire::{self, Value};
use prost_reflect::Kind;
use prost_types::{Duration, Timestamp};

use crate::error::TEXT_BYTES_MAX;

/// Stands for every NaN. It is in no range and no list.
pub(super) const NAN: i128 = i128::MIN;
/// Positive infinity of both floating-point types.
pub(super) const INFINITY: i128 = f64::INFINITY.to_bits() as i128;
const SECOND_NS: i128 = 1_000_000_000;

/// The payload of a field, in one of the two members. The default is the zero value of every type.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Raw<'a> {
    pub(super) bits: u64,
    pub(super) bytes: &'a [u8],
}

/// How a payload becomes a number.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Scalar {
    Int32,
    Int64,
    Uint32,
    Uint64,
    Sint32,
    Sint64,
    Bool,
    Float,
    Double,
    Duration,
    Timestamp,
    /// Strings, bytes and other messages, whose number is 0.
    Bytes,
}

impl<'a> From<Value<'a>> for Raw<'a> {
    #[inline(always)]
    fn from(value: Value<'a>) -> Self {
        match value {
            Value::Varint(bits) | Value::Fixed64(bits) => Self::of_bits(bits),
            Value::Fixed32(bits) => Self::of_bits(bits.into()),
            Value::Bytes(bytes) | Value::Group(bytes) => Self::of_bytes(bytes),
        }
    }
}

impl<'a> Raw<'a> {
    pub(super) fn of_bits(bits: u64) -> Self {
        Self { bits, bytes: &[] }
    }

    pub(super) fn of_bytes(bytes: &'a [u8]) -> Self {
        Self { bits: 0, bytes }
    }

    /// The occurrences of a field in this message.
    pub(super) fn all(self, number: u32) -> impl Iterator<Item = Self> {
        let fields = wire::fields(self.bytes).map_while(Result::ok);
        fields
            .filter(move |it| it.number == number)
            .map(|it| it.value.into())
    }

    /// The value of a scalar field in this message.
    pub(super) fn field(self, number: u32) -> Self {
        self.all(number).last().unwrap_or_default()
    }

    fn nanoseconds(self) -> i128 {
        i128::from(self.field(1).bits as i64) * SECOND_NS + i128::from(self.field(2).bits as i32)
    }
}

impl Scalar {
    pub(super) fn of(kind: &Kind) -> Self {
        match kind {
            Kind::Int32 | Kind::Sfixed32 | Kind::Enum(_) => Self::Int32,
            Kind::Int64 | Kind::Sfixed64 => Self::Int64,
            Kind::Uint32 | Kind::Fixed32 => Self::Uint32,
            Kind::Uint64 | Kind::Fixed64 => Self::Uint64,
            Kind::Sint32 => Self::Sint32,
            Kind::Sint64 => Self::Sint64,
            Kind::Bool => Self::Bool,
            Kind::Float => Self::Float,
            Kind::Double => Self::Double,
            Kind::Message(it) if it.full_name() == "google.protobuf.Duration" => Self::Duration,
            Kind::Message(it) if it.full_name() == "google.protobuf.Timestamp" => Self::Timestamp,
            Kind::String | Kind::Bytes | Kind::Message(_) => Self::Bytes,
        }
    }

    #[inline(always)]
    pub(super) fn number(self, raw: Raw<'_>) -> i128 {
        let bits = raw.bits;
        match self {
            Self::Int32 => (bits as i32).into(),
            Self::Int64 => (bits as i64).into(),
            Self::Uint32 => (bits as u32).into(),
            Self::Uint64 => bits.into(),
            Self::Sint32 => wire::zigzag32(bits).into(),
            Self::Sint64 => wire::zigzag64(bits).into(),
            Self::Bool => (bits != 0).into(),
            Self::Float => ordered(f32::from_bits(bits as u32).into()),
            Self::Double => ordered(f64::from_bits(bits)),
            Self::Duration | Self::Timestamp => raw.nanoseconds(),
            Self::Bytes => 0,
        }
    }

    /// Whether a field without presence counts as set. Negative zero does.
    pub(super) fn is_set(self, raw: Raw<'_>) -> bool {
        match self {
            Self::Int32 | Self::Uint32 | Self::Sint32 => raw.bits as u32 != 0,
            _ => raw.bits != 0 || !raw.bytes.is_empty(),
        }
    }

    /// The same for all encodings of equal values. NaN equals nothing.
    pub(super) fn identity(self, raw: Raw<'_>) -> Option<Raw<'_>> {
        let number = self.number(raw);
        (number != NAN).then_some(Raw {
            bits: number as u64,
            ..raw
        })
    }

    /// A value for a message or a path.
    pub(super) fn show(self, raw: Raw<'_>) -> String {
        let time = || (raw.field(1).bits as i64, raw.field(2).bits as i32);
        match self {
            Self::Bool => (raw.bits != 0).to_string(),
            Self::Float => format!("{:?}", f32::from_bits(raw.bits as u32)),
            Self::Double => format!("{:?}", f64::from_bits(raw.bits)),
            Self::Duration => {
                let (seconds, nanos) = time();
                Duration { seconds, nanos }.to_string()
            }
            Self::Timestamp => {
                let (seconds, nanos) = time();
                Timestamp { seconds, nanos }.to_string()
            }
            Self::Bytes => {
                let head = &raw.bytes[..raw.bytes.len().min(TEXT_BYTES_MAX)];
                match str::from_utf8(head) {
                    Ok(text) => format!("{text:?}"),
                    Err(_) => format!("\"{}\"", head.escape_ascii()),
                }
            }
            _ => self.number(raw).to_string(),
        }
    }

    /// Whether a rule can compare with this value: it is not NaN, or a time beyond protobuf's 10,000 years.
    pub(super) fn is_comparable(self, raw: Raw<'_>) -> bool {
        match self {
            Self::Duration | Self::Timestamp => {
                raw.nanoseconds().abs() / SECOND_NS <= 315_576_000_000
            }
            _ => self.number(raw) != NAN,
        }
    }
}

/// The bits of positive floats have the order of their values. Both zeros become 0.
fn ordered(value: f64) -> i128 {
    let magnitude = i128::from(value.abs().to_bits());
    if value.is_nan() {
        NAN
    } else if value < 0.0 {
        -magnitude
    } else {
        magnitude
    }
}

//! Values at run time.
//!
//! A value is a small view that can be copied. A list or a map is read from its protobuf or JSON each time that it is used.

mod collections;
pub(crate) mod compare;
pub(crate) mod json;
pub(crate) mod protobuf;

use std::sync::Arc;

pub(crate) use collections::{List, Map, Span};

use crate::context::Context;
use crate::error::Cause;

pub(crate) const SECOND_NS: i128 = 1_000_000_000;

#[derive(Clone, Copy, Debug)]
pub(crate) enum Value<'a> {
    Null,
    /// A key, header or value that the record does not have. It equals null.
    Absent,
    Bool(bool),
    Int(i64),
    Uint(u64),
    Double(f64),
    String(&'a str),
    Bytes(&'a [u8]),
    /// A key, header or value as it was sent. It serves as a string and as bytes.
    Raw(&'a [u8]),
    /// Nanoseconds since the Unix epoch.
    Timestamp(i128),
    /// Nanoseconds.
    Duration(i128),
    Type(&'static str),
    List(List<'a>),
    Map(Map<'a>),
    /// Only the checker knows its type, so it never becomes `dyn`.
    Message(&'a [u8]),
}

/// A value that a compiled expression owns.
#[derive(Clone, Debug)]
pub(crate) enum Constant {
    Plain(Value<'static>),
    String(Box<str>),
    Bytes(Box<[u8]>),
    Message(Arc<[u8]>),
}

impl<'a> Value<'a> {
    pub(crate) fn type_name(self) -> &'static str {
        match self {
            Self::Null | Self::Absent => "null_type",
            Self::Bool(_) => "bool",
            Self::Int(_) => "int",
            Self::Uint(_) => "uint",
            Self::Double(_) => "double",
            Self::String(_) => "string",
            Self::Bytes(_) | Self::Raw(_) => "bytes",
            Self::Timestamp(_) => "google.protobuf.Timestamp",
            Self::Duration(_) => "google.protobuf.Duration",
            Self::Type(_) => "type",
            Self::List(_) => "list",
            Self::Map(_) => "map",
            Self::Message(_) => "message",
        }
    }

    #[inline]
    pub(crate) fn bytes(self) -> Result<&'a [u8], Cause> {
        match self {
            Self::String(text) => Ok(text.as_bytes()),
            Self::Bytes(bytes) | Self::Raw(bytes) => Ok(bytes),
            _ => Err(Cause::mismatch(&[self])),
        }
    }

    /// The string. Pays for a pass over it, character by character.
    pub(crate) fn text(self, context: &Context<'a>) -> Result<&'a str, Cause> {
        context.burn(1 + self.bytes()?.len() / 4)?;
        match self {
            Self::String(text) => Ok(text),
            Self::Raw(bytes) => utf8(bytes),
            _ => Err(Cause::mismatch(&[self])),
        }
    }

    pub(crate) fn int(self) -> Result<i64, Cause> {
        match self {
            Self::Int(number) => Ok(number),
            _ => Err(Cause::mismatch(&[self])),
        }
    }

    pub(crate) fn list(self) -> Result<List<'a>, Cause> {
        match self {
            Self::List(list) => Ok(list),
            _ => Err(Cause::mismatch(&[self])),
        }
    }

    /// An int or a uint.
    #[inline]
    pub(crate) fn integer(self) -> Option<i128> {
        match self {
            Self::Int(number) => Some(number.into()),
            Self::Uint(number) => Some(number.into()),
            _ => None,
        }
    }

    /// Any number, rounded.
    #[inline]
    pub(crate) fn number(self) -> Option<f64> {
        match self {
            Self::Int(number) => Some(number as f64),
            Self::Uint(number) => Some(number as f64),
            Self::Double(number) => Some(number),
            _ => None,
        }
    }

    /// Any number that has no fraction.
    pub(crate) fn whole(self) -> Option<i128> {
        match self {
            Self::Double(number) if number.fract() == 0.0 && number.abs() < 1e30 => {
                Some(number as i128)
            }
            _ => self.integer(),
        }
    }
}

impl Constant {
    #[inline]
    pub(crate) fn value(&self) -> Value<'_> {
        match self {
            Self::Plain(value) => *value,
            Self::String(text) => Value::String(text),
            Self::Bytes(bytes) => Value::Bytes(bytes),
            Self::Message(bytes) => Value::Message(bytes),
        }
    }
}

/// Parses text whose length is paid for.
pub(crate) fn double<'a>(context: &Context<'a>, text: &str) -> Result<Option<Value<'a>>, Cause> {
    const FAST_DIGITS_MAX: usize = 19;
    const EXPONENT_BIAS: u64 = 1023;

    let Ok(number) = text.parse::<f64>() else {
        return Ok(None);
    };
    // Rounding more digits can need long arithmetic, which grows with the exponent.
    if text.len() > FAST_DIGITS_MAX && text.bytes().any(|digit| matches!(digit, b'1'..=b'9')) {
        let exponent = (number.abs().to_bits() >> 52).abs_diff(EXPONENT_BIAS);
        context.burn(exponent as usize / 4)?;
    }
    Ok(Some(Value::Double(number)))
}

pub(crate) fn utf8(bytes: &[u8]) -> Result<&str, Cause> {
    std::str::from_utf8(bytes).map_err(|_| Cause::Text("UTF-8"))
}

//! Reads one field from an encoded message, with the result that a full parser would have.

use kelda_schema::wire::{self, WireType};

use super::collections::Visit;
use super::{Constant, List, Map, SECOND_NS, Value, utf8};
use crate::context::Context;
use crate::error::Cause;

/// A value as it is on the wire.
#[derive(Clone, Copy, Debug)]
pub enum Input<'a> {
    /// A varint, or the bits of a number of fixed size.
    Bits(u64),
    /// A string, bytes, or the fields of a message.
    Bytes(&'a [u8]),
}

/// How to read a field.
#[derive(Debug)]
pub(crate) enum Field {
    Single {
        slot: Slot,
        /// The sorted numbers of its oneof.
        oneof: Vec<u32>,
        /// The value while it is not set, unless that is zero.
        default: Option<Constant>,
        has_presence: bool,
    },
    List(Slot),
    Map([Slot; 3]),
}

/// The number and the encoding of a field.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Slot {
    pub number: u32,
    pub wire_type: WireType,
    pub kind: Kind,
}

/// How a payload becomes a value.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Kind {
    Scalar(Scalar),
    Raw,
    Message,
    Wrapper(Scalar),
    Timestamp,
    Duration,
    Struct,
    ListValue,
    Value,
}

#[derive(Clone, Copy, Debug)]
pub(crate) enum Scalar {
    Bool,
    Int32,
    Int64,
    Sint32,
    Sint64,
    Uint32,
    Uint64,
    Float,
    Double,
    String,
    Bytes,
}

/// Visits the fields of a message until `visit` returns false, and pays for each.
#[inline(always)]
pub(crate) fn each_field<'a>(
    context: &Context<'a>,
    message: &'a [u8],
    mut visit: impl FnMut(wire::Field<'a>) -> Result<bool, Cause>,
) -> Result<(), Cause> {
    for field in wire::fields(message) {
        // A group has no length, so the reader walks through it, perhaps to the end of the message.
        let field = match field {
            Ok(field) => field,
            Err(error) => return context.burn(message.len() / 4).and(Err(Cause::Wire(error))),
        };
        context.burn(match field.value {
            wire::Value::Group(body) => 1 + body.len() / 2,
            _ => 1,
        })?;
        if !visit(field)? {
            break;
        }
    }
    Ok(())
}

/// The slots of a map whose keys are strings.
pub(super) const fn string_map(number: u32, value: Kind) -> [Slot; 3] {
    [
        Slot::new(number, Kind::Message),
        Slot::new(1, Kind::Scalar(Scalar::String)),
        Slot::new(2, value),
    ]
}

impl<'a> Input<'a> {
    /// The default of every type.
    const ZERO: Self = Self::Bits(0);

    #[inline]
    fn of(value: wire::Value<'a>) -> Self {
        match value {
            wire::Value::Varint(bits) | wire::Value::Fixed64(bits) => Self::Bits(bits),
            wire::Value::Fixed32(bits) => Self::Bits(bits.into()),
            wire::Value::Bytes(bytes) | wire::Value::Group(bytes) => Self::Bytes(bytes),
        }
    }

    #[inline]
    pub(crate) fn bytes(self) -> &'a [u8] {
        match self {
            Self::Bytes(bytes) => bytes,
            Self::Bits(_) => &[],
        }
    }

    #[inline]
    fn bits(self) -> u64 {
        match self {
            Self::Bits(bits) => bits,
            Self::Bytes(_) => 0,
        }
    }
}

impl Field {
    pub(crate) fn get<'a>(
        &'a self,
        context: &Context<'a>,
        message: &'a [u8],
    ) -> Result<Value<'a>, Cause> {
        match self {
            Self::Single {
                slot,
                oneof,
                default,
                ..
            } => match (slot.last(context, message, oneof)?, default) {
                (None, Some(default)) => Ok(default.value()),
                (input, _) => slot.kind.decode(context, input.unwrap_or(Input::ZERO)),
            },
            Self::List(slot) => Ok(Value::List(List::Repeated(*slot, message))),
            Self::Map(slots) => Ok(Value::Map(Map::Entries(slots, message))),
        }
    }

    pub(crate) fn is_set<'a>(
        &'a self,
        context: &Context<'a>,
        message: &'a [u8],
    ) -> Result<bool, Cause> {
        match self {
            Self::Single {
                slot,
                oneof,
                has_presence: true,
                ..
            } => Ok(slot.last(context, message, oneof)?.is_some()),
            Self::Single { .. } => Ok(match self.get(context, message)? {
                Value::Double(number) => number.to_bits() != 0,
                Value::Bool(false)
                | Value::Int(0)
                | Value::Uint(0)
                | Value::String("")
                | Value::Bytes([]) => false,
                _ => true,
            }),
            Self::List(slot) | Self::Map([slot, ..]) => {
                let mut found = false;
                slot.each(context, message, &mut |_| {
                    found = true;
                    Ok(false)
                })?;
                Ok(found)
            }
        }
    }

    /// About the memory that it takes.
    pub(crate) fn size(&self) -> usize {
        let Self::Single { oneof, default, .. } = self else {
            return 0;
        };
        let default = default
            .as_ref()
            .and_then(|default| default.value().bytes().ok());
        16 * oneof.len() + default.map_or(0, <[u8]>::len)
    }
}

impl Slot {
    /// A field of a well-known type. Their integers are all varints.
    const fn new(number: u32, kind: Kind) -> Self {
        let wire_type = match kind {
            Kind::Scalar(Scalar::Float) => WireType::Fixed32,
            Kind::Scalar(Scalar::Double) => WireType::Fixed64,
            Kind::Scalar(Scalar::String | Scalar::Bytes) => WireType::Bytes,
            Kind::Scalar(_) => WireType::Varint,
            _ => WireType::Bytes,
        };
        Self {
            number,
            wire_type,
            kind,
        }
    }

    pub(super) fn get<'a>(
        self,
        context: &Context<'a>,
        message: &'a [u8],
    ) -> Result<Value<'a>, Cause> {
        self.kind.decode(
            context,
            self.last(context, message, &[])?.unwrap_or(Input::ZERO),
        )
    }

    /// Visits the items of a repeated field, packed or not.
    pub(super) fn each<'a>(
        self,
        context: &Context<'a>,
        message: &'a [u8],
        visit: Visit<'_, Input<'a>>,
    ) -> Result<(), Cause> {
        each_field(context, message, |field| match field.value {
            _ if field.number != self.number => Ok(true),
            wire::Value::Bytes(payload) if self.wire_type.is_packable() => {
                for item in wire::packed(payload, self.wire_type) {
                    context.burn(1)?;
                    if !visit(Input::of(item.map_err(Cause::Wire)?))? {
                        return Ok(false);
                    }
                }
                Ok(true)
            }
            value => visit(self.payload(value)?),
        })
    }

    /// The last occurrence of a scalar, or all parts of a message. Another field of the oneof clears it.
    #[inline]
    fn last<'a>(
        self,
        context: &Context<'a>,
        message: &'a [u8],
        oneof: &[u32],
    ) -> Result<Option<Input<'a>>, Cause> {
        let merges = !matches!(self.kind, Kind::Scalar(_) | Kind::Raw);
        let (mut last, mut earlier) = (None, Vec::new());
        each_field(context, message, |field| {
            if field.number == self.number {
                if let Some(part) = last.replace(self.payload(field.value)?)
                    && merges
                {
                    context.reserve(part.bytes().len())?;
                    earlier.extend_from_slice(part.bytes());
                }
            } else if !oneof.is_empty() && oneof.binary_search(&field.number).is_ok() {
                last = None;
                earlier.clear();
            }
            Ok(true)
        })?;
        match last {
            Some(part) if !earlier.is_empty() => {
                context.reserve(part.bytes().len())?;
                earlier.extend_from_slice(part.bytes());
                Ok(Some(Input::Bytes(context.keep(earlier)?)))
            }
            _ => Ok(last),
        }
    }

    /// Some parsers pass over a field with the wrong wire type. A filter would then judge a foreign message by defaults.
    #[inline]
    fn payload(self, value: wire::Value<'_>) -> Result<Input<'_>, Cause> {
        if value.wire_type() != self.wire_type {
            return Err(Cause::WireType(self.number));
        }
        Ok(Input::of(value))
    }
}

impl Kind {
    #[inline]
    pub(crate) fn decode<'a>(
        self,
        context: &Context<'a>,
        input: Input<'a>,
    ) -> Result<Value<'a>, Cause> {
        const STRUCT: [Slot; 3] = string_map(1, Kind::Value);

        let bytes = input.bytes();
        match self {
            Self::Scalar(scalar) => scalar.decode(context, input),
            Self::Raw => Ok(Value::Raw(bytes)),
            Self::Message => Ok(Value::Message(bytes)),
            Self::Wrapper(scalar) => Slot::new(1, Self::Scalar(scalar)).get(context, bytes),
            Self::Timestamp => nanoseconds(context, bytes).map(Value::Timestamp),
            Self::Duration => nanoseconds(context, bytes).map(Value::Duration),
            Self::Struct => Ok(Value::Map(Map::Entries(&STRUCT, bytes))),
            Self::ListValue => Ok(Value::List(List::Repeated(
                Slot::new(1, Self::Value),
                bytes,
            ))),
            Self::Value => dynamic(context, bytes),
        }
    }
}

impl Scalar {
    #[inline]
    fn decode<'a>(self, context: &Context<'a>, input: Input<'a>) -> Result<Value<'a>, Cause> {
        let bits = input.bits();
        Ok(match self {
            Self::Bool => Value::Bool(bits != 0),
            Self::Int32 => Value::Int((bits as i32).into()),
            Self::Int64 => Value::Int(bits as i64),
            Self::Sint32 => Value::Int(wire::zigzag32(bits).into()),
            Self::Sint64 => Value::Int(wire::zigzag64(bits)),
            Self::Uint32 => Value::Uint((bits as u32).into()),
            Self::Uint64 => Value::Uint(bits),
            Self::Float if context.is_filter => {
                context.burn(4)?;
                let number = f32::from_bits(bits as u32);
                Value::Double(as_in_json(number).unwrap_or(number.into()))
            }
            Self::Float => Value::Double(f32::from_bits(bits as u32).into()),
            Self::Double => Value::Double(f64::from_bits(bits)),
            Self::Bytes => Value::Bytes(input.bytes()),
            Self::String => {
                context.read(input.bytes().len())?;
                Value::String(utf8(input.bytes())?)
            }
        })
    }
}

/// The double with the digits that a user sees. Merely widened, a float of 0.1 is greater than 0.1.
#[inline(never)]
fn as_in_json(number: f32) -> Option<f64> {
    let mut digits = [b' '; 32];
    serde_json::to_writer(&mut digits[..], &number).ok()?;
    utf8(digits.trim_ascii_end()).ok()?.parse().ok()
}

/// Reads a `Timestamp` or a `Duration`.
fn nanoseconds<'a>(context: &Context<'a>, message: &'a [u8]) -> Result<i128, Cause> {
    let part = |number, scalar| {
        Slot::new(number, Kind::Scalar(scalar))
            .get(context, message)?
            .int()
    };
    Ok(i128::from(part(1, Scalar::Int64)?) * SECOND_NS + i128::from(part(2, Scalar::Int32)?))
}

/// Reads a `google.protobuf.Value`.
fn dynamic<'a>(context: &Context<'a>, message: &'a [u8]) -> Result<Value<'a>, Cause> {
    let [number, text, truth] = [Scalar::Double, Scalar::String, Scalar::Bool].map(Kind::Scalar);
    for (kind, number) in [number, text, truth, Kind::Struct, Kind::ListValue]
        .into_iter()
        .zip(2..)
    {
        if let Some(input) = Slot::new(number, kind).last(context, message, &[1, 2, 3, 4, 5, 6])? {
            return kind.decode(context, input);
        }
    }
    Ok(Value::Null)
}

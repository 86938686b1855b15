//! Proves that bytes are a message of the type, in one pass and without allocating.
//!
//! Every occurrence of a field counts, also one that a later one replaces: parsers fail on those too.

use std::sync::Arc;

use kelda_cel::Fuel;
use kelda_schema::editions::is_closed;
use kelda_schema::wire::{self, DEPTH_MAX, Value, WireType};
use prost_reflect::{Cardinality, Kind, MessageDescriptor};

use crate::{
    error::{Checked, Violation},
    table::{EnumValues, Positions, Ranges, Types},
};

#[derive(Debug)]
pub(crate) struct Structure {
    messages: Vec<Message>,
    /// A group has no length, so each level of nested groups is read again to find its end.
    pub(crate) has_groups: bool,
}

#[derive(Debug)]
struct Message {
    /// The common fields by number. One load decides about them.
    shortcuts: [Shortcut; 64],
    positions: Positions,
    fields: Vec<Field>,
    reserved: Ranges,
    descriptor: MessageDescriptor,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Shortcut {
    None,
    Varint,
    Fixed64,
    Fixed32,
    Bytes,
    Text,
}

#[derive(Debug)]
struct Field {
    number: u32,
    name: String,
    wire_type: WireType,
    is_repeated: bool,
    content: Content,
}

#[derive(Debug)]
enum Content {
    Opaque,
    Text,
    ClosedEnum(Arc<EnumValues>),
    Message(usize),
}

struct Walk<'a> {
    messages: &'a [Message],
    allows_unknown: bool,
    fuel: &'a mut Fuel,
}

impl Structure {
    pub(crate) fn new(types: &Types) -> Self {
        let messages: Vec<_> = types
            .messages
            .iter()
            .map(|it| Message::new(it, types))
            .collect();
        let mut fields = messages.iter().flat_map(|it| &it.fields);
        let has_groups = fields.any(|it| it.wire_type == WireType::Group);
        Self {
            messages,
            has_groups,
        }
    }

    #[inline]
    pub(crate) fn check(&self, value: &[u8], allows_unknown: bool, fuel: &mut Fuel) -> Checked {
        let mut walk = Walk {
            messages: &self.messages,
            allows_unknown,
            fuel,
        };
        walk.message(0, value, 1)
    }
}

impl Message {
    fn new(descriptor: &MessageDescriptor, types: &Types) -> Self {
        let field = |number, name, kind: Kind, is_group, cardinality: Cardinality| Field {
            number,
            name,
            wire_type: WireType::of(&kind, is_group),
            is_repeated: cardinality == Cardinality::Repeated,
            content: match &kind {
                Kind::String => Content::Text,
                Kind::Enum(of) if is_closed(of) => Content::ClosedEnum(types.values(of)),
                _ => types.index(&kind).map_or(Content::Opaque, Content::Message),
            },
        };
        let declared = descriptor.fields().map(|it| {
            let name = it.name().to_owned();
            field(
                it.number(),
                name,
                it.kind(),
                it.is_group(),
                it.cardinality(),
            )
        });
        let extensions = descriptor.extensions().map(|it| {
            let name = format!("({})", it.full_name());
            field(
                it.number(),
                name,
                it.kind(),
                it.is_group(),
                it.cardinality(),
            )
        });
        let mut fields: Vec<_> = declared.chain(extensions).collect();
        fields.sort_by_key(|it| it.number);
        let positions = Positions::new(fields.iter().map(|it| it.number).collect());
        let reserved = descriptor.reserved_ranges();
        Self {
            shortcuts: std::array::from_fn(|number| {
                let position = positions.of(number as u32);
                position.map_or(Shortcut::None, |it| fields[it].shortcut())
            }),
            positions,
            fields,
            reserved: Ranges::new(reserved.map(|it| it.start..=it.end.saturating_sub(1))),
            descriptor: descriptor.clone(),
        }
    }
}

impl Field {
    fn shortcut(&self) -> Shortcut {
        match (&self.content, self.wire_type) {
            (Content::Text, _) => Shortcut::Text,
            (Content::Opaque, WireType::Varint) => Shortcut::Varint,
            (Content::Opaque, WireType::Fixed64) => Shortcut::Fixed64,
            (Content::Opaque, WireType::Fixed32) => Shortcut::Fixed32,
            (Content::Opaque, WireType::Bytes) => Shortcut::Bytes,
            _ => Shortcut::None,
        }
    }

    /// Adds this field to the path. Its index is counted only now, from the bytes before it.
    #[cold]
    fn locate(&self, mut violation: Box<Violation>, before: &[u8]) -> Box<Violation> {
        if self.is_repeated && !self.wire_type.is_packable() {
            let earlier = wire::fields(before).flatten();
            let index = earlier.filter(|it| it.number == self.number).count();
            violation = violation.within(&format!("[{index}]"));
        }
        violation.within(&self.name)
    }
}

impl Walk<'_> {
    fn message(&mut self, index: usize, bytes: &[u8], depth: usize) -> Checked {
        if depth > DEPTH_MAX {
            return Err(wire::Error::Depth.into());
        }
        let message = &self.messages[index];
        let mut fields = wire::fields(bytes);
        loop {
            let unread = fields.rest().len();
            let Some(field) = fields.next() else {
                return Ok(());
            };
            let wire::Field { number, value } = field?;
            let shortcut = *message
                .shortcuts
                .get(number as usize)
                .unwrap_or(&Shortcut::None);
            let is_settled = match value {
                Value::Varint(_) => shortcut == Shortcut::Varint,
                Value::Fixed64(_) => shortcut == Shortcut::Fixed64,
                Value::Fixed32(_) => shortcut == Shortcut::Fixed32,
                Value::Bytes(text) if shortcut == Shortcut::Text => is_ascii(text),
                Value::Bytes(_) => shortcut == Shortcut::Bytes,
                Value::Group(body) => {
                    self.fuel.burn(body.len() as u64)?;
                    false
                }
            };
            if is_settled {
                continue;
            }
            if let Some(position) = message.positions.of(number) {
                let field = &message.fields[position];
                self.field(field, value, depth)
                    .map_err(|it| field.locate(it, &bytes[..bytes.len() - unread]))?;
            } else if !self.allows_unknown && !message.reserved.contains(number) {
                return Err(unknown_field(message, number));
            }
        }
    }

    #[inline(never)]
    fn field(&mut self, field: &Field, value: Value<'_>, depth: usize) -> Checked {
        if value.wire_type() != field.wire_type {
            return self.packed(field, value, depth);
        }
        match (&field.content, value) {
            (Content::Message(index), Value::Bytes(bytes) | Value::Group(bytes)) => {
                self.message(*index, bytes, depth + 1)
            }
            (Content::Text, Value::Bytes(text)) if str::from_utf8(text).is_err() => {
                Err(Violation::new("wire.utf8", "must be valid UTF-8"))
            }
            (Content::ClosedEnum(values), Value::Varint(bits)) if !self.allows_unknown => {
                let number = bits as i32;
                if values.defined.contains(number) || values.reserved.contains(number) {
                    return Ok(());
                }
                Err(Violation::new(
                    "wire.enum",
                    format_args!("the enum has no value {number}"),
                ))
            }
            _ => Ok(()),
        }
    }

    fn packed(&mut self, field: &Field, value: Value<'_>, depth: usize) -> Checked {
        match value {
            Value::Bytes(payload) if field.is_repeated && field.wire_type.is_packable() => {
                for element in wire::packed(payload, field.wire_type) {
                    let element = element?;
                    if !matches!(field.content, Content::Opaque) {
                        self.field(field, element, depth)?;
                    }
                }
                Ok(())
            }
            _ => {
                let (expected, found) = (field.wire_type, value.wire_type());
                let message = format!("must have wire type {expected:?}, not {found:?}");
                Err(Violation::new("wire.type", message.to_lowercase()))
            }
        }
    }
}

#[cold]
fn unknown_field(message: &Message, number: u32) -> Box<Violation> {
    let name = message.descriptor.full_name();
    Violation::new(
        "wire.unknown_field",
        format_args!("field number {number} is not in {name}"),
    )
}

/// Reads whole words, the last of which overlaps. The standard library reads up to 31 single bytes, which is most of a short text.
#[inline(always)]
pub(crate) fn is_ascii(text: &[u8]) -> bool {
    let bits = if let Some(last) = text.last_chunk() {
        let words = text.as_chunks().0.iter();
        let bits = words.fold(u128::from_le_bytes(*last), |bits, it| {
            bits | u128::from_le_bytes(*it)
        });
        bits as u64 | (bits >> 64) as u64
    } else if let (Some(first), Some(last)) = (text.first_chunk(), text.last_chunk()) {
        u64::from_le_bytes(*first) | u64::from_le_bytes(*last)
    } else {
        return text.iter().all(u8::is_ascii);
    };
    bits & 0x8080_8080_8080_8080 == 0
}

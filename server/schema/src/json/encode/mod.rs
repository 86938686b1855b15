//! From JSON to wire bytes.

mod enums;
mod forms;

use std::{
    borrow::Cow,
    collections::{BTreeMap, BTreeSet},
    ops::Range,
};

use prost_reflect::{Kind, MessageDescriptor};

pub use self::enums::unknown_enum_number;
use super::{
    Budget, JsonError, Result, VALUE_BYTES_MAX, cursor::Cursor, foreign::instead_of_json,
    member::Member, scalar, well_known::is_null,
};
use crate::{
    Schema,
    wire::{self, Value, WireType},
};

struct Encoder<'a> {
    schema: &'a Schema,
    json: Cursor<'a>,
    budget: Budget,
    allows_unknown: bool,
    out: Vec<u8>,
}

/// Encodes one message, and leaves out the fields whose names its type has reserved.
///
/// Equal messages give equal bytes, which idempotency keys rely on: fields are sorted by number, and maps by key.
///
/// # Errors
/// If the text is not ProtoJSON of the type, has an unknown field or a value that would change, or is too large or too deep.
pub fn encode(schema: &Schema, json: &[u8]) -> Result<Vec<u8>> {
    let mut steps_left = usize::MAX;
    encode_counted(schema, json, false, &mut steps_left)
}

/// As [`encode()`], for values that share a limit on the steps of their searches. All other work is linear in their bytes.
///
/// If it `allows_unknown`, it leaves unknown fields out: without a number, they have no binary form.
///
/// # Errors
/// Also if it has used up `steps_left`. The value may be valid then.
pub fn encode_counted(
    schema: &Schema,
    json: &[u8],
    allows_unknown: bool,
    steps_left: &mut usize,
) -> Result<Vec<u8>> {
    let steps = Budget::steps_of(json.len()).min(*steps_left);
    let explain = |error| instead_of_json(schema.message(), json).map_or(error, JsonError::new);
    let mut encoder = Encoder {
        schema,
        json: Cursor::new(json).map_err(explain)?,
        allows_unknown,
        budget: Budget { depth: 0, steps },
        out: Vec::new(),
    };
    let outcome = encoder.message(schema.message());
    *steps_left -= steps - encoder.budget.steps;
    outcome.map(|()| encoder.out)
}

impl Encoder<'_> {
    fn object(&mut self, message: &MessageDescriptor, is_in_any: bool) -> Result {
        self.json.open_object()?;
        let start = self.out.len();
        let (mut written, mut oneofs) = (BTreeMap::new(), BTreeSet::new());
        let mut awaits_type = is_in_any;
        while self.json.has_more() {
            let name = self.json.string()?;
            let is_type = awaits_type && name == "@type";
            awaits_type &= !is_type;
            let Some(member) = Member::named(message, &name).filter(|_| !is_type) else {
                if is_in_any && !is_type && name == "@type" {
                    return Err(JsonError::new("the field is given twice").within(&name));
                } else if !is_type && !self.allows_unknown {
                    self.require_reserved(message, &name)?;
                }
                self.json.skip_value();
                continue;
            };
            let refuse = |cause| Err(JsonError::new(cause).within(member.name()));
            let from = self.out.len();
            if self.json.peek() == b'n' && !member.takes_null() {
                self.json.skip_value();
            } else if member.oneof.is_some_and(|it| !oneofs.insert(it))
                && !written.contains_key(&member.number)
            {
                return refuse("another field of its oneof is set");
            } else {
                self.field(&member).map_err(|it| it.within(member.name()))?;
            }
            if written
                .insert(member.number, from..self.out.len())
                .is_some()
            {
                return refuse("the field is given twice");
            }
        }
        self.reorder(start, written.values());
        Ok(())
    }

    /// A producer with an earlier version of the schema may still send a field that was removed.
    fn require_reserved(&self, message: &MessageDescriptor, name: &str) -> Result {
        if self.schema.reserves(message, name) {
            return Ok(());
        }
        Err(JsonError::new(format!("{} has no such field", message.full_name())).within(name))
    }

    fn field(&mut self, member: &Member) -> Result {
        match member.entry() {
            Some(entry) => self.map(member.number, entry),
            None if member.is_list => self.list(member),
            None => self.single(member, member.has_presence),
        }
    }

    fn list(&mut self, member: &Member) -> Result {
        self.json.open_array()?;
        let (start, mut index) = (self.out.len(), 0);
        while self.json.has_more() {
            let outcome = if member.is_packed {
                self.packed(&member.kind)
            } else {
                self.single(member, true)
            };
            outcome.map_err(|it| it.within(&format!("[{index}]")))?;
            index += 1;
        }
        if member.is_packed && self.out.len() > start {
            self.enclose(start, member.number, WireType::Bytes)?;
        }
        Ok(())
    }

    fn packed(&mut self, kind: &Kind) -> Result {
        match self.number(kind)? {
            Value::Fixed32(bits) => self.out.extend(bits.to_le_bytes()),
            Value::Fixed64(bits) => self.out.extend(bits.to_le_bytes()),
            varint => wire::put_varint(&mut self.out, scalar::bits(varint)),
        }
        self.check_size()
    }

    fn map(&mut self, number: u32, entry: &MessageDescriptor) -> Result {
        self.json.open_object()?;
        let (keys, values) = (Member::fixed(entry, 1), Member::fixed(entry, 2));
        let (start, mut written) = (self.out.len(), BTreeMap::new());
        while self.json.has_more() {
            let (from, name) = (self.out.len(), self.json.string()?);
            let within = |it: JsonError| it.within(&format!("[\"{name:.40}\"]"));
            let (key, text) = match keys.kind {
                Kind::String => (Value::Bytes(name.as_bytes()), name.clone()),
                _ => (
                    scalar::parse(&keys.kind, &name).map_err(within)?,
                    Cow::Borrowed(""),
                ),
            };
            self.put(keys.number, key)?;
            self.single(&values, true).map_err(within)?;
            self.enclose(from, number, WireType::Bytes)?;
            let order = (scalar::integer(&keys.kind, key), text);
            if written.insert(order, from..self.out.len()).is_some() {
                return Err(within(JsonError::new("the key is given twice")));
            }
        }
        self.reorder(start, written.values());
        Ok(())
    }

    /// One value with its tag.
    fn single(&mut self, member: &Member, keeps_default: bool) -> Result {
        let (text, bytes);
        let value = match &member.kind {
            Kind::Message(message) => {
                let start = self.out.len();
                self.message(message)?;
                return self.enclose(start, member.number, member.wire_type);
            }
            Kind::String => {
                text = self.json.string()?;
                Value::Bytes(text.as_bytes())
            }
            Kind::Bytes => {
                bytes = scalar::parse_bytes(&self.json.string()?)?;
                Value::Bytes(&bytes)
            }
            kind => self.number(kind)?,
        };
        if keeps_default || !scalar::is_default(&member.kind, value) {
            self.put(member.number, value)?;
        }
        Ok(())
    }

    fn number(&mut self, kind: &Kind) -> Result<Value<'static>> {
        match (kind, self.json.peek()) {
            (Kind::Bool, b't' | b'f') => scalar::parse(kind, self.json.token()),
            (Kind::Bool, _) => Err(self.json.unexpected("true or false")),
            (Kind::Enum(values), b'"') => {
                let name = self.json.string()?;
                let number = match values.get_value_by_name(&name) {
                    Some(value) => value.number(),
                    None => self.unknown_name(values, &name)?,
                };
                Ok(Value::Varint(i64::from(number).cast_unsigned()))
            }
            (_, b'n') if is_null(kind) => {
                self.json.skip_value();
                Ok(Value::Varint(0))
            }
            _ => scalar::parse(kind, &self.json.number()?),
        }
    }

    fn put(&mut self, number: u32, value: Value<'_>) -> Result {
        wire::put(&mut self.out, number, value);
        self.check_size()
    }

    /// Makes the bytes from `start` on the payload of a field.
    fn enclose(&mut self, start: usize, number: u32, wire_type: WireType) -> Result {
        let payload = self.out.split_off(start);
        match wire_type {
            WireType::Group => self.put(number, Value::Group(&payload)),
            _ => self.put(number, Value::Bytes(&payload)),
        }
    }

    /// Puts the bytes from `start` on into the order of `parts`.
    fn reorder<'p>(&mut self, start: usize, parts: impl Iterator<Item = &'p Range<usize>> + Clone) {
        if parts.clone().is_sorted_by_key(|it| it.start) {
            return;
        }
        let unsorted = self.out.split_off(start);
        for part in parts {
            self.out
                .extend_from_slice(&unsorted[part.start - start..part.end - start]);
        }
    }

    fn check_size(&self) -> Result {
        if self.out.len() > VALUE_BYTES_MAX {
            return Err(JsonError::too_large());
        }
        Ok(())
    }
}

//! From wire bytes to JSON.

mod forms;
mod slots;

use std::collections::BTreeMap;

use prost_reflect::{DescriptorPool, EnumDescriptor, FieldDescriptor, Kind, MessageDescriptor};
use serde::Serialize;

use self::slots::{Slots, Unknown, last};
use super::{
    Budget, JsonError, Result, TEXT_BYTES_MAX, VALUE_BYTES_MAX,
    float::{self, Float, Place},
    foreign::registry_prefix,
    member::Member,
    scalar,
    well_known::is_null,
};
use crate::{
    Schema,
    wire::{self, Value},
};

/// Steps for the unset fields of one value. A message of two bytes can have thousands.
const UNSET_STEPS_MAX: usize = 16_000_000;
const STEPS_PER_UNSET_FIELD: usize = 8;

/// How a message is written.
#[derive(Clone, Copy, Debug)]
pub struct DecodeOptions {
    /// The longest text, up to [`TEXT_BYTES_MAX`].
    pub bytes_max: usize,
    /// Leaves unknown fields out, for a topic that allows them.
    pub allows_unknown: bool,
    /// Also writes the fields without presence that have their default value.
    pub emits_defaults: bool,
}

impl Default for DecodeOptions {
    fn default() -> Self {
        Self {
            bytes_max: TEXT_BYTES_MAX,
            allows_unknown: false,
            emits_defaults: false,
        }
    }
}

struct Decoder<'a> {
    pool: &'a DescriptorPool,
    budget: Budget,
    /// Apart from `budget`, since running out of it is no error.
    alias_budget: Budget,
    unset_budget: Budget,
    bytes_max: usize,
    unknown: Unknown,
    emits_defaults: bool,
    out: Vec<u8>,
}

/// Writes a message as one line of ProtoJSON, without the fields whose numbers its type has reserved.
///
/// # Errors
/// If the bytes are no message of the type, or it has no JSON form. An unknown field is an error too: otherwise the message of
/// another type would look like an empty one.
pub fn decode(schema: &Schema, value: &[u8]) -> Result<String> {
    decode_counted(schema, value, DecodeOptions::default()).0
}

/// As [`decode()`], with options. Also returns the steps of its searches and default values. All other work is linear in the bytes
/// of the value and of the text.
pub fn decode_counted(
    schema: &Schema,
    value: &[u8],
    options: DecodeOptions,
) -> (Result<String>, usize) {
    if value.len() > VALUE_BYTES_MAX {
        return (Err(JsonError::too_large()), 0);
    }
    let unknown = if options.allows_unknown {
        Unknown::LeftOut
    } else {
        Unknown::Refused
    };
    let mut decoder = Decoder {
        pool: schema.message().parent_pool(),
        budget: Budget::new(value.len()),
        alias_budget: Budget::new(value.len()),
        unset_budget: Budget {
            depth: 0,
            steps: UNSET_STEPS_MAX,
        },
        bytes_max: options.bytes_max.min(TEXT_BYTES_MAX),
        emits_defaults: options.emits_defaults,
        unknown,
        out: Vec::with_capacity(2 * value.len()),
    };
    let outcome = decoder.message(schema.message(), &[Value::Bytes(value)]);
    let outcome = outcome.map_err(|it| registry_prefix(value).map_or(it, JsonError::new));
    let left = decoder.budget.steps + decoder.alias_budget.steps + decoder.unset_budget.steps;
    let text = outcome.map(|()| String::from_utf8(decoder.out).expect("only text is written"));
    (
        text,
        2 * Budget::steps_of(value.len()) + UNSET_STEPS_MAX - left,
    )
}

impl Decoder<'_> {
    /// Writes the members of an open object, and closes it.
    fn members(&mut self, message: &MessageDescriptor, slots: &Slots<'_>) -> Result {
        // Both are in the order of their numbers.
        let declared = self.emits_defaults.then(|| message.fields());
        let mut declared = declared.into_iter().flatten().peekable();
        for (member, values) in slots.present() {
            while let Some(field) = declared.next_if(|it| it.number() < member.number) {
                self.unset(field)?;
            }
            declared.next_if(|it| it.number() == member.number);
            self.name(member.json_name());
            self.field(member, values)
                .map_err(|it| it.within(member.name()))?;
        }
        declared.try_for_each(|it| self.unset(it))?;
        self.out.push(b'}');
        Ok(())
    }

    /// Writes the default value of a field, unless that would say that it is set.
    fn unset(&mut self, field: FieldDescriptor) -> Result {
        let (member, start) = (Member::of_field(field), self.out.len());
        if !member.has_presence {
            self.name(member.json_name());
            self.field(&member, &[])?;
        }
        // The text counts too: after an error, the caller does not see how long it was.
        let steps = STEPS_PER_UNSET_FIELD + self.out.len() - start;
        self.unset_budget
            .spend(steps, "fields to show their default values")?;
        self.check_size()
    }

    fn field(&mut self, member: &Member, values: &[Value<'_>]) -> Result {
        match member.entry() {
            Some(entry) => self.map(entry, values),
            None if member.is_list => self.list(member, values),
            None => self.single(&member.kind, values),
        }
    }

    fn list(&mut self, member: &Member, values: &[Value<'_>]) -> Result {
        self.out.push(b'[');
        let mut count = 0;
        let mut item = |value: Value<'_>| {
            self.separate();
            count += 1;
            let outcome = self.single(&member.kind, &[value]);
            outcome.map_err(|it| it.within(&format!("[{}]", count - 1)))
        };
        for &value in values {
            if value.wire_type() == member.wire_type {
                item(value)?;
            } else {
                wire::packed(scalar::payload(value), member.wire_type)
                    .try_for_each(|it| item(it?))?;
            }
        }
        self.out.push(b']');
        Ok(())
    }

    fn map(&mut self, entry: &MessageDescriptor, entries: &[Value<'_>]) -> Result {
        let (keys, values) = (Member::fixed(entry, 1).kind, Member::fixed(entry, 2).kind);
        let mut newest = BTreeMap::new();
        for encoded in entries {
            let key =
                last(Slots::read(entry, &[*encoded], self.unknown, &mut self.budget)?.values(1));
            newest.insert((scalar::integer(&keys, key), scalar::text(key)?), encoded);
        }
        self.out.push(b'{');
        for ((number, text), encoded) in newest {
            let name = match keys {
                Kind::String => text.to_owned(),
                Kind::Bool => (number != 0).to_string(),
                _ => number.to_string(),
            };
            self.name(&name);
            // Read again, since the slots of all entries would take far more memory than their bytes.
            let slots = Slots::read(entry, &[*encoded], self.unknown, &mut self.budget)?;
            let outcome = self.single(&values, slots.values(2));
            outcome.map_err(|it| it.within(&format!("[\"{name:.40}\"]")))?;
        }
        self.out.push(b'}');
        Ok(())
    }

    /// One value: the parts of a message merge, the last scalar wins, and none stands for the default.
    fn single(&mut self, kind: &Kind, values: &[Value<'_>]) -> Result {
        let value = last(values);
        let (bits, integer) = (scalar::bits(value), scalar::integer(kind, value));
        match kind {
            Kind::Message(message) => return self.message(message, values),
            Kind::String => self.write(scalar::text(value)?),
            Kind::Bytes => self.write(scalar::base64(scalar::payload(value))),
            Kind::Bool => self.write(bits != 0),
            Kind::Double => self.float(f64::from_bits(bits), Place::Declared),
            Kind::Float => self.float(f32::from_bits(bits as u32), Place::Declared),
            Kind::Enum(_) if is_null(kind) => self.out.extend(b"null"),
            Kind::Enum(names) => self.enumeration(names, bits as i32),
            _ if scalar::has_64_bits(kind) => self.write(integer.to_string()),
            _ => self.write(integer),
        }
        self.check_size()
    }

    fn float(&mut self, number: impl Float + Serialize, place: Place) {
        let wide: f64 = number.into();
        if wide.is_nan() {
            self.write("NaN");
        } else if wide.is_infinite() {
            self.write(if wide > 0.0 { "Infinity" } else { "-Infinity" });
        } else if let Some(digits) = float::whole_text(number, place) {
            self.out.extend(digits.bytes());
        } else {
            self.write(number);
            if self.out.ends_with(b".0") {
                self.out.truncate(self.out.len() - 2);
            }
        }
    }

    fn enumeration(&mut self, names: &EnumDescriptor, number: i32) {
        // The first of several names is the usual one, but any is correct.
        let proto = names.enum_descriptor_proto();
        if proto.options.as_ref().is_some_and(|it| it.allow_alias())
            && self
                .alias_budget
                .spend(proto.value.len(), "aliases")
                .is_ok()
            && let Some(first) = proto.value.iter().find(|it| it.number() == number)
        {
            self.write(first.name());
        } else if let Some(value) = names.get_value(number) {
            self.write(value.name());
        } else {
            self.write(number);
        }
    }

    fn name(&mut self, name: &str) {
        self.separate();
        self.write(name);
        self.out.push(b':');
    }

    fn separate(&mut self) {
        if !matches!(self.out.last(), Some(b'{' | b'[')) {
            self.out.push(b',');
        }
    }

    fn write(&mut self, scalar: impl Serialize) {
        serde_json::to_writer(&mut self.out, &scalar).expect("a Vec takes all bytes");
    }

    fn check_size(&self) -> Result {
        if self.out.len() > self.bytes_max {
            return Err(JsonError::new(format!(
                "the JSON is longer than {} bytes",
                self.bytes_max
            )));
        }
        Ok(())
    }
}

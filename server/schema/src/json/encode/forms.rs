//! Reads a message in the form that its type has.

use std::borrow::Cow;

use prost_reflect::{Kind, MessageDescriptor};

use super::Encoder;
use crate::{
    json::{
        JsonError, Result,
        float::{self, Place},
        member::Member,
        scalar,
        well_known::{Form, parse_duration, parse_path, parse_timestamp, resolve},
    },
    wire::{Value, WireType},
};

impl<'a> Encoder<'a> {
    /// Writes the fields of a message, without a tag or a length.
    pub(super) fn message(&mut self, message: &MessageDescriptor) -> Result {
        self.budget.descend()?;
        match Form::of(message) {
            Form::Object => self.object(message, false),
            Form::Any => self.any(),
            Form::Duration => self.time(parse_duration),
            Form::Timestamp => self.time(parse_timestamp),
            Form::FieldMask => self.field_mask(),
            Form::Wrapper => self.field(&Member::fixed(message, 1)),
            Form::Value => self.value(&Member::fixed(message, value_number(self.json.peek()))),
        }?;
        self.budget.ascend();
        Ok(())
    }

    fn value(&mut self, member: &Member) -> Result {
        if !matches!(member.kind, Kind::Double) {
            return self.field(member);
        }
        let text = self.json.number()?;
        let number = float::parse::<f64>(&text, Place::Untyped);
        let number = number.ok_or_else(|| scalar::unfit(&member.kind, &text))??;
        self.put(member.number, Value::Fixed64(number.to_bits()))
    }

    fn time(&mut self, parse: fn(&str) -> Result<(i64, i32)>) -> Result {
        let (seconds, nanos) = parse(&self.json.string()?)?;
        for (number, value) in [(1, seconds), (2, nanos.into())] {
            if value != 0 {
                self.put(number, Value::Varint(value.cast_unsigned()))?;
            }
        }
        Ok(())
    }

    fn field_mask(&mut self) -> Result {
        for path in self.json.string()?.split_terminator(',') {
            self.put(1, Value::Bytes(parse_path(path)?.as_bytes()))?;
        }
        Ok(())
    }

    fn any(&mut self) -> Result {
        let Some(url) = self.find_type()? else {
            self.json.skip_value();
            return Ok(());
        };
        let message = resolve(self.schema.message().parent_pool(), &url)?;
        self.put(1, Value::Bytes(url.as_bytes()))?;
        let start = self.out.len();
        // Libraries disagree on whether `Empty` stands in "value".
        let is_empty = message.full_name() == "google.protobuf.Empty";
        if Form::of(&message) == Form::Object && !is_empty {
            self.object(&message, true)?;
        } else if !self.any_value(&message)? && !is_empty {
            return Err(JsonError::new("an Any of this type needs \"value\""));
        }
        if self.out.len() > start {
            self.enclose(start, 2, WireType::Bytes)?;
        }
        Ok(())
    }

    /// Reads an `Any` whose message stands in "value", and says whether it did.
    fn any_value(&mut self, message: &MessageDescriptor) -> Result<bool> {
        let (mut has_type, mut has_value) = (false, false);
        self.json.open_object()?;
        while self.json.has_more() {
            match &*self.json.string()? {
                "@type" if !has_type => {
                    has_type = true;
                    self.json.skip_value();
                }
                "value" if !has_value => {
                    has_value = true;
                    self.message(message)?;
                }
                name if self.allows_unknown && !matches!(name, "@type" | "value") => {
                    self.json.skip_value();
                }
                name => {
                    return Err(
                        JsonError::new("expected only \"@type\" and \"value\"").within(name)
                    );
                }
            }
        }
        Ok(has_value)
    }

    /// Looks ahead in an `Any`. `None` if it is empty.
    fn find_type(&mut self) -> Result<Option<Cow<'a, str>>> {
        let mut ahead = self.json;
        ahead.open_object()?;
        if !ahead.has_more() {
            return Ok(None);
        }
        while ahead.has_more() {
            if ahead.string()? == "@type" {
                let skipped = self.json.bytes_left() - ahead.bytes_left();
                self.budget.spend(
                    skipped,
                    "nested Any values that do not begin with \"@type\"",
                )?;
                return ahead.string().map(Some).map_err(|it| it.within("@type"));
            }
            ahead.skip_value();
        }
        Err(JsonError::new("an Any needs \"@type\""))
    }
}

/// The field of `google.protobuf.Value` for JSON that begins with this byte.
fn value_number(first: u8) -> u32 {
    match first {
        b'n' => 1,
        b'"' => 3,
        b't' | b'f' => 4,
        b'{' => 5,
        b'[' => 6,
        _ => 2,
    }
}

//! Writes a message in the form that its type has.

use prost_reflect::{Kind, MessageDescriptor};

use super::{
    Decoder,
    slots::{Slots, last},
};
use crate::{
    json::{
        JsonError, Result,
        float::Place,
        member::Member,
        scalar,
        well_known::{Form, duration, path, resolve, timestamp},
    },
    wire::Value,
};

impl Decoder<'_> {
    pub(super) fn message(&mut self, message: &MessageDescriptor, parts: &[Value<'_>]) -> Result {
        self.budget.descend()?;
        self.check_size()?;
        let slots = Slots::read(message, parts, self.unknown, &mut self.budget)?;
        match Form::of(message) {
            Form::Object => {
                self.out.push(b'{');
                self.members(message, &slots)
            }
            Form::Any => self.any(scalar::text(last(slots.values(1)))?, last(slots.values(2))),
            Form::Duration => self.time(&slots, duration),
            Form::Timestamp => self.time(&slots, timestamp),
            Form::FieldMask => self.field_mask(slots.values(1)),
            Form::Wrapper => self.field(&Member::fixed(message, 1), slots.values(1)),
            Form::Value => self.value(&slots),
        }?;
        self.budget.ascend();
        self.check_size()
    }

    fn time(&mut self, slots: &Slots<'_>, text: fn(i64, i32) -> Result<String>) -> Result {
        let [seconds, nanos] = [1, 2].map(|number| scalar::bits(last(slots.values(number))));
        self.write(text(seconds.cast_signed(), nanos as i32)?);
        Ok(())
    }

    fn field_mask(&mut self, paths: &[Value<'_>]) -> Result {
        let mut text = String::new();
        for value in paths {
            text += &path(scalar::text(*value)?)?;
            text.push(',');
        }
        self.write(text.trim_end_matches(','));
        Ok(())
    }

    fn value(&mut self, slots: &Slots<'_>) -> Result {
        let kind = slots.present().next();
        let (member, values) = kind.ok_or_else(|| JsonError::new("the Value has no kind"))?;
        if member.kind != Kind::Double {
            return self.field(member, values);
        }
        let number = f64::from_bits(scalar::bits(last(values)));
        // "NaN" would be read back as a string.
        if !number.is_finite() {
            return Err(JsonError::new("the number of a Value must be finite"));
        }
        self.float(number, Place::Untyped);
        Ok(())
    }

    fn any(&mut self, url: &str, value: Value<'_>) -> Result {
        self.out.push(b'{');
        if !url.is_empty() || !scalar::payload(value).is_empty() {
            let message = resolve(self.pool, url)?;
            self.name("@type");
            self.write(url);
            if Form::of(&message) == Form::Object {
                let slots = Slots::read(&message, &[value], self.unknown, &mut self.budget)?;
                return self.members(&message, &slots);
            }
            self.name("value");
            self.message(&message, &[value])?;
        }
        self.out.push(b'}');
        Ok(())
    }
}

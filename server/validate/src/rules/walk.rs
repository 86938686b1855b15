//! Applies rules to a value whose structure is valid, which also bounds the depth of the recursion.
//!
//! One pass over a message notes where its fields are. Work that can exceed the size of the value burns fuel.

use std::{
    borrow::Cow,
    collections::{BTreeMap, BTreeSet},
    ops::Range,
};

use kelda_cel::{Fuel, Input, OutOfFuel, Verdict};
use kelda_schema::wire::{self, Value};

use super::{Choice, Collection, Custom, Field, Item, Message, Rules, Source, scalar::Raw};
use crate::error::{Checked, Violation};

/// Each level of nesting may copy the same bytes. This price limits all copies together to 4 MB.
const FUEL_PER_COPIED_BYTE: usize = 4;
/// Messages with more slots allocate them.
const SLOTS_ON_STACK: usize = 8;

struct Walk<'a> {
    rules: &'a Rules,
    now_ns: i128,
    fuel: &'a mut Fuel,
}

/// The occurrences of one field. The slot of a oneof has the position of its present member in `last.bits`.
#[derive(Clone, Default)]
struct Slot<'a> {
    count: usize,
    last: Raw<'a>,
    /// From the first occurrence to the last. Encoders put no other fields between them.
    span: Range<usize>,
}

impl Rules {
    pub(crate) fn check(&self, value: &[u8], now_ms: i64, fuel: &mut Fuel) -> Checked {
        let mut walk = Walk {
            rules: self,
            now_ns: i128::from(now_ms) * 1_000_000,
            fuel,
        };
        walk.message(0, value)
    }
}

impl Walk<'_> {
    fn message(&mut self, index: usize, bytes: &[u8]) -> Checked {
        let message = &self.rules.messages[index];
        self.burn(1 + message.slot_count)?;
        let (mut stack, mut heap);
        let slots: &mut [Slot<'_>] = if message.slot_count <= SLOTS_ON_STACK {
            stack = <[Slot<'_>; SLOTS_ON_STACK]>::default();
            &mut stack
        } else {
            heap = vec![Slot::default(); message.slot_count];
            &mut heap
        };
        self.gather(message, bytes, slots)?;
        for choice in &message.choices {
            self.choice(choice, message, slots)?;
        }
        for (field, slot) in message.fields.iter().zip(&*slots) {
            self.field(field, slot, bytes)
                .map_err(|it| it.within(&field.name))?;
        }
        message
            .custom
            .iter()
            .try_for_each(|it| self.custom(it, Input::Bytes(bytes)))
    }

    #[inline(always)]
    fn gather<'v>(
        &mut self,
        message: &Message,
        bytes: &'v [u8],
        slots: &mut [Slot<'v>],
    ) -> Checked {
        let mut fields = wire::fields(bytes);
        let mut end = 0;
        while let Some(Ok(wire::Field { number, value })) = fields.next() {
            let start = end;
            end = bytes.len() - fields.rest().len();
            if let Value::Group(body) = value {
                self.burn(body.len())?;
            }
            let Some(position) = message.positions.of(number) else {
                continue;
            };
            let field = &message.fields[position];
            // A packed list without elements does not set its field.
            if matches!(value, Value::Bytes([])) && field.is_packable() {
                continue;
            }
            if let Some(oneof) = field.oneof {
                let previous = slots[oneof].last.bits as usize;
                if slots[oneof].count > 0 && previous != position {
                    slots[previous] = Slot::default();
                }
                slots[oneof].count = 1;
                slots[oneof].last.bits = position as u64;
            }
            let slot = &mut slots[position];
            if slot.count == 0 {
                slot.span.start = start;
            }
            slot.span.end = end;
            slot.count += 1;
            slot.last = value.into();
        }
        Ok(())
    }

    fn choice(&mut self, choice: &Choice, message: &Message, slots: &[Slot<'_>]) -> Checked {
        self.burn(choice.numbers.len())?;
        let positions = choice
            .numbers
            .iter()
            .filter_map(|it| message.positions.of(*it));
        let text = match positions
            .filter(|it| message.fields[*it].is_set(&slots[*it]))
            .count()
        {
            0 if choice.is_required => format!("one of {} must be set", choice.names),
            0 | 1 => return Ok(()),
            _ => format!("only one of {} may be set", choice.names),
        };
        Err(match &choice.oneof_name {
            Some(name) => Violation::new("required", text).within(name),
            None => Violation::new("message.oneof", text),
        })
    }

    #[inline(always)]
    fn field(&mut self, field: &Field, slot: &Slot<'_>, message: &[u8]) -> Checked {
        if (field.is_required || field.skips_unset) && !field.is_set(slot) {
            return match (field.is_required, self.rules.source) {
                (false, _) => Ok(()),
                (true, Source::Labels) => Err(Violation::new("wire.required", "must be set")),
                (true, _) => Err(Violation::new("required", "must be set")),
            };
        }
        if let Some(collection) = &field.collection {
            self.collection(field, collection, &message[slot.span.clone()])
        } else if field.item.message.is_some() && slot.count > 1 {
            self.merged(&field.item, &message[slot.span.clone()], field.number)
        } else {
            self.item(&field.item, slot.last)
        }
    }

    #[inline(never)]
    fn collection(&mut self, field: &Field, collection: &Collection, span: &[u8]) -> Checked {
        let size = match &collection.key {
            Some(key) => self.map(field, key, span)?,
            None => self.list(field, collection.is_unique, span)?,
        };
        for check in &collection.size {
            check.apply(size as i128, &[], self.now_ns, self.fuel)?;
        }
        collection
            .custom
            .iter()
            .try_for_each(|it| self.custom(it, Input::Bytes(span)))
    }

    fn list<'v>(&mut self, field: &Field, is_unique: bool, span: &'v [u8]) -> Checked<usize> {
        let item = &field.item;
        let mut size = 0;
        let mut seen = BTreeSet::new();
        let mut visit = |walk: &mut Self, raw: Raw<'v>| {
            walk.item(item, raw)
                .map_err(|it| it.within(&format!("[{size}]")))?;
            if is_unique
                && item
                    .scalar
                    .identity(item.subject(raw))
                    .is_some_and(|it| !seen.insert(it))
            {
                let message = format!("must have unique items, and item {size} is a duplicate");
                return Err(Violation::new("repeated.unique", message));
            }
            size += 1;
            Ok(())
        };
        self.each(span, field.number, |walk, value| match value {
            Value::Bytes(payload) if field.is_packable() => {
                wire::packed(payload, item.wire_type).try_for_each(|it| visit(walk, it?.into()))
            }
            _ => visit(walk, value.into()),
        })?;
        Ok(size)
    }

    fn map(&mut self, field: &Field, keys: &Item, span: &[u8]) -> Checked<usize> {
        // The last entry with a key replaces the earlier ones.
        let mut entries = BTreeMap::new();
        self.each(span, field.number, |_, value| {
            let entry = Raw::from(value);
            entries.insert(keys.scalar.identity(entry.field(1)), entry.bytes);
            Ok(())
        })?;
        for entry in entries.values() {
            self.entry(keys, &field.item, entry).map_err(|it| {
                let key = keys.scalar.show(Raw::of_bytes(entry).field(1));
                it.within(&format!("[{key}]"))
            })?;
        }
        Ok(entries.len())
    }

    fn entry(&mut self, keys: &Item, values: &Item, entry: &[u8]) -> Checked {
        let raw = Raw::of_bytes(entry);
        self.item(keys, raw.field(1))
            .map_err(|it| Violation::new(&it.rule, format_args!("key: {}", it.message)))?;
        if values.message.is_some() {
            self.merged(values, entry, 2)
        } else {
            self.item(values, raw.field(2))
        }
    }

    /// Checks a message that may come in parts. To concatenate them is to merge them.
    #[inline(never)]
    fn merged(&mut self, item: &Item, span: &[u8], number: u32) -> Checked {
        let mut whole = Cow::<[u8]>::Borrowed(&[]);
        self.each(span, number, |_, value| {
            let part = Raw::from(value).bytes;
            if whole.is_empty() {
                whole = Cow::Borrowed(part);
            } else {
                whole.to_mut().extend_from_slice(part);
            }
            Ok(())
        })?;
        if let Cow::Owned(copy) = &whole {
            self.burn(copy.len() * FUEL_PER_COPIED_BYTE)?;
        }
        self.item(item, Raw::of_bytes(&whole))
    }

    /// Visits the occurrences of a field. Interleaved fields are read again for each other, so every field burns fuel.
    fn each<'v>(
        &mut self,
        span: &'v [u8],
        number: u32,
        mut visit: impl FnMut(&mut Self, Value<'v>) -> Checked,
    ) -> Checked {
        for field in wire::fields(span) {
            let field = field?;
            self.burn(match field.value {
                Value::Group(body) => 1 + body.len(),
                _ => 1,
            })?;
            if field.number == number {
                visit(self, field.value)?;
            }
        }
        Ok(())
    }

    fn item(&mut self, item: &Item, raw: Raw<'_>) -> Checked {
        let subject = item.subject(raw);
        let number = item.scalar.number(subject);
        if item.skips_zero && number == 0 && self.is_empty(item, raw.bytes)? {
            return Ok(());
        }
        for check in &item.checks {
            check.apply(number, subject.bytes, self.now_ns, self.fuel)?;
        }
        for custom in &item.custom {
            let is_number = item.wire_type.is_packable();
            self.custom(
                custom,
                if is_number {
                    Input::Bits(raw.bits)
                } else {
                    Input::Bytes(raw.bytes)
                },
            )?;
        }
        item.nested
            .map_or(Ok(()), |index| self.message(index, raw.bytes))
    }

    /// A message is empty if it sets no field, even if it spells out zeros.
    #[inline(never)]
    fn is_empty(&mut self, item: &Item, bytes: &[u8]) -> Checked<bool> {
        let Some(index) = item.message else {
            return Ok(bytes.is_empty());
        };
        let message = &self.rules.messages[index];
        self.burn(message.slot_count)?;
        let mut slots = vec![Slot::default(); message.slot_count];
        self.gather(message, bytes, &mut slots)?;
        let mut fields = message.fields.iter().zip(&slots);
        Ok(!fields.any(|(field, slot)| field.is_set(slot)))
    }

    #[inline(never)]
    fn custom(&mut self, custom: &Custom, input: Input<'_>) -> Checked {
        self.burn(1)?;
        let message = match custom.rule.check(input, self.now_ns, self.fuel) {
            Ok(Verdict::Pass) => return Ok(()),
            Ok(Verdict::Fail) => custom.message.clone(),
            Ok(Verdict::Message(message)) => message,
            Err(error) if error.is_out_of_fuel() => return Err(OutOfFuel.into()),
            Err(error) => format!("the rule failed: {error}"),
        };
        Err(Violation::new(&custom.id, message))
    }

    fn burn(&mut self, steps: usize) -> Result<(), OutOfFuel> {
        self.fuel.burn(steps as u64)
    }
}

impl Field {
    fn is_packable(&self) -> bool {
        self.item.wire_type.is_packable()
            && self.collection.as_ref().is_some_and(|it| it.key.is_none())
    }

    fn is_set(&self, slot: &Slot<'_>) -> bool {
        if self.has_presence || self.collection.is_some() {
            slot.count > 0
        } else {
            self.item.scalar.is_set(slot.last)
        }
    }
}

impl Item {
    /// The part of a value that standard rules apply to.
    #[inline(always)]
    fn subject<'v>(&self, raw: Raw<'v>) -> Raw<'v> {
        if self.is_wrapped { raw.field(1) } else { raw }
    }
}

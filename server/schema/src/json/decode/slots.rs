//! Groups the fields of one message by number, without looking into the messages in it.

use std::collections::{BTreeMap, btree_map::Entry};

use prost_reflect::MessageDescriptor;

use crate::{
    json::{Budget, JsonError, Result, member::Member, scalar},
    wire::{self, Field, Value, WireType},
};

/// The occurrences of each field, in the order of the bytes.
pub(super) struct Slots<'a>(BTreeMap<u32, (Member, Vec<Value<'a>>)>);

/// What becomes of a field that its message neither declares nor reserves.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Unknown {
    Refused,
    LeftOut,
}

impl<'a> Slots<'a> {
    /// A message may come in several parts. Joining them would copy the bytes once for each level of nesting.
    pub(super) fn read(
        message: &MessageDescriptor,
        parts: &[Value<'a>],
        unknown: Unknown,
        budget: &mut Budget,
    ) -> Result<Self> {
        let (mut slots, mut oneofs) = (Self(BTreeMap::new()), BTreeMap::new());
        for field in parts
            .iter()
            .flat_map(|it| wire::fields(scalar::payload(*it)))
        {
            let Field { number, value } = field?;
            if let Value::Group(body) = value {
                budget.spend(body.len(), "nested groups")?;
            }
            let (member, values) = match slots.0.entry(number) {
                Entry::Occupied(slot) => slot.into_mut(),
                Entry::Vacant(slot) => match find(message, number, unknown, budget)? {
                    Some(member) => slot.insert((member, Vec::new())),
                    None => continue,
                },
            };
            let may_be_packed = member.is_list && member.wire_type.is_packable();
            match value.wire_type() {
                found if found == member.wire_type => values.push(value),
                WireType::Bytes if may_be_packed => {
                    values.extend((value != Value::Bytes(&[])).then_some(value));
                }
                _ => {
                    let cause = format!("the wire type is not that of {:?}", member.kind);
                    return Err(JsonError::new(cause).within(member.name()));
                }
            }
            if let Some(earlier) = member.oneof.and_then(|it| oneofs.insert(it, number))
                && earlier != number
            {
                slots.0.remove(&earlier);
            }
        }
        Ok(slots)
    }

    pub(super) fn values(&self, number: u32) -> &[Value<'a>] {
        self.0.get(&number).map_or(&[], |it| it.1.as_slice())
    }

    /// The fields that JSON shows.
    pub(super) fn present(&self) -> impl Iterator<Item = &(Member, Vec<Value<'a>>)> {
        self.0.values().filter(|(member, values)| {
            let keeps_default = member.has_presence || member.is_list || member.entry().is_some();
            values
                .last()
                .is_some_and(|it| keeps_default || !scalar::is_default(&member.kind, *it))
        })
    }
}

/// The value of a scalar field. An absent one reads as zero or as empty.
pub(super) fn last<'a>(values: &[Value<'a>]) -> Value<'a> {
    values.last().copied().unwrap_or(Value::Varint(0))
}

/// `None` for a field that is left out.
fn find(
    message: &MessageDescriptor,
    number: u32,
    unknown: Unknown,
    budget: &mut Budget,
) -> Result<Option<Member>> {
    if let Some(field) = message.get_field(number) {
        return Ok(Some(Member::of_field(field)));
    }
    let candidates = message.extensions().len() + message.reserved_ranges().len();
    budget.spend(candidates, "extensions or reserved fields")?;
    let extension = message.get_extension(number);
    if extension.is_none()
        && unknown == Unknown::Refused
        && !message.reserved_ranges().any(|it| it.contains(&number))
    {
        return Err(JsonError::new(format!(
            "{} has no field {number}",
            message.full_name()
        )));
    }
    Ok(extension.map(Member::of_extension))
}

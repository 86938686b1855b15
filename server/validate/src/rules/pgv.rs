//! Rewrites the options of protoc-gen-validate (PGV) as those of protovalidate, its successor.
//!
//! Both give a rule the same number. But PGV says within the rules of a type when they apply, and protovalidate has reused those
//! numbers. `formats::pgv` has the formats whose meaning differs.

use kelda_schema::wire::{self, Value};
use prost_reflect::{Cardinality, FieldDescriptor};

use super::{
    declared::{Compiled, Declared},
    scalar::Raw,
    standard::FAMILIES,
};

/// The number of `rules` on a field, of `required` on a oneof, and of `disabled` on a message.
pub(super) const OPTION: u32 = 1071;
const IGNORED: u32 = 1072;
const MESSAGE_RULES: u32 = 17;
const LAST_FAMILY: u32 = 22;

/// Whether the options of a message turn off its rules, and those of the messages below it.
pub(super) fn is_disabled(options: &[u8]) -> bool {
    let is_set = |number| Raw::of_bytes(options).field(number).bits != 0;
    is_set(OPTION) || is_set(IGNORED)
}

/// The `OneofRules` for the options of a oneof.
pub(super) fn oneof(mut options: Declared<'_>) -> Compiled<Vec<u8>> {
    let mut out = Vec::new();
    wire::put(&mut out, 1, Value::Varint(options.flag(OPTION)?.into()));
    Ok(out)
}

/// The `FieldRules` for the options of a field.
pub(super) fn field(mut options: Declared<'_>, field: &FieldDescriptor) -> Compiled<Vec<u8>> {
    let rules = options.child(OPTION, "validate.rules")?;
    let is_message =
        field.cardinality() != Cardinality::Repeated && field.kind().as_message().is_some();
    if rules.has(MESSAGE_RULES) && !is_message {
        rules.skip_as("message", "it applies only to a single message")?;
    }
    field_rules(rules, is_message.then_some(field))
}

/// `single` is the field, if the rules are those of a single message. The recursion is bounded by the nesting of options.
fn field_rules(mut rules: Declared<'_>, single: Option<&FieldDescriptor>) -> Compiled<Vec<u8>> {
    let mut is_off = rules.clear_unless(|it| it <= LAST_FAMILY)?;
    let mut message = rules.child(MESSAGE_RULES, "message")?;
    is_off |= message.flag(1)?;
    let mut is_required = message.flag(2)?;
    message.finish()?;
    let (mut out, mut ignores_empty) = (Vec::new(), false);
    for (number, name) in FAMILIES {
        if !rules.has(number) {
            continue;
        }
        let mut family = rules.child(number, name)?;
        let (last, ignore_empty) = layout(name);
        if let Some(number) = ignore_empty {
            ignores_empty |= family.flag(number)?;
        }
        let has_required = matches!(name, "any" | "duration" | "timestamp");
        if has_required {
            is_required |= family.flag(1)?;
        }
        let translated = family_rules(family, last)?;
        // PGV takes this `required` alone on a message of every type, and then does not look inside. Envoy relies on that.
        if has_required && translated.is_empty() && single.is_some() {
            is_off = true;
        } else {
            wire::put(&mut out, number, Value::Bytes(&translated));
        }
    }
    // PGV looks at a member of a oneof, and at an `optional` field of proto3, only if that is set.
    if is_required && single.is_some_and(|it| it.containing_oneof().is_none()) {
        wire::put(&mut out, 25, Value::Varint(1));
    }
    if is_off || ignores_empty {
        wire::put(&mut out, 27, Value::Varint(if is_off { 3 } else { 1 }));
    }
    Ok(out)
}

fn family_rules(mut family: Declared<'_>, last: u32) -> Compiled<Vec<u8>> {
    let nested: &[_] = match family.name {
        "repeated" => &[(4, "repeated.items")],
        "map" => {
            // `no_sparse` always holds: a parser makes an empty message of a value that is left out.
            family.flag(3)?;
            &[(4, "map.keys"), (5, "map.values")]
        }
        _ => &[],
    };
    let mut out = Vec::new();
    for (number, name) in nested {
        let translated = field_rules(family.child(*number, name)?, None)?;
        wire::put(&mut out, *number, Value::Bytes(&translated));
    }
    out.extend(family.encode(..=last));
    (1..=last).for_each(|number| family.remove(number));
    family.finish()?;
    Ok(out)
}

/// The last number of a family that both libraries share, and the number of its `ignore_empty`.
fn layout(family: &str) -> (u32, Option<u32>) {
    match family {
        "bool" => (1, None),
        "any" => (3, None),
        "enum" => (4, None),
        "duration" => (8, None),
        "timestamp" => (9, None),
        "repeated" => (4, Some(5)),
        "map" => (5, Some(6)),
        "bytes" => (13, Some(14)),
        "string" => (25, Some(26)),
        _ => (7, Some(8)),
    }
}

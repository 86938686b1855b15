//! The rules for messages and their fields, which are matched by number.

use std::collections::BTreeMap;

use prost_reflect::{Cardinality, Kind, MessageDescriptor, Value};

use super::Comparison;
use super::reserved::Reserved;
use super::warnings::has_other_sign;
use crate::editions::guarantees_json;
use crate::reach::{Member, type_name};
use crate::text;

const SAME_REQUIRED: &str = "MESSAGE_SAME_REQUIRED_FIELDS";

impl Comparison {
    pub(super) fn messages(&mut self, old: &MessageDescriptor, new: &MessageDescriptor) {
        let reserved = Reserved::of_message(new);
        let mut unmatched: BTreeMap<_, _> = Member::all(new)
            .map(|member| (member.number, member))
            .collect();
        for before in Member::all(old) {
            match unmatched.remove(&before.number) {
                Some(after) => self.fields(&before, &after),
                None => self.deleted(&before, new, &reserved),
            }
        }
        for added in unmatched.values().filter(|added| is_required(added)) {
            self.report(
                &added.full_name,
                SAME_REQUIRED,
                "a required field was added; make it optional",
            );
        }
        if self.compared.insert(old.full_name().to_owned())
            && let Some(message) = reserved.lost_since(&Reserved::of_message(old))
        {
            self.report(old.full_name(), "RESERVED_MESSAGE_NO_DELETE", &message);
        }
        self.json_format(
            old.full_name(),
            "MESSAGE_SAME_JSON_FORMAT",
            [old, new].map(|it| guarantees_json(&it.parent_file(), &it.options())),
        );
    }

    fn deleted(&mut self, old: &Member, new: &MessageDescriptor, reserved: &Reserved<'_>) {
        let (place, name, number) = (&old.full_name, old.name(), old.number);
        if !reserved.has_number(number.into()) {
            let rule = if old.is_extension {
                "EXTENSION_NO_DELETE"
            } else {
                "FIELD_NO_DELETE_UNLESS_NUMBER_RESERVED"
            };
            self.report(
                place,
                rule,
                &format!("field {number} was deleted; add `reserved {number};`"),
            );
        }
        if !old.is_extension && !reserved.names.contains(name) {
            let name = text::reserved_name(&new.parent_file(), name);
            let message = format!("field {number} was deleted; add `reserved {name};`");
            self.report(place, "FIELD_NO_DELETE_UNLESS_NAME_RESERVED", &message);
        }
        if is_required(old) {
            self.report(place, SAME_REQUIRED, "a required field was deleted");
        }
    }

    fn fields(&mut self, old: &Member, new: &Member) {
        let is_compatible = self.is_compatible(old, new);
        let mut changed = |rule, what: &str, show: fn(&Member) -> String| {
            let message = format!(
                "field {} changed its {what} from {} to {}",
                old.number,
                show(old),
                show(new)
            );
            self.report(&old.full_name, rule, &message);
        };
        if !is_compatible {
            changed("FIELD_WIRE_JSON_COMPATIBLE_TYPE", "type", type_of);
        }
        if (old.cardinality, old.is_map) != (new.cardinality, new.is_map) {
            changed(
                "FIELD_WIRE_JSON_COMPATIBLE_CARDINALITY",
                "cardinality",
                cardinality,
            );
        }
        if is_required(old) != is_required(new) {
            changed(SAME_REQUIRED, "label", cardinality);
        }
        if old.name() != new.name() {
            changed("FIELD_SAME_NAME", "name", |member| member.name().to_owned());
        }
        if !old.is_extension && old.json_name != new.json_name {
            changed("FIELD_SAME_JSON_NAME", "JSON name", |member| {
                format!("{:?}", member.json_name)
            });
        }
        if oneof(old) != oneof(new) {
            changed("FIELD_SAME_ONEOF", "oneof", oneof);
        }
        if default(old)
            .zip(default(new))
            .is_some_and(|(before, after)| before != after)
        {
            changed("FIELD_SAME_DEFAULT", "default", |member| {
                text::scalar(&member.default, &member.kind)
            });
        }
    }

    fn is_compatible(&mut self, old: &Member, new: &Member) -> bool {
        match (&old.kind, &new.kind) {
            (Kind::Message(before), Kind::Message(after)) => {
                before.full_name() == after.full_name() && old.is_group == new.is_group
            }
            (Kind::Enum(before), Kind::Enum(after)) => self.may_replace(before, after),
            (before, after) => before == after || has_other_sign(before, after),
        }
    }
}

fn is_required(member: &Member) -> bool {
    member.cardinality == Cardinality::Required
}

fn type_of(member: &Member) -> String {
    let keyword = match member.kind {
        Kind::Enum(_) => "enum ",
        _ if member.is_group => "group ",
        _ => "",
    };
    format!("{keyword}{}", type_name(&member.kind))
}

fn cardinality(member: &Member) -> String {
    String::from(match member.cardinality {
        Cardinality::Optional => "singular",
        Cardinality::Required => "required",
        Cardinality::Repeated if member.is_map => "map",
        Cardinality::Repeated => "repeated",
    })
}

fn oneof(member: &Member) -> String {
    member
        .oneof
        .as_ref()
        .map_or("none".to_owned(), |oneof| format!("{:?}", oneof.name()))
}

/// The default in a form that compares across types, so that a change of type alone is reported once.
fn default(member: &Member) -> Option<String> {
    let text = match &member.default {
        Value::Message(_) | Value::List(_) | Value::Map(_) => return None,
        Value::Bool(value) => u8::from(*value).to_string(),
        Value::EnumNumber(number) => number.to_string(),
        value => text::scalar(value, &member.kind),
    };
    Some(match text.trim_end_matches(".0") {
        "\"\"" | "-0" => "0".to_owned(),
        text => text.to_owned(),
    })
}

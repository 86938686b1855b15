//! The rules for enums and their values.

use prost_reflect::{EnumDescriptor, EnumValueDescriptor};

use super::Comparison;
use super::reserved::Reserved;
use crate::editions::{guarantees_json, is_closed};
use crate::reach::join;
use crate::text::reserved_name;

impl Comparison {
    pub(super) fn enums(&mut self, old: &EnumDescriptor, new: &EnumDescriptor) {
        let reserved = Reserved::of_enum(new);
        for value in old.values().filter(|value| !has(new, value)) {
            let (name, number) = (value.name(), value.number());
            let place = join(old.full_name(), name);
            if let Some(renamed) = new.get_value(number) {
                let message = format!(
                    "value {number} changed its name from {name} to {}",
                    renamed.name()
                );
                self.report(&place, "ENUM_VALUE_SAME_NAME", &message);
                continue;
            }
            if !reserved.has_number(number.into()) {
                let message = format!("value {number} was deleted; add `reserved {number};`");
                self.report(
                    &place,
                    "ENUM_VALUE_NO_DELETE_UNLESS_NUMBER_RESERVED",
                    &message,
                );
            }
            if !reserved.names.contains(name) {
                let name = reserved_name(&new.parent_file(), name);
                let message = format!("value {number} was deleted; add `reserved {name};`");
                self.report(
                    &place,
                    "ENUM_VALUE_NO_DELETE_UNLESS_NAME_RESERVED",
                    &message,
                );
            }
        }
        if self.compared.insert(old.full_name().to_owned())
            && let Some(message) = reserved.lost_since(&Reserved::of_enum(old))
        {
            self.report(old.full_name(), "RESERVED_ENUM_NO_DELETE", &message);
        }
        let has_json = [old, new].map(|it| guarantees_json(&it.parent_file(), &it.options()));
        self.json_format(old.full_name(), "ENUM_SAME_JSON_FORMAT", has_json);
        // A change to proto2 is reported once.
        if is_closed(new) && !is_closed(old) && has_json != [true, false] {
            let message = "it changed from open to closed, so unknown numbers no longer fit";
            self.report(old.full_name(), "ENUM_SAME_TYPE", message);
        }
    }

    /// An enum may move to another scope if it keeps its short name and all its values.
    pub(super) fn may_replace(&mut self, old: &EnumDescriptor, new: &EnumDescriptor) -> bool {
        if old.full_name() == new.full_name() {
            return true;
        }
        let names = (old.full_name().to_owned(), new.full_name().to_owned());
        let is_moved = || old.name() == new.name() && old.values().all(|value| has(new, &value));
        *self.replacements.entry(names).or_insert_with(is_moved)
    }
}

fn has(declared: &EnumDescriptor, value: &EnumValueDescriptor) -> bool {
    declared
        .get_value_by_name(value.name())
        .is_some_and(|found| found.number() == value.number())
}

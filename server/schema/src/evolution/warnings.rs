//! The changes that are allowed, although stored values read differently or senders are refused after them.
//!
//! After a change without a breach and without a warning, the new version takes all that the old one took, and reads it alike.

use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};

use prost_reflect::{
    Cardinality, DynamicMessage, EnumDescriptor, EnumValueDescriptor, Kind, MessageDescriptor,
};

use super::reserved::Reserved;
use super::rules::{Reader, Rules};
use super::shared::Shared;
use super::{BREACHES_MAX, Breach};
use crate::Schema;
use crate::editions::is_closed;
use crate::error::excerpt;
use crate::load::is_identifier;
use crate::reach::{Member, camel_case, join, type_name};

/// How a topic treats values that do not fit its schema.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Leniency {
    /// Values may have fields that the schema neither has nor reserves.
    pub allows_unknown: bool,
    /// Invalid values are stored and counted.
    pub only_counts: bool,
}

#[derive(Default)]
struct Review {
    warnings: Vec<Breach>,
    /// That of the old and of the new version, as are the readers.
    leniency: [Leniency; 2],
    readers: [Reader; 2],
    /// Whether the broker refuses values that break the rules of the present message.
    enforces_rules: bool,
    /// The pairs of enums so far. Thousands of fields can have one large enum.
    enums: HashSet<[String; 2]>,
}

/// The warnings of a change from `old` to `new`, at most [`BREACHES_MAX`]. `leniency` is the topic's before and after it.
pub fn warnings(old: &Schema, new: &Schema, leniency: [Leniency; 2]) -> Vec<Breach> {
    let mut review = Review {
        warnings: leniency_warnings(new.message_name(), leniency),
        leniency,
        enforces_rules: !leniency[1].only_counts,
        ..Review::default()
    };
    let shared = Shared::of(old, new);
    for [old, new] in &shared.fields.messages {
        review.message(old, new);
    }
    review.enforces_rules = false;
    for [old, new] in &shared.payloads.messages {
        review.message(old, new);
    }
    for message in &shared.unused {
        let cause = "the message was deleted, so an Any of this type has no JSON form";
        review.warn(message.full_name(), "MESSAGE_NO_DELETE", cause);
    }
    review.warnings
}

/// The part of [`warnings`] that needs no schema.
pub fn leniency_warnings(message_name: &str, [old, new]: [Leniency; 2]) -> Vec<Breach> {
    let mut review = Review::default();
    if old.allows_unknown && !new.allows_unknown {
        let cause =
            "unknown fields become invalid, and stored records that have some lose their JSON form";
        review.warn(message_name, "UNKNOWN_FIELDS_STAY_ALLOWED", cause);
    }
    if old.only_counts && !new.only_counts {
        let cause = "invalid records were stored, and are now refused";
        review.warn(message_name, "VALIDATION_SAME_MODE", cause);
    }
    review.warnings
}

impl Review {
    fn message(&mut self, old: &MessageDescriptor, new: &MessageDescriptor) {
        let mut added: BTreeMap<_, _> = Member::all(new).map(|it| (it.number, it)).collect();
        let reserved = reserved_names(new);
        for before in Member::all(old) {
            match added.remove(&before.number) {
                // The key and the value of an entry always read as set.
                Some(after) => self.member(&before, &after, !new.is_map_entry()),
                None => self.deleted(&before, reserved.contains(&before.json_name)),
            }
        }
        if !added.is_empty() {
            let (mut names, numbers) = (reserved_names(old), Reserved::of_message(old));
            names.extend(Member::all(old).flat_map(|it| [it.name().to_owned(), it.json_name]));
            for member in added.values() {
                self.added(member, &names, &numbers);
            }
        }
        self.rules(new.full_name(), Some(&old.options()), &new.options());
        let oneofs = old.oneofs().map(|it| (it.name().to_owned(), it.options()));
        let oneofs: HashMap<_, _> = oneofs.collect();
        for oneof in new.oneofs() {
            let before = oneofs.get(oneof.name());
            self.rules(oneof.full_name(), before, &oneof.options());
        }
    }

    fn deleted(&mut self, old: &Member, is_json_name_reserved: bool) {
        let mut cause = "the field was deleted, so readers no longer see its values".to_owned();
        if !is_json_name_reserved && self.leniency[1] == Leniency::default() {
            let name = &old.json_name;
            let cure = match is_identifier(name) {
                true => "that name is reserved",
                false => "the topic allows unknown fields",
            };
            cause += &format!("; JSON that has {name:?} is refused unless {cure}");
        }
        self.warn(&old.full_name, "FIELD_NO_DELETE", &cause);
    }

    /// `names` are those that JSON could have before, and `reserved` has the numbers that were ignored.
    fn added(&mut self, new: &Member, names: &HashSet<String>, reserved: &Reserved<'_>) {
        let (place, number) = (&new.full_name, new.number);
        let mut spellings = [new.json_name.as_str(), new.name()].into_iter();
        if reserved.has_number(number.into()) {
            let cause = format!("field {number} was reserved, so nothing has checked its values");
            self.warn(place, "FIELD_NO_CAPTURE", &cause);
        } else if let Some(name) = spellings.find(|it| names.contains(*it)) {
            let cause =
                format!("in JSON, the name {name:?} was reserved or stood for another field");
            self.warn(place, "FIELD_NO_CAPTURE", &cause);
        } else if self.leniency[0] != Leniency::default() {
            let cause = format!(
                "the topic takes unknown fields, so records and senders may use field {number} or its name for something else"
            );
            self.warn(place, "FIELD_NO_CAPTURE", &cause);
        }
        if self.enforces_rules {
            let rules = self.readers[1].read(&new.options());
            let found = rules.against_absence(new.has_presence);
            self.tighter(place, "senders that lack this new field", &found);
        }
    }

    fn member(&mut self, old: &Member, new: &Member, shows_presence: bool) {
        let place = &old.full_name;
        match (&old.kind, &new.kind) {
            (Kind::Enum(before), Kind::Enum(after)) => self.enumeration(before, after),
            (before, after) if has_other_sign(before, after) => {
                let (before, after) = (type_name(before), type_name(after));
                let cause = format!(
                    "its type changed from {before} to {after}: a value outside the range of {after} reads as another number, and is refused in JSON"
                );
                self.warn(place, "FIELD_SAME_TYPE", &cause);
            }
            _ => {}
        }
        let is_singular = [old.cardinality, new.cardinality] == [Cardinality::Optional; 2];
        if shows_presence && is_singular && old.has_presence != new.has_presence {
            let cause = match new.has_presence {
                true => "the field gained presence, so a zero that was left out reads as unset",
                false => "the field lost its presence, so a zero and no value read the same",
            };
            self.warn(place, "FIELD_SAME_CARDINALITY", cause);
        }
        self.rules(place, Some(&old.options()), &new.options());
    }

    fn enumeration(&mut self, old: &EnumDescriptor, new: &EnumDescriptor) {
        let names = [old, new].map(|it| it.full_name().to_owned());
        if !self.enums.insert(names.clone()) {
            return;
        }
        let (place, shown) = (old.full_name(), shown_names(new));
        for (number, name) in shown_names(old) {
            let (rule, cause) = match shown.get(&number) {
                Some(after) if *after == name => continue,
                Some(after) => (
                    "ENUM_VALUE_SAME_JSON_NAME",
                    format!("JSON now shows value {number} as {after}, its first name"),
                ),
                None => (
                    "ENUM_VALUE_NO_DELETE",
                    format!("the value was deleted, so readers see only its number {number}"),
                ),
            };
            self.warn(&join(place, name), rule, &cause);
        }
        let is_added = |it: &EnumValueDescriptor| old.get_value_by_name(it.name()).is_none();
        if self.leniency[0].allows_unknown {
            for value in new.values().filter(is_added) {
                let cause = "the topic takes unknown values, so records and senders may use its number or its name for something else";
                self.warn(&join(place, value.name()), "ENUM_VALUE_NO_CAPTURE", cause);
            }
        }
        if names[0] == names[1] {
            return;
        }
        let lost = Reserved::of_enum(new).lost_since(&Reserved::of_enum(old));
        let change = if names.iter().any(|it| it == "google.protobuf.NullValue") {
            "has another JSON form"
        } else if is_closed(new) && !is_closed(old) {
            "refuses unknown numbers"
        } else if lost.is_some() {
            "lacks some of its reservations"
        } else {
            return;
        };
        let cause = format!("{} replaces it, and {change}", names[1]);
        self.warn(place, "ENUM_SAME_TYPE", &cause);
    }

    fn rules(&mut self, place: &str, old: Option<&DynamicMessage>, new: &DynamicMessage) {
        if self.enforces_rules {
            let before = old.map_or_else(Rules::default, |it| self.readers[0].read(it));
            let after = self.readers[1].read(new);
            self.tighter(
                place,
                "values that were valid",
                &after.tighter_than(&before),
            );
        }
    }

    fn tighter(&mut self, place: &str, refused: &str, ids: &BTreeSet<&str>) {
        if !ids.is_empty() {
            let ids = Vec::from_iter(ids.iter().copied()).join(", ");
            let cause = format!("its rules may now refuse {refused}: {ids}");
            self.warn(place, "RULES_NO_TIGHTEN", &cause);
        }
    }

    fn warn(&mut self, field: &str, rule: &'static str, message: &str) {
        if self.warnings.len() < BREACHES_MAX {
            self.warnings.push(Breach {
                field: field.to_owned(),
                rule,
                message: excerpt(message),
            });
        }
    }
}

/// As `.proto` files and as JSON spell them.
fn reserved_names(message: &MessageDescriptor) -> HashSet<String> {
    let both = |name: &str| [name.to_owned(), camel_case(name).collect()];
    message.reserved_names().flat_map(both).collect()
}

/// The name that JSON shows for each number: the first one.
fn shown_names(declared: &EnumDescriptor) -> BTreeMap<i32, &str> {
    let mut names = BTreeMap::new();
    for value in &declared.enum_descriptor_proto().value {
        names.entry(value.number()).or_insert(value.name());
    }
    names
}

/// Whether both are the signed and the unsigned type of one encoding.
pub(super) fn has_other_sign(old: &Kind, new: &Kind) -> bool {
    [
        [Kind::Int32, Kind::Uint32],
        [Kind::Int64, Kind::Uint64],
        [Kind::Sfixed32, Kind::Fixed32],
        [Kind::Sfixed64, Kind::Fixed64],
    ]
    .iter()
    .any(|pair| old != new && pair.contains(old) && pair.contains(new))
}

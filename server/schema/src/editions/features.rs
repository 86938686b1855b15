//! The features of `google.protobuf.FeatureSet` that say something about values.
//!
//! A stored file states them at each field and type where they differ from the edition's default. So it does not matter how the
//! author has spread them over the file.

use prost_reflect::{
    Cardinality, DynamicMessage, EnumDescriptor, ExtensionDescriptor, FieldDescriptor,
    FileDescriptor, Kind, MessageDescriptor,
};

use super::draft::{Draft, Place};
use super::{Syntax, guarantees_json, has_presence, is_closed};
use crate::SchemaError;
use crate::error::require;
use crate::wire::WireType;

/// One value of one feature.
#[derive(Clone, Copy)]
pub(crate) struct Setting {
    pub(super) number: u32,
    pub(super) value: u64,
    /// As it stands after `features.` in an option.
    pub(crate) text: &'static str,
}

pub(super) const IMPLICIT: Setting = setting(1, 2, "field_presence = IMPLICIT");
pub(super) const REQUIRED: Setting = setting(1, 3, "field_presence = LEGACY_REQUIRED");
pub(super) const CLOSED: Setting = setting(2, 2, "enum_type = CLOSED");
pub(super) const EXPANDED: Setting = setting(3, 2, "repeated_field_encoding = EXPANDED");
const ANY_TEXT: Setting = setting(4, 3, "utf8_validation = NONE");
pub(super) const DELIMITED: Setting = setting(5, 2, "message_encoding = DELIMITED");
const ALLOW_JSON: Setting = setting(6, 1, "json_format = ALLOW");
pub(super) const BEST_EFFORT_JSON: Setting = setting(6, 2, "json_format = LEGACY_BEST_EFFORT");
/// Compilers leave these two features out of what they write, so a stored file allows whatever its author may have allowed.
const LENIENT: [Setting; 2] = [
    setting(7, 2, "enforce_naming_style = STYLE_LEGACY"),
    setting(8, 1, "default_symbol_visibility = EXPORT_ALL"),
];
/// The highest value of each feature that `Features` has.
const VALUES_MAX: [u64; 6] = [3, 2, 2, 3, 2, 2];

/// The values of the features 1 to 6.
#[derive(Clone, Copy)]
pub(super) struct Features([u64; 6]);

const fn setting(number: u32, value: u64, text: &'static str) -> Setting {
    Setting {
        number,
        value,
        text,
    }
}

impl Features {
    pub(super) fn defaults(syntax: Syntax) -> Self {
        Self(match syntax {
            Syntax::Proto2 => [1, 2, 2, 3, 1, 2],
            Syntax::Proto3 => [2, 1, 1, 2, 1, 1],
            Syntax::Edition2023 | Syntax::Edition2024 => [1, 1, 1, 2, 1, 1],
        })
    }

    /// Those of a field, a message or an enum of a schema. Lowering has written all of them into its options.
    pub(super) fn recorded(file: &FileDescriptor, options: impl Fn() -> DynamicMessage) -> Self {
        let syntax = Syntax::of(file);
        let mut features = Self::defaults(syntax);
        if syntax.is_edition()
            && let Some(set) = options().get_field_by_name("features")
            && let Some(set) = set.as_message()
        {
            for (number, value) in (1..).zip(&mut features.0) {
                let recorded = set.get_field_by_number(number);
                *value = recorded.and_then(|it| it.as_enum_number()).unwrap_or(0) as u64;
            }
        }
        features
    }

    /// Those of a declaration of the file `name` that inherits these.
    pub(super) fn below(
        mut self,
        name: &str,
        declaration: &Draft,
        place: Place,
    ) -> Result<Self, SchemaError> {
        let own = declaration.child(place.options)?.child(place.features)?;
        for ((number, value), max) in (1..).zip(&mut self.0).zip(VALUES_MAX) {
            *value = match own.varint(number) {
                // The descriptor.proto of `prost-reflect` has the number that NONE had before edition 2023 was released.
                Some(1) if number == ANY_TEXT.number => ANY_TEXT.value,
                own => own.unwrap_or(*value),
            };
            require(
                (1..=max).contains(value),
                name,
                "a feature has an unknown value",
            )?;
        }
        Ok(self)
    }

    pub(super) fn has(self, setting: Setting) -> bool {
        self.0[setting.number as usize - 1] == setting.value
    }

    pub(super) fn all(self) -> impl Iterator<Item = (u32, u64)> {
        (1..).zip(self.0)
    }
}

/// The settings that a file states in this edition.
pub(crate) fn of_file(syntax: Syntax) -> Vec<Setting> {
    chosen(LENIENT.map(|it| (syntax >= Syntax::Edition2024, it)))
}

/// The settings that a message states in an edition.
pub(crate) fn of_message(message: &MessageDescriptor) -> Vec<Setting> {
    let json = json_format(
        &message.parent_file(),
        &message.options(),
        message.parent_message(),
    );
    Vec::from_iter(json.filter(|_| !message.is_map_entry()))
}

/// The settings that an enum states in an edition.
pub(crate) fn of_enum(declared: &EnumDescriptor) -> Vec<Setting> {
    let json = json_format(
        &declared.parent_file(),
        &declared.options(),
        declared.parent_message(),
    );
    is_closed(declared)
        .then_some(CLOSED)
        .into_iter()
        .chain(json)
        .collect()
}

/// The settings that a field states in an edition.
pub(crate) fn of_field(field: &FieldDescriptor) -> Vec<Setting> {
    let (kind, cardinality) = (field.kind(), field.cardinality());
    let features = Features::recorded(&field.parent_file(), || field.options());
    let is_implicit = cardinality == Cardinality::Optional
        && !has_presence(field)
        && !field.parent_message().is_map_entry();
    chosen([
        (is_implicit, IMPLICIT),
        (cardinality == Cardinality::Required, REQUIRED),
        (
            field.is_list() && is_packable(&kind) && !field.is_packed(),
            EXPANDED,
        ),
        (has_text(&kind) && features.has(ANY_TEXT), ANY_TEXT),
        (field.is_group(), DELIMITED),
    ])
}

/// The settings that an extension states in an edition.
pub(crate) fn of_extension(field: &ExtensionDescriptor) -> Vec<Setting> {
    let features = Features::recorded(&field.parent_file(), || field.options());
    chosen([
        (
            field.is_list() && is_packable(&field.kind()) && !field.is_packed(),
            EXPANDED,
        ),
        (has_text(&field.kind()) && features.has(ANY_TEXT), ANY_TEXT),
        (field.is_group(), DELIMITED),
    ])
}

/// A type inherits this feature from the message around it.
fn json_format(
    file: &FileDescriptor,
    options: &DynamicMessage,
    parent: Option<MessageDescriptor>,
) -> Option<Setting> {
    let inherited = parent.is_none_or(|it| guarantees_json(file, &it.options()));
    let own = guarantees_json(file, options);
    (own != inherited).then_some(if own { ALLOW_JSON } else { BEST_EFFORT_JSON })
}

fn is_packable(kind: &Kind) -> bool {
    WireType::of(kind, false).is_packable()
}

fn has_text(kind: &Kind) -> bool {
    match kind {
        Kind::Message(entry) if entry.is_map_entry() => {
            entry.fields().any(|it| it.kind() == Kind::String)
        }
        _ => *kind == Kind::String,
    }
}

fn chosen<const N: usize>(settings: [(bool, Setting); N]) -> Vec<Setting> {
    let holding = settings.into_iter().filter(|(holds, _)| *holds);
    holding.map(|(_, setting)| setting).collect()
}

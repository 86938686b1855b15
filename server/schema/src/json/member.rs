//! A member of a JSON object: a field or an extension, which prost-reflect gives no common type.

use prost_reflect::{ExtensionDescriptor, FieldDescriptor, Kind, MessageDescriptor};

use super::well_known::{Form, is_null};
use crate::editions::has_presence;
use crate::wire::WireType;

pub(super) struct Member {
    pub(super) number: u32,
    pub(super) kind: Kind,
    pub(super) wire_type: WireType,
    pub(super) is_list: bool,
    pub(super) is_packed: bool,
    /// Whether its default value differs from no value.
    pub(super) has_presence: bool,
    pub(super) oneof: Option<i32>,
    source: Source,
}

enum Source {
    Field(FieldDescriptor),
    Extension(ExtensionDescriptor),
}

impl Member {
    pub(super) fn of_field(field: FieldDescriptor) -> Self {
        let kind = field.kind();
        Self {
            number: field.number(),
            wire_type: WireType::of(&kind, field.is_group()),
            kind,
            is_list: field.is_list(),
            is_packed: field.is_packed(),
            has_presence: has_presence(&field),
            oneof: field.field_descriptor_proto().oneof_index,
            source: Source::Field(field),
        }
    }

    pub(super) fn of_extension(extension: ExtensionDescriptor) -> Self {
        let kind = extension.kind();
        Self {
            number: extension.number(),
            wire_type: WireType::of(&kind, extension.is_group()),
            kind,
            is_list: extension.is_list(),
            is_packed: extension.is_packed(),
            has_presence: true,
            oneof: None,
            source: Source::Extension(extension),
        }
    }

    /// A field of a well-known type or of a map entry.
    pub(super) fn fixed(message: &MessageDescriptor, number: u32) -> Self {
        let field = message.get_field(number);
        Self::of_field(field.expect("a loaded schema has the true fields of these types"))
    }

    pub(super) fn named(message: &MessageDescriptor, name: &str) -> Option<Self> {
        let field = message.get_field_by_json_name(name);
        if let Some(field) = field.or_else(|| message.get_field_by_name(name)) {
            return Some(Self::of_field(field));
        }
        let name = name.strip_prefix('[')?.strip_suffix(']')?;
        let extension = message.parent_pool().get_extension_by_name(name)?;
        (extension.containing_message() == *message).then(|| Self::of_extension(extension))
    }

    /// Its name in the path of an error.
    pub(super) fn name(&self) -> &str {
        match &self.source {
            Source::Field(field) => field.name(),
            Source::Extension(extension) => extension.json_name(),
        }
    }

    pub(super) fn json_name(&self) -> &str {
        match &self.source {
            Source::Field(field) => field.json_name(),
            Source::Extension(extension) => extension.json_name(),
        }
    }

    /// The type of its entries, if it is a map.
    pub(super) fn entry(&self) -> Option<&MessageDescriptor> {
        let is_map = matches!(&self.source, Source::Field(field) if field.is_map());
        self.kind.as_message().filter(|_| is_map)
    }

    /// Whether `null` is a value of it. Otherwise `null` leaves it out.
    pub(super) fn takes_null(&self) -> bool {
        let is_value = |it| Form::of(it) == Form::Value;
        !self.is_list && (is_null(&self.kind) || self.kind.as_message().is_some_and(is_value))
    }
}

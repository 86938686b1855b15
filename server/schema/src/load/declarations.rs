//! Rules of protobuf that compilers check, and that `prost-reflect` and Kelda's readers of values rely on.

use std::collections::BTreeSet;
use std::ops::Range;

use prost_reflect::DescriptorPool;
use prost_types::field_descriptor_proto::{Label, Type};
use prost_types::{
    DescriptorProto, EnumDescriptorProto, FieldDescriptorProto, FileDescriptorProto,
};

use super::short_name;
use crate::SchemaError;
use crate::error::{at_most, require};
use crate::limits::{DEFAULT_BYTES_MAX, LIST_LENGTH_MAX, NESTING_MAX};
use crate::reach::join;

struct Checker<'a> {
    file: &'a FileDescriptorProto,
    well_known: &'a DescriptorPool,
    extendable: BTreeSet<String>,
}

/// Checks a file, and returns the full names of its messages that others may extend.
pub(super) fn check(
    file: &FileDescriptorProto,
    well_known: &DescriptorPool,
) -> Result<BTreeSet<String>, SchemaError> {
    let (name, package) = (file.name(), file.package());
    if name.is_empty() || name.contains(char::is_control) {
        return Err(SchemaError::malformed("a file has no printable name"));
    }
    at_most(
        package.split('.').count(),
        NESTING_MAX,
        "levels of packages",
    )?;
    require(
        package.is_empty() || package.split('.').all(is_identifier),
        name,
        "its package is not a valid name",
    )?;
    let mut checker = Checker {
        file,
        well_known,
        extendable: BTreeSet::new(),
    };
    checker.scope(
        package,
        &file.message_type,
        &file.enum_type,
        &file.extension,
    )?;
    Ok(checker.extendable)
}

impl Checker<'_> {
    fn scope(
        &mut self,
        scope: &str,
        messages: &[DescriptorProto],
        enums: &[EnumDescriptorProto],
        extensions: &[FieldDescriptorProto],
    ) -> Result<(), SchemaError> {
        messages
            .iter()
            .try_for_each(|message| self.message(scope, message))?;
        enums
            .iter()
            .try_for_each(|declared| self.enumeration(scope, declared))?;
        extensions
            .iter()
            .try_for_each(|extension| self.field(scope, extension, true))
    }

    fn message(&mut self, scope: &str, message: &DescriptorProto) -> Result<(), SchemaError> {
        let name = self.name(scope, message.name())?;
        let mut oneof_sizes = vec![0; message.oneof_decl.len()];
        for field in &message.field {
            self.field(&name, field, false)?;
            if let Some(index) = field.oneof_index {
                let unknown =
                    || SchemaError::invalid(&join(&name, field.name()), "its oneof does not exist");
                *oneof_sizes.get_mut(index as usize).ok_or_else(unknown)? += 1;
            }
        }
        for (oneof, size) in message.oneof_decl.iter().zip(oneof_sizes) {
            require(
                size > 0,
                &self.name(&name, oneof.name())?,
                "a oneof needs a field",
            )?;
            at_most(size, LIST_LENGTH_MAX, "fields in a oneof")?;
        }
        if message
            .options
            .as_ref()
            .is_some_and(|options| options.map_entry())
        {
            require(is_map_entry(message), &name, "it is not a valid map entry")?;
        }
        let reserved = message
            .reserved_range
            .iter()
            .map(|range| (range.start(), range.end()));
        let extensions = message
            .extension_range
            .iter()
            .map(|range| (range.start(), range.end()));
        let ranges = reserved
            .chain(extensions)
            .map(|(start, end)| start.into()..end.into());
        check_ranges(&name, ranges.collect(), 1)?;
        if !message.extension_range.is_empty() {
            self.extendable.insert(name.clone());
        }
        self.scope(
            &name,
            &message.nested_type,
            &message.enum_type,
            &message.extension,
        )
    }

    fn enumeration(&self, scope: &str, declared: &EnumDescriptorProto) -> Result<(), SchemaError> {
        let name = self.name(scope, declared.name())?;
        for value in &declared.value {
            self.name(scope, value.name())?;
        }
        let ranges = declared
            .reserved_range
            .iter()
            .map(|range| range.start().into()..i64::from(range.end()) + 1);
        check_ranges(&name, ranges.collect(), i64::MIN)
    }

    fn field(
        &self,
        scope: &str,
        field: &FieldDescriptorProto,
        is_extension: bool,
    ) -> Result<(), SchemaError> {
        let name = self.name(scope, field.name())?;
        let type_name = field.type_name();
        short_name(type_name.strip_prefix('.').unwrap_or(type_name))?;
        short_name(field.json_name())?;
        at_most(
            field.default_value().len(),
            DEFAULT_BYTES_MAX,
            "bytes in a default value",
        )?;
        let has_type = match field.r#type.map(Type::try_from) {
            None | Some(Ok(Type::Message | Type::Group | Type::Enum)) => {
                !field.type_name().is_empty()
            }
            Some(scalar) => scalar.is_ok() && field.type_name().is_empty(),
        };
        require(has_type, &name, "it has no valid type")?;
        let has_label = match field.label.map(Label::try_from) {
            None | Some(Ok(Label::Optional)) => true,
            Some(label) => label.is_ok() && field.oneof_index.is_none() && !field.proto3_optional(),
        };
        require(has_label, &name, "it has no valid label")?;
        require(
            field.extendee.is_some() == is_extension,
            &name,
            "extensions, and only they, extend a message",
        )?;
        let needs_proto2 = field.label() == Label::Required
            || field.r#type() == Type::Group
            || field.default_value.is_some();
        let cause = "proto3 has no required fields, groups or default values";
        require(
            !needs_proto2 || self.file.syntax() != "proto3",
            &name,
            cause,
        )?;
        let is_readable = field.r#type() != Type::Bytes || is_escaped(field.default_value());
        require(
            is_readable,
            &name,
            "its default value is not properly escaped",
        )
    }

    /// Checks the name of a declaration, and returns its full name.
    fn name(&self, scope: &str, name: &str) -> Result<String, SchemaError> {
        let full_name = join(scope, name);
        short_name(&full_name)?;
        if !is_identifier(name) {
            return Err(SchemaError::invalid(
                self.file.name(),
                &format!("{full_name:?} is not a valid name"),
            ));
        }
        let is_own = self.well_known.get_message_by_name(&full_name).is_none()
            && self.well_known.get_enum_by_name(&full_name).is_none();
        require(
            is_own,
            &full_name,
            "this is a well-known type; import it from google/protobuf",
        )?;
        Ok(full_name)
    }
}

/// With overlapping ranges, the library would make an error for every pair of a field and a range.
fn check_ranges(
    place: &str,
    mut ranges: Vec<Range<i64>>,
    mut start_min: i64,
) -> Result<(), SchemaError> {
    at_most(ranges.len(), LIST_LENGTH_MAX, "ranges in one type")?;
    ranges.sort_by_key(|range| range.start);
    for range in ranges {
        require(
            range.start >= start_min && !range.is_empty(),
            place,
            "a range of numbers is invalid or overlaps another",
        )?;
        start_min = range.end;
    }
    Ok(())
}

fn is_map_entry(message: &DescriptorProto) -> bool {
    let [key, value] = message.field.as_slice() else {
        return false;
    };
    let is_plain = |field: &FieldDescriptorProto| {
        field.label() == Label::Optional && field.default_value.is_none()
    };
    (key.name(), key.number(), value.name(), value.number()) == ("key", 1, "value", 2)
        && message.field.iter().all(is_plain)
        && key.type_name().is_empty()
        && !matches!(key.r#type(), Type::Double | Type::Float | Type::Bytes)
        && message.oneof_decl.is_empty()
        && message.nested_type.is_empty()
        && message.extension_range.is_empty()
}

pub(crate) fn is_identifier(name: &str) -> bool {
    name.starts_with(|first: char| !first.is_ascii_digit())
        && name
            .bytes()
            .all(|byte| byte.is_ascii_alphanumeric() || byte == b'_')
}

/// The library panics on `\x` before a character of several bytes, and on an octal escape above 255.
fn is_escaped(default: &str) -> bool {
    let overflows =
        |escape: &[u8]| matches!(escape, [b'\\', b'4'..=b'7', b'0'..=b'7', b'0'..=b'7']);
    default.is_ascii()
        && !default
            .split(r"\\")
            .any(|part| part.as_bytes().windows(4).any(overflows))
}

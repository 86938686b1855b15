//! Turns checked files into such that `prost-reflect` can load.
//!
//! A lowered file is proto2. Its option `java_package` names its true syntax, a field without presence has `proto3_optional = false`,
//! and in an edition each field, message and enum has all its features in its options.

use std::collections::{HashMap, HashSet};

use prost::Message as _;
use prost_reflect::{DescriptorPool, FieldDescriptor, Kind};
use prost_types::field_descriptor_proto::{Label, Type};
use prost_types::{DescriptorProto, FieldDescriptorProto, FileDescriptorProto};

use super::draft::{
    Draft, ENUM, ENUM_VALUE, FIELD, FIELD_LABEL, FIELD_PROTO3_OPTIONAL, FIELD_TYPE, FILE,
    FILE_EDITION, FILE_SYNTAX, IN_FILE, IN_MESSAGE, Lists, MESSAGE, MESSAGE_FIELDS, MESSAGE_ONEOFS,
    ONEOF, OPTION_PACKED, Place, RANGE, SET_FILES,
};
use super::features::{DELIMITED, EXPANDED, Features, IMPLICIT, REQUIRED};
use super::{
    Syntax, distinguish_json_names, guarantees_json, has_presence, has_similar_names, is_closed,
    is_language_features, lowered_from,
};
use crate::SchemaError;
use crate::error::require;
use crate::reach::{camel_case, join};
use crate::wire::{self, Value, WireType};

// Numbers of fields in descriptor.proto.
const FILE_IMPORTS: u32 = 3;
const FILE_PUBLIC_IMPORTS: u32 = 10;
const FILE_OPTION_IMPORTS: u32 = 15;
const OPTION_JAVA_PACKAGE: u32 = 1;
const MESSAGE_RANGES: u32 = 5;
const FIELD_JSON_NAME: u32 = 10;
const ENUM_VALUES: u32 = 2;

struct Lowering<'a> {
    file_name: &'a str,
    syntax: Syntax,
}

/// A file of an edition without the imports of language features, and with a plain import for each `import option` that is needed.
pub(crate) fn imports(
    file: Vec<u8>,
    is_needed: impl Fn(&str) -> bool,
) -> Result<Vec<u8>, SchemaError> {
    let given = Draft::decode(&file)?;
    if given.text(FILE_SYNTAX) != "editions" {
        return Ok(file);
    }
    let mut public = HashSet::new();
    for value in given.values(FILE_PUBLIC_IMPORTS) {
        let values = match value {
            Value::Bytes(bytes) => wire::packed(bytes, WireType::Varint).flatten().collect(),
            _ => vec![value],
        };
        public.extend(values.into_iter().filter_map(|it| match it {
            Value::Varint(index) => Some(index),
            _ => None,
        }));
    }
    let mut draft = Draft::decode(&file)?;
    for number in [FILE_IMPORTS, FILE_PUBLIC_IMPORTS, FILE_OPTION_IMPORTS] {
        draft.remove(number);
    }
    let for_options = given.payloads(FILE_OPTION_IMPORTS);
    let for_options = for_options.filter(|it| is_needed(&String::from_utf8_lossy(it)));
    let all = (0..).zip(given.payloads(FILE_IMPORTS).chain(for_options));
    let kept = all.filter(|(_, name)| !is_language_features(&String::from_utf8_lossy(name)));
    for (to, (from, name)) in (0..).zip(kept) {
        draft.push(FILE_IMPORTS, Value::Bytes(name));
        if public.contains(&from) {
            draft.push(FILE_PUBLIC_IMPORTS, Value::Varint(to));
        }
    }
    Ok(draft.encode())
}

/// A descriptor set in which each file is lowered if it needs that.
pub(crate) fn set(set: &[u8]) -> Result<Vec<u8>, SchemaError> {
    let mut set = Draft::decode(set)?;
    set.each(SET_FILES, |_, it| file(it))?;
    Ok(set.encode())
}

/// The rules of lowered files that need resolved names.
pub(crate) fn check(pool: &DescriptorPool) -> Result<(), SchemaError> {
    for declared in pool.all_enums() {
        let values = &declared.enum_descriptor_proto().value;
        let is_valid = values.first().is_some_and(|it| it.number() == 0) || is_closed(&declared);
        require(
            is_valid,
            declared.full_name(),
            "the first value of an open enum must be 0",
        )?;
    }
    for message in pool.all_messages().filter(|it| !it.is_map_entry()) {
        let file = message.parent_file();
        let Some(syntax) = lowered_from(&file) else {
            continue;
        };
        let (is_strict, mut seen) = (guarantees_json(&file, &message.options()), HashSet::new());
        for field in message.fields() {
            let is_new = seen.insert(String::from_iter(camel_case(field.name())));
            let cause = "another field has the same default JSON name; rename one";
            require(is_new || !is_strict, field.full_name(), cause)?;
            if syntax.is_edition() && !field.is_list() && !has_presence(&field) {
                check_implicit(&field)?;
            }
        }
    }
    Ok(())
}

fn check_implicit(field: &FieldDescriptor) -> Result<(), SchemaError> {
    let needs_presence = field.field_descriptor_proto().default_value.is_some()
        || matches!(field.kind(), Kind::Enum(declared) if is_closed(&declared));
    let cause =
        "a field with a default value or a closed enum needs features.field_presence = EXPLICIT";
    require(!needs_presence, field.full_name(), cause)
}

fn file(draft: &mut Draft) -> Result<(), SchemaError> {
    let mut file = FileDescriptorProto::decode(draft.encode().as_slice())
        .map_err(|error| SchemaError::malformed(&error.to_string()))?;
    let syntax = match file.syntax() {
        "editions" => [Syntax::Edition2023, Syntax::Edition2024]
            .into_iter()
            .find(|it| it.edition() == draft.varint(FILE_EDITION))
            .ok_or_else(|| {
                SchemaError::invalid(file.name(), "its edition is neither 2023 nor 2024")
            })?,
        "proto3" => Syntax::Proto3,
        _ => Syntax::Proto2,
    };
    if distinguish_json_names(&mut file, syntax) {
        copy_json_names(draft, IN_FILE, &file.message_type)?;
    }
    if syntax == Syntax::Proto2 || (syntax == Syntax::Proto3 && !has_similar_names(&file)) {
        return Ok(());
    }
    let lowering = Lowering {
        file_name: file.name(),
        syntax,
    };
    let features = lowering.take(Features::defaults(syntax), draft, FILE)?;
    draft.remove(FILE_SYNTAX);
    draft.remove(FILE_EDITION);
    draft.set_option(
        FILE,
        OPTION_JAVA_PACKAGE,
        Some(Value::Bytes(syntax.name().as_bytes())),
    )?;
    draft.each(IN_FILE.messages, |index, it| {
        lowering.message(it, file.package(), &file.message_type[index], features)
    })?;
    lowering.enums_and_extensions(draft, IN_FILE, &file.extension, features)
}

fn copy_json_names(
    scope: &mut Draft,
    lists: Lists,
    messages: &[DescriptorProto],
) -> Result<(), SchemaError> {
    scope.each(lists.messages, |index, draft| {
        let message = &messages[index];
        draft.each(MESSAGE_FIELDS, |index, field| {
            if let Some(name) = &message.field[index].json_name {
                field.set(FIELD_JSON_NAME, Value::Bytes(name.as_bytes()));
            }
            Ok(())
        })?;
        copy_json_names(draft, IN_MESSAGE, &message.nested_type)
    })
}

impl Lowering<'_> {
    /// The recursion is bounded because the index has checked the nesting of messages.
    fn message(
        &self,
        draft: &mut Draft,
        scope: &str,
        message: &DescriptorProto,
        inherited: Features,
    ) -> Result<(), SchemaError> {
        let name = join(scope, message.name());
        let features = self.record(inherited, draft, MESSAGE)?;
        let mut oneofs = Vec::new();
        draft.each(MESSAGE_ONEOFS, |_, it| {
            oneofs.push(self.take(features, it, ONEOF)?);
            Ok(())
        })?;
        draft.each(MESSAGE_RANGES, |_, it| {
            self.take(features, it, RANGE).map(drop)
        })?;
        // The key and the value of a map have the features of its field.
        let entries = message.nested_type.iter().filter(|it| is_map_entry(it));
        let mut entries: HashMap<_, _> = entries.map(|it| (it.name(), features)).collect();
        draft.each(MESSAGE_FIELDS, |index, it| {
            let field = &message.field[index];
            let oneof = field.oneof_index.and_then(|it| oneofs.get(it as usize));
            let own = self.record(oneof.copied().unwrap_or(features), it, FIELD)?;
            let entry = nested_name(&name, field.type_name()).and_then(|it| entries.get_mut(it));
            let is_of_map = entry.is_some() || is_map_entry(message);
            if let Some(entry) = entry {
                *entry = own;
            }
            express(it, field, own, is_of_map)
        })?;
        draft.each(IN_MESSAGE.messages, |index, it| {
            let nested = &message.nested_type[index];
            let inherited = entries.get(nested.name()).copied().unwrap_or(features);
            self.message(it, &name, nested, inherited)
        })?;
        self.enums_and_extensions(draft, IN_MESSAGE, &message.extension, features)
    }

    fn enums_and_extensions(
        &self,
        scope: &mut Draft,
        lists: Lists,
        extensions: &[FieldDescriptorProto],
        inherited: Features,
    ) -> Result<(), SchemaError> {
        scope.each(lists.enums, |_, draft| {
            let features = self.record(inherited, draft, ENUM)?;
            draft.each(ENUM_VALUES, |_, it| {
                self.take(features, it, ENUM_VALUE).map(drop)
            })
        })?;
        scope.each(lists.extensions, |index, draft| {
            let features = self.record(inherited, draft, FIELD)?;
            express(draft, &extensions[index], features, false)
        })
    }

    /// The features of a declaration, which loses those that it states.
    fn take(
        &self,
        inherited: Features,
        draft: &mut Draft,
        place: Place,
    ) -> Result<Features, SchemaError> {
        if !self.syntax.is_edition() {
            return Ok(inherited);
        }
        let features = inherited.below(self.file_name, draft, place)?;
        draft.set_features(place, [])?;
        Ok(features)
    }

    /// The features of a declaration, which then states all of them.
    fn record(
        &self,
        inherited: Features,
        draft: &mut Draft,
        place: Place,
    ) -> Result<Features, SchemaError> {
        let features = self.take(inherited, draft, place)?;
        if self.syntax.is_edition() {
            draft.set_features(place, features.all())?;
        }
        Ok(features)
    }
}

/// Gives a field the label, the type and the packing that its features mean in proto2.
fn express(
    draft: &mut Draft,
    field: &FieldDescriptorProto,
    features: Features,
    is_of_map: bool,
) -> Result<(), SchemaError> {
    if !field.proto3_optional() {
        draft.remove(FIELD_PROTO3_OPTIONAL);
        if field.label() == Label::Optional
            && field.oneof_index.is_none()
            && field.extendee.is_none()
        {
            if features.has(IMPLICIT) {
                draft.set(FIELD_PROTO3_OPTIONAL, Value::Varint(0));
            } else if features.has(REQUIRED) && !is_of_map {
                draft.set(FIELD_LABEL, Value::Varint(Label::Required as u64));
            }
        }
    }
    // Without a type it may be an enum, for which the library ignores this.
    let may_be_message = field.r#type.is_none() || field.r#type() == Type::Message;
    if features.has(DELIMITED) && may_be_message && !is_of_map {
        draft.set(FIELD_TYPE, Value::Varint(Type::Group as u64));
    }
    let is_open = field.options.as_ref().is_none_or(|it| it.packed.is_none());
    if field.label() == Label::Repeated && is_open && !features.has(EXPANDED) {
        draft.set_option(FIELD, OPTION_PACKED, Some(Value::Varint(1)))?;
    }
    Ok(())
}

fn is_map_entry(message: &DescriptorProto) -> bool {
    message.options.as_ref().is_some_and(|it| it.map_entry())
}

/// The name that a type has if the message `scope` declares it.
fn nested_name<'a>(scope: &str, type_name: &'a str) -> Option<&'a str> {
    match type_name.strip_prefix('.') {
        Some(full_name) => full_name.strip_prefix(scope)?.strip_prefix('.'),
        None => Some(type_name),
    }
}

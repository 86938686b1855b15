//! The types that a message reaches, and one view of fields and extensions.

use std::collections::{HashMap, HashSet};

use prost_reflect::{
    Cardinality, DescriptorPool, DynamicMessage, EnumDescriptor, ExtensionDescriptor,
    FieldDescriptor, FileDescriptor, Kind, MessageDescriptor, OneofDescriptor, Value,
};

use crate::editions::features::{self, Setting};
use crate::editions::has_presence;

/// These packages come along as imports. Their users neither change them nor send their types as their own.
const LIBRARIES: [&str; 3] = ["google.protobuf", "google.api", "buf.validate"];

/// The types that can occur in a value, nearest to the root first.
pub(crate) struct Reach {
    pub(crate) messages: Vec<MessageDescriptor>,
    pub(crate) enums: Vec<EnumDescriptor>,
    /// Full names of both.
    pub(crate) names: HashSet<String>,
}

/// A field or an extension.
pub(crate) struct Member {
    pub(crate) full_name: String,
    pub(crate) number: u32,
    pub(crate) kind: Kind,
    pub(crate) cardinality: Cardinality,
    pub(crate) is_group: bool,
    pub(crate) is_map: bool,
    pub(crate) is_extension: bool,
    /// Whether its default value differs from no value.
    pub(crate) has_presence: bool,
    pub(crate) json_name: String,
    pub(crate) default: Value,
    /// Never the oneof that a compiler makes for `optional`.
    pub(crate) oneof: Option<OneofDescriptor>,
    source: Source,
}

enum Source {
    Field(FieldDescriptor),
    Extension(ExtensionDescriptor),
}

impl Reach {
    /// The types that `root` reaches through fields and extensions.
    pub(crate) fn of(root: &MessageDescriptor) -> Self {
        Self::of_all(vec![root.clone()])
    }

    /// Also the types that can be in an `Any`, if `root` reaches one: all messages of the schema but those that serve in options.
    pub(crate) fn with_payloads(root: &MessageDescriptor) -> Self {
        let direct = Self::of(root);
        if !direct.has_any() {
            return direct;
        }
        let pool = root.parent_pool();
        let options = pool
            .all_extensions()
            .filter(|it| is_library(&it.containing_message()))
            .filter_map(|it| it.kind().as_message().cloned());
        let in_options = Self::of_all(options.collect()).names;
        let payloads = pool.all_messages().filter(|it| {
            !it.is_map_entry() && !is_library(it) && !in_options.contains(it.full_name())
        });
        Self::of_all(direct.messages.into_iter().chain(payloads).collect())
    }

    pub(crate) fn has_any(&self) -> bool {
        self.names.contains("google.protobuf.Any")
    }

    pub(crate) fn of_all(mut messages: Vec<MessageDescriptor>) -> Self {
        let (mut names, mut enums) = (HashSet::new(), Vec::new());
        messages.retain(|it| names.insert(it.full_name().to_owned()));
        let mut next = 0;
        while let Some(message) = messages.get(next).cloned() {
            next += 1;
            let extensions = message.extensions().map(|extension| extension.kind());
            for kind in message.fields().map(|field| field.kind()).chain(extensions) {
                match kind {
                    Kind::Message(found) if names.insert(found.full_name().to_owned()) => {
                        messages.push(found);
                    }
                    Kind::Enum(found) if names.insert(found.full_name().to_owned()) => {
                        enums.push(found);
                    }
                    _ => {}
                }
            }
        }
        Self {
            messages,
            enums,
            names,
        }
    }
}

impl Member {
    /// The fields of `message`, and then the extensions of it.
    pub(crate) fn all(message: &MessageDescriptor) -> impl Iterator<Item = Self> {
        let extensions = message.extensions().map(|found| Self::extension(&found));
        message
            .fields()
            .map(|field| Self::field(&field))
            .chain(extensions)
    }

    pub(crate) fn field(field: &FieldDescriptor) -> Self {
        Self {
            full_name: field.full_name().to_owned(),
            number: field.number(),
            kind: field.kind(),
            cardinality: field.cardinality(),
            is_group: field.is_group(),
            is_map: field.is_map(),
            is_extension: false,
            has_presence: has_presence(field),
            json_name: field.json_name().to_owned(),
            default: field.default_value(),
            oneof: field
                .containing_oneof()
                .filter(|oneof| !oneof.is_synthetic()),
            source: Source::Field(field.clone()),
        }
    }

    pub(crate) fn extension(extension: &ExtensionDescriptor) -> Self {
        Self {
            full_name: extension.full_name().to_owned(),
            number: extension.number(),
            kind: extension.kind(),
            cardinality: extension.cardinality(),
            is_group: extension.is_group(),
            is_map: extension.is_map(),
            is_extension: true,
            has_presence: extension.supports_presence(),
            json_name: extension.json_name().to_owned(),
            default: extension.default_value(),
            oneof: None,
            source: Source::Extension(extension.clone()),
        }
    }

    pub(crate) fn file(&self) -> FileDescriptor {
        match &self.source {
            Source::Field(field) => field.parent_file(),
            Source::Extension(extension) => extension.parent_file(),
        }
    }

    /// The features that it states if its file has an edition.
    pub(crate) fn settings(&self) -> Vec<Setting> {
        match &self.source {
            Source::Field(field) => features::of_field(field),
            Source::Extension(extension) => features::of_extension(extension),
        }
    }

    pub(crate) fn options(&self) -> DynamicMessage {
        match &self.source {
            Source::Field(field) => field.options(),
            Source::Extension(extension) => extension.options(),
        }
    }

    /// The name within its message, which for an extension is the full name in brackets.
    pub(crate) fn name(&self) -> &str {
        if self.is_extension {
            &self.json_name
        } else {
            split(&self.full_name).1
        }
    }
}

pub(crate) fn is_library(message: &MessageDescriptor) -> bool {
    LIBRARIES.contains(&message.package_name())
}

/// A scalar type as `.proto` files spell it, or the full name of another type.
pub(crate) fn type_name(kind: &Kind) -> String {
    format!("{kind:?}")
}

/// The scope of a full name, and its last part.
pub(crate) fn split(full_name: &str) -> (&str, &str) {
    full_name.rsplit_once('.').unwrap_or(("", full_name))
}

/// The full name of `name` in `scope`.
pub(crate) fn join(scope: &str, name: &str) -> String {
    if scope.is_empty() {
        name.to_owned()
    } else {
        [scope, name].join(".")
    }
}

/// The reserved names of each message that has some, also in their JSON form.
pub(crate) type ReservedNames = HashMap<String, HashSet<String>>;

pub(crate) fn reserved_names(pool: &DescriptorPool) -> ReservedNames {
    let of_message = |message: MessageDescriptor| {
        let both = |name: &str| [name.to_owned(), String::from_iter(camel_case(name))];
        let names: HashSet<_> = message.reserved_names().flat_map(both).collect();
        (!names.is_empty()).then(|| (message.full_name().to_owned(), names))
    };
    pool.all_messages().filter_map(of_message).collect()
}

/// The JSON name that a field has without the option `json_name`.
pub(crate) fn camel_case(name: &str) -> impl Iterator<Item = char> {
    name.split('_').enumerate().flat_map(|(index, word)| {
        word.char_indices().map(move |(at, it)| {
            if index > 0 && at == 0 {
                it.to_ascii_uppercase()
            } else {
                it
            }
        })
    })
}

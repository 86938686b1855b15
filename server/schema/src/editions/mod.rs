//! Protobuf's editions, and names that only `prost-reflect` refuses.
//!
//! That library knows no editions, and refuses `filename` beside `file_name` in proto3. So it gets such files `lower`ed to proto2,
//! and `raise` writes them back for storage. A lowered field has the right label, type and packing. Proto2 cannot express all else,
//! so ask this module for the syntax of a file, the presence of a field and the type of an enum.

mod draft;
pub(crate) mod features;
pub(crate) mod lower;
mod names;
pub(crate) mod raise;

use prost_reflect::{DynamicMessage, EnumDescriptor, FieldDescriptor, FileDescriptor};

use self::features::{BEST_EFFORT_JSON, CLOSED, Features};
pub use self::names::{distinguish_json_names, has_similar_names};
use crate::wire::{self, Value};

/// The language of a file.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Syntax {
    Proto2,
    Proto3,
    Edition2023,
    Edition2024,
}

impl Syntax {
    /// That of a schema's file, as its author wrote it.
    #[expect(clippy::disallowed_methods, reason = "this replaces it")]
    pub fn of(file: &FileDescriptor) -> Self {
        lowered_from(file).unwrap_or(match file.syntax() {
            prost_reflect::Syntax::Proto2 => Self::Proto2,
            prost_reflect::Syntax::Proto3 => Self::Proto3,
        })
    }

    /// The syntax with this [`name`](Self::name).
    pub fn named(name: &str) -> Option<Self> {
        let all = [
            Self::Proto2,
            Self::Proto3,
            Self::Edition2023,
            Self::Edition2024,
        ];
        all.into_iter().find(|it| it.name() == name)
    }

    /// The string in the first statement of a `.proto` file.
    pub fn name(self) -> &'static str {
        match self {
            Self::Proto2 => "proto2",
            Self::Proto3 => "proto3",
            Self::Edition2023 => "2023",
            Self::Edition2024 => "2024",
        }
    }

    pub fn is_edition(self) -> bool {
        self.edition().is_some()
    }

    /// Appends the fields that state it to an encoded `FileDescriptorProto` that has none.
    pub fn put(self, file: &mut Vec<u8>) {
        if let Some(edition) = self.edition() {
            wire::put(file, draft::FILE_SYNTAX, Value::Bytes(b"editions"));
            wire::put(file, draft::FILE_EDITION, Value::Varint(edition));
        } else if self == Self::Proto3 {
            wire::put(file, draft::FILE_SYNTAX, Value::Bytes(b"proto3"));
        }
    }

    /// Its number in `google.protobuf.Edition`.
    fn edition(self) -> Option<u64> {
        match self {
            Self::Proto2 | Self::Proto3 => None,
            Self::Edition2023 => Some(1000),
            Self::Edition2024 => Some(1001),
        }
    }
}

/// Whether a field that has its default value differs from one that is not set.
#[expect(clippy::disallowed_methods, reason = "this replaces it")]
pub fn has_presence(field: &FieldDescriptor) -> bool {
    let is_implicit = || {
        field.field_descriptor_proto().proto3_optional == Some(false)
            && lowered_from(&field.parent_file()).is_some()
            && field.kind().as_message().is_none()
    };
    field.supports_presence() && !is_implicit()
}

/// Whether an enum takes only the numbers that it declares.
pub fn is_closed(declared: &EnumDescriptor) -> bool {
    Features::recorded(&declared.parent_file(), || declared.options()).has(CLOSED)
}

/// Whether protobuf guarantees a JSON form for the message or enum of `file` that has these options.
pub fn guarantees_json(file: &FileDescriptor, options: &DynamicMessage) -> bool {
    !Features::recorded(file, || options.clone()).has(BEST_EFFORT_JSON)
}

/// Whether a file declares features that only steer the code generator of a language, as `cpp_features.proto` does.
pub fn is_language_features(file_name: &str) -> bool {
    file_name.starts_with("google/protobuf/") && file_name.ends_with("_features.proto")
}

/// The true syntax of a lowered file. No given file has this option, since loading drops the standard options of files.
pub(crate) fn lowered_from(file: &FileDescriptor) -> Option<Syntax> {
    Syntax::named(
        file.file_descriptor_proto()
            .options
            .as_ref()?
            .java_package(),
    )
}

//! A stored descriptor set that can be edited. The types of `prost-types` would lose its custom options, and with them its rules.
//!
//! These have the fields that `load/canonical.rs` keeps. Parts that are never edited stay bytes.

use std::collections::HashSet;

use prost::Message;
use prost_types::descriptor_proto::ReservedRange;

#[derive(Clone, PartialEq, Message)]
pub(super) struct SetDraft {
    #[prost(message, repeated, tag = "1")]
    pub(super) files: Vec<FileDraft>,
}

#[derive(Clone, PartialEq, Message)]
pub(super) struct FileDraft {
    #[prost(string, tag = "1")]
    pub(super) name: String,
    #[prost(string, optional, tag = "2")]
    pub(super) package: Option<String>,
    #[prost(string, repeated, tag = "3")]
    pub(super) imports: Vec<String>,
    #[prost(message, repeated, tag = "4")]
    messages: Vec<MessageDraft>,
    #[prost(message, repeated, tag = "5")]
    enums: Vec<EnumDraft>,
    #[prost(bytes = "vec", repeated, tag = "7")]
    extensions: Vec<Vec<u8>>,
    #[prost(bytes = "vec", optional, tag = "8")]
    options: Option<Vec<u8>>,
    #[prost(string, optional, tag = "12")]
    syntax: Option<String>,
}

#[derive(Clone, PartialEq, Message)]
pub(super) struct MessageDraft {
    #[prost(string, tag = "1")]
    name: String,
    #[prost(message, repeated, tag = "2")]
    pub(super) fields: Vec<FieldDraft>,
    #[prost(message, repeated, tag = "3")]
    messages: Vec<MessageDraft>,
    #[prost(message, repeated, tag = "4")]
    enums: Vec<EnumDraft>,
    #[prost(bytes = "vec", repeated, tag = "5")]
    pub(super) extension_ranges: Vec<Vec<u8>>,
    #[prost(bytes = "vec", repeated, tag = "6")]
    extensions: Vec<Vec<u8>>,
    #[prost(bytes = "vec", optional, tag = "7")]
    options: Option<Vec<u8>>,
    #[prost(bytes = "vec", repeated, tag = "8")]
    pub(super) oneofs: Vec<Vec<u8>>,
    #[prost(message, repeated, tag = "9")]
    pub(super) reserved_ranges: Vec<ReservedRange>,
    #[prost(string, repeated, tag = "10")]
    pub(super) reserved_names: Vec<String>,
}

#[derive(Clone, PartialEq, Message)]
pub(super) struct FieldDraft {
    #[prost(string, tag = "1")]
    name: String,
    #[prost(int32, tag = "3")]
    number: i32,
    #[prost(int32, optional, tag = "4")]
    label: Option<i32>,
    #[prost(int32, optional, tag = "5")]
    kind: Option<i32>,
    #[prost(string, optional, tag = "6")]
    type_name: Option<String>,
    #[prost(string, optional, tag = "7")]
    default_value: Option<String>,
    #[prost(bytes = "vec", optional, tag = "8")]
    options: Option<Vec<u8>>,
    #[prost(int32, optional, tag = "9")]
    pub(super) oneof_index: Option<i32>,
    #[prost(string, optional, tag = "10")]
    json_name: Option<String>,
    #[prost(bool, optional, tag = "17")]
    proto3_optional: Option<bool>,
}

#[derive(Clone, PartialEq, Message)]
pub(super) struct EnumDraft {
    #[prost(string, tag = "1")]
    name: String,
    #[prost(bytes = "vec", repeated, tag = "2")]
    pub(super) values: Vec<Vec<u8>>,
    #[prost(bytes = "vec", optional, tag = "3")]
    pub(super) options: Option<Vec<u8>>,
    /// Unlike those of a message, they include their end.
    #[prost(message, repeated, tag = "4")]
    pub(super) reserved_ranges: Vec<ReservedRange>,
    #[prost(string, repeated, tag = "5")]
    pub(super) reserved_names: Vec<String>,
}

/// The declarations of a file or a message.
pub(super) struct Scope<'a> {
    pub(super) messages: &'a mut Vec<MessageDraft>,
    pub(super) enums: &'a mut Vec<EnumDraft>,
    pub(super) extensions: &'a mut Vec<Vec<u8>>,
}

/// A declaration of `prost-types` as a draft, and so without its rules.
pub(super) fn drafted<T: Message + Default>(declaration: &impl Message) -> T {
    T::decode(declaration.encode_to_vec().as_slice()).expect("both have the same fields")
}

impl FileDraft {
    /// A file without declarations, which has the name, the package and the syntax of another.
    pub(super) fn like(file: &prost_types::FileDescriptorProto) -> Self {
        Self {
            name: file.name().to_owned(),
            package: file.package.clone(),
            syntax: file.syntax.clone(),
            ..Self::default()
        }
    }

    /// That of the message with this path, as its descriptor gives it; with an empty path, that of the file.
    pub(super) fn scope(&mut self, path: &[i32]) -> Scope<'_> {
        let mut scope = Scope {
            messages: &mut self.messages,
            enums: &mut self.enums,
            extensions: &mut self.extensions,
        };
        for index in path.iter().skip(1).step_by(2) {
            let messages = scope.messages;
            let message = &mut messages[*index as usize];
            scope = Scope {
                messages: &mut message.messages,
                enums: &mut message.enums,
                extensions: &mut message.extensions,
            };
        }
        scope
    }

    /// The scope that declares the message or enum with this path, and its index there.
    pub(super) fn find(&mut self, path: &[i32]) -> (Scope<'_>, usize) {
        let (outer, [_, index]) = path.split_last_chunk::<2>().expect("a type has a path");
        (self.scope(outer), *index as usize)
    }
}

impl MessageDraft {
    /// Other protobuf libraries demand that the oneofs of `optional` fields come last.
    pub(super) fn sort_oneofs(&mut self) {
        let optional = self.fields.iter().filter(|it| it.proto3_optional());
        let synthetic: HashSet<_> = optional.filter_map(|it| it.oneof_index).collect();
        let mut sorted: Vec<(i32, _)> = (0..).zip(std::mem::take(&mut self.oneofs)).collect();
        sorted.sort_by_key(|(index, _)| synthetic.contains(index));
        let mut moved = vec![0; sorted.len()];
        for (to, (from, oneof)) in (0..).zip(sorted) {
            moved[from as usize] = to;
            self.oneofs.push(oneof);
        }
        let indexes = self.fields.iter_mut();
        for index in indexes.filter_map(|it| it.oneof_index.as_mut()) {
            *index = moved[*index as usize];
        }
    }
}

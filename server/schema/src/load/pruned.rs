//! Cuts protovalidate's file down to the rules that a schema uses.
//!
//! The original has 55 KB, and differs between releases and from the copy in the command line. Whole, it would fill the room for
//! schemas, and one `.proto` file would make a new version whenever another tool sends it.

use std::collections::{BTreeSet, HashSet};

use prost_reflect::{DescriptorPool, FileDescriptor, Kind, MessageDescriptor};
use prost_types::{
    DescriptorProto, EnumDescriptorProto, FieldDescriptorProto, FileDescriptorProto,
};

use super::RULES_PACKAGE;
use super::used::Used;
use crate::editions::Syntax;
use crate::reach::{Reach, type_name};

/// Whether `file` has the shape of protovalidate's file, and serves only in options.
pub(super) fn applies(file: &FileDescriptor, root: &MessageDescriptor) -> bool {
    let (pool, well_known) = (file.parent_pool(), DescriptorPool::global());
    let is_flat = |it: &DescriptorProto| {
        it.nested_type.is_empty() && it.enum_type.is_empty() && it.extension.is_empty()
    };
    let is_elsewhere = |kind: Kind| file_of(&kind).as_ref() != Some(file);
    let mut other_messages = pool.all_messages().filter(|it| it.parent_file() != *file);
    let mut other_extensions = pool.all_extensions().filter(|it| it.parent_file() != *file);
    let in_values = Reach::of(root).names;
    // Before it moved to proto2, its oneofs gave presence to the rules.
    Syntax::of(file) == Syntax::Proto2
        && file.package_name() == RULES_PACKAGE
        && file
            .file_descriptor_proto()
            .message_type
            .iter()
            .all(is_flat)
        && file
            .dependencies()
            .all(|it| well_known.get_file_by_name(it.name()).is_some())
        && root.parent_file() != *file
        && file
            .extensions()
            .all(|it| !in_values.contains(it.containing_message().full_name()))
        && other_messages.all(|it| it.fields().all(|field| is_elsewhere(field.kind())))
        && other_extensions.all(|it| is_elsewhere(it.kind()))
}

/// The used fields and extensions with their types, sorted, and without options, oneofs and reserved numbers.
pub(super) fn file(file: &FileDescriptor, Used(used): &Used) -> FileDescriptorProto {
    let mut pruned = FileDescriptorProto {
        name: Some(file.name().to_owned()),
        package: Some(RULES_PACKAGE.to_owned()),
        ..FileDescriptorProto::default()
    };
    let (mut kinds, mut extended) = (Vec::new(), HashSet::new());
    for extension in file.parent_pool().all_extensions() {
        let extendee = extension.containing_message();
        if extension.parent_file() == *file {
            if !used.contains(extension.full_name()) {
                continue;
            }
            pruned
                .extension
                .push(bare(extension.field_descriptor_proto()));
            kinds.extend([extension.kind(), Kind::Message(extendee.clone())]);
        }
        extended.insert(extendee.full_name().to_owned());
    }
    for message in file.messages() {
        let fields = message.fields().filter(|it| used.contains(it.full_name()));
        kinds.extend(fields.map(|it| it.kind()));
    }
    let types: HashSet<_> = kinds.iter().map(type_name).collect();
    for message in file.messages() {
        let is_extended = extended.contains(message.full_name());
        if is_extended || types.contains(message.full_name()) {
            let fields = message.fields().filter(|it| used.contains(it.full_name()));
            let ranges = message.descriptor_proto().extension_range.iter();
            pruned.message_type.push(DescriptorProto {
                name: Some(message.name().to_owned()),
                field: fields.map(|it| bare(it.field_descriptor_proto())).collect(),
                extension_range: ranges.filter(|_| is_extended).cloned().collect(),
                ..DescriptorProto::default()
            });
        }
    }
    for declared in file.enums().filter(|it| types.contains(it.full_name())) {
        pruned.enum_type.push(EnumDescriptorProto {
            reserved_range: Vec::new(),
            reserved_name: Vec::new(),
            ..declared.enum_descriptor_proto().clone()
        });
    }
    let imports = kinds.iter().filter_map(file_of).filter(|it| it != file);
    pruned
        .dependency
        .extend(BTreeSet::from_iter(imports.map(|it| it.name().to_owned())));
    pruned.extension.sort_by(|a, b| a.name.cmp(&b.name));
    pruned.message_type.sort_by(|a, b| a.name.cmp(&b.name));
    pruned.enum_type.sort_by(|a, b| a.name.cmp(&b.name));
    pruned
}

fn bare(field: &FieldDescriptorProto) -> FieldDescriptorProto {
    FieldDescriptorProto {
        options: None,
        oneof_index: None,
        ..field.clone()
    }
}

fn file_of(kind: &Kind) -> Option<FileDescriptor> {
    match kind {
        Kind::Message(message) => Some(message.parent_file()),
        Kind::Enum(declared) => Some(declared.parent_file()),
        _ => None,
    }
}

//! Makes a parsed file what protoc would have made of it.

use std::collections::HashSet;

use prost_types::{DescriptorProto, FieldDescriptorProto, FileDescriptorProto};

use super::{
    parts::Parts,
    rewrite::{MAP_ESCAPE, NAME_ESCAPE},
};

pub(super) fn file(file: &mut FileDescriptorProto) {
    for option in Parts::of(file).options {
        // The name stays too, since the option may be an enum.
        match option.identifier_value() {
            "inf" => option.double_value = Some(f64::INFINITY),
            "nan" => option.double_value = Some(f64::NAN),
            _ => {}
        }
    }
    file.extension.iter_mut().for_each(field);
    let mut enums = Vec::from_iter(&mut file.enum_type);
    let mut waiting = Vec::from_iter(&mut file.message_type);
    while let Some(message) = waiting.pop() {
        let fields = message.field.iter_mut().chain(&mut message.extension);
        fields.for_each(field);
        name_synthetic_oneofs(message);
        message.reserved_name.iter_mut().for_each(reserved_name);
        enums.extend(&mut message.enum_type);
        waiting.extend(&mut message.nested_type);
    }
    let names = enums.into_iter().flat_map(|it| &mut it.reserved_name);
    names.for_each(reserved_name);
}

fn reserved_name(name: &mut String) {
    if let Some(numbers) = name.strip_prefix(NAME_ESCAPE) {
        let numbers = numbers.split('_').filter_map(|it| it.parse().ok());
        *name = numbers.filter_map(char::from_u32).collect();
    }
}

fn field(field: &mut FieldDescriptorProto) {
    if let Some(name) = field.type_name().strip_prefix(MAP_ESCAPE) {
        field.type_name = Some(name.to_owned());
    }
}

/// The parser names the oneof of an `optional` field without regard to the other names of its message.
fn name_synthetic_oneofs(message: &mut DescriptorProto) {
    let optional = message.field.iter().filter(|it| it.proto3_optional());
    let synthetic = Vec::from_iter(optional.filter_map(|it| Some((it.name(), it.oneof_index?))));
    // They come last.
    let declared = message.oneof_decl.len() - synthetic.len();
    let oneofs = message.oneof_decl[..declared].iter().map(|it| it.name());
    let names = message.field.iter().map(|it| it.name()).chain(oneofs);
    let mut taken: HashSet<_> = names.map(str::to_owned).collect();
    for (field, index) in synthetic {
        let mut name = format!("_{}", field.strip_prefix('_').unwrap_or(field));
        while !taken.insert(name.clone()) {
            name.insert(0, 'X');
        }
        message.oneof_decl[index as usize].name = Some(name);
    }
}

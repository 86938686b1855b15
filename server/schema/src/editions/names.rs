//! Names of fields that protoc accepts and `prost-reflect` does not.

use std::collections::{HashMap, HashSet};

use prost_types::{DescriptorProto, FieldDescriptorProto, FileDescriptorProto};

use super::Syntax;
use crate::reach::camel_case;

/// Whether two fields of a message differ only in case and underscores, which early compilers refused in proto3.
pub fn has_similar_names(file: &FileDescriptorProto) -> bool {
    let mut waiting = Vec::from_iter(&file.message_type);
    while let Some(message) = waiting.pop() {
        let mut seen = HashSet::new();
        let mut names = message.field.iter().map(FieldDescriptorProto::name);
        if names.any(|it| !seen.insert(it.replace('_', "").to_ascii_lowercase())) {
            return true;
        }
        waiting.extend(&message.nested_type);
    }
    false
}

/// Where protoc only warns that fields share a JSON name, gives each its own name instead, which every parser of JSON accepts.
///
/// Returns whether it has changed the file.
pub fn distinguish_json_names(file: &mut FileDescriptorProto, syntax: Syntax) -> bool {
    let chosen_max = match syntax {
        Syntax::Proto3 => return false,
        Syntax::Proto2 => 1,
        Syntax::Edition2023 | Syntax::Edition2024 => 0,
    };
    let (mut waiting, mut is_changed) = (Vec::from_iter(&mut file.message_type), false);
    while let Some(DescriptorProto {
        field, nested_type, ..
    }) = waiting.pop()
    {
        let mut by_name = HashMap::<String, Vec<&mut FieldDescriptorProto>>::new();
        for field in field {
            let name = field.json_name.clone();
            let name = name.unwrap_or_else(|| camel_case(field.name()).collect());
            by_name.entry(name).or_default().push(field);
        }
        for (name, fields) in by_name.into_iter().filter(|(_, it)| it.len() > 1) {
            let chosen = fields
                .iter()
                .filter(|it| camel_case(it.name()).ne(name.chars()));
            if chosen.count() <= chosen_max {
                is_changed = true;
                for field in fields {
                    field.json_name = field.name.clone();
                }
            }
        }
        waiting.extend(nested_type);
    }
    is_changed
}

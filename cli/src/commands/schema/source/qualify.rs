//! Writes a name in full where a package that its file cannot see would hide it.
//!
//! In the package `acme.shop`, `google.protobuf.Any` means `acme.google.protobuf.Any` if the file imports one of the package
//! `acme.google`. protoc looks only at the file's imports for that, whereas `prost-reflect` looks at all files that it has.

use std::{collections::HashSet, iter};

use prost_types::FileDescriptorProto;
use protox::prost_reflect::DescriptorPool;

use super::parts::Parts;

/// The imports of `file` are flattened, and in `pool`.
pub(super) fn file(file: &mut FileDescriptorProto, pool: &DescriptorPool) {
    let package = file.package().to_owned();
    let imports: HashSet<&str> = file.dependency.iter().map(String::as_str).collect();
    let mut visible: HashSet<&str> = scopes(&package).collect();
    let mut all: HashSet<&str> = HashSet::new();
    for other in pool.file_descriptor_protos() {
        all.extend(scopes(other.package()));
        if imports.contains(other.name()) {
            visible.extend(scopes(other.package()));
        }
    }
    let hiding: HashSet<&str> = all
        .difference(&visible)
        .filter_map(|it| it.rsplit_once('.'))
        .filter(|(parent, _)| scopes(&package).any(|it| it == *parent))
        .map(|(_, last)| last)
        .collect();
    let parts = Parts::of(file);
    let mut names = parts.type_names;
    for option in parts.options {
        // Only the name of an extension can have a dot.
        for part in &mut option.name {
            names.push(&mut part.name_part);
        }
    }
    for name in names {
        let Some((first, _)) = name.split_once('.') else {
            continue;
        };
        if !hiding.contains(first) || parts.declared.contains(first) {
            continue;
        }
        let has_first = |prefix: &String| {
            let full_name = format!("{prefix}{first}");
            visible.contains(full_name.as_str()) || pool.get_message_by_name(&full_name).is_some()
        };
        let prefixes = scopes(&package).map(|it| format!("{it}."));
        let prefix = prefixes.chain([String::new()]).find(has_first);
        if let Some(prefix) = prefix {
            *name = format!(".{prefix}{name}");
        }
    }
}

/// `a.b.c`, `a.b` and `a`.
fn scopes(package: &str) -> impl Iterator<Item = &str> {
    iter::successors(Some(package), |it| Some(it.rsplit_once('.')?.0))
}

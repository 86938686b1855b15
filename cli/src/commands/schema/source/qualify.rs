//! Writes a name in full where a package or a type that its file cannot see would hide it.
//!
//! In the package `acme.shop`, `google.protobuf.Any` means `acme.google.protobuf.Any` if the file imports one of the package
//! `acme.google`. protoc looks only at the file's imports for that, whereas `prost-reflect` looks at all files that it has.

use std::{
    collections::{BTreeSet, HashSet},
    iter,
};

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

/// Resolves the names of types past those of `hidden`, the files that `file` imports for their options alone.
pub(super) fn past(
    hidden: &BTreeSet<&str>,
    file: &mut FileDescriptorProto,
    pool: &DescriptorPool,
) -> Result<(), String> {
    if hidden.is_empty() {
        return Ok(());
    }
    let package = file.package().to_owned();
    let parts = Parts::of(file);
    for name in parts.type_names {
        let first = name.split('.').next().unwrap_or_default();
        if parts.declared.contains(first) {
            continue;
        }
        let candidates = match name.strip_prefix('.') {
            Some(full_name) => vec![full_name.to_owned()],
            None => {
                let within = scopes(&package).map(|it| format!("{it}.{name}"));
                within.chain([name.clone()]).collect()
            }
        };
        let found = Vec::from_iter(candidates.into_iter().filter_map(|full_name| {
            let message = pool.get_message_by_name(&full_name);
            let file = message.map(|it| it.parent_file());
            let file = file.or_else(|| Some(pool.get_enum_by_name(&full_name)?.parent_file()))?;
            Some((full_name, file))
        }));
        let Some((_, hiding)) = found.first().filter(|it| hidden.contains(it.1.name())) else {
            continue;
        };
        let Some((full_name, _)) = found.iter().find(|it| !hidden.contains(it.1.name())) else {
            return Err(format!(
                "{name} is declared in {:?}, which is imported for its options alone: import it without the word option",
                hiding.name()
            ));
        };
        *name = format!(".{full_name}");
    }
    Ok(())
}

/// `a.b.c`, `a.b` and `a`.
fn scopes(package: &str) -> impl Iterator<Item = &str> {
    iter::successors(Some(package), |it| Some(it.rsplit_once('.')?.0))
}

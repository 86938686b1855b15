//! Writes a name in full where a package that its file cannot see would hide it.
//!
//! In the package `acme.shop`, `google.protobuf.Any` means `acme.google.protobuf.Any` if the file imports one of the package
//! `acme.google`. protoc looks only at the file's imports for that, whereas `prost-reflect` looks at all files that it has.

use std::{collections::HashSet, iter};

use prost_types::{
    EnumDescriptorProto, FieldDescriptorProto, FileDescriptorProto, UninterpretedOption,
};
use protox::prost_reflect::DescriptorPool;

/// The names of types and options that a file uses, and the short names of the types that it declares.
#[derive(Default)]
struct Names<'a> {
    used: Vec<&'a mut String>,
    declared: HashSet<String>,
}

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
    let names = Names::of(file);
    for name in names.used {
        let Some((first, _)) = name.split_once('.') else {
            continue;
        };
        if !hiding.contains(first) || names.declared.contains(first) {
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

impl<'a> Names<'a> {
    fn of(file: &'a mut FileDescriptorProto) -> Self {
        let mut names = Self::default();
        names.options(file.options.as_mut().map(|it| &mut it.uninterpreted_option));
        names.fields(&mut file.extension);
        names.enums(&mut file.enum_type);
        for service in &mut file.service {
            let options = service.options.as_mut();
            names.options(options.map(|it| &mut it.uninterpreted_option));
            for method in &mut service.method {
                names.used.extend(method.input_type.as_mut());
                names.used.extend(method.output_type.as_mut());
                let options = method.options.as_mut();
                names.options(options.map(|it| &mut it.uninterpreted_option));
            }
        }
        let mut waiting = Vec::from_iter(&mut file.message_type);
        while let Some(message) = waiting.pop() {
            names.declared.insert(message.name().to_owned());
            let options = message.options.as_mut();
            names.options(options.map(|it| &mut it.uninterpreted_option));
            for oneof in &mut message.oneof_decl {
                let options = oneof.options.as_mut();
                names.options(options.map(|it| &mut it.uninterpreted_option));
            }
            names.fields(&mut message.field);
            names.fields(&mut message.extension);
            names.enums(&mut message.enum_type);
            waiting.extend(&mut message.nested_type);
        }
        names
    }

    fn fields(&mut self, fields: &'a mut [FieldDescriptorProto]) {
        for field in fields {
            self.used.extend(field.type_name.as_mut());
            self.used.extend(field.extendee.as_mut());
            let options = field.options.as_mut();
            self.options(options.map(|it| &mut it.uninterpreted_option));
        }
    }

    fn enums(&mut self, enums: &'a mut [EnumDescriptorProto]) {
        for declared in enums {
            let options = declared.options.as_mut();
            self.options(options.map(|it| &mut it.uninterpreted_option));
            for value in &mut declared.value {
                let options = value.options.as_mut();
                self.options(options.map(|it| &mut it.uninterpreted_option));
            }
        }
    }

    /// Only the name of an extension can have a dot.
    fn options(&mut self, options: Option<&'a mut Vec<UninterpretedOption>>) {
        for option in options.into_iter().flatten() {
            for part in &mut option.name {
                self.used.push(&mut part.name_part);
            }
        }
    }
}

//! Turns the types that the root reaches into statements.

use std::collections::HashSet;
use std::iter;

use prost_reflect::{
    Cardinality, DescriptorPool, DynamicMessage, EnumDescriptor, ExtensionDescriptor,
    FieldDescriptor, FileDescriptor, Kind, MessageDescriptor, Value,
};
use prost_types::FieldDescriptorProto;

use super::options::{Options, quoted, scalar};
use super::{Statement, range, reserved_name};
use crate::Schema;
use crate::editions::features::{self, Setting};
use crate::editions::{Syntax, lowered_from};
use crate::reach::{Member, Reach, camel_case, join, split, type_name};
use crate::wire::NUMBER_MAX;

/// Writes one file.
struct Outline<'a> {
    file: &'a FileDescriptor,
    syntax: Syntax,
    reached: &'a HashSet<String>,
    /// Types that are written as part of their field.
    groups: &'a HashSet<String>,
    /// Packages and their parents, which can hide a name as types can.
    packages: &'a HashSet<&'a str>,
    options: &'a Options,
}

/// The statements of each file that has a type which the root reaches: the root's file first, and no well-known import.
pub(crate) fn files(schema: &Schema) -> Vec<(FileDescriptor, Vec<Statement>)> {
    let (pool, root_file) = (
        schema.message().parent_pool(),
        schema.message().parent_file(),
    );
    let reach = Reach::with_payloads(schema.message());
    let groups = reach
        .messages
        .iter()
        .flat_map(Member::all)
        .filter(|member| member.is_group && !Syntax::of(&member.file()).is_edition());
    let groups = groups.map(|member| type_name(&member.kind)).collect();
    let packages = pool
        .file_descriptor_protos()
        .flat_map(|file| scopes(file.package()))
        .collect();
    let (options, well_known) = (Options::default(), DescriptorPool::global());
    let others = pool
        .files()
        .filter(|file| *file != root_file && well_known.get_file_by_name(file.name()).is_none());
    let outline = |file: FileDescriptor| {
        let outline = Outline {
            file: &file,
            syntax: Syntax::of(&file),
            reached: &reach.names,
            groups: &groups,
            packages: &packages,
            options: &options,
        };
        let statements = outline.statements()?;
        Some((file, statements))
    };
    iter::once(root_file.clone())
        .chain(others)
        .filter_map(outline)
        .collect()
}

impl Outline<'_> {
    fn statements(&self) -> Option<Vec<Statement>> {
        let file = self.file;
        let types = self.types(file.messages(), file.enums(), file.extensions());
        if types.is_empty() {
            return None;
        }
        let keyword = match self.syntax.is_edition() {
            true => "edition",
            false => "syntax",
        };
        let mut heads = vec![format!("{keyword} = \"{}\"", self.syntax.name())];
        if !file.package_name().is_empty() {
            heads.push(format!("package {}", file.package_name()));
        }
        heads.extend(
            file.dependencies()
                .map(|import| format!("import {}", quoted(import.name().as_bytes()))),
        );
        let header = heads
            .into_iter()
            .map(|head| Statement::line(file.name(), head));
        let options =
            self.option_lines(file.name(), file.options(), &features::of_file(self.syntax));
        Some(header.chain(options).chain(types).collect())
    }

    fn types(
        &self,
        messages: impl Iterator<Item = MessageDescriptor>,
        enums: impl Iterator<Item = EnumDescriptor>,
        extensions: impl Iterator<Item = ExtensionDescriptor>,
    ) -> Vec<Statement> {
        let mut all = Vec::new();
        for message in messages
            .filter(|message| !message.is_map_entry() && !self.groups.contains(message.full_name()))
        {
            let (name, body) = (message.full_name(), self.message(&message));
            if self.reached.contains(name) || !body.is_empty() {
                all.push(Statement::block(
                    name,
                    format!("message {}", message.name()),
                    body,
                ));
            }
        }
        for declared in enums.filter(|declared| self.reached.contains(declared.full_name())) {
            all.push(self.enumeration(&declared));
        }
        for extension in extensions {
            let (name, extendee) = (extension.full_name(), extension.containing_message());
            if self.reached.contains(extendee.full_name()) {
                let head = format!(
                    "extend {}",
                    self.type_in(split(name).0, &Kind::Message(extendee))
                );
                let field = self.member(
                    &Member::extension(&extension),
                    extension.field_descriptor_proto(),
                );
                all.push(Statement::block(name, head, vec![field]));
            }
        }
        all
    }

    /// The body of a message. One that the root does not reach is only the scope of its types.
    fn message(&self, message: &MessageDescriptor) -> Vec<Statement> {
        let name = message.full_name();
        let mut body = Vec::new();
        if self.reached.contains(name) {
            body = self.option_lines(name, message.options(), &features::of_message(message));
            let numbers = |numbers: std::ops::Range<u32>| {
                range(
                    numbers.start.into(),
                    i64::from(numbers.end) - 1,
                    NUMBER_MAX.into(),
                )
            };
            body.extend(list(
                name,
                "reserved",
                message.reserved_ranges().map(numbers),
            ));
            body.extend(list(
                name,
                "reserved",
                message
                    .reserved_names()
                    .map(|name| reserved_name(self.file, name)),
            ));
            body.extend(list(
                name,
                "extensions",
                message.extension_ranges().map(numbers),
            ));
            let declared = message.descriptor_proto().field.iter();
            body.extend(declared.filter_map(|field| {
                self.field_or_oneof(&message.get_field_by_name(field.name())?)
            }));
        }
        body.extend(self.types(
            message.child_messages(),
            message.child_enums(),
            message.child_extensions(),
        ));
        body
    }

    /// A oneof stands in the place of its first field.
    fn field_or_oneof(&self, field: &FieldDescriptor) -> Option<Statement> {
        let line = |field: &FieldDescriptor| {
            self.member(&Member::field(field), field.field_descriptor_proto())
        };
        let Some(oneof) = field
            .containing_oneof()
            .filter(|oneof| !oneof.is_synthetic())
        else {
            return Some(line(field));
        };
        oneof.fields().next().filter(|first| first == field)?;
        let mut body = self.option_lines(oneof.full_name(), oneof.options(), &[]);
        body.extend(oneof.fields().map(|field| line(&field)));
        Some(Statement::block(
            oneof.full_name(),
            format!("oneof {}", oneof.name()),
            body,
        ))
    }

    fn member(&self, member: &Member, proto: &FieldDescriptorProto) -> Statement {
        let (scope, name) = split(&member.full_name);
        let label = match member.cardinality {
            _ if member.is_map || member.oneof.is_some() => "",
            Cardinality::Repeated => "repeated ",
            _ if self.syntax.is_edition() => "",
            Cardinality::Required => "required ",
            _ if proto.proto3_optional() || self.syntax == Syntax::Proto2 => "optional ",
            _ => "",
        };
        let (declared, body) = match &member.kind {
            Kind::Message(group) if member.is_group && !self.syntax.is_edition() => {
                (format!("group {}", group.name()), Some(self.message(group)))
            }
            Kind::Message(entry) if member.is_map => {
                let key = type_name(&entry.map_entry_key_field().kind());
                let value = self.type_in(scope, &entry.map_entry_value_field().kind());
                (format!("map<{key}, {value}> {name}"), None)
            }
            kind => (format!("{} {name}", self.type_in(scope, kind)), None),
        };
        let mut options = self.assignments(member.options(), &member.settings());
        if !member.is_extension && member.json_name.chars().ne(camel_case(name)) {
            options.insert(
                0,
                format!("json_name = {}", quoted(member.json_name.as_bytes())),
            );
        }
        if proto.default_value.is_some() {
            options.insert(
                0,
                format!("default = {}", scalar(&member.default, &member.kind)),
            );
        }
        let head = format!(
            "{label}{declared} = {}{}",
            member.number,
            bracketed(&options)
        );
        Statement {
            name: member.full_name.clone(),
            head,
            body,
        }
    }

    fn enumeration(&self, declared: &EnumDescriptor) -> Statement {
        let name = declared.full_name();
        let mut body = self.option_lines(name, declared.options(), &features::of_enum(declared));
        let ranges = declared.reserved_ranges().map(|numbers| {
            range(
                (*numbers.start()).into(),
                (*numbers.end()).into(),
                i32::MAX.into(),
            )
        });
        body.extend(list(name, "reserved", ranges));
        body.extend(list(
            name,
            "reserved",
            declared
                .reserved_names()
                .map(|name| reserved_name(self.file, name)),
        ));
        // In the order of the file, as the first value is the default.
        let values = declared.enum_descriptor_proto().value.iter();
        for value in values.filter_map(|value| declared.get_value_by_name(value.name())) {
            let options = bracketed(&self.options.assignments(&value.options()));
            let head = format!("{} = {}{options}", value.name(), value.number());
            body.push(Statement::line(&join(name, value.name()), head));
        }
        Statement::block(name, format!("enum {}", declared.name()), body)
    }

    /// The options of a declaration without those that lowering has added, and in an edition after its features.
    fn assignments(&self, mut options: DynamicMessage, settings: &[Setting]) -> Vec<String> {
        let mut all = Vec::new();
        if self.syntax.is_edition() {
            all.extend(settings.iter().map(|it| format!("features.{}", it.text)));
            options.clear_field_by_name("features");
        }
        if lowered_from(self.file).is_some() {
            options.clear_field_by_name("java_package");
            let packed = options.get_field_by_name("packed");
            if packed.is_some_and(|it| *it == Value::Bool(true)) {
                options.clear_field_by_name("packed");
            }
        }
        all.extend(self.options.assignments(&options));
        all
    }

    fn option_lines(
        &self,
        name: &str,
        options: DynamicMessage,
        settings: &[Setting],
    ) -> Vec<Statement> {
        let assignments = self.assignments(options, settings).into_iter();
        assignments
            .map(|option| Statement::line(name, format!("option {option}")))
            .collect()
    }

    /// The name of a type as seen from `scope`: short within its package, and with a leading dot if another name hides it.
    fn type_in(&self, scope: &str, kind: &Kind) -> String {
        let full_name = type_name(kind);
        if !matches!(kind, Kind::Message(_) | Kind::Enum(_)) {
            return full_name;
        }
        let (common, name) = scopes(scope)
            .take_while(|outer| outer.len() >= self.file.package_name().len())
            .find_map(|outer| Some((outer, full_name.strip_prefix(outer)?.strip_prefix('.')?)))
            .unwrap_or(("", &full_name));
        let (pool, first) = (
            self.file.parent_pool(),
            name.split('.').next().unwrap_or(name),
        );
        let is_hidden = scopes(scope)
            .take_while(|inner| *inner != common)
            .any(|inner| {
                let other = join(inner, first);
                self.packages.contains(other.as_str())
                    || pool.get_message_by_name(&other).is_some()
                    || pool.get_enum_by_name(&other).is_some()
            });
        if is_hidden {
            format!(".{full_name}")
        } else {
            name.to_owned()
        }
    }
}

/// `a.b.c`, `a.b` and `a`.
fn scopes(scope: &str) -> impl Iterator<Item = &str> {
    iter::successors(Some(scope), |scope| Some(scope.rsplit_once('.')?.0))
}

fn list(name: &str, keyword: &str, items: impl Iterator<Item = String>) -> Option<Statement> {
    let items: Vec<_> = items.collect();
    (!items.is_empty()).then(|| Statement::line(name, format!("{keyword} {}", items.join(", "))))
}

fn bracketed(options: &[String]) -> String {
    if options.is_empty() {
        String::new()
    } else {
        format!(" [{}]", options.join(", "))
    }
}

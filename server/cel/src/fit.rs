//! Whether a filter keeps its meaning when the schema of its topic changes.

use std::collections::HashSet;

use kelda_schema::{Schema, editions::has_presence};
use prost_reflect::{EnumDescriptor, FieldDescriptor, Kind};

use crate::evaluate::{Node, Operation};
use crate::{CompileError, Compiler, filter};

/// A change of a topic's schema that may harm filters.
#[derive(Clone, Debug)]
pub struct SchemaChange {
    old: Option<Schema>,
    new: Option<Schema>,
}

/// What a change does to a filter.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Harm {
    /// It fails, or matches other records. The cause quotes the filter and the schema.
    Breaks(String),
    /// It works on new records, but fails on the JSON values from before the first schema.
    MisreadsBacklog,
}

/// A part of a schema that a filter relies on.
#[derive(Debug)]
pub(crate) enum Use {
    Value(FieldDescriptor),
    Presence(FieldDescriptor),
    /// A test for this number.
    Number(EnumDescriptor, i32),
}

impl SchemaChange {
    /// `None` if no filter can notice the change. A topic without a schema has JSON values.
    pub fn between(old: Option<Schema>, new: Option<Schema>) -> Option<Self> {
        let is_harmless = match (&old, &new) {
            (Some(old), Some(new)) => keeps_fields(old, new) && keeps_enums(old, new),
            (old, new) => old.is_none() && new.is_none(),
        };
        (!is_harmless).then_some(Self { old, new })
    }

    /// `None` also for a filter that does not fit before the change. It compiles the filter twice.
    pub fn harm(&self, filter: &str) -> Option<Harm> {
        let (root, before) = trace(filter, self.old.as_ref()).ok()?;
        let after = match trace(filter, self.new.as_ref()) {
            Ok((_, after)) => after,
            Err(error) => return Some(Harm::Breaks(error.to_string())),
        };
        match (&self.old, &self.new) {
            (None, _) => reads_value(&root).then_some(Harm::MisreadsBacklog),
            (_, None) => reads_value(&root)
                .then(|| Harm::Breaks("it would read the protobuf values as JSON".to_owned())),
            // Both lists follow the text, so they agree up to the first field whose type differs.
            _ => before
                .iter()
                .zip(&after)
                .find_map(difference)
                .map(Harm::Breaks),
        }
    }
}

fn trace(text: &str, schema: Option<&Schema>) -> Result<(Node, Vec<Use>), CompileError> {
    let mut compiler = Compiler::for_filter();
    compiler.uses = Some(Vec::new());
    let root = filter::tree(&mut compiler, text, schema)?;
    Ok((root, compiler.uses.unwrap_or_default()))
}

fn reads_value(node: &Node) -> bool {
    matches!(node.operation, Operation::Subject(_)) || node.operands.iter().any(reads_value)
}

fn difference(uses: (&Use, &Use)) -> Option<String> {
    match uses {
        (Use::Value(old), Use::Value(new)) | (Use::Presence(old), Use::Presence(new))
            if !reads_alike(old, new) =>
        {
            let (name, old, new) = (old.full_name(), declaration(old), declaration(new));
            Some(format!("{name} changes from `{old}` to `{new}`"))
        }
        (Use::Presence(old), Use::Presence(new)) => {
            let name = old.full_name();
            (has_presence(old) != has_presence(new))
                .then(|| format!("has() changes its meaning for a zero value of {name}"))
        }
        (Use::Number(old, before), Use::Number(new, after)) => {
            let value = old.get_value(*before)?;
            let named = new.get_value_by_name(value.name());
            let is_kept = before == after
                && new.get_value(*after).is_some()
                && named.is_none_or(|it| it.number() == *before);
            let (of, name) = (old.full_name(), value.name());
            (!is_kept).then(|| format!("{of} no longer has the value {name} = {before}"))
        }
        _ => None,
    }
}

fn declaration(field: &FieldDescriptor) -> String {
    let label = if field.is_list() { "repeated " } else { "" };
    format!(
        "{label}{:?} {} = {}",
        field.kind(),
        field.name(),
        field.number()
    )
}

/// Whether both fields get the same value from the bytes of the old one.
fn reads_alike(old: &FieldDescriptor, new: &FieldDescriptor) -> bool {
    let form = |it: &FieldDescriptor| (it.number(), it.is_list(), it.is_map(), it.is_group());
    form(old) == form(new)
        && match (old.kind(), new.kind()) {
            (Kind::Message(before), Kind::Message(after)) if old.is_map() => {
                let mut parts = before.fields().zip(after.fields());
                parts.all(|(old, new)| reads_alike(&old, &new))
            }
            // A filter reads a well-known type as a whole, and any other message field by field.
            (Kind::Message(before), Kind::Message(after)) => {
                before.full_name() == after.full_name()
                    || ![before.package_name(), after.package_name()].contains(&"google.protobuf")
            }
            (Kind::Enum(_), Kind::Enum(_))
            | (Kind::Int32, Kind::Int64)
            | (Kind::Uint32, Kind::Uint64)
            | (Kind::Sint32, Kind::Sint64) => true,
            (before, after) => before == after,
        }
}

fn keeps_fields(old: &Schema, new: &Schema) -> bool {
    let pool = new.message().parent_pool();
    let is_same = |old: &FieldDescriptor, new: &FieldDescriptor| {
        reads_alike(old, new)
            && declaration(old) == declaration(new)
            && old.json_name() == new.json_name()
            && has_presence(old) == has_presence(new)
    };
    old.message_name() == new.message_name()
        && old.messages().iter().all(|before| {
            let after = pool.get_message_by_name(before.full_name());
            let found = |it: &FieldDescriptor| after.as_ref()?.get_field(it.number());
            before
                .fields()
                .all(|old| found(&old).is_some_and(|new| is_same(&old, &new)))
        })
}

/// A filter may name any enum of the files, and a new one can hide another of its short name.
fn keeps_enums(old: &Schema, new: &Schema) -> bool {
    let (old, new) = (old.message().parent_pool(), new.message().parent_pool());
    let names: HashSet<_> = old.all_enums().map(|it| it.name().to_owned()).collect();
    let hides = |it: EnumDescriptor| {
        names.contains(it.name()) && old.get_enum_by_name(it.full_name()).is_none()
    };
    !new.all_enums().any(hides)
        && old.all_enums().all(|before| {
            let after = new.get_enum_by_name(before.full_name());
            let number = |name: &str| Some(after.as_ref()?.get_value_by_name(name)?.number());
            before
                .values()
                .all(|it| number(it.name()) == Some(it.number()))
        })
}

#[cfg(test)]
mod tests {
    use prost::Message as _;

    use super::*;

    const FIELDS: &str = "enum S { NEW = 0; PAID = 1; } S s = 1; int32 n = 2; optional string t = 3; map<string, int32> m = 4;";

    /// [`FIELDS`] with a piece of text replaced.
    fn schema(old: &str, new: &str) -> Option<Schema> {
        let source = format!(
            "syntax = 'proto3'; message M {{ {} }}",
            FIELDS.replace(old, new)
        );
        let file = protox::file::File::from_source("m.proto", &source).expect(&source);
        let mut set = Vec::new();
        prost::encoding::bytes::encode(1, &file.file_descriptor_proto().encode_to_vec(), &mut set);
        Some(Schema::load(&set, "M").expect(&source))
    }

    #[test]
    fn no_filter_can_notice_additions() {
        for (old, new) in [
            ("PAID = 1;", "PAID = 1; LOST = 2;"),
            ("S s", "bool b = 9; S s"),
        ] {
            assert!(SchemaChange::between(schema("", ""), schema(old, new)).is_none());
        }
    }

    #[test]
    fn a_filter_is_harmed_only_by_a_change_of_the_parts_that_it_uses() {
        for (old, new, filter, cause) in [
            ("int32 n = 2;", "", "value.n > 1", Some("has no field 'n'")),
            ("int32 n = 2;", "", "value.t == 'a' && key == 'b'", None),
            ("int32 n = 2;", "", "value.n > 1 && value.absent", None),
            (
                "PAID = 1;",
                "",
                "value.s == 'PAID'",
                Some("has no value 'PAID'"),
            ),
            (
                "PAID = 1;",
                "",
                "value.s in [0, 1]",
                Some("no longer has the value PAID = 1"),
            ),
            (
                "PAID = 1;",
                "",
                "value.s == 0 || value.s == 7 || value.s != 1",
                None,
            ),
            (
                "PAID = 1",
                "PAID = 2",
                "S.PAID == value.s",
                Some("PAID = 1"),
            ),
            (
                "int32 n",
                "uint32 n",
                "value.n < 0",
                Some("`int32 n = 2` to `uint32 n = 2`"),
            ),
            ("int32 n", "int64 n", "value.n < 0", None),
            ("n = 2", "n = 8", "value.n < 0", Some("`int32 n = 8`")),
            ("int32>", "uint32>", "value.m['a'] < 0", Some("M.m changes")),
            ("optional", "", "has(value.t)", Some("has()")),
            ("optional", "", "value.t == ''", None),
        ] {
            let change = SchemaChange::between(schema("", ""), schema(old, new)).expect(old);
            match (change.harm(filter), cause) {
                (Some(Harm::Breaks(found)), Some(cause)) => {
                    assert!(found.contains(cause), "{found}");
                }
                (None, None) => {}
                other => panic!("{filter}: {other:?}"),
            }
        }
    }

    #[test]
    fn a_first_schema_and_a_deletion_concern_the_filters_that_read_values() {
        let first = SchemaChange::between(None, schema("", "")).unwrap();
        let deletion = SchemaChange::between(schema("", ""), None).unwrap();
        assert_eq!(first.harm("value.n > 1"), Some(Harm::MisreadsBacklog));
        assert!(matches!(
            first.harm("value.other > 1"),
            Some(Harm::Breaks(_))
        ));
        assert!(matches!(
            deletion.harm("value.n > 1"),
            Some(Harm::Breaks(_))
        ));
        assert_eq!(
            [first, deletion].map(|it| it.harm("key == 'value'")),
            [None, None]
        );
    }
}

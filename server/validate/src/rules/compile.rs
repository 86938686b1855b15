//! Compiles the rules of messages, oneofs and fields. The numbers are those of the fields in `validate.proto`.

use std::collections::BTreeSet;

use kelda_cel::{Compiler, This};
use kelda_schema::wire::WireType;
use prost::Message as _;
use prost_reflect::{Cardinality, DynamicMessage, FieldDescriptor, Kind, MessageDescriptor};

use super::{
    Choice, Collection, Custom, Field, Item, Rules, Source,
    check::Test,
    declared::{Compiled, Declared},
    link::{self, Draft},
    scalar::Scalar,
    standard::{Standard, family},
};
use crate::{error::clip, formats, table::Types};

/// An empty message takes two bytes, and a step for each of its fields with rules.
const CHEAP_STEPS_MAX: usize = 32;

#[derive(Clone, Copy, PartialEq, Eq)]
enum Ignore {
    Unspecified,
    IfZero,
    Always,
}

struct Builder<'a> {
    types: &'a Types,
    source: Source,
    cel: Compiler,
    is_cheap: bool,
}

impl Rules {
    /// Returns nothing if no rule applies to the root or below it.
    pub(crate) fn compile(types: &Types, source: Source) -> Compiled<Option<Self>> {
        let mut builder = Builder {
            types,
            source,
            cel: Compiler::new(formats::FUNCTIONS),
            is_cheap: true,
        };
        let drafts = types.messages.iter().map(|it| builder.message(it));
        let drafts = drafts.collect::<Compiled<Vec<_>>>()?;
        let has_rules = link::reach_rules(&drafts);
        if source == Source::Options {
            refuse_in_extensions(types, &has_rules)?;
        }
        if !has_rules[0] {
            return Ok(None);
        }
        let messages = link::link(drafts, &has_rules);
        let is_small = messages
            .iter()
            .all(|it| it.slot_count + it.choices.len() <= CHEAP_STEPS_MAX);
        Ok(Some(Self {
            source,
            messages,
            is_cheap: builder.is_cheap && is_small,
            cel_bytes: builder.cel.memory_bytes(),
        }))
    }
}

impl Builder<'_> {
    fn options(&self, options: impl FnOnce() -> DynamicMessage) -> Vec<u8> {
        match self.source {
            Source::Labels => Vec::new(),
            Source::Options => options().encode_to_vec(),
        }
    }

    fn message(&mut self, message: &MessageDescriptor) -> Compiled<Draft> {
        let options = self.options(|| message.options());
        let mut rules = Declared::of(message.full_name(), "message", &options)?;
        let custom = self.custom(&mut rules, [5, 3], || This::Message(message))?;
        let mut choices = Vec::new();
        for raw in rules.list(4, WireType::Bytes)? {
            choices.push(listed_choice(
                message,
                rules.parse("message.oneof", &[raw])?,
            )?);
        }
        let listed: BTreeSet<_> = choices.iter().flat_map(|it| &it.numbers).copied().collect();
        for oneof in message.oneofs() {
            let options = self.options(|| oneof.options());
            let mut rules = Declared::of(oneof.full_name(), "oneof", &options)?;
            if rules.flag(1)? {
                let fields: Vec<_> = oneof.fields().collect();
                choices.push(choice(Some(oneof.name()), &fields, true));
            }
            rules.finish()?;
        }
        let fields = message
            .fields()
            .map(|it| self.field(&it, listed.contains(&it.number())));
        let draft = Draft {
            fields: fields.collect::<Compiled<_>>()?,
            choices,
            custom,
        };
        if message.is_map_entry() && draft.has_own_rules() {
            return Err(rules.refuse("a map entry cannot have rules: use map.keys and map.values"));
        }
        rules.finish()?;
        Ok(draft)
    }

    /// A field that is listed in a `message.oneof` may be unset, unless it has its own `ignore`.
    fn field(&mut self, field: &FieldDescriptor, is_listed: bool) -> Compiled<Field> {
        let options = self.options(|| field.options());
        let mut rules = Declared::of(field.full_name(), "field", &options)?;
        let ignore = ignore(&mut rules)?.or(is_listed.then_some(Ignore::IfZero));
        let is_required = match self.source {
            Source::Labels => field.cardinality() == Cardinality::Required,
            Source::Options => rules.flag(25)?,
        };
        let (mut item, collection) = if field.cardinality() == Cardinality::Repeated {
            let (item, collection) = self.collection(field, rules)?;
            (item, Some(Box::new(collection)))
        } else {
            (self.item(field, rules)?, None)
        };
        item.nested.take_if(|_| ignore == Some(Ignore::Always));
        // The oneof of an `optional` field has no other member, and needs no slot.
        let shared = field.containing_oneof().filter(|it| it.fields().len() > 1);
        let oneof = shared.and(field.field_descriptor_proto().oneof_index);
        Ok(Field {
            number: field.number(),
            name: field.name().to_owned(),
            oneof: oneof.map(|it| it as usize),
            has_presence: field.supports_presence(),
            is_required,
            skips_unset: field.supports_presence() || ignore == Some(Ignore::IfZero),
            item,
            collection,
        })
    }

    fn collection(
        &mut self,
        field: &FieldDescriptor,
        mut rules: Declared<'_>,
    ) -> Compiled<(Item, Collection)> {
        let custom = self.custom(&mut rules, [29, 23], || This::Field(field))?;
        let kind = field.kind();
        let entry = kind.as_message().filter(|_| field.is_map());
        let (family, unit) = entry.map_or(("repeated", "items"), |_| ("map", "pairs"));
        let mut standard = Standard::take(&mut rules, family, &kind)?;
        rules.finish()?;
        let rules = &mut standard.declared;
        let (key, item, is_unique) = if let Some(entry) = entry {
            let key = self.item(&entry.map_entry_key_field(), rules.child(4, "map.keys")?)?;
            let value = self.item(
                &entry.map_entry_value_field(),
                rules.child(5, "map.values")?,
            )?;
            (Some(key), value, false)
        } else {
            let item = self.item(field, rules.child(4, "repeated.items")?)?;
            (None, item, rules.flag(3)?)
        };
        if is_unique && item.message.is_some() && wrapped(&kind).is_none() {
            return Err(rules.refuse_as("repeated.unique", "it does not apply to messages"));
        }
        let size = standard.size(unit)?;
        Ok((
            item,
            Collection {
                key,
                is_unique,
                size,
                custom,
            },
        ))
    }

    fn item(&mut self, field: &FieldDescriptor, mut rules: Declared<'_>) -> Compiled<Item> {
        let ignore = ignore(&mut rules)?;
        // An item of a list or a map is always set, so it satisfies `required`.
        rules.flag(25)?;
        let custom = self.custom(&mut rules, [29, 23], || This::Item(field))?;
        let outer = field.kind();
        let inner = wrapped(&outer);
        let kind = inner.as_ref().unwrap_or(&outer);
        let standard = Standard::take(&mut rules, family(kind), kind)?;
        let checks = standard.value(kind, self.types, &mut self.cel)?;
        rules.finish()?;
        self.is_cheap &= !checks.iter().any(|it| matches!(it.test, Test::Pattern(_)));
        Ok(Item {
            wire_type: WireType::of(&outer, field.is_group()),
            scalar: Scalar::of(kind),
            message: self.types.index(&outer),
            is_wrapped: inner.is_some() || family(kind) == "any",
            skips_zero: ignore == Some(Ignore::IfZero),
            checks,
            custom,
            nested: self
                .types
                .index(&outer)
                .filter(|_| ignore != Some(Ignore::Always)),
        })
    }

    /// `short` and `full` are the numbers of `cel_expression` and `cel`.
    fn custom<'d>(
        &mut self,
        rules: &mut Declared<'_>,
        [short, full]: [u32; 2],
        this: impl Fn() -> This<'d>,
    ) -> Compiled<Vec<Custom>> {
        let mut texts: Vec<_> = rules
            .texts(short)?
            .into_iter()
            .map(|it| [it, "", it])
            .collect();
        for raw in rules.list(full, WireType::Bytes)? {
            let mut rule = rules.parse("cel", &[raw])?;
            texts
                .push([rule.text(1)?, rule.text(2)?, rule.text(3)?].map(Option::unwrap_or_default));
            rule.finish()?;
        }
        self.is_cheap &= texts.is_empty();
        let compile = |[id, message, expression]: [&str; 3]| {
            let id = if id.is_empty() { "cel" } else { id };
            let rule = self.cel.rule(expression, this());
            Ok(Custom {
                rule: rule.map_err(|error| rules.refuse_as(id, error))?,
                id: clip(id),
                message: match message {
                    "" => clip(&format!("must satisfy {expression:?}")),
                    _ => clip(message),
                },
            })
        };
        texts.into_iter().map(compile).collect()
    }
}

fn ignore(rules: &mut Declared<'_>) -> Compiled<Option<Ignore>> {
    match rules.integer(27)? {
        None => Ok(None),
        Some(0) => Ok(Some(Ignore::Unspecified)),
        Some(1) => Ok(Some(Ignore::IfZero)),
        Some(3) => {
            rules.clear();
            Ok(Some(Ignore::Always))
        }
        Some(other) => {
            let message =
                format!("value {other} is unknown: use IGNORE_IF_ZERO_VALUE or IGNORE_ALWAYS");
            Err(rules.refuse_as("ignore", message))
        }
    }
}

/// The type inside a well-known wrapper.
fn wrapped(kind: &Kind) -> Option<Kind> {
    match kind
        .as_message()?
        .full_name()
        .strip_prefix("google.protobuf.")?
    {
        "FloatValue" => Some(Kind::Float),
        "DoubleValue" => Some(Kind::Double),
        "Int32Value" => Some(Kind::Int32),
        "Int64Value" => Some(Kind::Int64),
        "UInt32Value" => Some(Kind::Uint32),
        "UInt64Value" => Some(Kind::Uint64),
        "BoolValue" => Some(Kind::Bool),
        "StringValue" => Some(Kind::String),
        "BytesValue" => Some(Kind::Bytes),
        _ => None,
    }
}

fn listed_choice(message: &MessageDescriptor, mut rule: Declared<'_>) -> Compiled<Choice> {
    let names = rule.texts(1)?;
    if names.is_empty() || BTreeSet::from_iter(&names).len() < names.len() {
        return Err(rule.refuse("it must list at least one field, and none twice"));
    }
    let fields = names.iter().map(|name| {
        let field = message.get_field_by_name(name);
        field.ok_or_else(|| rule.refuse(format!("the message has no field {name:?}")))
    });
    let fields = fields.collect::<Compiled<Vec<_>>>()?;
    let choice = choice(None, &fields, rule.flag(2)?);
    rule.finish()?;
    Ok(choice)
}

fn choice(oneof_name: Option<&str>, fields: &[FieldDescriptor], is_required: bool) -> Choice {
    let names: Vec<_> = fields.iter().map(FieldDescriptor::name).collect();
    Choice {
        oneof_name: oneof_name.map(str::to_owned),
        numbers: fields.iter().map(FieldDescriptor::number).collect(),
        names: clip(&names.join(", ")),
        is_required,
    }
}

/// Protovalidate does not visit extensions, so their rules would look enforced and have no effect.
fn refuse_in_extensions(types: &Types, has_rules: &[bool]) -> Compiled {
    for extension in types
        .messages
        .iter()
        .flat_map(MessageDescriptor::extensions)
    {
        let options = extension.options().encode_to_vec();
        let rules = Declared::of(extension.full_name(), "field", &options)?;
        if !rules.is_empty()
            || types
                .index(&extension.kind())
                .is_some_and(|it| has_rules[it])
        {
            return Err(rules.refuse("rules in extensions are not supported: declare a field"));
        }
    }
    Ok(())
}

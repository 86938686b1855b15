//! Compiles the rules of messages, oneofs and fields. The numbers are those of the fields in `validate.proto`.

use std::collections::BTreeSet;

use kelda_cel::{Compiler, This};
use kelda_schema::{editions::has_presence, wire::WireType};
use prost::Message as _;
use prost_reflect::{Cardinality, DynamicMessage, FieldDescriptor, Kind, MessageDescriptor};

use super::{
    Choice, Collection, Custom, Field, Item, RuleSet, Rules, Source,
    check::Test,
    custom::{self, Definitions},
    declared::{Compiled, Declared, Unenforced},
    link::{self, Draft},
    pgv,
    scalar::Scalar,
    standard::{FAMILIES, Standard, family},
};
use crate::{TEXT_BYTES_MAX, error::clip, formats, table::Types};

/// The number of protovalidate's extension in the options of fields, oneofs and messages.
const PROTOVALIDATE: u32 = 1159;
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
    unenforced: &'a Unenforced,
    cel: Compiler,
    definitions: Definitions,
    has_pgv: bool,
    /// Of the present pass.
    source: Source,
    is_cheap: bool,
}

impl RuleSet {
    pub(crate) fn compile(types: &Types) -> Compiled<Self> {
        let unenforced = Unenforced::default();
        let mut builder = Builder {
            types,
            unenforced: &unenforced,
            cel: Compiler::new(formats::FUNCTIONS),
            definitions: Definitions::default(),
            has_pgv: false,
            source: Source::Labels,
            is_cheap: true,
        };
        let mut passes = Vec::new();
        for source in [Source::Labels, Source::Protovalidate, Source::Pgv] {
            passes.extend(builder.pass(source)?);
        }
        let unenforced = unenforced.take();
        Ok(Self {
            passes,
            is_known_to_0_3: unenforced.is_empty()
                && builder.definitions.is_empty()
                && !builder.has_pgv
                && !builder.cel.has_dyn_message(),
            memory_bytes: builder.cel.memory_bytes() + unenforced.len() * 3 * TEXT_BYTES_MAX,
            unenforced,
        })
    }
}

impl Builder<'_> {
    /// Returns nothing if no rule applies to the root or below it.
    fn pass(&mut self, source: Source) -> Compiled<Option<Rules>> {
        (self.source, self.is_cheap) = (source, true);
        let drafts = self.types.messages.iter().map(|it| self.message(it));
        let drafts = drafts.collect::<Compiled<Vec<_>>>()?;
        let has_rules = link::reach_rules(&drafts);
        if source != Source::Labels {
            self.extensions(&has_rules)?;
        }
        if !has_rules[0] {
            return Ok(None);
        }
        let messages = link::link(drafts, &has_rules);
        let is_small = messages
            .iter()
            .all(|it| it.slot_count + it.choices.len() <= CHEAP_STEPS_MAX);
        Ok(Some(Rules {
            source,
            messages,
            is_cheap: self.is_cheap && is_small,
        }))
    }

    /// The rules in the options of a field or a oneof, encoded as protovalidate's. `translate` rewrites those of protoc-gen-validate.
    fn read(
        &mut self,
        (place, name): (&str, &'static str),
        options: impl FnOnce() -> DynamicMessage,
        translate: impl FnOnce(Declared<'_>) -> Compiled<Vec<u8>>,
    ) -> Compiled<Vec<u8>> {
        if self.source == Source::Labels {
            return Ok(Vec::new());
        }
        let options = options().encode_to_vec();
        let mut options = Declared::of(self.unenforced, place, name, &options)?;
        match self.source {
            Source::Pgv if options.has(pgv::OPTION) => {
                self.has_pgv = true;
                translate(options)
            }
            Source::Protovalidate => Ok(options.child(PROTOVALIDATE, name)?.encode(..)),
            _ => Ok(Vec::new()),
        }
    }

    fn message(&mut self, message: &MessageDescriptor) -> Compiled<Draft> {
        let options = match self.source {
            Source::Labels => Vec::new(),
            _ => message.options().encode_to_vec(),
        };
        let mut rules = Declared::of(self.unenforced, message.full_name(), "message", &options)?;
        let is_off = if self.source == Source::Pgv {
            rules.clear();
            pgv::is_disabled(&options)
        } else {
            rules = rules.child(PROTOVALIDATE, "message")?;
            rules.clear_unless(|it| matches!(it, 3..=5))?
        };
        let custom = self.custom(&mut rules, [5, 3], This::Message(message))?;
        let mut choices = Vec::new();
        for raw in rules.list(4, WireType::Bytes)? {
            choices.extend(listed_choice(
                message,
                rules.parse("message.oneof", &[raw])?,
            )?);
        }
        let listed: BTreeSet<_> = choices.iter().flat_map(|it| &it.numbers).copied().collect();
        for oneof in message.oneofs() {
            let place = oneof.full_name();
            let encoded = self.read((place, "oneof"), || oneof.options(), pgv::oneof)?;
            let mut rules = Declared::of(self.unenforced, place, "oneof", &encoded)?;
            if rules.flag(1)? && !is_off {
                let fields: Vec<_> = oneof.fields().collect();
                choices.push(choice(Some(oneof.name()), &fields, true));
            }
            rules.finish()?;
        }
        let fields = message
            .fields()
            .map(|it| self.field(&it, listed.contains(&it.number()), is_off));
        let draft = Draft {
            fields: fields.collect::<Compiled<_>>()?,
            choices,
            custom,
        };
        if message.is_map_entry() && draft.has_own_rules() {
            rules.skip("a map entry cannot have rules: use map.keys and map.values")?;
        }
        Ok(draft)
    }

    /// A field that is listed in a `message.oneof` may be unset, unless it has its own `ignore`. With `is_off` it gets no rules.
    fn field(&mut self, field: &FieldDescriptor, is_listed: bool, is_off: bool) -> Compiled<Field> {
        let place = field.full_name();
        let translate = |options: Declared<'_>| match is_off {
            true => Ok(Vec::new()),
            false => pgv::field(options, field),
        };
        let encoded = self.read((place, "field"), || field.options(), translate)?;
        let encoded = if is_off { &[][..] } else { &encoded[..] };
        let mut rules = Declared::of(self.unenforced, place, "field", encoded)?;
        // Unlike `ignore`, the `skip` of protoc-gen-validate leaves a field required.
        let is_pgv = self.source == Source::Pgv;
        let is_required = is_pgv && rules.flag(25)?;
        let ignore = match is_off {
            true => Some(Ignore::Always),
            false => ignore(&mut rules)?.or(is_listed.then_some(Ignore::IfZero)),
        };
        let is_required = match self.source {
            Source::Labels => field.cardinality() == Cardinality::Required,
            _ => is_required || rules.flag(25)?,
        };
        let (mut item, collection) = if field.cardinality() == Cardinality::Repeated {
            let (item, collection) = self.collection(field, rules)?;
            (item, Some(Box::new(collection)))
        } else {
            (self.item(field, rules)?, None)
        };
        item.nested.take_if(|_| ignore == Some(Ignore::Always));
        // `ignore_empty` also passes a zero that is set, as in a wrapper.
        item.skips_zero |= is_pgv && collection.is_none() && ignore == Some(Ignore::IfZero);
        // The oneof of an `optional` field has no other member, and needs no slot.
        let shared = field.containing_oneof().filter(|it| it.fields().len() > 1);
        let oneof = shared.and(field.field_descriptor_proto().oneof_index);
        Ok(Field {
            number: field.number(),
            name: field.name().to_owned(),
            oneof: oneof.map(|it| it as usize),
            has_presence: has_presence(field),
            is_required,
            skips_unset: has_presence(field) || ignore == Some(Ignore::IfZero),
            item,
            collection,
        })
    }

    fn collection(
        &mut self,
        field: &FieldDescriptor,
        mut rules: Declared<'_>,
    ) -> Compiled<(Item, Collection)> {
        let mut custom = self.custom(&mut rules, [29, 23], This::Field(field))?;
        let kind = field.kind();
        let entry = kind.as_message().filter(|_| field.is_map());
        let (family, unit) = entry.map_or(("repeated", "items"), |_| ("map", "pairs"));
        let mut standard = Standard::take(&mut rules, family, &kind, self.source)?;
        rules.finish()?;
        let rules = &mut standard.declared;
        custom.extend(self.predefined(rules, field, This::Field(field))?);
        let (key, item, mut is_unique) = if let Some(entry) = entry {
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
            rules.skip_as("repeated.unique", "it does not apply to messages")?;
            is_unique = false;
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
        let mut custom = self.custom(&mut rules, [29, 23], This::Item(field))?;
        let outer = field.kind();
        let inner = wrapped(&outer);
        let kind = inner.as_ref().unwrap_or(&outer);
        let mut standard = Standard::take(&mut rules, family(kind), kind, self.source)?;
        custom.extend(self.predefined(&mut standard.declared, field, This::Item(field))?);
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

    fn custom(
        &mut self,
        rules: &mut Declared<'_>,
        numbers: [u32; 2],
        this: This<'_>,
    ) -> Compiled<Vec<Custom>> {
        let compiled = custom::own(&mut self.cel, rules, numbers, this)?;
        self.is_cheap &= compiled.is_empty();
        Ok(compiled)
    }

    fn predefined(
        &mut self,
        rules: &mut Declared<'_>,
        field: &FieldDescriptor,
        this: This<'_>,
    ) -> Compiled<Vec<Custom>> {
        let pool = field.parent_pool();
        let compiled = self.definitions.apply(&mut self.cel, rules, pool, this)?;
        self.is_cheap &= compiled.is_empty();
        Ok(compiled)
    }

    /// Neither library visits extensions, so their rules would look enforced and have no effect.
    fn extensions(&mut self, has_rules: &[bool]) -> Compiled {
        let types = self.types;
        for extension in types.messages.iter().flat_map(|it| it.extensions()) {
            let place = extension.full_name();
            let untranslated = |it: Declared<'_>| Ok(it.encode(pgv::OPTION..=pgv::OPTION));
            let encoded = self.read((place, "field"), || extension.options(), untranslated)?;
            let rules = Declared::of(self.unenforced, place, "field", &encoded)?;
            let index = types.index(&extension.kind());
            if !rules.is_empty() || index.is_some_and(|it| has_rules[it]) {
                rules.skip("rules in extensions are not supported: declare a field")?;
            }
        }
        Ok(())
    }
}

/// Reads `ignore` from the rules of a field or an item, and drops the rules that it turns off.
fn ignore(rules: &mut Declared<'_>) -> Compiled<Option<Ignore>> {
    let ignore = match rules.integer(27)? {
        None => None,
        Some(0) => Some(Ignore::Unspecified),
        Some(1) => Some(Ignore::IfZero),
        Some(3) => Some(Ignore::Always),
        Some(other) => {
            let cause = format!(
                "value {other} is unknown, so no rule here is checked: use IGNORE_IF_ZERO_VALUE or IGNORE_ALWAYS"
            );
            rules.skip_as("ignore", cause)?;
            Some(Ignore::Always)
        }
    };
    if ignore == Some(Ignore::Always) {
        rules.clear();
    }
    let is_known = |it: u32| matches!(it, 23 | 25 | 29) || FAMILIES.iter().any(|of| of.0 == it);
    Ok(match rules.clear_unless(is_known)? {
        true => Some(Ignore::Always),
        false => ignore,
    })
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

fn listed_choice(message: &MessageDescriptor, mut rule: Declared<'_>) -> Compiled<Option<Choice>> {
    let names = rule.texts(1)?;
    if names.is_empty() || BTreeSet::from_iter(&names).len() < names.len() {
        rule.skip("it must list at least one field, and none twice")?;
        return Ok(None);
    }
    let mut fields = Vec::new();
    for name in names {
        let Some(field) = message.get_field_by_name(name) else {
            rule.skip(format!("the message has no field {name:?}"))?;
            return Ok(None);
        };
        fields.push(field);
    }
    let choice = choice(None, &fields, rule.flag(2)?);
    rule.finish()?;
    Ok(Some(choice))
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

//! Whether the validation rules of a declaration may refuse a value that its earlier rules took.
//!
//! It knows the changes that only loosen a rule. Any other change counts as tighter, also that of a rule which it does not know.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::hash::{BuildHasher as _, BuildHasherDefault, DefaultHasher};
use std::ops::RangeInclusive;

use prost::Message as _;
use prost_reflect::{DynamicMessage, ExtensionDescriptor, ReflectMessage as _, Value};

use crate::error::excerpt;
use crate::reach::{join, split};

/// The numbers of the options of protovalidate and of protoc-gen-validate.
const PROTOVALIDATE: u32 = 1159;
const PROTOC_GEN_VALIDATE: RangeInclusive<u32> = 1071..=1072;
const IGNORE_ALWAYS: i128 = 3;
/// Flags of protoc-gen-validate that turn other rules off.
const EXEMPTIONS: [&str; 4] = ["ignore_empty", "skip", "disabled", "ignored"];

/// The rules of one declaration by their ids, such as `string.min_len`.
#[derive(Default)]
pub(super) struct Rules(BTreeMap<String, Setting>);

/// Reads the rules of one schema.
#[derive(Default)]
pub(super) struct Reader {
    /// A hash of the definition of each predefined rule. Thousands of fields may use a large one.
    definitions: HashMap<String, u64>,
}

#[derive(PartialEq)]
enum Setting {
    Flag(bool),
    /// In the order of the values, for floats and times too.
    Number(i128),
    List(BTreeSet<Vec<u8>>),
    Other(Vec<u8>),
}

impl Reader {
    pub(super) fn read(&mut self, options: &DynamicMessage) -> Rules {
        let is_rules = |number| number == PROTOVALIDATE || PROTOC_GEN_VALIDATE.contains(&number);
        let mut rules = Rules::default();
        for (option, value) in options.extensions() {
            if is_rules(option.number()) {
                let id = value.as_message().map_or(option.name(), |_| "");
                self.add(&mut rules, id, value);
            }
        }
        rules.add_undeclared("", options, is_rules);
        rules
    }

    /// The recursion is as deep as the option, which loading has bounded.
    fn add(&mut self, rules: &mut Rules, id: &str, value: &Value) {
        let setting = match (value, number(value)) {
            (_, Some(number)) => Setting::Number(number),
            (Value::Bool(flag), _) => Setting::Flag(*flag),
            (Value::List(items), _) => Setting::List(items.iter().map(bytes).collect()),
            (Value::Message(message), _) => {
                for (field, value) in message.fields().filter(|it| it.0.name() != "example") {
                    self.add(rules, &excerpt(&join(id, field.name())), value);
                }
                for (rule, value) in message.extensions() {
                    let both = [self.definition(&rule).to_be_bytes().into(), bytes(value)];
                    let id = excerpt(&join(id, &format!("({})", rule.full_name())));
                    rules.0.insert(id, Setting::Other(both.concat()));
                }
                return rules.add_undeclared(id, message, |_| true);
            }
            _ => Setting::Other(bytes(value)),
        };
        rules.0.insert(id.to_owned(), setting);
    }

    fn definition(&mut self, rule: &ExtensionDescriptor) -> u64 {
        let hash = || {
            BuildHasherDefault::<DefaultHasher>::default().hash_one(rule.options().encode_to_vec())
        };
        let known = self.definitions.entry(rule.full_name().to_owned());
        *known.or_insert_with(hash)
    }
}

impl Rules {
    /// The ids of the rules that may refuse more than `old` did.
    pub(super) fn tighter_than<'a>(&'a self, old: &'a Self) -> BTreeSet<&'a str> {
        if self.number("ignore") == Some(IGNORE_ALWAYS) {
            return BTreeSet::new();
        }
        let ids = self.0.keys().chain(old.0.keys()).map(String::as_str);
        ids.filter(|id| self.0.get(*id) != old.0.get(*id) && self.is_tighter(old, id))
            .collect()
    }

    /// The ids of the rules that may refuse a message without this field.
    pub(super) fn against_absence(&self, has_presence: bool) -> BTreeSet<&str> {
        let ignore = self.number("ignore").unwrap_or(0);
        let is_exempt = |id: &String| split(id).1 == "ignore_empty" && id.matches('.').count() == 1;
        let skips_zero = has_presence
            || ignore > 0
            || (self.0.iter()).any(|(id, it)| is_exempt(id) && *it == Setting::Flag(true));
        let refuses = |id: &str, setting: &Setting| match (split(id).1, setting) {
            // An absent list or map has no items.
            _ if ignore == IGNORE_ALWAYS || is_about_items(id) => false,
            ("required", _) => *setting == Setting::Flag(true),
            _ if skips_zero => false,
            ("const", _) => true,
            (_, Setting::Flag(false))
            | ("ignore" | "unique" | "defined_only" | "finite" | "not_contains", _) => false,
            ("lt", Setting::Number(bound)) => *bound <= 0,
            ("lte", Setting::Number(bound)) => *bound < 0,
            ("gt", Setting::Number(bound)) => *bound >= 0,
            ("gte", Setting::Number(bound)) => *bound > 0,
            (name, Setting::Number(bound)) if name.starts_with("min_") => *bound > 0,
            (name, _) => !name.starts_with("max_"),
        };
        let found = self.0.iter().filter(|(id, setting)| refuses(id, setting));
        found.map(|(id, _)| id.as_str()).collect()
    }

    fn is_tighter(&self, old: &Self, id: &str) -> bool {
        use Setting::{Flag, List, Number};
        let (scope, name) = split(id);
        match (name, old.0.get(id), self.0.get(id)) {
            ("lt" | "lte" | "gt" | "gte", ..) => self.has_tighter_bound(old, scope, name),
            // Each of these also turns other rules off, so its removal counts.
            ("oneof", ..) => true,
            ("ignore", ..) => self.number(id).unwrap_or(0) <= old.number(id).unwrap_or(0),
            ("strict", before, _) => before == Some(&Flag(false)),
            (_, before, _) if EXEMPTIONS.contains(&name) => before == Some(&Flag(true)),
            (_, _, None) => false,
            (_, _, Some(Flag(false))) => name == "const",
            (_, _, Some(Number(after))) if name.starts_with("min_") => {
                *after > old.number(id).unwrap_or(0)
            }
            (_, Some(Number(before)), Some(Number(after)))
                if name.starts_with("max_") || name == "within" =>
            {
                after < before
            }
            ("in", Some(List(before)), Some(List(after))) => !before.is_subset(after),
            ("not_in" | "cel" | "cel_expression", Some(List(before)), Some(List(after))) => {
                !after.is_subset(before)
            }
            _ => true,
        }
    }

    fn has_tighter_bound(&self, old: &Self, scope: &str, name: &str) -> bool {
        let ([old_lower, old_upper], [lower, upper]) = (old.bounds(scope), self.bounds(scope));
        // Crossed bounds take the values outside them.
        let are_crossed = |lower: Option<(i128, bool)>, upper: Option<(i128, bool)>| {
            lower
                .zip(upper)
                .is_some_and(|(lower, upper)| -lower.0 > upper.0)
        };
        if are_crossed(old_lower, old_upper) && !are_crossed(lower, upper) {
            return lower.is_some() || upper.is_some();
        }
        let (before, after) = match name.starts_with("gt") {
            true => (old_lower, lower),
            false => (old_upper, upper),
        };
        match self.0.get(&join(scope, name)) {
            None => false,
            Some(Setting::Number(_)) => before.is_none() || after < before,
            Some(_) => true,
        }
    }

    /// The negated lower bound and the upper bound, each with whether it is inclusive. So a greater one takes more.
    fn bounds(&self, scope: &str) -> [Option<(i128, bool)>; 2] {
        [("gt", "gte", -1), ("lt", "lte", 1)].map(|(exclusive, inclusive, sign)| {
            let bound = |name| Some((sign * self.number(&join(scope, name))?, name == inclusive));
            bound(exclusive).or_else(|| bound(inclusive))
        })
    }

    fn number(&self, id: &str) -> Option<i128> {
        match self.0.get(id)? {
            Setting::Number(number) => Some(*number),
            _ => None,
        }
    }

    /// The validator reads rules by number, also those that the schema does not declare.
    fn add_undeclared(
        &mut self,
        id: &str,
        message: &DynamicMessage,
        is_rule: impl Fn(u32) -> bool,
    ) {
        for field in message.unknown_fields().filter(|it| is_rule(it.number())) {
            let entry = self.0.entry(join(id, &format!("({})", field.number())));
            if let Setting::Other(bytes) = entry.or_insert(Setting::Other(Vec::new())) {
                field.encode(bytes);
            }
        }
    }
}

fn is_about_items(id: &str) -> bool {
    ["repeated.items.", "map.keys.", "map.values."]
        .iter()
        .any(|it| id.starts_with(it))
}

fn number(value: &Value) -> Option<i128> {
    // The bits of floats of one sign have the order of their values.
    let float =
        |it: f64| (!it.is_nan()).then(|| i128::from(it.abs().to_bits()) * it.signum() as i128);
    match value {
        Value::I32(it) | Value::EnumNumber(it) => Some((*it).into()),
        Value::I64(it) => Some((*it).into()),
        Value::U32(it) => Some((*it).into()),
        Value::U64(it) => Some((*it).into()),
        Value::F32(it) => float((*it).into()),
        Value::F64(it) => float(*it),
        Value::Message(time) if time.descriptor().package_name() == "google.protobuf" => {
            let part = |name| number(time.get_field_by_name(name)?.as_ref());
            Some(part("seconds")? * 1_000_000_000 + part("nanos")?)
        }
        _ => None,
    }
}

/// A value in a form that compares across schemas. Of a custom rule only its expression counts.
fn bytes(value: &Value) -> Vec<u8> {
    match value {
        Value::Message(message) => match message.get_field_by_name("expression") {
            Some(expression) => bytes(&expression),
            None => message.encode_to_vec(),
        },
        Value::List(items) => items.iter().flat_map(bytes).collect(),
        // No rule has a map.
        Value::Map(_) => Vec::new(),
        scalar => format!("{scalar:?}").into_bytes(),
    }
}

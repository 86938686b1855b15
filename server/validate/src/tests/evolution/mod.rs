//! A change of a schema that passes without a warning keeps every stored record and every sender.
//!
//! The test lives here because a value is taken only if it also passes the validator.

mod model;
mod values;
mod warnings;

use std::collections::BTreeSet;

use kelda_schema::{
    Schema,
    evolution::{self, Leniency},
    json::{self, DecodeOptions},
    wire::{self, Value},
};
use protox::{file::File, prost_reflect::DescriptorPool};

use self::{
    model::{Model, Random},
    values::Sample,
};
use super::OPTIONS;
use crate::{Options, VALIDATE_PROTO, Validator};

const SCHEMAS: u64 = 50;
const CHANGES_PER_SCHEMA: usize = 16;
const VALUES_PER_SCHEMA: usize = 40;
/// For each of these, some change breaks only that rule, and harms a value. So the property would fail without the rule.
const NEEDED_RULES: [&str; 14] = [
    "ENUM_VALUE_NO_DELETE",
    "ENUM_VALUE_SAME_JSON_NAME",
    "FIELD_NO_CAPTURE",
    "FIELD_NO_DELETE",
    "FIELD_SAME_CARDINALITY",
    "FIELD_SAME_JSON_NAME",
    "FIELD_SAME_TYPE",
    "FIELD_WIRE_JSON_COMPATIBLE_CARDINALITY",
    "FIELD_WIRE_JSON_COMPATIBLE_TYPE",
    "MESSAGE_NO_DELETE",
    "RESERVED_ENUM_NO_DELETE",
    "RESERVED_MESSAGE_NO_DELETE",
    "RULES_NO_TIGHTEN",
    "UNKNOWN_FIELDS_STAY_ALLOWED",
];

struct Topic {
    schema: Schema,
    validator: Validator,
    allows_unknown: bool,
}

/// A value in both forms, and how the old version reads each of them.
struct Taken {
    json: String,
    binary: Vec<u8>,
    readings: [Option<String>; 2],
}

impl Topic {
    /// `None` if the model is no valid schema. `imports` are without and with protovalidate, which takes longer.
    fn new(model: &Model, imports: &[DescriptorPool; 2]) -> Option<Self> {
        let mut pool = imports[usize::from(model.has_rules)].clone();
        let file = File::from_source("m.proto", &model.text()).ok()?;
        pool.add_file_descriptor_proto(file.into()).ok()?;
        let schema = Schema::load(&pool.encode_to_vec(), "M").ok()?;
        Some(Self {
            validator: Validator::new(&schema).ok()?,
            schema,
            allows_unknown: model.allows_unknown,
        })
    }

    fn leniency(&self) -> Leniency {
        Leniency {
            allows_unknown: self.allows_unknown,
            only_counts: false,
        }
    }

    fn encode(&self, text: &str) -> Option<Vec<u8>> {
        let mut steps = usize::MAX;
        json::encode_counted(
            &self.schema,
            text.as_bytes(),
            self.allows_unknown,
            &mut steps,
        )
        .ok()
    }

    /// What a reader sees after a produce. `None` if the value is refused.
    fn read(&self, binary: &[u8]) -> Option<String> {
        let options = Options {
            allow_unknown_fields: self.allows_unknown,
            ..OPTIONS
        };
        self.validator.check(binary, &options).ok()?;
        let options = DecodeOptions {
            bytes_max: json::TEXT_BYTES_MAX,
            allows_unknown: self.allows_unknown,
            emits_defaults: false,
        };
        json::decode_counted(&self.schema, binary, options).0.ok()
    }

    fn readings(&self, json: &str, binary: &[u8]) -> [Option<String>; 2] {
        let converted = self.encode(json).and_then(|it| self.read(&it));
        [converted, self.read(binary)]
    }

    fn take(&self, sample: &Sample) -> Option<Taken> {
        let (json, mut binary) = (sample.json(true), self.encode(&sample.json(false))?);
        if let Some((_, number)) = sample.stranger {
            wire::put(&mut binary, number, Value::Varint(1));
        }
        let readings = self.readings(&json, &binary);
        assert_eq!(readings[0], readings[1], "{json} and its binary form");
        readings[0].is_some().then_some(Taken {
            json,
            binary,
            readings,
        })
    }
}

fn imports() -> [DescriptorPool; 2] {
    ["", "import 'buf/validate/validate.proto';"].map(|rules| {
        let mut compiler = protox::Compiler::with_file_resolver(super::Sources {
            main: format!("import 'google/protobuf/any.proto'; {rules}"),
            declarations: VALIDATE_PROTO.to_owned(),
        });
        compiler.include_imports(true).open_file("m.proto").unwrap();
        let mut set = compiler.file_descriptor_set();
        set.file.retain(|it| it.name() != "m.proto");
        DescriptorPool::from_file_descriptor_set(set).unwrap()
    })
}

#[test]
fn after_a_change_without_a_warning_all_values_are_taken_and_read_alike() {
    let imports = imports();
    let (mut changes, mut passed, mut compared, mut needed) = (0, 0, 0, BTreeSet::new());
    for seed in 0..SCHEMAS {
        let random = &mut Random(seed);
        let model = Model::new(random);
        let old = Topic::new(&model, &imports).unwrap_or_else(|| panic!("{}", model.text()));
        let samples = (0..VALUES_PER_SCHEMA).map(|_| Sample::new(&model, random));
        let taken = Vec::from_iter(samples.filter_map(|it| old.take(&it)));
        for _ in 0..CHANGES_PER_SCHEMA {
            let mut next = model.clone();
            for _ in 0..random.pick(&[1, 1, 1, 2]) {
                next.change(random);
            }
            let differs = next.text() != model.text() || next.allows_unknown != old.allows_unknown;
            let Some(new) = differs.then(|| Topic::new(&next, &imports)).flatten() else {
                continue;
            };
            let mut found = evolution::check(&old.schema, &new.schema);
            let leniency = [old.leniency(), new.leniency()];
            found.extend(evolution::warnings(&old.schema, &new.schema, leniency));
            let rules = BTreeSet::from_iter(found.iter().map(|it| it.rule));
            let harmed =
                (taken.iter()).find(|it| new.readings(&it.json, &it.binary) != it.readings);
            changes += 1;
            match (rules.len(), harmed) {
                (0, None) => (passed, compared) = (passed + 1, compared + taken.len()),
                (0, Some(value)) => panic!(
                    "seed {seed}: {} read as {:?}, and now as {:?}, from\n{}\nto\n{}",
                    value.json,
                    value.readings,
                    new.readings(&value.json, &value.binary),
                    model.text(),
                    next.text()
                ),
                (1, Some(_)) => needed.extend(rules),
                _ => {}
            }
        }
    }
    let counts = format!("{passed} of {changes} changes passed, with {compared} values");
    println!("{counts}; needed: {needed:?}");
    assert!(passed * 5 > changes && compared > passed * 10, "{counts}");
    let unneeded = NEEDED_RULES.into_iter().filter(|it| !needed.contains(it));
    assert_eq!(Vec::from_iter(unneeded), [""; 0]);
}

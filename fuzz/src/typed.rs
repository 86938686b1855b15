//! All that a typed topic parses: descriptor sets, values, their JSON, and filters.

use std::sync::LazyLock;

use kelda_cel::{Filter, Record};
use kelda_proto::v1::LogRecord;
use kelda_schema::editions::Syntax;
use kelda_schema::wire::{self, Value};
use kelda_schema::{Schema, diff, evolution, json};
use kelda_validate::{Options, VALIDATE_PROTO, VALIDATE_PROTO_PATH, Validator};
use prost::Message;
use prost_reflect::DynamicMessage;
use protox::file::{File, FileResolver, GoogleFileResolver};

use super::edit::Edit;

const PATH: &str = "typed.proto";
const ROOT: &str = "shop.Order";
const JSON: &str = r#"{"id":"ab","total":120,"codes":[1,2],"tags":{"a.b":1.5e3},"state":"OPEN","token":"AQI=",
    "parts":[{"id":"c","phone":"7"}],"email":"a@b.c","gift":{"link":"a://[::1]:2/b?c#d"},"time":"2026-01-31T12:00:00.5+01:00",
    "wait":"-1.5s","extra":{"a":[null,true,"\u00e9"]},"detail":{"@type":"a/shop.Order","id":"d"},"[shop.weight]":0.5}"#;
const FILTERS: [&str; 4] = [
    r#"value.total * 2 > 100 && value.id.matches("^a.*") && key == null"#,
    r#"value.parts.exists(p, has(p.phone) && size(p.id + "x") in [1, 2]) ? value.tags["a.b"] > 1.0 : offset % 2 == 0"#,
    r#"timestamp(value.time) + duration("1h") > timestamp || headers["a"] == "b""#,
    r#"value.codes.map(c, string(c)).all(c, c.substring(0, 1) != "") && value.extra.a[1] == true && has(value.gift.link)"#,
];

static SAMPLE: LazyLock<Sample> = LazyLock::new(Sample::new);

struct Sample {
    schema: Schema,
    validator: Validator,
    value: Vec<u8>,
    typed_filters: [Filter; 4],
    json_filters: [Filter; 4],
}

struct Sources;

/// Edits the sample that the first byte chooses, and gives it to all that read it.
pub fn typed_topics(input: &[u8]) {
    let Some((kind, edit)) = Edit::of(input) else {
        return;
    };
    let sample = &*SAMPLE;
    // Schemas take a hundred times as long as the rest.
    match kind % 16 {
        0 => sample.descriptors(&edit.bytes(sample.schema.descriptor_set())),
        1 => sample.descriptors(&sample.with_edited_root_file(&edit, false)),
        2 => sample.descriptors(&sample.with_edited_root_file(&edit, true)),
        3..=4 => sample.value(&edit.bytes(&sample.value)),
        5..=7 => sample.value(&edit.field(&sample.value)),
        8..=11 => sample.json(&edit.bytes(JSON.as_bytes())),
        _ => sample.filter(&edit.text(FILTERS[kind % FILTERS.len()]), &sample.schema),
    }
}

impl Sample {
    fn new() -> Self {
        let mut compiler = protox::Compiler::with_file_resolver(Sources);
        compiler
            .include_imports(true)
            .open_file(PATH)
            .expect("the sample compiles");
        let schema =
            Schema::load(&compiler.encode_file_descriptor_set(), ROOT).expect("the sample loads");
        let validator = Validator::new(&schema).expect("its rules are supported");
        let value = json::encode(&schema, JSON.as_bytes()).expect("the JSON fits");
        assert_eq!(validator.check(&value, &Options::default()), Ok(()));
        let [typed_filters, json_filters] = [Some(&schema), None]
            .map(|schema| FILTERS.map(|text| Filter::compile(text, schema).expect(text)));
        Self {
            schema,
            validator,
            value,
            typed_filters,
            json_filters,
        }
    }

    fn with_edited_root_file(&self, edit: &Edit<'_>, as_edition: bool) -> Vec<u8> {
        let mut set = Vec::new();
        for file in self.schema.message().parent_pool().files() {
            let mut bytes = file.encode_to_vec();
            let bytes = if file.name() == PATH {
                if as_edition {
                    // The options of the file: its features say that messages are delimited.
                    wire::put(&mut bytes, 8, Value::Bytes(&[0x92, 3, 2, 0x28, 2]));
                    Syntax::Edition2024.put(&mut bytes);
                }
                edit.field(&bytes)
            } else {
                bytes
            };
            wire::put(&mut set, 1, Value::Bytes(&bytes));
        }
        set
    }

    fn descriptors(&self, set: &[u8]) {
        let Ok(schema) = Schema::load(set, ROOT) else {
            return;
        };
        let again =
            Schema::load(schema.descriptor_set(), ROOT).expect("a stored schema loads again");
        assert_eq!(again, schema);
        assert!(evolution::check(&schema, &again).is_empty());
        let is_same = diff::between(&self.schema, &schema).is_empty();
        assert!(is_same || schema.to_proto() != self.schema.to_proto());
        evolution::check(&self.schema, &schema);
        if let Ok(validator) = Validator::new(&schema) {
            let _ = validator.check(&self.value, &Options::default());
        }
        let _ = json::decode(&schema, &self.value);
        for text in [JSON, &json::template(&schema)] {
            let _ = json::encode(&schema, text.as_bytes());
        }
        for text in FILTERS {
            self.filter(text, &schema);
        }
    }

    fn value(&self, value: &[u8]) {
        if self.validator.check(value, &Options::default()).is_ok() {
            DynamicMessage::decode(self.schema.message().clone(), value)
                .expect("another parser reads a valid value");
        }
        if let Ok(text) = json::decode(&self.schema, value) {
            serde_json::from_str::<&serde_json::value::RawValue>(&text)
                .expect("a value is shown as JSON");
        }
        let options = json::DecodeOptions {
            bytes_max: 1 << 16,
            allows_unknown: true,
            emits_defaults: true,
        };
        if let Ok(text) = json::decode_counted(&self.schema, value, options).0 {
            serde_json::from_str::<&serde_json::value::RawValue>(&text)
                .expect("a value with its defaults is shown as JSON");
        }
        for filter in &self.typed_filters {
            apply(filter, value);
        }
    }

    fn json(&self, text: &[u8]) {
        let mut steps_left = usize::MAX;
        if let Ok(value) = json::encode_counted(&self.schema, text, true, &mut steps_left) {
            json::decode(&self.schema, &value).expect("a value from JSON has JSON");
            self.value(&value);
        }
        for filter in &self.json_filters {
            apply(filter, text);
        }
    }

    fn filter(&self, text: &str, schema: &Schema) {
        for (schema, value) in [
            (Some(schema), self.value.as_slice()),
            (None, JSON.as_bytes()),
        ] {
            if let Ok(filter) = Filter::compile(text, schema) {
                apply(&filter, value);
            }
        }
    }
}

impl FileResolver for Sources {
    fn open_file(&self, name: &str) -> Result<File, protox::Error> {
        match name {
            PATH => File::from_source(name, include_str!("typed.proto")),
            VALIDATE_PROTO_PATH => File::from_source(name, VALIDATE_PROTO),
            _ => GoogleFileResolver::new().open_file(name),
        }
    }
}

/// A filter gives one answer for one record.
fn apply(filter: &Filter, value: &[u8]) {
    let record = LogRecord {
        value: Some(value.to_vec().into()),
        ..Default::default()
    };
    let record = Record {
        encoded: &record.encode_to_vec(),
        partition: 0,
        offset: 1,
        append_time_ms: 2,
    };
    assert_eq!(
        filter.matches(&record, &mut 0),
        filter.matches(&record, &mut 0)
    );
}

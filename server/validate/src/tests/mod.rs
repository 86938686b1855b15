//! Schemas are written as source, and values in protobuf's text format or as bytes.

mod evolution;
mod fields;
mod formats;
mod limits;
mod pgv;
mod predefined;
mod refusals;
mod standard;
mod structure;

use kelda_schema::{
    Schema,
    wire::{self, Value},
};
use prost::Message as _;
use protox::{
    file::{File, FileResolver, GoogleFileResolver},
    prost_reflect::DynamicMessage,
};

use crate::{Options, VALIDATE_PROTO, VALIDATE_PROTO_PATH, Validator};

const OPTIONS: Options = Options {
    now_ms: 100_000,
    allow_unknown_fields: false,
};

struct Subject {
    schema: Schema,
    validator: Validator,
}

struct Sources {
    main: String,
    declarations: String,
}

impl FileResolver for Sources {
    fn open_file(&self, name: &str) -> Result<File, protox::Error> {
        match name {
            "m.proto" => File::from_source(name, &self.main),
            VALIDATE_PROTO_PATH => File::from_source(name, &self.declarations),
            "pgv.proto" => File::from_source(name, include_str!("pgv.proto")),
            _ => GoogleFileResolver::new().open_file(name),
        }
    }
}

/// The schema of a message `M` with this body. `@` stands for `(buf.validate.field)`, `§` for `(validate.rules)`, and `~` for
/// `google.protobuf.`.
fn schema(syntax: &str, body: &str, declarations: &str) -> Schema {
    let mut main = format!("syntax = '{syntax}'; import '{VALIDATE_PROTO_PATH}';");
    for name in [
        "any",
        "descriptor",
        "duration",
        "field_mask",
        "timestamp",
        "wrappers",
    ] {
        main += &format!("import 'google/protobuf/{name}.proto';");
    }
    if body.contains('§') {
        main += "import 'pgv.proto';";
    }
    let body = body
        .replace('§', "(validate.rules)")
        .replace('@', "(buf.validate.field)")
        .replace('~', "google.protobuf.");
    main += &format!("message M {{ {body} }} enum E {{ A = 0; B = 1; C = 5; reserved 7 to 8; }}");
    let declarations = declarations.to_owned();
    let mut compiler = protox::Compiler::with_file_resolver(Sources { main, declarations });
    compiler
        .include_imports(true)
        .open_file("m.proto")
        .expect(&body);
    Schema::load(&compiler.encode_file_descriptor_set(), "M").expect(&body)
}

fn proto3(body: &str) -> Subject {
    Subject::new("proto3", body)
}

fn proto2(body: &str) -> Subject {
    Subject::new("proto2", body)
}

fn delimited(number: u32, payload: &[u8]) -> Vec<u8> {
    let mut bytes = Vec::new();
    wire::put(&mut bytes, number, Value::Bytes(payload));
    bytes
}

impl Subject {
    fn new(syntax: &str, body: &str) -> Self {
        let subject = Self::lenient(syntax, body, VALIDATE_PROTO);
        assert_eq!(subject.validator.refusal(), None, "{body}");
        subject
    }

    fn lenient(syntax: &str, body: &str, declarations: &str) -> Self {
        let schema = schema(syntax, body, declarations);
        let validator = Validator::new(&schema).expect(body);
        Self { schema, validator }
    }

    /// Parts with `+` between them are encoded apart, and concatenated.
    fn encode(&self, text: &str) -> Vec<u8> {
        let parse = |part| DynamicMessage::parse_text_format(self.schema.message().clone(), part);
        text.split('+')
            .flat_map(|it| parse(it).expect(text).encode_to_vec())
            .collect()
    }

    /// `ok`, or the field and the rule.
    fn verdict(&self, value: &[u8]) -> String {
        match self.validator.check(value, &OPTIONS) {
            Ok(()) => "ok".to_owned(),
            Err(it) => format!("{} {}", it.field, it.rule).trim().to_owned(),
        }
    }

    #[track_caller]
    fn gives(&self, cases: &[(&str, &str)]) {
        for (text, verdict) in cases {
            assert_eq!(self.verdict(&self.encode(text)), *verdict, "{text}");
        }
    }

    #[track_caller]
    fn gives_for_bytes(&self, cases: &[(&[u8], &str)]) {
        for (bytes, verdict) in cases {
            assert_eq!(self.verdict(bytes), *verdict, "{bytes:x?}");
        }
    }
}

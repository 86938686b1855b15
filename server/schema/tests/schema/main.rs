//! Loading, comparing and printing schemas.

mod bad_input;
mod evolution;
mod load;
mod payloads;
mod protovalidate;
mod text;
mod wire;

use kelda_schema::Schema;
use protox::file::{File, FileResolver, GoogleFileResolver};

const ROOT: &str = "shop.Order";
/// Custom options in the shape of protovalidate's.
const RULES: &str = r#"syntax = "proto2"; package rules; import "google/protobuf/descriptor.proto";
    enum Level { LOW = 0; HIGH = 1; }
    message Rule {
        optional int32 min = 1; repeated string in = 2; optional Rule items = 3; optional Level level = 4;
        map<string, double> weights = 5; extensions 100;
    }
    extend Rule { optional bool strict = 100; }
    extend google.protobuf.FieldOptions { optional Rule field = 5000; }
    extend google.protobuf.MessageOptions { repeated Rule checks = 5000; }
    extend google.protobuf.FileOptions { optional string team = 5000; }
    extend google.protobuf.OneofOptions { optional bool needed = 5000; }"#;

struct Sources(Vec<(String, String)>);

impl FileResolver for Sources {
    fn open_file(&self, name: &str) -> Result<File, protox::Error> {
        match self.0.iter().find(|(path, _)| path == name) {
            Some((_, source)) => File::from_source(name, source),
            None if name == "rules.proto" => File::from_source(name, RULES),
            None => GoogleFileResolver::new().open_file(name),
        }
    }
}

/// The descriptor set of these names and sources, with imports and comments.
fn compile(files: &[(&str, &str)]) -> Vec<u8> {
    let sources = files
        .iter()
        .map(|(name, text)| ((*name).into(), (*text).into()));
    let mut compiler = protox::Compiler::with_file_resolver(Sources(sources.collect()));
    compiler.include_imports(true).include_source_info(true);
    for (name, text) in files {
        compiler.open_file(name).expect(text);
    }
    compiler.encode_file_descriptor_set()
}

fn source(syntax: u8, declarations: &str) -> String {
    format!("syntax = \"proto{syntax}\"; package shop; {declarations}")
}

fn schema_of(files: &[(&str, &str)]) -> Schema {
    Schema::load(&compile(files), ROOT).expect("the schema loads")
}

fn schema(syntax: u8, declarations: &str) -> Schema {
    schema_of(&[("order.proto", &source(syntax, declarations))])
}

fn order(syntax: u8, body: &str) -> Schema {
    schema(syntax, &format!("message Order {{ {body} }}"))
}

/// A field with a length, encoded.
fn nested(number: u32, parts: &[&[u8]]) -> Vec<u8> {
    let mut out = Vec::new();
    prost::encoding::bytes::encode(number, &parts.concat(), &mut out);
    out
}

//! `forms` has the rules of ProtoJSON, `exact` those that keep a value unchanged, and `limits` the hostile input.

mod exact;
mod forms;
mod limits;

use std::sync::LazyLock;

use protox::file::{File, FileResolver, GoogleFileResolver};

use crate::Schema;

static ALL: LazyLock<Schema> = LazyLock::new(|| compile(include_str!("all.proto"), "test.All"));

struct Source(String);

impl FileResolver for Source {
    fn open_file(&self, name: &str) -> Result<File, protox::Error> {
        match name {
            "root.proto" => File::from_source(name, &self.0),
            "legacy.proto" => File::from_source(name, include_str!("legacy.proto")),
            _ => GoogleFileResolver::new().open_file(name),
        }
    }
}

fn compile(source: &str, message: &str) -> Schema {
    let mut compiler = protox::Compiler::with_file_resolver(Source(source.to_owned()));
    compiler
        .include_imports(true)
        .open_file("root.proto")
        .expect("it compiles");
    Schema::load(&compiler.encode_file_descriptor_set(), message).expect("it loads")
}

/// The JSON, or the error.
fn shown(schema: &Schema, value: &[u8]) -> String {
    super::decode(schema, value).unwrap_or_else(|it| it.to_string())
}

/// The JSON after a round trip, or the error of encoding it.
fn again(schema: &Schema, json: &str) -> String {
    match super::encode(schema, json.as_bytes()) {
        Ok(value) => super::decode(schema, &value).expect("an encoded message decodes"),
        Err(error) => error.to_string(),
    }
}

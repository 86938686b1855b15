//! An OpenAPI 3.1 document of the methods that Connect serves, made from their descriptors and comments.
//!
//! This file has the operations, `schemas` has the messages as ProtoJSON, and `protocol.json` the parts that are the same for
//! all services.

mod schemas;
#[cfg(test)]
mod tests;

use prost_reflect::{DescriptorPool, FileDescriptor, MethodDescriptor};
use serde_json::{Value, json};

use schemas::Schemas;

const PROTOCOL: &str = include_str!("protocol.json");

/// OpenAPI 3.1 cannot describe the framing.
const ENVELOPES: &str = "This is a Connect stream. Each message, also the request, follows one byte of flags and its length in four \
    bytes, big-endian. The status is 200 even if the call fails: the last message has the flag 2, and is a JSON object with the \
    `error`, if there is one.";

/// Adds every unary and server-streaming method of `pool` to `base`, which is a part of a document with at least its `info`.
///
/// The paths of `base` can refer to the response `Error`, and to the schemas of messages by their full names.
pub fn document(pool: &DescriptorPool, base: Value) -> Value {
    let mut document = serde_json::from_str(PROTOCOL).expect("protocol.json is JSON");
    merge(&mut document, base);
    let mut schemas = Schemas::default();
    for service in pool.services() {
        let description = comment(&service.parent_file(), service.path());
        let tag = described(json!({"name": service.name()}), &description);
        merge(&mut document["tags"], json!([tag]));
        for method in service.methods().filter(|it| !it.is_client_streaming()) {
            let path = format!("/{}/{}", service.full_name(), method.name());
            document["paths"][path]["post"] = operation(&method, &mut schemas);
        }
    }
    merge(&mut document["components"]["schemas"], schemas.into_value());
    document
}

fn operation(method: &MethodDescriptor, schemas: &mut Schemas) -> Value {
    let service = method.parent_service().name();
    let mut description = comment(&method.parent_file(), method.path());
    let mut media_type = "application/json";
    if method.is_server_streaming() {
        description = format!("{description}\n\n{ENVELOPES}");
        media_type = "application/connect+json";
    }
    let request = json!({media_type: {"schema": schemas.message(&method.input())}});
    let response = json!({media_type: {"schema": schemas.message(&method.output())}});
    let operation = json!({
        "operationId": format!("{service}_{}", method.name()),
        "summary": method.name(),
        "tags": [service],
        "parameters": [{"$ref": "#/components/parameters/ConnectTimeoutMs"}],
        "requestBody": {"required": true, "content": request},
        "responses": {
            "200": {"description": method.output().name(), "content": response},
            "default": {"$ref": "#/components/responses/Error"},
        },
    });
    described(operation, &description)
}

/// The comment above an element of a file. It is empty if the descriptors have no source info.
fn comment(file: &FileDescriptor, path: &[i32]) -> String {
    let source = file.file_descriptor_proto().source_code_info.iter();
    let location = source
        .flat_map(|it| &it.location)
        .find(|it| it.path == path);
    let lines = location.map_or("", |it| it.leading_comments()).lines();
    // Further blanks are Markdown's indentation.
    let lines: Vec<_> = lines.map(|it| it.strip_prefix(' ').unwrap_or(it)).collect();
    lines.join("\n")
}

fn described(mut object: Value, description: &str) -> Value {
    let description = description.trim();
    if !description.is_empty() {
        object["description"] = description.into();
    }
    object
}

/// Joins objects and arrays. Any other value of `from` replaces that of `into`.
pub fn merge(into: &mut Value, from: Value) {
    match (into, from) {
        (Value::Object(into), Value::Object(from)) => {
            for (key, value) in from {
                merge(into.entry(key).or_insert(Value::Null), value);
            }
        }
        (Value::Array(into), Value::Array(from)) => into.extend(from),
        (into, from) => *into = from,
    }
}

//! Recognises a value that failed because it has another encoding. A complaint about its bytes would only confuse its sender.

use prost_reflect::MessageDescriptor;

use crate::wire;

const CONFLUENT: &str = "the value begins with the prefix of Confluent's schema registry (magic byte 0, schema id, message indexes): send the message without it, with a plain protobuf serializer";
const GLUE: &str = "the value begins with the 18-byte prefix of the AWS Glue schema registry: send the message without it and uncompressed, with a plain protobuf serializer";
const BINARY: &str = "not JSON but binary: send protobuf with Content-Type: application/protobuf over HTTP, and without json_values over gRPC";
const JSON: &str = "not protobuf but JSON: send the binary form, or send JSON with Content-Type: application/json over HTTP, with json_values over gRPC, and without --raw on the command line";

/// The cause, if a schema registry's serializer wrote the value. Neither JSON nor a message begins with these bytes.
pub fn registry_prefix(value: &[u8]) -> Option<&'static str> {
    match value {
        // JSON in UTF-16.
        [0, b'{' | b'[', ..] => None,
        [0, _, _, _, _, ..] => Some(CONFLUENT),
        // The version of the header, and then the compression.
        [3, 0 | 5, rest @ ..] if rest.len() >= 16 => Some(GLUE),
        _ => None,
    }
}

/// The cause, if a value that should be a binary message has another encoding.
pub fn instead_of_binary(value: &[u8]) -> Option<&'static str> {
    let is_json = has_brackets(value) && !is_message(value);
    registry_prefix(value).or(is_json.then_some(JSON))
}

/// The cause, if a value that is no valid JSON has another encoding.
pub(super) fn instead_of_json(root: &MessageDescriptor, value: &[u8]) -> Option<&'static str> {
    // Some short texts are messages too, but hardly of this type.
    let first = wire::fields(value).next().and_then(Result::ok);
    let is_of_type = first.is_some_and(|it| root.get_field(it.number).is_some());
    let is_control = |byte: &u8| byte.is_ascii_control() && !byte.is_ascii_whitespace();
    let is_binary =
        (is_of_type && is_message(value)) || (!has_brackets(value) && value.iter().any(is_control));
    registry_prefix(value).or(is_binary.then_some(BINARY))
}

fn is_message(value: &[u8]) -> bool {
    wire::fields(value).all(|it| it.is_ok())
}

fn has_brackets(value: &[u8]) -> bool {
    let text = value.strip_prefix("\u{feff}".as_bytes()).unwrap_or(value);
    matches!(text.trim_ascii(), [b'{', .., b'}'] | [b'[', .., b']'])
}

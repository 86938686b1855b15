//! Converts between ProtoJSON and protobuf. A `DynamicMessage` can take two hundred times the bytes of its message, so requests
//! are measured before they are parsed, and large responses are converted a part at a time.

use std::collections::BTreeMap;

use bytes::Bytes;
use kelda_proto::v1::{ErrorReason, Header};
use prost::{
    Message as _,
    encoding::{DecodeContext, WireType, decode_key, decode_varint, skip_field},
};
use prost_reflect::{DynamicMessage, FieldDescriptor, Kind, MessageDescriptor};
use serde::de::DeserializeSeed as _;
use tonic::Status;
use tower::BoxError;

use crate::{
    Room,
    error::{internal, malformed, refusal, too_large},
    lossless::Lossless,
};

/// Largest request in JSON. The largest record takes a third of it as base64.
pub const JSON_BYTES_MAX: usize = 4 << 20;
/// Most objects and arrays inside each other.
pub const JSON_DEPTH_MAX: usize = 32;
/// Most members of objects and items of arrays in a request.
pub const JSON_ELEMENTS_MAX: usize = 1 << 16;
/// Memory that a parsed element takes, about.
const ELEMENT_BYTES: usize = 320;
/// A larger response is converted in parts.
const WHOLE_BYTES_MAX: usize = 16 << 10;

/// Measures JSON without parsing it, and takes the room that parsing needs.
///
/// # Errors
/// If it is too large or too deep, has too many elements, or finds no room.
pub fn check_json(json: &[u8], room: &mut Room) -> Result<(), Status> {
    if json.len() > JSON_BYTES_MAX {
        return Err(too_large(json.len(), JSON_BYTES_MAX));
    }
    let (mut depth, mut elements) = (0_usize, 0);
    let (mut in_string, mut is_escaped) = (false, false);
    for (at, byte) in json.iter().enumerate() {
        match byte {
            _ if is_escaped => {
                is_escaped = false;
                let escape = json.get(at..at + 5);
                elements += usize::from(escape.is_some_and(|it| it.eq_ignore_ascii_case(b"u002c")));
            }
            b'\\' => is_escaped = in_string,
            b'"' => in_string = !in_string,
            // Also in strings, and escaped: a field mask is one string that becomes a list.
            b',' => elements += 1,
            b'{' | b'[' if !in_string => (depth, elements) = (depth + 1, elements + 1),
            b'}' | b']' if !in_string => depth = depth.saturating_sub(1),
            _ => continue,
        }
        if depth > JSON_DEPTH_MAX {
            return Err(malformed(&format!(
                "the JSON is nested deeper than {JSON_DEPTH_MAX} levels"
            )));
        }
        if elements > JSON_ELEMENTS_MAX {
            let message = format!(
                "the JSON has more than {JSON_ELEMENTS_MAX} elements: send less at once, or use protobuf"
            );
            return Err(refusal(ErrorReason::BatchTooLarge, &message, &[]));
        }
    }
    // Its strings are copied twice: when they are parsed, and when they are encoded.
    room.take(2 * json.len() + elements * ELEMENT_BYTES)
}

/// Encodes a message that is given as ProtoJSON. No text at all stands for the empty message.
///
/// # Errors
/// Those of [`check_json`], and MALFORMED_REQUEST. An unknown field is an error: a misspelled `dryRun` must not be ignored.
/// So are a field that is given twice, and base64 with stray bits.
pub fn from_json(
    descriptor: &MessageDescriptor,
    json: &[u8],
    room: &mut Room,
) -> Result<Bytes, Status> {
    let json = json.strip_prefix("\u{feff}".as_bytes()).unwrap_or(json);
    if json.trim_ascii().is_empty() {
        return Ok(Bytes::new());
    }
    check_json(json, room)?;
    let name = descriptor.full_name();
    let invalid = |error| malformed(&format!("the JSON is not a valid {name}: {error}"));
    let mut parser = serde_json::Deserializer::from_slice(json);
    let message = DynamicMessage::deserialize(descriptor.clone(), &mut parser).map_err(invalid)?;
    parser.end().map_err(invalid)?;
    Lossless(Some(&Kind::Message(descriptor.clone())))
        .deserialize(&mut serde_json::Deserializer::from_slice(json))
        .map_err(invalid)?;
    Ok(message.encode_to_vec().into())
}

/// Writes an encoded message as ProtoJSON.
///
/// # Errors
/// INTERNAL, if the bytes are not such a message.
pub fn to_json(descriptor: &MessageDescriptor, encoded: Bytes) -> Result<Vec<u8>, Status> {
    let mut json = Vec::with_capacity(encoded.len() / 2 * 3 + 128);
    write(descriptor, encoded, 0, &mut json).map_err(internal)?;
    Ok(json)
}

fn write(
    descriptor: &MessageDescriptor,
    encoded: Bytes,
    depth: usize,
    json: &mut Vec<u8>,
) -> Result<(), BoxError> {
    // The well-known types have forms of their own.
    if depth == JSON_DEPTH_MAX || descriptor.package_name() == "google.protobuf" {
        return write_whole(descriptor, encoded, json);
    }
    // A stored header may have a field 3 of another type, which only our own decoder skips: see `proto/header.rs`.
    if descriptor.full_name() == "kelda.v1.Header" {
        let known = Header::decode(encoded)?.encode_to_vec();
        return write_whole(descriptor, known.into(), json);
    }
    // A small message with such a header is converted in parts, too.
    if encoded.len() <= WHOLE_BYTES_MAX
        && let Ok(message) = DynamicMessage::decode(descriptor.clone(), encoded.clone())
    {
        return Ok(serde_json::to_writer(json, &message)?);
    }
    let Split { plain, nested } = Split::of(descriptor, &encoded)?;
    write_whole(descriptor, plain.into(), json)?;
    // The object is opened again, for the nested messages.
    json.pop();
    for Nested {
        field,
        descriptor,
        items,
    } in nested.into_values()
    {
        separate(json);
        serde_json::to_writer(&mut *json, field.json_name())?;
        json.push(b':');
        if field.is_list() {
            json.push(b'[');
            for item in items {
                separate(json);
                write(&descriptor, encoded.slice_ref(item), depth + 1, json)?;
            }
            json.push(b']');
        } else {
            // Protobuf merges the occurrences of a single field.
            write(&descriptor, items.concat().into(), depth + 1, json)?;
        }
    }
    json.push(b'}');
    Ok(())
}

fn write_whole(
    descriptor: &MessageDescriptor,
    encoded: Bytes,
    json: &mut Vec<u8>,
) -> Result<(), BoxError> {
    let message = DynamicMessage::decode(descriptor.clone(), encoded)?;
    Ok(serde_json::to_writer(json, &message)?)
}

fn separate(json: &mut Vec<u8>) {
    if !matches!(json.last(), Some(b'{' | b'[')) {
        json.push(b',');
    }
}

/// An encoded message, apart from the messages in it.
#[derive(Default)]
struct Split<'a> {
    plain: Vec<u8>,
    nested: BTreeMap<u32, Nested<'a>>,
}

/// The encoded messages of one field.
struct Nested<'a> {
    field: FieldDescriptor,
    descriptor: MessageDescriptor,
    items: Vec<&'a [u8]>,
}

impl<'a> Split<'a> {
    fn of(descriptor: &MessageDescriptor, mut rest: &'a [u8]) -> Result<Self, BoxError> {
        let mut split = Self::default();
        while !rest.is_empty() {
            let from_key = rest;
            let (number, wire_type) = decode_key(&mut rest)?;
            let mut from_value = rest;
            skip_field(wire_type, number, &mut rest, DecodeContext::default())?;
            if wire_type == WireType::LengthDelimited
                && let Some(field) = descriptor.get_field(number).filter(|it| !it.is_map())
                && let Kind::Message(descriptor) = field.kind()
            {
                decode_varint(&mut from_value)?;
                let first = Nested {
                    field,
                    descriptor,
                    items: Vec::new(),
                };
                let nested = split.nested.entry(number).or_insert(first);
                nested
                    .items
                    .push(&from_value[..from_value.len() - rest.len()]);
            } else {
                split
                    .plain
                    .extend_from_slice(&from_key[..from_key.len() - rest.len()]);
            }
        }
        Ok(split)
    }
}

//! Digests of values that do not depend on the order of map entries, which Go and other languages choose at random.
//!
//! Nodes of different versions compare them, so they must never change.

use prost_reflect::{Kind, MessageDescriptor};
use sha2::{Digest as _, Sha256};

use crate::Schema;
use crate::wire::{self, DEPTH_MAX, Value};

/// No tag of protobuf and no token of JSON begins with these bytes.
const OPEN: u8 = 1;
const CLOSE: u8 = 0;

/// The digest of a binary message. `None` if it is malformed.
pub fn of_binary(schema: &Schema, value: &[u8]) -> Option<u128> {
    let mut hasher = Sha256::new();
    add_message(&mut hasher, schema.message(), value, 0)?;
    Some(finish(hasher))
}

/// The digest of a JSON text without its layout. It reads only strings and brackets, so it rounds no number. `None` if the
/// brackets do not match.
pub fn of_json(text: &[u8]) -> Option<u128> {
    // For each open bracket: with `{`, the hasher around the object and the sum of its finished members.
    let mut open: Vec<Option<(Sha256, u128)>> = Vec::new();
    let (mut hasher, mut rest) = (Sha256::new(), text);
    while !rest.trim_ascii_start().is_empty() {
        let (token, after) = split_token(rest.trim_ascii_start())?;
        rest = after;
        match (token, open.last_mut()) {
            (b"{", _) => open.push(Some((std::mem::take(&mut hasher), 0))),
            (b",", Some(Some((_, sum)))) => {
                *sum = sum.wrapping_add(finish(std::mem::take(&mut hasher)));
            }
            (b"}", _) => {
                let (outer, sum) = open.pop()??;
                let last = finish(std::mem::replace(&mut hasher, outer));
                close(&mut hasher, sum.wrapping_add(last));
            }
            _ => {
                match token {
                    b"[" => open.push(None),
                    b"]" => open.pop()?.is_none().then_some(())?,
                    _ => {}
                }
                hasher.update(token);
                hasher.update([OPEN]);
            }
        }
        (open.len() <= 2 * DEPTH_MAX).then_some(())?;
    }
    open.is_empty().then(|| finish(hasher))
}

/// Splits off a string, a sign of punctuation or a word.
fn split_token(text: &[u8]) -> Option<(&[u8], &[u8])> {
    let ends_word = |byte: &u8| b"{}[]:,\" \t\r\n".contains(byte);
    let length = if text.first()? == &b'"' {
        let mut is_escaped = true;
        1 + text.iter().position(|&byte| {
            let ends = !is_escaped && byte == b'"';
            is_escaped = !is_escaped && byte == b'\\';
            ends
        })?
    } else {
        let end = text.iter().position(ends_word);
        end.unwrap_or(text.len()).max(1)
    };
    Some(text.split_at(length))
}

fn add_message(
    hasher: &mut Sha256,
    message: &MessageDescriptor,
    bytes: &[u8],
    depth: usize,
) -> Option<()> {
    (depth <= DEPTH_MAX).then_some(())?;
    let (mut fields, mut before, mut sum) = (wire::fields(bytes), bytes, 0_u128);
    let (is_any, mut payload) = (message.full_name() == "google.protobuf.Any", None);
    while let Some(field) = fields.next() {
        let field = field.ok()?;
        let encoded = &before[..before.len() - fields.rest().len()];
        before = fields.rest();
        let kind = match (is_any, field.number, field.value) {
            (true, 1, Value::Bytes(url)) => {
                payload = type_of(message, url);
                None
            }
            (true, 2, _) => payload.take().map(Kind::Message),
            _ => message.get_field(field.number).map(|it| it.kind()),
        };
        let (Some(inner), Value::Bytes(content) | Value::Group(content)) =
            (kind.as_ref().and_then(|it| it.as_message()), field.value)
        else {
            hasher.update(encoded);
            continue;
        };
        let add = |hasher: &mut Sha256| {
            hasher.update([OPEN]);
            hasher.update(field.number.to_be_bytes());
            add_message(hasher, inner, content, depth + 1)
        };
        if inner.is_map_entry() {
            let mut entry = Sha256::new();
            add(&mut entry)?;
            sum = sum.wrapping_add(finish(entry));
        } else {
            add(hasher)?;
        }
    }
    close(hasher, sum);
    Some(())
}

/// The type that an `Any` names, if the schema has it.
fn type_of(any: &MessageDescriptor, url: &[u8]) -> Option<MessageDescriptor> {
    let name = str::from_utf8(url).ok()?.rsplit('/').next()?;
    any.parent_pool().get_message_by_name(name)
}

/// Ends an object or a message. The sum of its entries' digests is the same in any order.
fn close(hasher: &mut Sha256, sum: u128) {
    hasher.update([CLOSE]);
    hasher.update(sum.to_be_bytes());
}

fn finish(hasher: Sha256) -> u128 {
    let hash = hasher.finalize();
    u128::from_be_bytes(hash.as_chunks::<16>().0[0])
}

#[cfg(test)]
mod tests {
    use std::collections::HashSet;

    use prost::Message as _;

    use super::*;

    #[test]
    fn json_counts_without_its_layout_and_the_order_of_its_members() {
        let digest = |text: &str| of_json(text.as_bytes());
        let first = digest(r#"{"a":1,"b":[{"c":"\" x","d":"\\"},2]}"#);
        let again = r#" { "b": [ {"d": "\\", "c": "\" x"}, 2 ],"a" :1 } "#;
        assert_eq!(digest(again), first);
        let others = [
            r#"{"a":1,"b":[2,{"c":"\" x","d":"\\"}]}"#,
            r#"{"a":1,"b":[{"c":"\"x","d":"\\"},2]}"#,
            r#"{"a":1,"b":[{"d":"\" x","c":"\\"},2]}"#,
            r#"{"a":{"b":1},"c":2}"#,
            r#"{"a":{"b":1,"c":2}}"#,
            r#"{"a":9007199254740992.0}"#,
            r#"{"a":9007199254740993.0}"#,
            "[1 2]",
            "[12]",
        ];
        let all: Option<HashSet<_>> = others.map(digest).into_iter().chain([first]).collect();
        assert_eq!(all.unwrap().len(), others.len() + 1);
        for broken in ["{", "[}", "{]", "]", "\"a", &"[".repeat(1000)] {
            assert_eq!(digest(broken), None, "{broken}");
        }
    }

    #[test]
    fn only_the_entries_of_maps_count_in_any_order() {
        let source = "syntax = 'proto3';
            message M { map<int32, int32> a = 1; map<int32, int32> b = 2; repeated M list = 3; }";
        let file = protox::file::File::from_source("m.proto", source).unwrap();
        let mut set = Vec::new();
        prost::encoding::bytes::encode(1, &file.file_descriptor_proto().encode_to_vec(), &mut set);
        let schema = Schema::load(&set, "M").unwrap();
        let entry = |field: u8, key, value| vec![field << 3 | 2, 4, 8, key, 16, value];
        let item = |parts: &[Vec<u8>]| [vec![26, 6 * parts.len() as u8], parts.concat()].concat();
        let digest = |parts: &[Vec<u8>]| of_binary(&schema, &parts.concat()).unwrap();
        let (x, y) = (|| entry(1, 1, 5), || entry(1, 2, 6));

        assert_eq!(digest(&[x(), y()]), digest(&[y(), x()]));
        assert_eq!(digest(&[item(&[x(), y()])]), digest(&[item(&[y(), x()])]));
        let all = HashSet::from([
            digest(&[x(), y()]),
            digest(&[entry(1, 1, 6), entry(1, 2, 5)]),
            digest(&[x(), entry(2, 2, 6)]),
            digest(&[item(&[x()]), y()]),
            digest(&[item(&[x(), y()])]),
            digest(&[item(&[x()]), item(&[y()])]),
            digest(&[item(&[y()]), item(&[x()])]),
        ]);
        assert_eq!(all.len(), 7);
        assert_eq!(of_binary(&schema, &[26, 1, 8]), None);
    }
}

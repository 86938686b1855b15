//! Writes the descriptor set that is stored, from the pool that has resolved it.
//!
//! Compilers and generated code encode one `.proto` file in different ways, and none of them may count as a new version. The pool has
//! filled in JSON names and full type names, and has merged and sorted the options, apart from the entries of maps.

use prost::Message;
use prost_reflect::{Kind, MessageDescriptor};

use super::canonical::{self, Budget};
use super::index::SET_FILE;
use super::used::Used;
use super::{RULES_FILE, pruned};
use crate::SchemaError;
use crate::editions::raise;
use crate::wire::{self, Field, Value};

pub(super) fn encode(root: &MessageDescriptor) -> Result<Vec<u8>, SchemaError> {
    let pool = root.parent_pool();
    // Without descriptor.proto no custom option is declared, and so no map.
    let file_type = pool.get_message_by_name("google.protobuf.FileDescriptorProto");
    let (mut files, mut budget) = (Vec::new(), Budget::default());
    for file in pool.files() {
        // Encoding can enlarge and deepen options. The library panics later if it cannot decode them again.
        let mut bytes = budget.file(file.name(), &raise::file(&file)?)?;
        if let Some(file_type) = &file_type {
            bytes = with_sorted_maps(file_type, &bytes)?;
        }
        files.push(bytes);
    }
    let mut set = Vec::new();
    for (file, bytes) in pool.files().zip(&files) {
        let bytes = if file.name() == RULES_FILE && pruned::applies(&file, root) {
            let used = Used::read(pool, files.iter().map(Vec::as_slice))?;
            &pruned::file(&file, &used).encode_to_vec()
        } else {
            bytes
        };
        wire::put(&mut set, SET_FILE, Value::Bytes(bytes));
    }
    canonical::fits(set.len())?;
    Ok(set)
}

fn with_sorted_maps(message: &MessageDescriptor, bytes: &[u8]) -> Result<Vec<u8>, wire::Error> {
    let mut fields = Vec::new();
    for field in wire::fields(bytes) {
        let Field { number, value } = field?;
        let kind = message.get_field(number).map(|field| field.kind());
        let kind = kind.or_else(|| Some(message.get_extension(number)?.kind()));
        let child = kind.as_ref().and_then(Kind::as_message);
        let mut out = Vec::new();
        match (child, value) {
            (Some(child), Value::Bytes(body)) => {
                wire::put(
                    &mut out,
                    number,
                    Value::Bytes(&with_sorted_maps(child, body)?),
                );
            }
            (Some(child), Value::Group(body)) => {
                wire::put(
                    &mut out,
                    number,
                    Value::Group(&with_sorted_maps(child, body)?),
                );
            }
            _ => wire::put(&mut out, number, value),
        }
        // The elements of a list keep their positions.
        let is_entry = child.is_some_and(MessageDescriptor::is_map_entry);
        fields.push((number, if is_entry { 0 } else { fields.len() }, out));
    }
    fields.sort_unstable();
    Ok(Vec::from_iter(fields.into_iter().map(|(_, _, out)| out)).concat())
}

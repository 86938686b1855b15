//! Turns a stranger's descriptor set into a [`Schema`].
//!
//! `prost-reflect` trusts its input: some descriptors make it panic, recurse without end or take quadratic memory. So it comes last:
//! `index` finds the files in the bytes, `imports` selects those that the root needs, `canonical` counts and copies their bytes, and
//! `declarations` checks what a compiler would have checked. Files that the library cannot load are lowered: see [`editions`].
//! `stored` writes the result, with protovalidate's file `pruned`.

mod canonical;
mod declarations;
mod imports;
mod index;
mod pruned;
mod stored;
mod supplied;
mod used;

use std::collections::HashSet;

use prost_reflect::{DescriptorPool, MessageDescriptor};

pub(crate) use self::declarations::is_identifier;
use self::supplied::Files;
use crate::editions::{self, Syntax};
use crate::error::{at_most, require};
use crate::limits::{INPUT_BYTES_MAX, NAME_BYTES_MAX};
use crate::reach::{Member, split};
use crate::wire::{self, Value};
use crate::{Schema, SchemaError};

const RULES_FILE: &str = "buf/validate/validate.proto";
const RULES_PACKAGE: &str = "buf.validate";

pub(crate) fn schema(input: &[u8], message_name: &str) -> Result<Schema, SchemaError> {
    let schema = supplied::resolve(input, message_name)?;
    if schema.descriptor_set == input {
        return Ok(schema);
    }
    // Other nodes see only the stored form. Loading it here proves that they can, and drops the imports that it no longer needs.
    let (stored, left_out) = (schema.descriptor_set.clone(), schema.left_out.clone());
    drop(schema);
    let mut schema = supplied::resolve(&stored, message_name)?;
    schema.left_out = left_out.or(schema.left_out);
    Ok(schema)
}

fn resolve(input: &[u8], message_name: &str, files: Files) -> Result<Schema, SchemaError> {
    at_most(input.len(), INPUT_BYTES_MAX, "bytes in its descriptor set")?;
    let name = message_name.trim();
    let name = name.strip_prefix('.').unwrap_or(name);
    short_name(name)?;
    let index = index::Index::read(input, name)?;
    let well_known = DescriptorPool::global()
        .get_message_by_name(name)
        .map(|message| message.parent_file());
    let file = well_known
        .as_ref()
        .map(|file| file.name())
        .or(index.root_file);
    let descriptor_set = imports::select(&index, file.ok_or_else(|| index.not_found())?, files)?;

    let pool = DescriptorPool::decode(editions::lower::set(&descriptor_set)?.as_slice())
        .map_err(|error| SchemaError::invalid(error.file().unwrap_or(name), &error.to_string()))?;
    pool.all_messages()
        .try_for_each(|message| check_members(&message))?;
    editions::lower::check(&pool)?;
    // Only the bytes as they were given still show rules that replace each other.
    let files = wire::fields(&descriptor_set)
        .flatten()
        .filter_map(|file| match file.value {
            Value::Bytes(bytes) => Some(bytes),
            _ => None,
        });
    used::Used::read(&pool, files)?;
    let message = pool
        .get_message_by_name(name)
        .filter(|message| !message.is_map_entry())
        .ok_or_else(|| index.not_found())?;
    let schema = Schema {
        descriptor_set: stored::encode(&message)?.into_boxed_slice().into(),
        message,
        reserved: Default::default(),
        left_out: None,
    };
    for message in schema.messages() {
        let options = message.descriptor_proto().options.as_ref();
        let is_set = options.is_some_and(|options| options.message_set_wire_format());
        require(
            !is_set,
            message.full_name(),
            "Kelda does not support message_set_wire_format",
        )?;
    }
    Ok(schema)
}

/// The rules that need resolved names.
fn check_members(message: &MessageDescriptor) -> Result<(), SchemaError> {
    let mut numbers = HashSet::new();
    for member in Member::all(message) {
        let place = &member.full_name;
        require(
            numbers.insert(member.number),
            place,
            "another extension has the same number",
        )?;
        let Some(target) = member.kind.as_message() else {
            continue;
        };
        let (scope, name) = split(place);
        let is_beside = split(target.full_name()).0 == scope;
        if target.is_map_entry() {
            let is_map = is_beside && member.is_map && !member.is_group && !member.is_extension;
            require(is_map, place, "only its map field may use a map entry")?;
        } else if member.is_group && !Syntax::of(&member.file()).is_edition() {
            let is_own = is_beside && target.name().to_ascii_lowercase() == name;
            require(is_own, place, "a group must declare its own type")?;
        }
    }
    Ok(())
}

fn short_name(name: &str) -> Result<(), SchemaError> {
    at_most(name.len(), NAME_BYTES_MAX, "bytes in a name")
}

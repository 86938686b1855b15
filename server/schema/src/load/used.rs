//! Finds the rules of protovalidate that the options of a file use.

use std::collections::{BTreeMap, HashMap, HashSet};

use prost::Message as _;
use prost_reflect::{Cardinality, DescriptorPool, ExtensionDescriptor, MessageDescriptor};

use super::{RULES_FILE, RULES_PACKAGE};
use crate::SchemaError;
use crate::error::excerpt;
use crate::reach::join;
use crate::wire::{self, Field, Value};

/// Full names of the fields and extensions of protovalidate that some option sets.
#[derive(Default)]
pub(super) struct Used(pub(super) HashSet<String>);

impl Used {
    /// Reads the encoded files of `pool`, whose nesting is within the limits.
    ///
    /// # Errors
    /// If a declaration has two rules of one oneof. protoc writes both, and decoding would drop the first in silence.
    pub(super) fn read<'a>(
        pool: &DescriptorPool,
        files: impl Iterator<Item = &'a [u8]>,
    ) -> Result<Self, SchemaError> {
        let mut used = Self::default();
        let Some(file_type) = pool.get_message_by_name("google.protobuf.FileDescriptorProto")
        else {
            return Ok(used);
        };
        let well_known = DescriptorPool::global();
        for (file, bytes) in pool.files().zip(files) {
            if well_known.get_file_by_name(file.name()).is_none() && file.name() != RULES_FILE {
                used.message(file.package_name(), &file_type, &[bytes])?;
            }
        }
        Ok(used)
    }

    fn message(
        &mut self,
        scope: &str,
        message: &MessageDescriptor,
        parts: &[&[u8]],
    ) -> Result<(), SchemaError> {
        let mut fields = BTreeMap::<u32, Vec<&[u8]>>::new();
        for field in parts.iter().flat_map(|part| wire::fields(part)) {
            let Field { number, value } = field?;
            let payloads = fields.entry(number).or_default();
            if let Value::Bytes(payload) | Value::Group(payload) = value {
                payloads.push(payload);
            }
        }
        let place = match (
            message.full_name(),
            fields.get(&1).and_then(|names| names.last()),
        ) {
            (
                "google.protobuf.DescriptorProto" | "google.protobuf.FieldDescriptorProto",
                Some(name),
            ) => {
                // An option can have these types too, and its names have no limit.
                &excerpt(&join(scope, &String::from_utf8_lossy(name)))
            }
            _ => scope,
        };
        if message.package_name() == RULES_PACKAGE {
            self.rules(place, message, fields.keys().copied())?;
        }
        for (number, payloads) in fields {
            let (kind, cardinality) = if let Some(field) = message.get_field(number) {
                (field.kind(), field.cardinality())
            } else if let Some(extension) = message.get_extension(number) {
                if extension.package_name() == RULES_PACKAGE {
                    self.0.insert(extension.full_name().to_owned());
                } else if message.package_name() == RULES_PACKAGE {
                    self.predefined(&extension, message);
                }
                (extension.kind(), extension.cardinality())
            } else {
                continue;
            };
            match kind.as_message() {
                Some(child) if cardinality == Cardinality::Repeated => {
                    payloads
                        .chunks(1)
                        .try_for_each(|item| self.message(place, child, item))?;
                }
                Some(child) => self.message(place, child, &payloads)?,
                None => {}
            }
        }
        Ok(())
    }

    /// The CEL of a predefined rule may read a standard rule that no option sets, as in `has(rules.max_len)`.
    fn predefined(&mut self, extension: &ExtensionDescriptor, rules: &MessageDescriptor) {
        if !self.0.insert(extension.full_name().to_owned()) {
            return;
        }
        let options = extension.options().encode_to_vec();
        for rest in String::from_utf8_lossy(&options).split("rules.").skip(1) {
            let mut words = rest.split(|it: char| !it.is_ascii_alphanumeric() && it != '_');
            let name = words.find(|it| !it.is_empty());
            let read = name.and_then(|it| rules.get_field_by_name(it));
            self.0.extend(read.map(|it| it.full_name().to_owned()));
        }
    }

    fn rules(
        &mut self,
        place: &str,
        rules: &MessageDescriptor,
        numbers: impl Iterator<Item = u32>,
    ) -> Result<(), SchemaError> {
        let mut oneofs = HashMap::new();
        for rule in numbers.filter_map(|number| rules.get_field(number)) {
            self.0.insert(rule.full_name().to_owned());
            if let Some(oneof) = rule.field_descriptor_proto().oneof_index
                && let Some(other) = oneofs.insert(oneof, rule.clone())
            {
                let (first, second) = (other.name(), rule.name());
                let cause =
                    format!("the rules {first} and {second} exclude each other: keep one of them");
                return Err(SchemaError::invalid(place, &cause));
            }
        }
        Ok(())
    }
}

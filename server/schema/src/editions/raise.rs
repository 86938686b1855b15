//! Writes lowered declarations in the syntax of their file again, so that other tools read them as their author meant them.

use prost_reflect::{DescriptorPool, FileDescriptor, Kind};
use prost_types::field_descriptor_proto::{Label, Type};

use super::draft::{
    Draft, ENUM, FIELD, FIELD_LABEL, FIELD_ONEOF, FIELD_PROTO3_OPTIONAL, FIELD_TYPE, FILE,
    FILE_EDITION, FILE_PACKAGE, FILE_SYNTAX, IN_FILE, IN_MESSAGE, Lists, MESSAGE, MESSAGE_FIELDS,
    MESSAGE_ONEOFS, NAME, OPTION_PACKED, Place, SET_FILES,
};
use super::features::{self, Setting};
use super::{Syntax, lowered_from};
use crate::SchemaError;
use crate::reach::join;
use crate::wire::Value;

struct Raising<'a> {
    /// The first one that has a declaration says what it means.
    pools: &'a [&'a DescriptorPool],
    syntax: Syntax,
    /// The newest syntax that a declaration so far was lowered from.
    newest: Option<Syntax>,
}

/// A file of a loaded schema, encoded as its compiler would have.
pub(crate) fn file(file: &FileDescriptor) -> Result<Vec<u8>, SchemaError> {
    match lowered_from(file) {
        Some(syntax) => Ok(write(&file.encode_to_vec(), &[file.parent_pool()], syntax)?.0),
        None => Ok(file.encode_to_vec()),
    }
}

/// A descriptor set whose declarations were copied from these pools. A file that has taken some from an edition moves to it.
pub(crate) fn merged(set: &[u8], pools: &[&DescriptorPool]) -> Result<Vec<u8>, SchemaError> {
    let mut set = Draft::decode(set)?;
    set.each(SET_FILES, |_, draft| {
        let file = pools
            .iter()
            .find_map(|it| it.get_file_by_name(draft.text(NAME)));
        let Some(syntax) = file.as_ref().map(Syntax::of) else {
            return Ok(());
        };
        let raised = match write(&draft.encode(), pools, syntax)? {
            (_, Some(newest)) if newest.is_edition() && !syntax.is_edition() => {
                write(&draft.encode(), pools, newest)?.0
            }
            (raised, _) => raised,
        };
        *draft = Draft::decode(&raised)?;
        Ok(())
    })?;
    Ok(set.encode())
}

fn write(
    file: &[u8],
    pools: &[&DescriptorPool],
    syntax: Syntax,
) -> Result<(Vec<u8>, Option<Syntax>), SchemaError> {
    let mut draft = Draft::decode(file)?;
    let mut raising = Raising {
        pools,
        syntax,
        newest: None,
    };
    let package = draft.text(FILE_PACKAGE).to_owned();
    raising.scope(&mut draft, &package, IN_FILE)?;
    raising.state(&mut draft, FILE, &features::of_file(syntax))?;
    draft.remove(FILE_SYNTAX);
    draft.remove(FILE_EDITION);
    let mut bytes = draft.encode();
    syntax.put(&mut bytes);
    Ok((bytes, raising.newest))
}

impl Raising<'_> {
    /// The recursion is as deep as the nesting of messages, which loading has bounded.
    fn scope(&mut self, draft: &mut Draft, scope: &str, lists: Lists) -> Result<(), SchemaError> {
        draft.each(lists.messages, |_, it| self.message(it, scope))?;
        draft.each(lists.enums, |_, draft| {
            let name = join(scope, draft.text(NAME));
            let Some(found) = self.pools.iter().find_map(|it| it.get_enum_by_name(&name)) else {
                return Ok(());
            };
            self.newest = self.newest.max(lowered_from(&found.parent_file()));
            self.state(draft, ENUM, &features::of_enum(&found))
        })?;
        draft.each(lists.extensions, |_, draft| {
            let name = join(scope, draft.text(NAME));
            let Some(found) = self
                .pools
                .iter()
                .find_map(|it| it.get_extension_by_name(&name))
            else {
                return Ok(());
            };
            let settings = features::of_extension(&found);
            self.field(draft, &found.parent_file(), &found.kind(), &settings)
        })
    }

    fn message(&mut self, draft: &mut Draft, scope: &str) -> Result<(), SchemaError> {
        let name = join(scope, draft.text(NAME));
        let versions = Vec::from_iter(
            self.pools
                .iter()
                .filter_map(|it| it.get_message_by_name(&name)),
        );
        if let Some(found) = versions.first() {
            self.state(draft, MESSAGE, &features::of_message(found))?;
        }
        if self.syntax.is_edition() {
            drop_synthetic_oneofs(draft)?;
        }
        draft.each(MESSAGE_FIELDS, |_, draft| {
            let Some(found) = versions
                .iter()
                .find_map(|it| it.get_field_by_name(draft.text(NAME)))
            else {
                return Ok(());
            };
            let settings = features::of_field(&found);
            self.field(draft, &found.parent_file(), &found.kind(), &settings)
        })?;
        self.scope(draft, &name, IN_MESSAGE)
    }

    fn field(
        &mut self,
        draft: &mut Draft,
        origin: &FileDescriptor,
        kind: &Kind,
        settings: &[Setting],
    ) -> Result<(), SchemaError> {
        let lowered = lowered_from(origin);
        self.newest = self.newest.max(lowered);
        if self.syntax.is_edition() {
            if draft.varint(FIELD_LABEL) != Some(Label::Repeated as u64) {
                draft.set(FIELD_LABEL, Value::Varint(Label::Optional as u64));
            }
            match kind {
                Kind::Message(_) => draft.set(FIELD_TYPE, Value::Varint(Type::Message as u64)),
                Kind::Enum(_) => draft.set(FIELD_TYPE, Value::Varint(Type::Enum as u64)),
                _ => {}
            }
            draft.remove(FIELD_PROTO3_OPTIONAL);
            draft.set_option(FIELD, OPTION_PACKED, None)?;
        } else if lowered.is_some() {
            if draft.varint(FIELD_PROTO3_OPTIONAL) == Some(0) {
                draft.remove(FIELD_PROTO3_OPTIONAL);
            }
            if draft.child(FIELD.options)?.varint(OPTION_PACKED) == Some(1) {
                draft.set_option(FIELD, OPTION_PACKED, None)?;
            }
        }
        self.state(draft, FIELD, settings)
    }

    fn state(
        &self,
        draft: &mut Draft,
        place: Place,
        settings: &[Setting],
    ) -> Result<(), SchemaError> {
        if !self.syntax.is_edition() {
            return Ok(());
        }
        draft.set_features(place, settings.iter().map(|it| (it.number, it.value)))
    }
}

/// An `optional` field of proto3 has presence through a oneof of its own, which an edition does not allow.
fn drop_synthetic_oneofs(message: &mut Draft) -> Result<(), SchemaError> {
    let oneofs = Vec::from_iter(message.payloads(MESSAGE_ONEOFS).map(<[u8]>::to_vec));
    let mut is_kept = vec![false; oneofs.len()];
    message.each(MESSAGE_FIELDS, |_, field| {
        if field.varint(FIELD_PROTO3_OPTIONAL) == Some(1) {
            field.remove(FIELD_ONEOF);
        } else if let Some(it) = field
            .varint(FIELD_ONEOF)
            .and_then(|it| is_kept.get_mut(it as usize))
        {
            *it = true;
        }
        Ok(())
    })?;
    message.remove(MESSAGE_ONEOFS);
    let (mut moved, mut next) = (Vec::new(), 0);
    for (oneof, is_kept) in oneofs.iter().zip(is_kept) {
        moved.push(next);
        if is_kept {
            message.push(MESSAGE_ONEOFS, Value::Bytes(oneof));
            next += 1;
        }
    }
    message.each(MESSAGE_FIELDS, |_, field| {
        if let Some(index) = field
            .varint(FIELD_ONEOF)
            .and_then(|it| moved.get(it as usize))
        {
            field.set(FIELD_ONEOF, Value::Varint(*index));
        }
        Ok(())
    })
}

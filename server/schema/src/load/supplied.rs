//! Keeps the other files of a descriptor set if the root reaches an `Any`, since their messages can be its payload.
//!
//! Such files never make a schema invalid: a set may be a whole module, of which the root needs little. They are all kept or all
//! left out, so that no arbitrary part of a large module fills the room for schemas.

use std::sync::Arc;

use super::index::Index;
use crate::reach::Reach;
use crate::{Schema, SchemaError};

/// The files that a schema keeps.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Files {
    /// The root's file, its imports, and those that extend their messages.
    Needed,
    /// Also every other file that has a message.
    Supplied,
}

pub(super) fn resolve(input: &[u8], message_name: &str) -> Result<Schema, SchemaError> {
    let needed = super::resolve(input, message_name, Files::Needed)?;
    if !Reach::of(needed.message()).has_any() {
        return Ok(needed);
    }
    let pool = needed.message().parent_pool();
    let supplied = Index::read(input, needed.message_name())?.supplied;
    if (supplied.iter()).all(|it| pool.get_file_by_name(it).is_some()) {
        return Ok(needed);
    }
    super::resolve(input, message_name, Files::Supplied).or_else(|cause| {
        Ok(Schema {
            left_out: Some(Arc::new(cause)),
            ..needed
        })
    })
}

impl Schema {
    /// A warning, if the descriptor set had files with types for an `Any` that this schema could not keep.
    pub fn left_out(&self) -> Option<String> {
        let cause = self.left_out.as_ref()?;
        Some(format!(
            "an Any cannot hold the types of the files that {} does not import, since with them: {cause}; supply only the files of its payloads",
            self.message_name()
        ))
    }

    /// The schema without the files that only an `Any` needs. Release 0.3 has stored schemas in this form.
    ///
    /// # Errors
    /// As [`Schema::load`].
    pub fn without_supplied_files(&self) -> Result<Self, SchemaError> {
        let resolve = |set: &[u8]| super::resolve(set, self.message_name(), Files::Needed);
        // The first step may drop rules, and only the second one the files that those imported.
        resolve(resolve(self.descriptor_set())?.descriptor_set())
    }
}

//! Schemas of typed topics: their limits, their evolution, and their values as JSON.
//!
//! Everything here is pure and synchronous, and takes input from strangers. Start at [`Schema::load`].

pub mod diff;
pub mod digest;
pub mod editions;
mod error;
pub mod evolution;
pub mod json;
pub mod limits;
mod load;
mod reach;
pub mod revert;
mod text;
pub mod wire;

use std::{
    fmt,
    sync::{Arc, OnceLock},
};

use bytes::Bytes;
use prost_reflect::MessageDescriptor;

pub use error::SchemaError;

/// A message type with the files that it needs. Clones share their memory.
#[derive(Clone)]
pub struct Schema {
    message: MessageDescriptor,
    descriptor_set: Bytes,
    /// Why the files that were supplied for an `Any` are not kept.
    left_out: Option<Arc<SchemaError>>,
    /// Made when JSON first has a name that is no field.
    reserved: Arc<OnceLock<reach::ReservedNames>>,
}

impl Schema {
    /// Reads the message `message_name` from an encoded `FileDescriptorSet` or buf image, whose files may come in any order.
    ///
    /// Kelda supplies the well-known files of `google/protobuf`, so their types always have their true fields.
    ///
    /// # Errors
    /// If the set is malformed, lacks the message or an import, or exceeds one of the [`limits`].
    pub fn load(descriptor_set: &[u8], message_name: &str) -> Result<Self, SchemaError> {
        load::schema(descriptor_set, message_name)
    }

    /// The type of the topic's values: the root.
    pub fn message(&self) -> &MessageDescriptor {
        &self.message
    }

    /// The full name of the root, without a leading dot.
    pub fn message_name(&self) -> &str {
        self.message.full_name()
    }

    /// The canonical descriptor set, which loads to the same bytes again.
    ///
    /// It has the root's file, the files that extend its messages, and before each file its imports. If the root reaches an
    /// `Any`, the other files with messages follow. Custom options are kept.
    /// Comments, services, unused rules of protovalidate and the standard options of files, such as `go_package`, are left out.
    /// In an edition, each field and type states those of its features that differ from the default.
    pub fn descriptor_set(&self) -> &Bytes {
        &self.descriptor_set
    }

    /// Whether release 0.3 loads it too. That release knows no editions, and no fields whose names differ only in case and underscores.
    pub fn is_known_to_0_3(&self) -> bool {
        let is_plain = |schema: &Self| {
            let mut files = schema.message.parent_pool().files();
            files.all(|it| editions::lowered_from(&it).is_none())
        };
        // Such a node ignores the files that only an `Any` needs.
        is_plain(self) || self.without_supplied_files().is_ok_and(|it| is_plain(&it))
    }

    /// The root, and then every message that it reaches through fields and extensions, map entries included.
    pub fn messages(&self) -> Vec<MessageDescriptor> {
        reach::Reach::of(&self.message).messages
    }

    /// Whether one of its messages has reserved a name, as `.proto` files or as JSON spell it.
    pub(crate) fn reserves(&self, message: &MessageDescriptor, name: &str) -> bool {
        let all = || reach::reserved_names(self.message.parent_pool());
        let names = self.reserved.get_or_init(all).get(message.full_name());
        names.is_some_and(|it| it.contains(name))
    }

    /// The types that the root reaches as `.proto` text, with their rules. Each file starts with its name in a comment.
    pub fn to_proto(&self) -> String {
        text::print(self)
    }
}

impl PartialEq for Schema {
    fn eq(&self, other: &Self) -> bool {
        self.message_name() == other.message_name() && self.descriptor_set == other.descriptor_set
    }
}

impl Eq for Schema {}

impl fmt::Debug for Schema {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (name, bytes) = (self.message_name(), self.descriptor_set.len());
        write!(formatter, "Schema({name}, {bytes} bytes)")
    }
}

//! Versions of the protocol: what nodes write into logs, keep as state and tell each other.
//!
//! A cluster speaks the version that all its nodes know. The catalog has it, and raises it once the last node has come
//! with a later one. Until then nothing is proposed that an older node would not understand; and a node that finds something
//! in its log that it does not know stops there, for it would go on with another state than the others.

mod schema;

use std::sync::LazyLock;

use kelda_proto::internal::v1::{CatalogCommand, PartitionCommand, TableWrite};
use prost::Message;

use schema::Schema;

use crate::transaction::{ROW_MESSAGES, ROWS};

/// The version that every node knows.
pub const FIRST: u32 = 1;

/// The version from which retention asks the consumer groups, and these store losses, causes and the topics of members.
#[cfg(not(feature = "tomorrow"))]
pub const SECOND: u32 = 2;
/// The test build of the next version holds these features back as if it had brought them, so that tests see their refusal
/// during a rolling upgrade. It also notes no growth of a topic until then, so those tests must add no partitions.
#[cfg(feature = "tomorrow")]
pub const SECOND: u32 = PROTOCOL;

/// The version of release 0.4, from which a topic sets its idempotency window and principals share the keys of a partition.
#[cfg(not(feature = "tomorrow"))]
pub const THIRD: u32 = 3;
/// The test build of the next version holds these features back too, so that none of them comes before those of [`SECOND`].
#[cfg(feature = "tomorrow")]
pub const THIRD: u32 = PROTOCOL;

/// The version of release 0.5, from which an operator can verify and adopt the store of tiered topics.
pub const FOURTH: u32 = 4;

/// The latest version that this software knows.
#[cfg(not(feature = "tomorrow"))]
pub const PROTOCOL: u32 = 4;
#[cfg(feature = "tomorrow")]
pub const PROTOCOL: u32 = 5;

/// Every field and enum value that a stored message reaches, with the version that brought it.
const FIELDS: &str = include_str!("fields.txt");

/// A message that is proposed to a log.
pub trait Command: Message + Sized {
    /// Its name in `fields.txt`.
    const NAME: &str;

    /// The version that it needs. `since` tells that of an encoded message with a name in `fields.txt`.
    fn needs(&self, since: impl Fn(&str, &[u8]) -> u32) -> u32 {
        since(Self::NAME, &self.encode_to_vec())
    }
}

impl Command for CatalogCommand {
    const NAME: &str = "CatalogCommand";
}

impl Command for PartitionCommand {
    const NAME: &str = "PartitionCommand";
}

impl Command for TableWrite {
    const NAME: &str = "TableWrite";

    fn needs(&self, since: impl Fn(&str, &[u8]) -> u32) -> u32 {
        if self.group != ROWS {
            return since(Self::NAME, &self.encode_to_vec());
        }
        // The rows of a home are no `GroupRow`: their keys tell their messages.
        let needed = self.rows.iter().filter_map(|row| {
            let value = row.value.as_ref()?;
            let kind = ROW_MESSAGES.iter().find(|it| row.key.starts_with(&[it.0]));
            Some(kind.map_or(PROTOCOL, |(_, message)| since(message, value)))
        });
        needed.max().unwrap_or(FIRST)
    }
}

/// Checks that a cluster that speaks version `spoken` understands every field that is set in a command, at any depth.
///
/// # Errors
/// The version that the command needs.
pub fn check<C: Command>(command: &C, spoken: u32) -> Result<(), u32> {
    static SCHEMA: LazyLock<Schema<'static>> = LazyLock::new(|| Schema::parse(FIELDS, PROTOCOL));
    // Outside of a rolling upgrade, a command costs this comparison.
    if spoken >= PROTOCOL {
        return Ok(());
    }
    match command.needs(|message, encoded| SCHEMA.since(message, encoded)) {
        needed if needed > spoken => Err(needed),
        _ => Ok(()),
    }
}

#[cfg(test)]
mod tests;

//! Versions of the protocol: what nodes write into logs, keep as state and tell each other.
//!
//! A cluster speaks the version that all its nodes know. The catalog has it, and raises it once the last node has come
//! with a later one. Until then nothing is proposed that an older node would not understand; and a node that finds something
//! in its log that it does not know stops there, for it would go on with another state than the others.

use kelda_proto::internal::v1::{
    CatalogCommand, PartitionCommand, catalog_command::Command, partition_command as partition,
};
use kelda_proto::v1::{Quota, QuotaKey, QuotaKind, QuotaScope};

/// The version that every node knows.
pub const FIRST: u32 = 1;

/// The latest version that this software knows.
#[cfg(not(feature = "tomorrow"))]
pub const PROTOCOL: u32 = 1;
#[cfg(feature = "tomorrow")]
pub const PROTOCOL: u32 = 2;

/// The first version that has this command and all fields that are set in it. Whoever adds one names its version here.
pub fn since(command: &CatalogCommand) -> u32 {
    match &command.command {
        None
        | Some(
            Command::FoundCluster(_)
            | Command::RegisterNode(_)
            | Command::CreateTopic(_)
            | Command::UpdateTopic(_)
            | Command::DeleteTopic(_)
            | Command::AddPartitions(_)
            | Command::MoveReplicas(_)
            | Command::DrainNode(_)
            | Command::RemoveNode(_)
            | Command::RaiseProtocol(_)
            | Command::OpenTopic(_),
        ) => FIRST,
        Some(Command::SetQuota(Quota { key, per_second: _ })) => {
            key.as_ref().map_or(FIRST, quota_since)
        }
        Some(Command::DeleteQuota(key)) => quota_since(key),
        #[cfg(feature = "tomorrow")]
        Some(Command::Note(_)) => 2,
    }
}

/// It names all scopes and kinds, so that the compiler asks about a new one: an older node would reject its command alone.
fn quota_since(key: &QuotaKey) -> u32 {
    use {QuotaKind as Kind, QuotaScope as Scope};
    match (key.scope(), key.kind()) {
        (
            Scope::Unspecified | Scope::Node | Scope::Address | Scope::Topic,
            Kind::Unspecified
            | Kind::Requests
            | Kind::RecordsIn
            | Kind::BytesIn
            | Kind::RecordsOut
            | Kind::BytesOut,
        ) => FIRST,
    }
}

/// As [`since`], for a command of a partition. It names the fields, so that the compiler asks about a new one.
pub fn partition_since(command: &PartitionCommand) -> u32 {
    match &command.command {
        None
        | Some(
            partition::Command::Append(partition::Append {
                append_time_ms: _,
                batches: _,
                session_bytes_max: _,
            })
            | partition::Command::Trim(partition::Trim {
                log_start_offset: _,
            }),
        ) => FIRST,
        #[cfg(feature = "tomorrow")]
        Some(partition::Command::Note(_)) => 2,
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use prost::Message as _;
    use prost_types::{DescriptorProto, FileDescriptorSet};

    /// Everything that is in logs and state, each with the version that brought it.
    const FIELDS: &str = include_str!("fields.txt");

    const FILES: [&str; 4] = [
        "catalog.proto",
        "group.proto",
        "partition.proto",
        "storage.proto",
    ];

    fn fields(parent: &str, message: &DescriptorProto, found: &mut BTreeSet<String>) {
        let name = format!("{parent}{}", message.name());
        for field in &message.field {
            found.insert(format!("{name}.{} = {}", field.name(), field.number()));
        }
        for inner in &message.nested_type {
            fields(&format!("{name}."), inner, found);
        }
    }

    #[test]
    fn every_field_that_is_stored_has_its_version() {
        let all = FileDescriptorSet::decode(kelda_proto::DESCRIPTORS).expect("it was encoded");
        let stored = all.file.iter().filter(|file| {
            let name = file.name().strip_prefix("kelda/internal/v1/");
            name.is_some_and(|name| FILES.contains(&name))
        });
        let mut found = BTreeSet::new();
        for message in stored.flat_map(|file| &file.message_type) {
            fields("", message, &mut found);
        }
        let known = FIELDS.lines().filter(|line| !line.starts_with('#'));
        let known = known.map(|line| {
            let (version, field) = line.split_once(' ').expect("version and field");
            assert!(version.parse::<u32>().is_ok(), "{line}");
            field.to_owned()
        });
        let known: BTreeSet<String> = known.collect();
        let new: Vec<_> = found.difference(&known).collect();
        let gone: Vec<_> = known.difference(&found).collect();
        assert!(
            new.is_empty() && gone.is_empty(),
            "a new field gets its version in protocol/fields.txt and in `since`, and none ever goes: new {new:#?}, gone {gone:#?}"
        );
    }
}

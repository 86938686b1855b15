//! Converts the commands and states of format 2. Their fields have kept their numbers, so today's messages decode them.
//!
//! Each conversion looks at one message alone, so all replicas get the same result. A converted command takes a converted state
//! to the conversion of the state that the old release reached. So a replica that applies the log again ends like the others.

use bytes::Bytes;
use kelda_proto::internal::v1::{
    AppliedState, CatalogCommand, CatalogState, PartitionCommand, PartitionSnapshot,
    PartitionState, Snapshot, catalog_command, partition_command,
};
use kelda_proto::v1::Compression;
use kelda_types::{CATALOG_GROUP, RaftGroupId};
use prost::Message;

use crate::{Entry, EntryKind, Error, RaftGroupState};

/// Today's compressions, by the numbers that they had.
const COMPRESSIONS: [Compression; 4] = [
    Compression::None,
    Compression::Lz4,
    Compression::Zstd,
    Compression::Gzip,
];

/// Converts the command of an entry. Its records stay as they are.
pub(super) fn entry(group: RaftGroupId, entry: &mut Entry) -> Result<(), Error> {
    if entry.kind != EntryKind::Command {
        return Ok(());
    }
    let header = match group {
        CATALOG_GROUP => change(&entry.header, catalog_command),
        _ => change(&entry.header, partition_command),
    };
    let index = entry.id.index;
    entry.header = header.ok_or(Error::Corrupt { group, index })?;
    Ok(())
}

/// Converts the snapshot and the applied state of a group.
pub(super) fn state(
    group: RaftGroupId,
    mut state: RaftGroupState,
) -> Result<RaftGroupState, Error> {
    let damaged = |row| Error::CorruptRow { group, row };
    if group == CATALOG_GROUP {
        catch_up(&mut state).ok_or(damaged("the snapshot or the applied state"))?;
    }
    if let Some(bytes) = &mut state.snapshot {
        let converted = change(bytes, |snapshot: &mut Snapshot| {
            snapshot.machine = match group {
                CATALOG_GROUP => change(&snapshot.machine, catalog_state)?,
                _ => change(&snapshot.machine, partition_snapshot)?,
            };
            Some(())
        });
        *bytes = converted.ok_or(damaged("the snapshot"))?;
    }
    if let Some(bytes) = &mut state.applied {
        let converted = change(bytes, |applied: &mut AppliedState| {
            applied.machine = match group {
                CATALOG_GROUP => change(&applied.machine, |catalog| {
                    state.state_rows = take_topics(catalog);
                    catalog_state(catalog)
                })?,
                _ => change(&applied.machine, partition_state)?,
            };
            Some(())
        });
        *bytes = converted.ok_or(damaged("the applied state"))?;
    }
    Ok(state)
}

/// Format 2 saved the catalog's state only now and then, so its snapshot may be the later one. Today the state rows must have
/// every topic as of the purge.
fn catch_up(state: &mut RaftGroupState) -> Option<()> {
    let snapshot = Snapshot::decode(state.snapshot.clone().unwrap_or_default()).ok()?;
    let saved = AppliedState::decode(state.applied.clone().unwrap_or_default()).ok()?;
    if snapshot.last.map(|id| id.index) > saved.applied.map(|id| id.index) {
        let applied = AppliedState {
            applied: snapshot.last,
            membership: snapshot.membership,
            machine: snapshot.machine,
        };
        state.applied = Some(applied.encode_to_vec().into());
    }
    Some(())
}

/// Decodes a message, edits it, and encodes it again.
fn change<M: Message + Default>(
    bytes: &Bytes,
    edit: impl FnOnce(&mut M) -> Option<()>,
) -> Option<Bytes> {
    let mut message = M::decode(bytes.clone()).ok()?;
    edit(&mut message)?;
    Some(message.encode_to_vec().into())
}

fn catalog_command(command: &mut CatalogCommand) -> Option<()> {
    use catalog_command::Command;
    command.command = Some(match command.command.take()? {
        // Today a new topic waits for OpenTopic, and is deleted if its partitions find no leaders.
        Command::CreateTopic(create) => Command::Format2CreateTopic(create),
        Command::RegisterNode(register) => Command::Format2RegisterNode(register),
        other => other,
    });
    Some(())
}

fn catalog_state(catalog: &mut CatalogState) -> Option<()> {
    for node in &mut catalog.nodes {
        node.present = true;
    }
    Some(())
}

/// The applied state had all topics. Today each is a state row, and the next change writes the state without any.
fn take_topics(catalog: &mut CatalogState) -> Vec<(Bytes, Bytes)> {
    let topics = catalog.topics.drain(..);
    let rows = topics.map(|topic| (topic.name.clone().into(), topic.encode_to_vec().into()));
    let mut rows: Vec<_> = rows.collect();
    rows.sort();
    rows
}

fn partition_command(command: &mut PartitionCommand) -> Option<()> {
    if let Some(partition_command::Command::Append(append)) = &mut command.command {
        append.format_2 = true;
        for batch in &mut append.batches {
            let number = usize::try_from(batch.compression).ok()?;
            batch.set_compression(*COMPRESSIONS.get(number)?);
        }
    }
    Some(())
}

fn partition_snapshot(snapshot: &mut PartitionSnapshot) -> Option<()> {
    snapshot.state.as_mut().map_or(Some(()), partition_state)
}

/// Sessions had their append time where they now have their active time, so their rows stay as they are.
fn partition_state(state: &mut PartitionState) -> Option<()> {
    state.active_ms = state.append_time_ms;
    Some(())
}

#[cfg(test)]
mod tests {
    use kelda_proto::internal::v1::{CatalogNode, CatalogTopic, LogId};

    use super::*;

    /// A snapshot or an applied state, which have the same fields.
    fn stored(index: u64, machine: &impl Message) -> Option<Bytes> {
        let state = AppliedState {
            applied: Some(LogId {
                term: 1,
                node: 1,
                index,
            }),
            membership: None,
            machine: machine.encode_to_vec().into(),
        };
        Some(state.encode_to_vec().into())
    }

    fn topic(name: &str) -> CatalogTopic {
        CatalogTopic {
            name: name.to_owned(),
            ..CatalogTopic::default()
        }
    }

    fn catalog(present: bool, topics: &[&str]) -> CatalogState {
        CatalogState {
            nodes: vec![CatalogNode {
                present,
                ..CatalogNode::default()
            }],
            topics: topics.iter().copied().map(topic).collect(),
            ..CatalogState::default()
        }
    }

    #[test]
    fn the_topics_of_the_later_of_snapshot_and_applied_state_become_rows() {
        for (saved, index, name) in [
            (None, 5, "purged"),
            (Some(4), 5, "purged"),
            (Some(6), 6, "saved"),
        ] {
            let old = RaftGroupState {
                snapshot: stored(5, &catalog(false, &["purged"])),
                applied: saved.and_then(|index| stored(index, &catalog(false, &["saved"]))),
                ..RaftGroupState::default()
            };
            let new = state(CATALOG_GROUP, old).unwrap();
            assert_eq!(new.snapshot, stored(5, &catalog(true, &["purged"])));
            assert_eq!(new.applied, stored(index, &catalog(true, &[])));
            assert_eq!(
                new.state_rows,
                [(name.into(), topic(name).encode_to_vec().into())]
            );
        }
    }

    #[test]
    fn a_partition_was_active_until_its_last_append() {
        let partition = |active_ms| PartitionState {
            append_time_ms: 77,
            active_ms,
            ..PartitionState::default()
        };
        let snapshot = |active_ms| PartitionSnapshot {
            state: Some(partition(active_ms)),
            ..PartitionSnapshot::default()
        };
        let old = RaftGroupState {
            snapshot: stored(5, &snapshot(0)),
            applied: stored(6, &partition(0)),
            ..RaftGroupState::default()
        };
        let new = state(RaftGroupId(1), old).unwrap();
        assert_eq!(new.snapshot, stored(5, &snapshot(77)));
        assert_eq!(new.applied, stored(6, &partition(77)));
    }
}

//! Recovers the catalog, and makes up topics for the logs that it has forgotten.

use std::collections::{BTreeMap, BTreeSet};

use kelda_machine::{catalog::Catalog, protocol::PROTOCOL};
use kelda_proto::{
    internal::v1::{CatalogCommand, CatalogPartition, CatalogState, CatalogTopic, MachineKind},
    v1::TopicConfig,
};
use kelda_storage::salvage::{Log, Remains};
use kelda_types::{CATALOG_GROUP, LogIndex, RaftGroupId};
use prost::Message as _;

use crate::{
    Error, Source, access,
    saved::{Saved, command, ends_before},
    schemas,
};

/// Added to the counters of a damaged catalog. Clients and consumer groups may know ids that it has lost.
const COUNTER_GAP: u64 = 1_000_000;

/// Returns the catalog, and whether it is whole.
pub(crate) fn recover(remains: &Remains) -> Result<(CatalogState, bool), Error> {
    let log = remains.log(CATALOG_GROUP)?;
    let rows = log.state.state_rows.iter();
    let rows = rows.filter(|(key, _)| !access::is_row(key) && !schemas::is_row(key));
    let topics = rows.filter_map(|(_, row)| CatalogTopic::decode(row.clone()).ok());
    let mut applied = Saved::<CatalogState>::applied(&log);
    let applied_end = applied.as_ref().map_or(u64::MAX, |it| it.next_index);
    applied.take_if(|_| !log.has_all_state_rows);
    if let Some(applied) = &mut applied {
        applied.machine.topics.extend(topics.clone());
        access::take_rows(&mut applied.machine, &log.state.state_rows);
        schemas::add_rows(&mut applied.machine, &log.state.state_rows);
    }
    let (mut state, end) = replay(&log, applied.or_else(|| Saved::snapshot(&log)))?;
    if state.protocol > PROTOCOL {
        return Err(Error::NewerProtocol(state.protocol));
    }
    if ends_before(&log, end) {
        return Ok((state, true));
    }
    if end < applied_end {
        access::take_rows(&mut state, &log.state.state_rows);
    }
    access::withdraw(&mut state, &commands_from(&log, end)?);
    let known = std::mem::take(&mut state.topics).into_iter();
    let known = known.chain(topics.filter(|_| end < applied_end));
    let mut topics: BTreeMap<_, _> = known.map(|it| (it.name.clone(), it)).collect();
    let partitions = topics.values().flat_map(|it| &it.partitions);
    let named: BTreeSet<u64> = partitions.map(|it| it.group).collect();
    let ids = topics.values().map(|it| it.id);
    state.next_topic_id = ids.fold(state.next_topic_id, u64::max) + COUNTER_GAP;
    state.version += COUNTER_GAP;
    for group in remains.groups()? {
        if !named.contains(&group.0) && has_lost_topic(remains, group, &state)? {
            let mut topic = made_up(group, state.next_topic_id);
            while topics.contains_key(&topic.name) {
                topic.name.push('_');
            }
            state.next_topic_id += 1;
            topics.insert(topic.name.clone(), topic);
        }
    }
    state.topics = topics.into_values().collect();
    schemas::add_rows(&mut state, &log.state.state_rows);
    schemas::remove_lost(&mut state);
    let partitions = state.topics.iter().flat_map(|it| &it.partitions);
    state.next_group_id = partitions
        .map(|it| it.group + 1)
        .fold(state.next_group_id, u64::max);
    Ok((state, false))
}

/// For a Raft group that no topic names. One that the catalog has counted was deleted, unless it still has its metadata.
fn has_lost_topic(
    remains: &Remains,
    group: RaftGroupId,
    state: &CatalogState,
) -> Result<bool, Error> {
    let log = remains.log(group)?;
    let is_live = group.0 >= state.next_group_id || log.state.last.is_some();
    Ok(is_live && has_records(&log)?)
}

/// Applies the log up to its first hole, and returns that index, too. After a hole, topics would get the ids of others.
fn replay(log: &Log<'_>, from: Option<Saved<CatalogState>>) -> Result<(CatalogState, u64), Error> {
    let restored = from.and_then(|it| Some((Catalog::restore(it.machine).ok()?, it.next_index)));
    let (mut catalog, mut next) = restored.unwrap_or_default();
    while let Some(entry) = log.entry_from(LogIndex(next))?
        && entry.head.id.index.0 == next
    {
        if let Some(command) = command(&entry) {
            // The node has rejected the same commands.
            let _ = catalog.apply(&command);
        }
        next += 1;
    }
    Ok((catalog.state(), next))
}

/// The commands that can be read, with any holes between them.
fn commands_from(log: &Log<'_>, mut next: u64) -> Result<Vec<CatalogCommand>, Error> {
    let mut commands = Vec::new();
    while let Some(entry) = log.entry_from(LogIndex(next))? {
        commands.extend(command::<CatalogCommand>(&entry));
        next = entry.head.id.index.0 + 1;
    }
    Ok(commands)
}

/// The entries of a table have no parts.
pub(crate) fn has_records(log: &Log<'_>) -> Result<bool, Error> {
    let mut next = log.state.purged.map_or(0, |it| it.index.0 + 1);
    while let Some(entry) = log.entry_from(LogIndex(next))? {
        if !entry.parts.is_empty() {
            return Ok(true);
        }
        next = entry.head.id.index.0 + 1;
    }
    Ok(false)
}

pub(crate) fn made_up(group: RaftGroupId, id: u64) -> CatalogTopic {
    CatalogTopic {
        id,
        name: format!("salvaged-{group}"),
        // The default would delete old records at the first start.
        config: Some(TopicConfig {
            retention_ms: Some(-1),
            ..TopicConfig::default()
        }),
        partitions: vec![CatalogPartition {
            group: group.0,
            ..CatalogPartition::default()
        }],
        machine: MachineKind::Log.into(),
        ..CatalogTopic::default()
    }
}

impl Source {
    /// The name of the topic for the [unplaced records](crate::Records::unplaced_records) of a partition.
    pub fn unplaced_topic(&self, partition: &CatalogPartition) -> String {
        unplaced_topic(&self.catalog, partition)
    }
}

pub(crate) fn unplaced_topic(state: &CatalogState, partition: &CatalogPartition) -> String {
    let mut name = format!("salvaged-{}-unplaced", partition.group);
    while state.topics.iter().any(|it| it.name == name) {
        name.push('_');
    }
    name
}

/// Adds a topic of one partition, and returns its Raft group.
pub(crate) fn add_topic(state: &mut CatalogState, name: String) -> u64 {
    let group = state.next_group_id;
    state.topics.push(CatalogTopic {
        name,
        ..made_up(RaftGroupId(group), state.next_topic_id)
    });
    state.next_group_id += 1;
    state.next_topic_id += 1;
    group
}

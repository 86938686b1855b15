//! Lists the cluster's folder in the store, and brings a catalog up to date with it: the store may be newer than all directories.

use std::collections::BTreeMap;

use kelda_machine::protocol::PROTOCOL;
use kelda_proto::{
    internal::v1::{CatalogPartition, CatalogState, CatalogTopic},
    limits::PARTITIONS_MAX,
};
use kelda_tier::{
    contents::{Contents, list_all},
    names::{self, Name},
    notes::Kind,
};
use kelda_types::RaftGroupId;

use crate::{Error, Tier, catalog::made_up};

/// See the module. It is empty without a store.
#[derive(Default)]
pub(super) struct Inventory {
    /// By `tier_id`.
    topics: BTreeMap<u64, TopicFolder>,
    /// That of the catalog in the directories.
    pub(super) inherited_count: u32,
    /// Whether two clusters have written here. Then no trim or deletion counts, since it may be the other one's.
    pub(super) has_conflict: bool,
    /// The topics that were deleted, although a directory or the store still has records of them.
    pub(super) omitted: Vec<String>,
    /// The topics that are made up for objects without a description.
    pub(super) without_settings: Vec<String>,
}

#[derive(Default)]
struct TopicFolder {
    own: Contents,
    partitions: BTreeMap<u32, Contents>,
    description: Option<CatalogState>,
}

impl Inventory {
    /// Gives `state` the store's marker, and a generation that no object has yet.
    pub(super) fn take(tier: &Tier, state: &mut CatalogState) -> Result<Self, Error> {
        let mut known = state.tier.clone().unwrap_or_default();
        let mut inventory = Self {
            inherited_count: known.inherited_count,
            ..Self::default()
        };
        let mut markers = tier.markers(&known.root)?;
        // The directories may be older than the store.
        if markers.is_empty() && !known.is_pinned {
            known.root.clone_from(&state.cluster_id);
            markers = tier.markers(&known.root)?;
        }
        let Some(&first) = markers.first() else {
            return Ok(inventory);
        };
        inventory.list(tier, &known.root)?;
        let folders = inventory.topics.values();
        let folders = folders.flat_map(|it| it.partitions.values().chain([&it.own]));
        let counts = folders.flat_map(|it| {
            let objects = it.objects.keys().map(Name::inherited_count);
            objects.chain(it.notes.keys().map(|(_, count)| *count))
        });
        let newest = counts.max().unwrap_or(0);
        if !markers.contains(&known.marker) {
            // Only an adoption gives the cluster another marker. Otherwise this is a store that it has left.
            if known.is_pinned && newest <= known.inherited_count {
                return Err(Error::OtherTier);
            }
            known.marker = first;
        }
        known.inherited_count = known.inherited_count.max(newest);
        state.tier = Some(known);
        Ok(inventory)
    }

    fn list(&mut self, tier: &Tier, root: &str) -> Result<(), Error> {
        let (topics, has_conflict) = (&mut self.topics, &mut self.has_conflict);
        let (conflict, prefix) = (names::conflict(root), format!("{root}/"));
        let visit = |listed: kelda_tier::Listed| {
            *has_conflict |= listed.name == conflict;
            let folder = listed.name.rsplit_once('/').map_or("", |it| it.0);
            let path = folder.strip_prefix(&prefix).unwrap_or_default();
            let ids = Vec::from_iter(path.split('/').map(|it| it.parse::<u64>().ok()));
            let contents = match ids[..] {
                [Some(id)] if folder == names::topic(root, id) => {
                    &mut topics.entry(id).or_default().own
                }
                [Some(id), Some(number)]
                    if number < PARTITIONS_MAX as u64
                        && folder == names::partition(root, id, number as u32) =>
                {
                    let partitions = &mut topics.entry(id).or_default().partitions;
                    partitions.entry(number as u32).or_default()
                }
                _ => return,
            };
            folder.clone_into(&mut contents.folder);
            contents.add(&listed);
        };
        tier.run(async |store| list_all(store, root, visit).await)?;
        for folder in self.topics.values_mut() {
            let note = tier.run(async |store| folder.own.note(store, Kind::Topic).await)?;
            if note.is_none() {
                tier.note_damaged(
                    tier.run(async |it| folder.own.damaged_note(it, Kind::Topic).await)?,
                );
            }
            folder.description = note.filter(|it: &CatalogState| it.topics.len() == 1);
            if let Some(newer) = folder
                .description
                .as_ref()
                .filter(|it| it.protocol > PROTOCOL)
            {
                return Err(Error::NewerProtocol(newer.protocol));
            }
        }
        Ok(())
    }

    /// The id of the last cluster that has described a topic.
    pub(super) fn last_cluster(&self) -> Option<&str> {
        let folders = self.topics.values().filter(|it| it.description.is_some());
        let newest = folders.max_by_key(|it| it.version())?;
        Some(&newest.description.as_ref()?.cluster_id)
    }

    /// Adds, changes and removes topics. A catalog that `is_whole` has deleted the earlier topics that it lacks.
    pub(super) fn update(&mut self, state: &mut CatalogState, is_whole: bool) {
        let (first_new_id, version) = (state.next_topic_id, (self.inherited_count, state.version));
        let waiting = state.tier.clone().unwrap_or_default().deleted_topics;
        for (&id, folder) in &self.topics {
            state.next_topic_id = state.next_topic_id.max(id.saturating_add(1));
            let is_own = |it: &CatalogTopic| it.tier_id == id || it.tier_id == 0 && it.id == id;
            let at = state.topics.iter().position(is_own);
            // A cluster that has had the topic since overrules the note.
            let had = folder.own.newest(Kind::Topic).max(at.map(|_| version.0));
            let deletion = folder.own.newest(Kind::Deleted);
            let is_deleted = deletion.is_some() && deletion >= had && !self.has_conflict;
            if is_deleted || waiting.contains(&id) {
                self.omitted
                    .extend(at.map(|at| state.topics.remove(at).name));
                continue;
            }
            let described = folder.description.as_ref();
            let mut topic = match (at, described) {
                (Some(at), Some(described)) if folder.version() > version => {
                    let known = state.topics.remove(at);
                    CatalogTopic {
                        id: known.id,
                        partitions: known.partitions,
                        name: known.name,
                        ..described.topics[0].clone()
                    }
                }
                (Some(at), _) => state.topics.remove(at),
                (None, None) if folder.partition_count() == 0 => continue,
                (None, _) => {
                    let mut topic = described.map_or_else(|| bare(id), |it| it.topics[0].clone());
                    if is_whole && id < first_new_id {
                        self.omitted.push(topic.name);
                        continue;
                    }
                    let is_successor =
                        described.is_some_and(|it| it.cluster_id == state.cluster_id);
                    let earlier = state.topics.iter().position(|it| it.name == topic.name);
                    // A cluster uses a name again only after it has deleted the earlier topic.
                    let earlier = earlier.filter(|_| is_successor && !self.has_conflict);
                    self.omitted
                        .extend(earlier.map(|at| state.topics.remove(at).name));
                    while state.topics.iter().any(|it| it.name == topic.name) {
                        topic.name.push('_');
                    }
                    self.without_settings
                        .extend(described.is_none().then(|| topic.name.clone()));
                    topic.partitions.clear();
                    topic
                }
            };
            if topic.tier_id == 0 {
                topic.config.get_or_insert_default().tiered = Some(true);
            }
            topic.tier_id = id;
            while topic.partitions.len() < folder.partition_count() {
                topic.partitions.push(CatalogPartition {
                    group: state.next_group_id,
                    ..CatalogPartition::default()
                });
                state.next_group_id += 1;
            }
            state.topics.push(topic);
            if let Some(described) = described {
                state.version = state.version.max(described.version);
                let sets = described.descriptor_sets.iter().cloned();
                state.descriptor_sets.extend(sets);
            }
        }
        state.topics.sort_by(|one, other| one.name.cmp(&other.name));
    }

    /// The objects of a partition, and whether its trims are certainly noted.
    pub(super) fn partition(&self, topic: &CatalogTopic, number: u32) -> Option<(&Contents, bool)> {
        let folder = self.topics.get(&topic.tier_id)?;
        let notes_trims = folder.description.is_some() && !self.has_conflict;
        Some((folder.partitions.get(&number)?, notes_trims))
    }
}

impl TopicFolder {
    /// Orders descriptions and catalogs.
    fn version(&self) -> (u32, u64) {
        let version = self.description.as_ref().map_or(0, |it| it.version);
        (self.own.newest(Kind::Topic).unwrap_or(0), version)
    }

    /// The description may be older than the last partitions.
    fn partition_count(&self) -> usize {
        let described = self
            .description
            .iter()
            .map(|it| it.topics[0].partitions.len());
        let used = self
            .partitions
            .iter()
            .rfind(|(_, it)| !it.objects.is_empty());
        described.fold(
            used.map_or(0, |(number, _)| *number as usize + 1),
            usize::max,
        )
    }
}

/// Release 0.4 has described no topic.
fn bare(id: u64) -> CatalogTopic {
    CatalogTopic {
        name: format!("recovered-{id}"),
        ..made_up(RaftGroupId(0), id)
    }
}

//! Chooses the catalog, and gives each topic a new id: the offsets after the end of its logs are given out again (ADR 0038).

use std::collections::BTreeSet;

use kelda_machine::catalog::{Catalog, SOURCE_ID_MAX};
use kelda_proto::{
    CLAIMS_TOPIC,
    internal::v1::{CatalogPartition, CatalogState, CatalogTopic, MachineKind},
    v1::{RestoreState, TopicRestore},
};
use kelda_types::{CATALOG_GROUP, RaftGroupId};

use super::{DEFAULT_NAME, Origin, Risk, inventory::Inventory, replicas::Replicas};
use crate::{
    Error, Source, Tier,
    catalog::{has_records, made_up},
    target::move_to_one_node,
};

/// Stands for a recovery where a restore names its backup.
pub(super) const RESTORE_ID: u64 = 1;

pub(super) struct Topics {
    /// With their old ids and replicas.
    pub(super) old: Vec<CatalogTopic>,
    /// The catalog into which consumer groups are imported: every topic is being restored.
    pub(super) restoring: Catalog,
    /// The catalog of the new cluster.
    pub(super) new: Catalog,
    pub(super) origin: Origin,
    pub(super) omitted: Vec<String>,
    pub(super) unnamed: Vec<String>,
    pub(super) inventory: Inventory,
    pub(super) now_ms: i64,
}

impl Topics {
    /// Without `sources`, `cluster_id` names a folder of the tier.
    pub(super) fn choose(
        sources: &[Source],
        tier: &Tier,
        cluster_id: &str,
        now_ms: i64,
    ) -> Result<Self, Error> {
        let (mut state, origin, is_whole) = match sources {
            [] => (Catalog::new().state(), Origin::default(), false),
            _ => newest_catalog(sources)?,
        };
        cluster_id.clone_into(&mut state.cluster_id);
        let others = sources
            .iter()
            .filter(|it| it.is_catalog_whole())
            .flat_map(Source::topics);
        let kept: BTreeSet<_> = state.topics.iter().map(identity).collect();
        let mut omitted: BTreeSet<_> = others
            .filter(|it| !kept.contains(&identity(it)))
            .map(|it| it.name.clone())
            .collect();
        let unnamed = name_unknown_logs(&mut state, sources, is_whole)?;
        // A partition that only the tier has must not meet the log of another.
        for source in sources {
            let last = source.remains.groups()?.last().map_or(0, |it| it.0);
            state.next_group_id = state.next_group_id.max(last + 1);
        }
        let mut inventory = Inventory::take(tier, &mut state)?;
        if let Some(last) = inventory.last_cluster().filter(|_| sources.is_empty()) {
            last.clone_into(&mut state.cluster_id);
        }
        inventory.update(&mut state, is_whole);
        omitted.extend(inventory.omitted.iter().cloned());
        let old = state.topics.clone();
        move_to_one_node(&mut state, DEFAULT_NAME);
        renumber(&mut state, now_ms);
        let restoring = Catalog::restore(state.clone())?;
        for (topic, old) in state.topics.iter_mut().zip(&old) {
            // No list has the topic of claims, so nobody would release it.
            let restore = topic.restore.filter(|_| topic.name != CLAIMS_TOPIC);
            topic.restore = restore.map(|it| held(it, old.restore));
        }
        Ok(Self {
            old,
            restoring,
            new: Catalog::restore(state)?,
            origin,
            omitted: omitted.into_iter().collect(),
            unnamed,
            inventory,
            now_ms,
        })
    }

    /// The logs of a partition.
    pub(super) fn replicas<'a>(
        &self,
        sources: &'a [Source],
        topic: &CatalogTopic,
        placed: &CatalogPartition,
    ) -> Result<Replicas<'a>, Error> {
        // Catalogs that have diverged may have given one Raft group to two topics.
        let may_clash = self.origin.risk == Risk::Diverged && !self.unnamed.contains(&topic.name);
        let clashes = |other: &CatalogTopic| {
            identity(other) != identity(topic)
                && other.partitions.iter().any(|it| it.group == placed.group)
        };
        let sources = sources
            .iter()
            .filter(|it| !(may_clash && it.catalog.topics.iter().any(clashes)));
        Replicas::find(sources, RaftGroupId(placed.group))
    }
}

/// Returns whether it is whole, too.
fn newest_catalog(sources: &[Source]) -> Result<(CatalogState, Origin, bool), Error> {
    let replicas = Replicas::find(sources, CATALOG_GROUP)?;
    let whole = replicas
        .ranked
        .iter()
        .position(|it| it.source.is_catalog_whole());
    let chosen = whole.unwrap_or(0);
    let replica = replicas.ranked.get(chosen).ok_or(Error::NoCluster)?;
    let mut origin = replicas.origin(chosen, &[]);
    if whole.is_none() {
        origin.risk = Risk::Damaged;
    }
    Ok((replica.source.catalog.clone(), origin, whole.is_some()))
}

fn identity(topic: &CatalogTopic) -> (u64, i64) {
    (topic.id, topic.create_time_ms)
}

/// Makes up a topic for each log that is newer than the catalog, as when the disks of one node were copied at different times.
fn name_unknown_logs(
    state: &mut CatalogState,
    sources: &[Source],
    is_whole: bool,
) -> Result<Vec<String>, Error> {
    let partitions = state.topics.iter().flat_map(|it| &it.partitions);
    let mut known: BTreeSet<u64> = partitions.map(|it| it.group).collect();
    // A whole catalog has deleted the earlier ones.
    let first = RaftGroupId(if is_whole { state.next_group_id } else { 1 });
    let mut names = Vec::new();
    for source in sources {
        for group in source.remains.groups()?.range(first..) {
            if known.contains(&group.0) || !has_records(&source.remains.log(*group)?)? {
                continue;
            }
            // No consumer group refers to the id 0.
            let mut topic = made_up(*group, 0);
            while state.topics.iter().any(|it| it.name == topic.name) {
                topic.name.push('_');
            }
            known.insert(group.0);
            names.push(topic.name.clone());
            state.topics.push(topic);
            state.next_group_id = state.next_group_id.max(group.0 + 1);
        }
    }
    Ok(names)
}

fn renumber(state: &mut CatalogState, now_ms: i64) {
    // The old cluster may have given out more ids, but not as fast as the clock runs.
    let by_clock = now_ms.max(0).cast_unsigned().min(SOURCE_ID_MAX);
    state.next_topic_id = state.next_topic_id.max(by_clock);
    let mut topics: Vec<_> = state
        .topics
        .iter_mut()
        .filter(|it| it.machine() != MachineKind::Table)
        .collect();
    // A consumer group with too many partitions reads its oldest topics.
    topics.sort_by_key(|it| it.id);
    for topic in topics {
        topic.restore = Some(TopicRestore {
            state: RestoreState::Restoring.into(),
            restore_id: RESTORE_ID,
            source_topic_id: topic.id,
            start_time_ms: now_ms,
        });
        topic.id = state.next_topic_id;
        state.next_topic_id += 1;
    }
}

/// A restore from a backup that was under way can go on in the new cluster.
fn held(recovered: TopicRestore, earlier: Option<TopicRestore>) -> TopicRestore {
    match earlier {
        Some(earlier) if earlier.state() == RestoreState::Restoring => earlier,
        _ => TopicRestore {
            state: RestoreState::Held.into(),
            start_time_ms: recovered.start_time_ms,
            ..earlier.unwrap_or(recovered)
        },
    }
}

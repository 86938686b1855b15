//! Describes backups by their manifests, and by the storage classes of their objects.

use std::collections::{BTreeMap, HashSet};

use chrono::{DateTime, SecondsFormat};
use serde::Serialize;

use crate::{
    Damage, Error, Gap, Store, access,
    format::{
        manifest::{Manifest, Partition},
        names,
    },
};

/// One backup.
#[derive(Serialize)]
pub struct Summary {
    pub id: String,
    /// In RFC 3339.
    pub start_time: String,
    /// The digest of its cluster's id, if that is known.
    pub cluster: Option<String>,
    /// The topics that were asked for. None: the whole cluster.
    pub selection: Vec<String>,
    pub topics: Vec<String>,
    /// By name.
    pub topic_ids: BTreeMap<String, u64>,
    pub groups: Vec<String>,
    /// With those that are expired or revoked.
    pub tokens: usize,
    pub grants: usize,
    pub records: i64,
    /// Of its segments, including those that other backups share.
    pub size_bytes: u64,
    /// False if retention overtook it, or data of the cluster was damaged or unavailable.
    pub complete: bool,
    pub gaps: Vec<Gap>,
    /// Partitions of `__groups` whose consumer groups it lacks.
    pub damaged_group_partitions: Vec<i32>,
    /// Whether its consumer groups are those of the backup before it.
    pub groups_unavailable: bool,
    /// Whether it may have only a part of some transaction.
    pub may_tear_transactions: bool,
    /// Those that a restore cannot read before they are thawed.
    pub archived_objects: usize,
}

/// The backups of a location.
#[derive(Default)]
pub struct Listed {
    /// Oldest first.
    pub backups: Vec<Summary>,
    /// One for each manifest that is damaged, archived or too new.
    pub unreadable: Vec<Error>,
}

/// Lists all backups, or those that have `topic`, with only its figures.
pub async fn list(store: &Store, topic: Option<&str>) -> Result<Listed, Error> {
    let mut listed = Listed::default();
    let ids = store.ids().await?;
    let archived = archived(store).await?;
    for id in ids {
        let mut manifest = match store.manifest(&id).await {
            // A prune has deleted it since the listing.
            Err(Error::Damaged {
                damage: Damage::Missing,
                ..
            }) => continue,
            Err(
                error @ (Error::Damaged { .. } | Error::Archived { .. } | Error::TooNew { .. }),
            ) => {
                listed.unreadable.push(error);
                continue;
            }
            manifest => manifest?,
        };
        if let Some(topic) = topic {
            manifest.topics.retain(|it| it.name == topic);
            manifest.groups.retain(|it| it.uses(topic));
            manifest.gaps.retain(|it| it.topic == topic);
        }
        if topic.is_none() || !manifest.topics.is_empty() {
            let objects = manifest.objects().filter(|it| archived.contains(&it.0));
            listed.backups.push(Summary {
                archived_objects: if archived.is_empty() {
                    0
                } else {
                    objects.count()
                },
                ..Summary::of(&manifest)
            });
        }
    }
    Ok(listed)
}

async fn archived(store: &Store) -> Result<HashSet<String>, Error> {
    if !store.is_bucket() {
        return Ok(HashSet::new());
    }
    let mut objects = store.list(names::SEGMENTS).await?;
    objects.extend(store.list(names::GROUPS).await?);
    store.archived(&objects).await
}

impl Summary {
    pub(crate) fn of(manifest: &Manifest) -> Self {
        let start = DateTime::from_timestamp_millis(manifest.start_time_ms).unwrap_or_default();
        let partitions = manifest.topics.iter().flat_map(|it| &it.partitions);
        let sizes = partitions
            .clone()
            .flat_map(|it| &it.segments)
            .map(|it| it.bytes);
        let (tokens, grants) = access::count(&manifest.access);
        let topic_ids = manifest.topics.iter();
        Self {
            id: manifest.id.clone(),
            start_time: start.to_rfc3339_opts(SecondsFormat::Millis, true),
            cluster: manifest.cluster.clone(),
            selection: manifest.selection.clone(),
            topics: manifest.topics.iter().map(|it| it.name.clone()).collect(),
            topic_ids: topic_ids
                .map(|it| (it.name.clone(), it.source.0.id))
                .collect(),
            groups: manifest.groups.iter().map(|it| it.name.clone()).collect(),
            tokens,
            grants,
            records: partitions
                .map(Partition::records)
                .fold(0, i64::saturating_add),
            size_bytes: sizes.fold(0, u64::saturating_add),
            complete: manifest.is_complete(),
            gaps: manifest.gaps.clone(),
            damaged_group_partitions: manifest.damaged_group_partitions.clone(),
            groups_unavailable: manifest.groups_unavailable,
            may_tear_transactions: manifest.may_tear_transactions(true),
            archived_objects: 0,
        }
    }
}

//! Deletes old backups: their manifests first, so that a kill leaves only whole backups, and then what no manifest names.

use std::collections::{HashMap, HashSet};

use chrono::TimeDelta;
use serde::Serialize;

use crate::{
    Damage, Error, Meter, Store,
    format::{manifest::Manifest, names},
    store::lock::{Access, Lock},
};

/// How long the objects of a killed run stay, for the run that resumes it.
const GRACE: TimeDelta = TimeDelta::days(1);
/// The lock is confirmed before each so many deletions.
const DELETIONS_AT_ONCE: usize = 1000;

/// Which backups stay.
pub struct PruneOptions {
    /// So many of the newest, for each selection of topics. The newest complete one stays in any case.
    pub keep: u32,
    /// Whether only to report.
    pub is_dry_run: bool,
}

/// What was deleted, or would be.
#[derive(Default, Serialize)]
pub struct Pruned {
    /// Ids, newest first.
    pub kept: Vec<String>,
    /// Ids, newest first.
    pub deleted: Vec<String>,
    /// Segments and consumer groups.
    pub deleted_objects: usize,
    pub deleted_bytes: u64,
}

/// The kept backups of one selection of topics.
#[derive(Default)]
struct Series {
    count: u32,
    has_complete: bool,
}

/// Deletes nothing if another command runs, a manifest cannot be read, or a backup that is to stay lacks an object.
pub async fn prune(store: &Store, options: &PruneOptions) -> Result<Pruned, Error> {
    // A wrong location gets no lock.
    store.chosen_ids(None).await?;
    let lock = Lock::new(store, Access::Prune);
    lock.hold(&Meter::new(None), Box::pin(run(store, options, &lock)))
        .await
}

async fn run(store: &Store, options: &PruneOptions, lock: &Lock<'_>) -> Result<Pruned, Error> {
    let mut objects = store.list(names::SEGMENTS).await?;
    objects.extend(store.list(names::GROUPS).await?);
    let sizes: HashMap<_, _> = objects.iter().map(|it| (&it.name, it.bytes)).collect();

    let (mut pruned, mut needed) = (Pruned::default(), HashSet::new());
    let mut all_series: HashMap<_, Series> = HashMap::new();
    for id in store.chosen_ids(None).await?.into_iter().rev() {
        let manifest = store.manifest(&id).await?;
        let series = all_series.entry(manifest.selection.clone()).or_default();
        if series.count >= options.keep && (series.has_complete || !manifest.is_complete()) {
            pruned.deleted.push(id);
            continue;
        }
        series.count += 1;
        series.has_complete |= manifest.is_complete();
        pruned.kept.push(id);
        for (name, bytes) in objects_of(&manifest) {
            match sizes.get(&name) {
                None => return Err(Damage::Missing.of(&name)),
                Some(size) if *size != bytes => return Err(Damage::Size.of(&name)),
                Some(_) => needed.insert(name),
            };
        }
    }

    // A finished backup has adopted all that was of use among the objects before it.
    let manifests = store.list(names::MANIFESTS).await?;
    let expired = lock.confirm().await? - GRACE;
    let useless_until = manifests
        .iter()
        .map(|it| it.modified)
        .fold(expired, Ord::max);
    objects.retain(|it| {
        names::is_data(&it.name) && !needed.contains(&it.name) && it.modified <= useless_until
    });
    pruned.deleted_objects = objects.len();
    pruned.deleted_bytes = objects.iter().map(|it| it.bytes).sum();
    if options.is_dry_run {
        return Ok(pruned);
    }

    store
        .delete(
            pruned
                .deleted
                .iter()
                .map(|id| names::manifest(id))
                .collect(),
        )
        .await?;
    store.sync(names::MANIFESTS).await?;
    for some in objects.chunks(DELETIONS_AT_ONCE) {
        lock.confirm().await?;
        store
            .delete(some.iter().map(|it| it.name.clone()).collect())
            .await?;
    }
    store.sweep().await?;
    Ok(pruned)
}

/// Their names and sizes.
fn objects_of(manifest: &Manifest) -> impl Iterator<Item = (String, u64)> {
    let groups = manifest.groups.iter();
    let groups = groups.map(|it| (names::group(&manifest.id, it.number), it.bytes));
    groups.chain(manifest.segments().map(|(name, it)| (name, it.bytes)))
}

//! Deletes old backups: their manifests first, so that a kill leaves only whole backups, and then what no manifest names.
//!
//! `choice` decides which backups stay.

mod choice;
#[cfg(test)]
mod tests;

use std::collections::HashMap;

use chrono::TimeDelta;
use serde::Serialize;

use self::choice::{Choice, Verdict};
use crate::{
    Damage, Error, Meter, Store,
    format::names,
    store::lock::{Access, Lock},
};

/// Stands for the cluster of all backups that do not know theirs.
pub const UNKNOWN_CLUSTER: &str = "unknown";
/// How long the objects of a killed run stay, for the run that resumes it.
const GRACE: TimeDelta = TimeDelta::days(1);
/// The lock is confirmed before each so many deletions.
const DELETIONS_AT_ONCE: usize = 1000;

/// Which backups stay.
pub struct PruneOptions {
    /// So many of the newest, for each selection of topics. Each [`LastBackup`] stays too.
    pub keep: u32,
    /// No older backup stays for these clusters or their topics: starts of digests, or [`UNKNOWN_CLUSTER`].
    pub dropped_clusters: Vec<String>,
    /// No older backup stays for these topics: names, or prefixes that end with `*`.
    pub dropped_topics: Vec<String>,
    /// Whether only to report.
    pub is_dry_run: bool,
}

/// What was deleted, or would be.
#[derive(Default, Serialize)]
pub struct Pruned {
    /// Ids, newest first.
    pub kept: Vec<String>,
    /// Those of them that are not among the newest.
    pub last_backups: Vec<LastBackup>,
    /// Ids, newest first.
    pub deleted: Vec<String>,
    /// Segments and consumer groups.
    pub deleted_objects: usize,
    pub deleted_bytes: u64,
}

/// An older backup that stays, because no newer one has all its data.
#[derive(Debug, PartialEq, Eq, Serialize)]
pub struct LastBackup {
    pub id: String,
    pub cluster: Option<String>,
    /// Whether it is the newest, or the newest complete one, of its cluster and its selection of topics.
    pub last_of_cluster: bool,
    /// Those that have vanished or gone back since.
    pub topics: Vec<String>,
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

    let (mut pruned, mut choice) = (Pruned::default(), Choice::new(options));
    for id in store.chosen_ids(None).await?.into_iter().rev() {
        let manifest = store.manifest(&id).await?;
        match choice.judge(&manifest) {
            Verdict::Recent => {}
            Verdict::Last(last) => pruned.last_backups.push(last),
            Verdict::Delete => {
                pruned.deleted.push(id);
                continue;
            }
        }
        pruned.kept.push(id);
        for (name, bytes) in manifest.objects() {
            match sizes.get(&name) {
                None => return Err(Damage::Missing.of(&name)),
                Some(size) if *size != bytes => return Err(Damage::Size.of(&name)),
                Some(_) => {}
            }
        }
    }
    if let Some(wanted) = choice.unmatched() {
        return Err(store.lacks(format!("backup {wanted}")));
    }

    // A finished backup has adopted all that was of use among the objects before it.
    let manifests = store.list(names::MANIFESTS).await?;
    let expired = lock.confirm().await? - GRACE;
    let useless_until = manifests
        .iter()
        .map(|it| it.modified)
        .fold(expired, Ord::max);
    objects.retain(|it| {
        names::is_data(&it.name) && !choice.needs(&it.name) && it.modified <= useless_until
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

//! Makes a backup: consumer groups first, then the records up to the ends of that moment, and the manifest last.
//!
//! In this order no consumer group refers to a record that the backup lacks. `reuse` finds the segments that earlier runs have
//! written, whether they finished or not, and `copier` copies the rest.

mod copier;
mod groups;
pub(crate) mod log;
mod partition;
mod reuse;
mod schedules;
mod schemas;
mod topics;
mod transactions;
mod upload;

use std::{sync::Arc, time::Instant};

use chrono::DateTime;
use kelda_client::Client;
use kelda_proto::v1::AuthMode;
use serde::Serialize;
use tokio::sync::Semaphore;

use self::reuse::{Earlier, Origin};
use crate::{
    AccessSkipped, Error, Meter, Store, Summary, access,
    format::{
        manifest::{Encoded, Manifest},
        names,
    },
    store::{
        lock::{Access, Lock},
        random,
    },
};

/// What to back up, and how.
pub struct CreateOptions {
    /// The `cluster_digest` of its status, if that is known.
    pub cluster: Option<String>,
    /// Only these topics, with their consumer groups and dead letters. None: everything.
    pub topics: Vec<String>,
    /// Whether to copy also the records that the location has.
    pub is_full: bool,
    /// Whether to take a partition that cannot be read from the previous backup, instead of failing.
    pub skips_unavailable: bool,
    /// A segment ends with the batch that takes it to this size.
    pub segment_bytes: usize,
    /// The wall clock.
    pub now_ms: i64,
}

/// The new backup.
#[derive(Serialize)]
pub struct Created {
    #[serde(flatten)]
    pub backup: Summary,
    /// Bytes of batches that this run has copied.
    pub copied_bytes: u64,
    /// Topics that were deleted meanwhile, or whose restore is unfinished.
    pub skipped_topics: Vec<String>,
    /// Why a backup of the whole cluster lacks the tokens and grants.
    pub access_skipped: Option<AccessSkipped>,
    /// The id of the backup before this one, if that is of another cluster.
    pub other_cluster_backup: Option<String>,
    /// Topics that have lost records of their last backup, otherwise than by retention or a trim.
    pub gone_back_topics: Vec<String>,
    /// Segments of the last backup that this one does not share, because the bucket has archived them.
    pub replaced_archived_objects: usize,
    /// Whether the schedules are those of the previous backup, since the cluster could not list them.
    pub schedules_unavailable: bool,
}

/// What all steps of one run share.
struct Run<'a> {
    /// Of the new backup.
    id: String,
    client: &'a Client,
    store: &'a Store,
    options: &'a CreateOptions,
    meter: &'a Meter,
    mode: AuthMode,
    /// One permit for each segment on its way to the store.
    uploads: Arc<Semaphore>,
}

/// Makes a backup. Records that it could not get are gaps of its summary, not errors.
pub async fn create(
    client: &Client,
    store: &Store,
    options: &CreateOptions,
    meter: &Meter,
) -> Result<Created, Error> {
    let mode = access::mode(client).await?;
    store.check_unshared().await?;
    let lock = Lock::new(store, Access::Write);
    let work = async {
        let ids = store.ids().await?;
        let now = DateTime::from_timestamp_millis(options.now_ms).unwrap_or_default();
        let run = Run {
            id: names::backup_id(now, ids.last().map(String::as_str), random() as u16),
            client,
            store,
            options,
            meter,
            mode,
            uploads: Arc::new(Semaphore::new(store.writes_at_once())),
        };
        run.back_up(&ids, &lock).await
    };
    lock.hold(meter, Box::pin(work)).await
}

impl Run<'_> {
    /// Nothing if a partition is unavailable, and the user accepts that.
    fn unless_skipped<T>(&self, result: Result<T, Error>) -> Result<Option<T>, Error> {
        match result {
            Err(error) if self.options.skips_unavailable && error.is_unavailable() => Ok(None),
            result => result.map(Some),
        }
    }

    /// Where a digest is missing, a cluster that has none of a backup's topics counts as another one.
    async fn is_other_cluster(&self, origin: &Origin) -> Result<bool, Error> {
        if let (Some(other), Some(own)) = (&origin.cluster, &self.options.cluster) {
            return Ok(other != own);
        }
        let topics = self.client.topics().list("").await;
        let topics = topics.map_err(Error::cannot("list the topics"))?;
        let mut folders = topics.iter().map(|it| names::partition(it, 0));
        Ok(!origin.folders.is_empty() && !folders.any(|it| origin.folders.contains(&it)))
    }

    async fn back_up(&self, ids: &[String], lock: &Lock<'_>) -> Result<Created, Error> {
        let mut manifest = Manifest {
            id: self.id.clone(),
            start_time_ms: self.options.now_ms,
            cluster: self.options.cluster.clone(),
            selection: self.options.topics.clone(),
            ..Manifest::default()
        };
        manifest.selection.sort_unstable();
        manifest.selection.dedup();
        let earlier = Earlier::read(self.store, ids, &manifest).await?;
        let other_cluster_backup = match &earlier.newest {
            Some(newest) if self.is_other_cluster(newest).await? => Some(newest.id.clone()),
            _ => None,
        };

        let mut access_skipped = None;
        if manifest.selection.is_empty() {
            (manifest.access, access_skipped) = access::export(self.client, self.mode).await?;
        }
        let quotas = self.client.cluster().quotas().await;
        let quotas = quotas.map_err(Error::cannot("list the quotas"))?;
        let stored = quotas.into_iter().filter(|it| !it.from_configuration);
        manifest.quotas = stored.filter_map(|it| it.quota.map(Encoded)).collect();
        let began = Instant::now();
        groups::copy(self, &earlier, &mut manifest).await?;
        let skipped_topics = topics::copy(self, &earlier, &mut manifest, began).await?;
        let schedules_unavailable = schedules::copy(self, &earlier, &mut manifest).await?;

        // Without the lock, a prune may have deleted segments that the manifest names.
        lock.confirm().await?;
        self.store.put_manifest(&manifest).await?;
        if let Err(error) = lock.confirm().await {
            self.store
                .delete(vec![names::manifest(&manifest.id)])
                .await?;
            return Err(error);
        }
        Ok(Created {
            backup: Summary::of(&manifest),
            copied_bytes: self.meter.progress().bytes,
            skipped_topics,
            access_skipped,
            other_cluster_backup,
            gone_back_topics: earlier.gone_back(&manifest),
            replaced_archived_objects: earlier.archived(&manifest),
            schedules_unavailable,
        })
    }
}

//! Makes a backup: takes a `cut`, copies its consumer groups and its records, and writes the manifest last.
//!
//! Without a cut, it finds the ends after the consumer groups, so none of those refers to a record that the backup lacks. `reuse`
//! finds the segments that earlier runs have written, whether they finished or not, and `copier` copies the rest.

mod copier;
mod cut;
mod groups;
pub(crate) mod log;
mod losses;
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
use kelda_proto::v1::{AuthMode, ErrorReason};
use serde::Serialize;
use tokio::sync::Semaphore;

pub use self::cut::NoCut;
use self::{
    cut::Cut,
    reuse::{Earlier, Origin},
    topics::{Ends, Skipped},
};
use crate::{
    AccessSkipped, Error, Meter, Store, Summary, access,
    format::{
        manifest::{Encoded, Manifest, Transactions},
        names,
    },
    store::{
        lock::{Access, Lock},
        random,
    },
};

/// Most cuts for one backup. Each further one shares the segments that are copied by then.
const CUTS_MAX: u32 = 3;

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
    /// Why it is not of one moment, if transactions have committed meanwhile.
    pub no_cut: Option<NoCut>,
}

/// What all steps of one run share.
struct Run<'a> {
    /// Of the new backup.
    id: String,
    /// How many runs have given their cut up.
    failures: u32,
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
        let mut failures = 0;
        loop {
            // With a new id, since writes of the last run may still be on their way.
            let run = Run {
                id: names::backup_id(now, ids.last().map(String::as_str), random() as u16),
                failures,
                client,
                store,
                options,
                meter,
                mode,
                uploads: Arc::new(Semaphore::new(store.writes_at_once())),
            };
            if let Some(created) = run.back_up(&ids, &lock).await? {
                return Ok(created);
            }
            failures += 1;
        }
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

    /// Copies the consumer groups and the records. Returns the topics that it left out, and why the copy is not of one moment.
    /// Nothing if another cut may do better.
    async fn copy_state(
        &self,
        earlier: &Earlier,
        manifest: &mut Manifest,
    ) -> Result<Option<(Vec<String>, Option<NoCut>)>, Error> {
        let began = Instant::now();
        let taken = match self.failures {
            ..CUTS_MAX => Box::pin(Cut::take(self.client, &manifest.selection)).await,
            _ => Err(NoCut::Unavailable),
        };
        let (skipped, cause) = if let Ok(Some(cut)) = &taken {
            let copying = Box::pin(self.copy_cut(earlier, manifest, cut));
            let Some(skipped) = cut.hold(self.client, copying).await? else {
                return Ok(None);
            };
            manifest.transactions = Some(Transactions::Quiet);
            if skipped.is_in_cut || cut.is_passed(manifest) {
                let found = transactions::since(self.client, began).await;
                manifest.transactions = found.or(Some(Transactions::Committing));
            }
            (skipped, NoCut::Overtaken)
        } else {
            let began = Instant::now();
            groups::copy(self, earlier, manifest, 0).await?;
            let skipped = topics::copy(self, earlier, manifest, Ends::Now { began }).await?;
            // Without an error, the first transaction of the cluster came just now.
            (
                skipped,
                taken.as_ref().err().copied().unwrap_or(NoCut::Busy),
            )
        };
        let is_torn = manifest.transactions == Some(Transactions::Committing);
        let tries_again = is_torn && taken.is_ok() && self.failures + 1 < CUTS_MAX;
        Ok((!tries_again).then(|| (skipped.names, is_torn.then_some(cause))))
    }

    /// Nothing if a coordinator has lost the cut.
    async fn copy_cut(
        &self,
        earlier: &Earlier,
        manifest: &mut Manifest,
        cut: &Cut,
    ) -> Result<Option<Skipped>, Error> {
        match groups::copy(self, earlier, manifest, cut.id).await {
            Err(error) if error.reason() == Some(ErrorReason::InvalidField) => return Ok(None),
            copied => copied?,
        }
        topics::copy(self, earlier, manifest, Ends::Of(cut))
            .await
            .map(Some)
    }

    /// Nothing if it must begin again.
    async fn back_up(&self, ids: &[String], lock: &Lock<'_>) -> Result<Option<Created>, Error> {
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
        let copied = Box::pin(self.copy_state(&earlier, &mut manifest)).await?;
        let Some((skipped_topics, no_cut)) = copied else {
            return Ok(None);
        };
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
        Ok(Some(Created {
            backup: Summary::of(&manifest),
            copied_bytes: self.meter.progress().bytes,
            skipped_topics,
            access_skipped,
            other_cluster_backup,
            gone_back_topics: earlier.gone_back(&manifest),
            replaced_archived_objects: earlier.archived(&manifest),
            schedules_unavailable,
            no_cut,
        }))
    }
}

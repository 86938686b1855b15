//! Restores a backup: creates closed topics, fills them, imports consumer groups, quotas and grants, and opens the topics last.
//!
//! The cluster knows how far a restore is, and every step can be repeated. So a second run resumes without any state of its own.

mod ages;
mod earlier;
mod groups;
mod partition;
mod plan;
mod schedules;
mod send;

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use futures::{StreamExt as _, TryStreamExt as _, stream};
use kelda_client::Client;
use kelda_proto::{
    DEAD_LETTER_SUFFIX,
    v1::{self, AuthMode, ErrorReason, QuotaScope, RestoreState},
};
use serde::Serialize;
use tokio::sync::Semaphore;

pub use self::ages::{Ages, QueueAges, Time};
use crate::{
    AccessSkipped, Error, Gap, GapCause, Meter, Store, access,
    format::manifest::{Encoded, Manifest, Topic},
    store::lock::{Access, Lock},
};

/// Each holds a few segments in memory.
const PARTITIONS_AT_ONCE: usize = 4;
const TOPICS_AT_ONCE: usize = 8;
const REQUESTS_AT_ONCE: usize = 6;

/// What to restore, and how.
pub struct RestoreOptions {
    /// Its id. None: the newest that fits the other options.
    pub backup: Option<String>,
    /// Only this topic, with its consumer groups. None: everything, into an empty cluster.
    pub topic: Option<String>,
    /// Another name for that topic.
    pub new_name: Option<String>,
    /// Each log ends before its first batch that was appended later.
    pub until_ms: Option<i64>,
    /// None: as before, or as many as the cluster has nodes for.
    pub replication_factor: Option<i32>,
    /// Whether to go on without the content of damaged objects.
    pub skips_damaged: bool,
    /// Whether tiered topics become ordinary ones.
    pub is_untiered: bool,
    pub access: RestoreAccess,
}

/// Whether to restore tokens and grants. They are added to those of the cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RestoreAccess {
    /// With everything else, but not with one topic.
    WithCluster,
    /// Never.
    Skip,
    /// Nothing else, and into any cluster.
    Only,
}

/// What was restored.
#[derive(Default, Serialize)]
pub struct Restored {
    /// Its id.
    pub backup: String,
    pub topics: Vec<RestoredTopic>,
    /// Topics that an earlier run has opened. This one left them as they are.
    pub finished_before: Vec<String>,
    pub groups: Vec<String>,
    /// Consumer groups that were left out, each with the reason.
    pub skipped_groups: BTreeMap<String, String>,
    /// Those of them whose objects are damaged.
    pub damaged_groups: Vec<String>,
    pub quotas: usize,
    pub schedules: usize,
    /// Schedules that ran before and are paused now, as `TOPIC/NAME`: their topic has a new name, or they have a new creator.
    pub paused_schedules: Vec<String>,
    pub tokens: usize,
    pub grants: usize,
    /// Why the tokens and grants of the backup were left out.
    pub access_skipped: Option<AccessSkipped>,
    /// Topics of the backup whose names the broker keeps for itself.
    pub skipped_topics: Vec<String>,
    /// Bytes of batches that this run has copied.
    pub copied_bytes: u64,
    /// Records that the topics lack, under the names of the backup.
    pub gaps: Vec<Gap>,
    /// Partitions of `__groups` whose consumer groups the backup lacks.
    pub damaged_group_partitions: Vec<i32>,
    /// Whether the backup has the consumer groups of the one before it.
    pub groups_unavailable: bool,
    /// Whether the cluster may have only a part of some transaction.
    pub may_tear_transactions: bool,
    #[serde(flatten)]
    pub queues: QueueAges,
    /// The id of the newest backup that has another topic of the name, or the topics of another cluster, or any if this one has none.
    #[serde(skip)]
    pub alternative: Option<String>,
}

impl Restored {
    /// Whether the cluster has all that the backup should have had, as far as the options ask for it.
    pub fn is_complete(&self) -> bool {
        self.gaps.iter().all(|it| it.cause == GapCause::Settled)
            && self.damaged_groups.is_empty()
            && self.damaged_group_partitions.is_empty()
            && !self.groups_unavailable
    }
}

/// A topic that this run has opened.
#[derive(Serialize)]
pub struct RestoredTopic {
    pub name: String,
    pub id: u64,
    pub replication_factor: i32,
    pub records: i64,
    /// Of each partition.
    pub end_offsets: Vec<i64>,
    /// Silent nodes that may still have a deleted topic of its name.
    pub stale_nodes: Vec<String>,
    #[serde(flatten)]
    pub ages: Ages,
}

/// What all steps of one run share.
struct Run<'a> {
    client: &'a Client,
    store: &'a Store,
    options: &'a RestoreOptions,
    meter: &'a Meter,
    mode: AuthMode,
    manifest: Manifest,
    restore_id: u64,
    /// One permit for each request with batches.
    requests: Arc<Semaphore>,
}

/// A topic of the backup, and the one that it becomes.
struct Target<'a> {
    saved: &'a Topic,
    topic: v1::Topic,
}

/// Restores a backup, or resumes its restore. After an error, the unfinished topics stay closed to clients.
pub async fn restore(
    client: &Client,
    store: &Store,
    options: &RestoreOptions,
    meter: &Meter,
) -> Result<Restored, Error> {
    // A wrong location gets no lock.
    store.chosen_ids(options.backup.as_deref()).await?;
    let work = async {
        let existing = client.topics().list("").await;
        let existing = existing.map_err(Error::cannot("list the topics"))?;
        let manifest = plan::backup(store, options, &existing).await?;
        let run = Run {
            client,
            store,
            options,
            meter,
            mode: access::mode(client).await?,
            restore_id: plan::restore_id(&manifest.id, options),
            manifest,
            requests: Arc::new(Semaphore::new(REQUESTS_AT_ONCE)),
        };
        run.restore(&existing).await
    };
    Lock::new(store, Access::Read)
        .hold(meter, Box::pin(work))
        .await
}

/// Whether a restore has begun the topic, and not opened it.
pub(crate) fn is_unfinished(topic: &v1::Topic) -> bool {
    topic
        .restore
        .is_some_and(|it| it.state() == RestoreState::Restoring)
}

fn is_tiered(topic: &v1::Topic) -> bool {
    topic.config.is_some_and(|it| it.tiered())
}

impl Run<'_> {
    async fn restore(&self, existing: &[v1::Topic]) -> Result<Restored, Error> {
        let mut restored = Restored {
            backup: self.manifest.id.clone(),
            ..Restored::default()
        };
        if self.options.access == RestoreAccess::Only {
            self.import_access(&mut restored).await?;
            return Ok(restored);
        }
        let planned = plan::topics(self, existing)?;
        Box::pin(plan::check_tables(self, &planned)).await?;
        restored.alternative = Box::pin(plan::alternative(self)).await;
        restored.access_skipped = self.plan_access(existing).await?;
        if self.options.topic.is_none() {
            let names = self.manifest.topics.iter().map(|it| it.name.clone());
            restored.skipped_topics = names
                .filter(|it| access::is_internal(it, self.mode))
                .collect();
        }
        let beginning = planned.into_iter().map(|it| self.begin(it));
        let targets: Vec<_> = stream::iter(beginning)
            .buffered(TOPICS_AT_ONCE)
            .try_collect()
            .await?;
        let (targets, finished): (Vec<_>, Vec<_>) =
            targets.into_iter().partition(|it| is_unfinished(&it.topic));
        restored.finished_before = finished.iter().map(|it| it.topic.name.clone()).collect();
        restored.damaged_group_partitions = self.manifest.damaged_group_partitions.clone();
        restored.groups_unavailable = self.manifest.groups_unavailable;
        if targets.is_empty() && !finished.is_empty() {
            groups::find_damaged(self, &mut restored).await?;
        } else {
            self.finish(&targets, &mut restored).await?;
        }
        let begun = BTreeSet::from_iter(existing.iter().map(|it| it.id));
        let resumed = targets.iter().filter(|it| begun.contains(&it.topic.id));
        earlier::add_gaps(self, resumed.chain(&finished).collect(), &mut restored).await?;
        let asks_all = self.options.topic.is_none() && self.options.until_ms.is_none();
        let has_all = asks_all && restored.is_complete() && restored.skipped_groups.is_empty();
        restored.may_tear_transactions = self.manifest.may_tear_transactions(has_all);
        Ok(restored)
    }

    /// Takes all steps after the creation of the topics.
    async fn finish(&self, targets: &[Target<'_>], restored: &mut Restored) -> Result<(), Error> {
        self.fill(targets, restored).await?;
        groups::import(self, targets, restored).await?;
        // After the records, which they would throttle.
        restored.quotas = self.set_quotas().await?;
        // After the consumer groups, which clients with a grant could create first.
        if restored.access_skipped.is_none() {
            self.import_access(restored).await?;
        }
        schedules::put(self, targets, restored).await?;
        // A queue may need its dead letters as soon as its topic opens.
        let mut topics = Vec::from_iter(&restored.topics);
        topics.sort_by_key(|it| !it.name.ends_with(DEAD_LETTER_SUFFIX));
        for topic in topics {
            let request = v1::FinishRestoreRequest {
                topic: topic.name.clone(),
                topic_id: topic.id,
                end_offsets: topic.end_offsets.clone(),
            };
            let finished = self.client.backups().finish_restore(request).await;
            finished.map_err(Error::cannot(format!("open topic {}", topic.name)))?;
        }
        Ok(())
    }

    /// Says why the tokens and grants stay out, if they do.
    async fn plan_access(&self, existing: &[v1::Topic]) -> Result<Option<AccessSkipped>, Error> {
        let is_open = |it: &v1::Topic| !is_unfinished(it) && it.restore.is_some();
        Ok(if self.manifest.access.is_empty() {
            None
        } else if self.options.topic.is_some() || self.options.access == RestoreAccess::Skip {
            Some(AccessSkipped::NotChosen)
        } else if self.mode == AuthMode::Off {
            Some(AccessSkipped::AuthOff)
        } else if existing.iter().any(is_open) {
            Some(AccessSkipped::InUse)
        } else {
            // A caller who may not import should hear so now, not after all records.
            access::import(self.client, &[Encoded(v1::AccessExport::default())]).await?;
            None
        })
    }

    /// The records that a topic lacks in the backup, but for those after the time. `end_of` tells where a restored log ends.
    fn gaps_of(&self, saved: &Topic, end_of: impl Fn(i32) -> Option<i64>) -> Vec<Gap> {
        let is_cut_off = |gap: &Gap| {
            let number = usize::try_from(gap.partition).ok();
            let whole = number.and_then(|it| saved.partitions.get(it));
            let both = end_of(gap.partition).zip(whole);
            both.is_some_and(|(end, whole)| end < whole.end_offset && end <= gap.start_offset)
        };
        let gaps = self.manifest.gaps.iter();
        let own = gaps.filter(|it| it.topic == saved.name && it.cause != GapCause::Missed);
        let logs = (0..).zip(&saved.partitions);
        let compacted = logs
            .filter(|(number, log)| end_of(*number).is_some_and(|end| end < log.compacted_offset()))
            .map(|(partition, log)| Gap {
                topic: saved.name.clone(),
                partition,
                start_offset: log.log_start_offset,
                end_offset: log.compacted_offset(),
                cause: GapCause::Compacted,
            });
        own.filter(|it| !is_cut_off(it))
            .cloned()
            .chain(compacted)
            .collect()
    }

    async fn import_access(&self, restored: &mut Restored) -> Result<(), Error> {
        (restored.tokens, restored.grants) = access::count(&self.manifest.access);
        access::import(self.client, &self.manifest.access).await
    }

    async fn begin<'a>(&self, saved: &'a Topic) -> Result<Target<'a>, Error> {
        let name = self.options.new_name.as_ref().unwrap_or(&saved.name);
        let mut source = saved.source.0.clone();
        if let Some(config) = &mut source.config
            && self.options.is_untiered
        {
            config.tiered = None;
            (config.local_retention_ms, config.local_retention_bytes) = (None, None);
        }
        let needs_tier = is_tiered(&source);
        let request = v1::BeginRestoreRequest {
            name: name.clone(),
            source: Some(source),
            replication_factor: self.options.replication_factor.unwrap_or(0),
            restore_id: self.restore_id,
            schema_versions: self
                .manifest
                .schema_versions(saved)
                .expect("decoding has checked them"),
        };
        let topic = self.client.backups().begin_restore(request).await;
        let topic = topic.and_then(|topic| {
            // A node that knows no schemas would ignore them.
            if is_unfinished(&topic) && topic.schema.is_none() && saved.source.0.schema.is_some() {
                return Err(kelda_client::Error::Unsupported { feature: "schema" });
            }
            Ok(topic)
        });
        let cause = match &topic {
            // A node that knows no tiers ignores the setting, and the disks may be too small without it.
            Ok(topic) if is_unfinished(topic) && !is_tiered(topic) => {
                Some("an older node or an earlier run has created it without that setting".into())
            }
            Err(error) if error.reason() == Some(ErrorReason::TierDisabled) => {
                Some(error.to_string())
            }
            _ => None,
        };
        if let Some(cause) = cause.filter(|_| needs_tier) {
            let topic = name.clone();
            return Err(Error::NoTier { topic, cause });
        }
        let topic = topic.map_err(Error::cannot(format!("create topic {name}")))?;
        Ok(Target { saved, topic })
    }

    async fn fill(&self, targets: &[Target<'_>], restored: &mut Restored) -> Result<(), Error> {
        let mut logs = Vec::new();
        for target in targets {
            for (number, log) in (0..).zip(&target.saved.partitions) {
                self.meter.plan(log.end_offset - log.log_start_offset);
                logs.push((target, number, log));
            }
        }
        let filling = logs.into_iter().map(|(target, number, log)| async move {
            let filled = Box::pin(partition::fill(self, target, number, log)).await?;
            Ok::<_, Error>(((target.topic.id, number), filled))
        });
        let filling = stream::iter(filling).buffer_unordered(PARTITIONS_AT_ONCE);
        let filled: BTreeMap<_, _> = filling.try_collect().await?;
        for Target { saved, topic } in targets {
            let logs = filled
                .range((topic.id, 0)..(topic.id, i32::MAX))
                .map(|it| it.1);
            let end_of = |number| Some(filled.get(&(topic.id, number))?.end_offset);
            restored.gaps.extend(self.gaps_of(saved, end_of));
            restored
                .gaps
                .extend(logs.clone().flat_map(|it| &it.skipped).cloned());
            restored.topics.push(RestoredTopic {
                name: topic.name.clone(),
                id: topic.id,
                replication_factor: topic.replication_factor,
                records: logs.clone().map(|it| it.records).sum(),
                ages: logs
                    .clone()
                    .map(|it| it.ages)
                    .fold(Ages::default(), Ages::with),
                end_offsets: logs.map(|it| it.end_offset).collect(),
                stale_nodes: topic.stale_nodes.clone(),
            });
        }
        restored.copied_bytes = self.meter.progress().bytes;
        Ok(())
    }

    /// Sets those that the cluster lacks, and returns their number.
    async fn set_quotas(&self) -> Result<usize, Error> {
        let cluster = self.client.cluster();
        let existing = cluster
            .quotas()
            .await
            .map_err(Error::cannot("list the quotas"))?;
        let existing = existing.into_iter().filter(|it| !it.from_configuration);
        let existing = Vec::from_iter(existing.filter_map(|it| it.quota?.key));
        let mut count = 0;
        for saved in &self.manifest.quotas {
            let mut quota = saved.0.clone();
            let key = quota.key.get_or_insert_default();
            let is_wanted = self.options.topic.is_none()
                || (key.scope() == QuotaScope::Topic && key.name == self.options.topic);
            key.name = self.options.new_name.clone().or(key.name.take());
            if is_wanted && !existing.contains(key) {
                cluster
                    .set_quota(quota)
                    .await
                    .map_err(Error::cannot("set a quota"))?;
                count += 1;
            }
        }
        Ok(count)
    }
}

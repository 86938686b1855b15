//! Deletes the records that retention has chosen, as far as the consumer groups let them go (ADR 0034).

use std::{sync::Arc, time::Duration};

use futures::{FutureExt as _, StreamExt as _, future::join, stream};
use kelda_proto::internal::v1::{Deletion, Hold};
use kelda_storage::{Search, Storage};
use kelda_types::lock::Locked as _;
use tokio::{
    sync::Notify,
    time::{Instant, sleep},
};

use super::candidate::Candidate;
use crate::{
    ConsumerGroups,
    consumer_groups::deletions::Plan,
    contract::offset,
    directory::{logs, lookup::TopicLookup},
    log::{Backlog, Log},
    produce::backlog::{BacklogGate, is_filling},
};

/// Released log filters name it.
const LOG_TARGET: &str = "kelda_broker::maintenance::deleting";
/// A queue gives a long backlog up in rounds of some seconds. After so many, retention chooses the records anew.
const ROUNDS_MAX: usize = 10;
/// Trims that wait for their commit at a time.
const TRIMS_AT_ONCE: usize = 256;
/// Pause between two checks of the logs that are filling up. It doubles while they free nothing.
const FILLING_INTERVAL: Duration = Duration::from_millis(100);
const FILLING_INTERVAL_MAX: Duration = Duration::from_millis(800);

/// Trims and purges logs. Each task has a clone.
#[derive(Clone)]
pub(crate) struct Deleter {
    pub(crate) lookup: Arc<TopicLookup>,
    pub(crate) consumer_groups: Arc<ConsumerGroups>,
    pub(crate) storage: Storage,
    /// Hears when a consumer group begins or ceases to hold a log.
    pub(crate) holds_changed: Arc<Notify>,
}

/// A trim that has overtaken a consumer group, and its candidate if that is unfinished.
type Overtaken = (Deletion, Option<Candidate>);

impl Deleter {
    /// Trims the logs, and starts their purges.
    pub(super) async fn delete(&self, mut candidates: Vec<Candidate>) {
        // Records may have come after a longer retention was acknowledged elsewhere. Without a catalog, the disk must not fill up.
        if candidates.iter().any(|it| !it.deletion.keep_until_settled) {
            let _ = self.lookup.catch_up_soon().await;
        }
        for _ in 0..ROUNDS_MAX {
            if candidates.is_empty() {
                return;
            }
            candidates.iter_mut().for_each(Candidate::begin_round);
            // First, so that no queue gives up a record that the log keeps for another.
            let plan = self
                .consumer_groups
                .plan(&deletions(&candidates))
                .boxed()
                .await;
            candidates.retain(|it| it.is_current(&self.lookup));
            self.narrow(&plan, &mut candidates);
            let (queued, free): (Vec<_>, Vec<_>) = candidates
                .into_iter()
                .partition(|it| plan.eviction(&it.deletion).is_some());
            let evicting = async {
                let deletions = deletions(&queued);
                match self.consumer_groups.evict(&plan, &deletions).boxed().await {
                    Ok(plan) => self.trim_all(&plan, queued).await,
                    Err(error) => {
                        tracing::warn!(target: LOG_TARGET, %error, "retention waits, since a queue cannot give its records up");
                        Vec::new()
                    }
                }
            };
            // No consumer group is overtaken in the others.
            let (overtaken, _) = join(evicting, self.trim_all(&plan, free)).await;
            let (deleted, unfinished): (Vec<_>, Vec<_>) = overtaken.into_iter().unzip();
            self.consumer_groups.count_losses(&deleted).await;
            candidates = unfinished.into_iter().flatten().collect();
        }
    }

    /// Decides what may be deleted without the coordinators that have not answered.
    fn narrow(&self, plan: &Plan, candidates: &mut Vec<Candidate>) {
        let count = candidates.len();
        if plan.unreached().is_some() {
            candidates.retain_mut(|it| it.narrow(!self.storage.takes_records()));
        } else if plan.damaged().is_some() {
            candidates.retain_mut(Candidate::passes_damage);
        } else {
            candidates.iter_mut().for_each(Candidate::note_answers);
        }
        let Some(error) = plan.unreached().or(plan.damaged()) else {
            return;
        };
        candidates.retain(|it| !it.deletion.keep_until_settled);
        if candidates.len() < count {
            let partitions = count - candidates.len();
            tracing::warn!(target: LOG_TARGET, partitions, %error, "retention waits, since not all consumer groups can be asked");
        }
        if !candidates.is_empty() {
            let partitions = candidates.len();
            tracing::warn!(target: LOG_TARGET, partitions, %error, "retention goes on without the consumer groups that cannot be asked: their waiting records may be lost");
        }
    }

    async fn trim_all(&self, plan: &Plan, candidates: Vec<Candidate>) -> Vec<Overtaken> {
        let directory = self.lookup.directory();
        let is_sparse = |it: &Deletion| {
            directory
                .topic(&it.topic)
                .is_ok_and(|it| it.topic.may_have_holes())
        };
        let sparse = candidates.iter().map(|it| &it.deletion);
        let sparse =
            sparse.filter(|it| plan.hold(it).is_some() && !it.keep_until_settled && is_sparse(it));
        let sparse: Vec<_> = sparse.cloned().collect();
        drop(directory);
        self.consumer_groups.pass_holes(&sparse).await;
        let trims =
            stream::iter(candidates).map(|it| self.trim(plan.hold(&it.deletion), it).boxed());
        let trimmed: Vec<_> = trims.buffer_unordered(TRIMS_AT_ONCE).collect().await;
        trimmed.into_iter().flatten().collect()
    }

    async fn trim(&self, hold: Option<&Hold>, mut candidate: Candidate) -> Option<Overtaken> {
        let (log, deletion) = (&candidate.log, &candidate.deletion);
        if !candidate.is_current(&self.lookup) {
            return None;
        }
        let mut end_offset = candidate.end_offset(hold, &self.holds_changed);
        // A cut needs the records that were settled after it, unless the producers will soon need their space.
        let limit = candidate.config.retention_bytes.unwrap_or(u64::MAX);
        if deletion.keep_until_settled
            && !is_filling(log, limit.saturating_add(limit / 2))
            && self.storage.takes_records()
        {
            let starts = log.holds().current().into_iter().map(|it| it.start);
            end_offset = starts.fold(end_offset, i64::min);
        }
        let has_trimmed = candidate.trim(offset(end_offset)).await;
        if deletion.keep_until_settled {
            let start_bytes = start_bytes(log).await.unwrap_or(0);
            *log.backlog.locked() = Backlog {
                checked: Some(Instant::now()),
                group: hold.map(|it| it.group.clone()),
                start_bytes,
            };
        }
        if has_trimmed {
            log.purge_soon();
        }
        let hold = hold.filter(|_| !deletion.keep_until_settled)?;
        if has_trimmed {
            let deleted = Deletion {
                end_offset,
                ..deletion.clone()
            };
            candidate.deletion.start_offset = end_offset;
            let goes_on = hold.is_unfinished || hold.working_offset.is_some();
            return Some((deleted, goes_on.then_some(candidate)));
        }
        if hold.is_unfinished || hold.offset < deletion.oversize_end_offset {
            tracing::warn!(
                target: LOG_TARGET,
                topic = log.topic,
                partition = log.number.0,
                consumer_group = hold.group,
                "retention waits for a lease, a filter or dead letters, and deletes the records if that lasts: describe the consumer group"
            );
        }
        None
    }

    /// Deletes settled records whenever producers need their space.
    pub(crate) async fn free_backlogs(self, gate: Arc<BacklogGate>) {
        let mut pause = FILLING_INTERVAL;
        loop {
            gate.wanted.notified().await;
            let (now, started) = (self.lookup.directory(), Instant::now());
            let (mut candidates, mut starts) = (Vec::new(), Vec::new());
            for topic in now.topics().filter(|it| it.config.keep_until_settled) {
                let limit = topic.config.retention_bytes.unwrap_or(u64::MAX);
                for log in logs(topic) {
                    if log.may_lead() && is_filling(log, limit) {
                        starts.push((log, log.bounds().log_start));
                        candidates.extend(Candidate::settled(topic, log));
                    }
                }
            }
            self.delete(candidates).await;
            gate.checked.notify_waiters();
            let has_freed = starts
                .iter()
                .any(|(log, start)| log.bounds().log_start > *start);
            // The hold of a cut must give way before the log is full.
            let is_held = starts
                .iter()
                .any(|(log, _)| !log.holds().current().is_empty());
            pause = if has_freed || is_held {
                FILLING_INTERVAL
            } else {
                (pause * 2).min(FILLING_INTERVAL_MAX)
            };
            sleep(started.elapsed().max(pause)).await;
        }
    }
}

fn deletions(candidates: &[Candidate]) -> Vec<Deletion> {
    candidates.iter().map(|it| it.deletion.clone()).collect()
}

/// See [`Backlog::start_bytes`]. `None` if they are purged.
async fn start_bytes(log: &Log) -> Option<u64> {
    let first = Search::Contains(log.bounds().log_start);
    let rows = log.raft_group.store().bracket(first).await.ok()?;
    // It may be a purged row of cold records, which are still in the backlog.
    let trimmed = rows.before.filter(|row| !first.matches(row));
    trimmed.map(|row| row.end_bytes)
}

//! Retention: deletes the oldest batches of each partition by age and size, as its topic says. `deleting.rs` asks the consumer
//! groups first. The check reads only offset rows, descriptions of objects, and at most two carries of a base. Trims and purges
//! run beside it, so that no log waits for another.

mod base;
mod candidate;
pub(super) mod deleting;
mod hold;
pub(super) mod key_expiry;

use std::{
    sync::{Arc, Mutex},
    time::Duration,
};

use futures::FutureExt as _;
use kelda_consensus::{CatalogGroup, Groups, PartitionView, Sleep};
use kelda_proto::v1::RetentionHold;
use kelda_storage::{self as storage, Search};
use kelda_types::{Offset, OffsetRow, lock::Locked as _};
use tokio::{
    sync::watch,
    task::JoinSet,
    time::{Instant, sleep, sleep_until},
};

use self::{
    candidate::{Candidate, hides_objects},
    deleting::Deleter,
    hold::Holding,
};
use crate::{
    Resources,
    age::AgeClock,
    directory::{self, Directory, TopicHandle},
    log::Log,
    produce::backlog::BacklogGate,
    read::rows::first_local_match,
    route::Leaders,
    tier::upload::search as cold,
};

/// Released log filters name it.
const LOG_TARGET: &str = "kelda_broker::maintenance::retention";
/// How often the clock is checked while nothing else changes.
const CLOCK_CHECK_INTERVAL: Duration = Duration::from_secs(300);

/// The state of retention in one replica. None of it is stored.
#[derive(Default)]
struct State {
    holding: Mutex<Holding>,
    /// Held while retention deletes records. It has the term, and the time since which a coordinator has not answered in it.
    deleting: Arc<tokio::sync::Mutex<Option<(u64, Instant)>>>,
    /// The offset and append time of the first record when retention last read the base. No present record is older.
    oldest: Mutex<Option<(Offset, i64)>>,
}

/// The result of a check.
#[derive(Clone, Copy, Debug)]
struct Outlook {
    /// No records were deleted, and nothing failed.
    settled: bool,
    /// When the first batch becomes too old, if nothing changes until then.
    expires_ms: i64,
}

impl Outlook {
    const NOTHING: Self = Self {
        settled: true,
        expires_ms: i64::MAX,
    };

    /// How long until a batch becomes too old.
    fn left(self, clock: &AgeClock) -> Duration {
        let left_ms = self.expires_ms.saturating_sub(clock.now_ms());
        Duration::from_millis(u64::try_from(left_ms).unwrap_or(0))
    }

    fn and(self, other: Self) -> Self {
        Self {
            settled: self.settled && other.settled,
            expires_ms: self.expires_ms.min(other.expires_ms),
        }
    }
}

/// What was found while all groups were asleep.
#[derive(Clone, Copy)]
struct Known {
    sleep: Sleep,
    directory: u64,
    outlook: Outlook,
}

/// Deletes old records at intervals, and settled ones whenever producers wait at `gate`.
pub(crate) fn spawn_tasks(
    tasks: &mut JoinSet<()>,
    resources: &Resources,
    deleter: Deleter,
    gate: Arc<BacklogGate>,
    leaders: Arc<Leaders>,
) {
    let background = &resources.threads.background;
    tasks.spawn_on(deleter.clone().free_backlogs(gate).boxed(), background);
    let raft_groups = (resources.raft_groups.clone(), resources.catalog.clone());
    let interval = resources.config.retention_interval;
    tasks.spawn_on(
        run(deleter, raft_groups, leaders, interval).boxed(),
        background,
    );
}

/// The hold of a consumer group on a log, and since when there has been one of its kind.
pub(crate) fn hold_of(log: &Log) -> Option<(RetentionHold, Instant)> {
    log.state::<State>().holding.locked().present()
}

/// Checks for old records, and for a catalog whose log has grown, every `interval`. While all groups of this node are asleep
/// nothing changes but the time, and until that makes a batch too old nothing is checked twice.
async fn run(
    deleter: Deleter,
    (raft_groups, catalog): (Groups, CatalogGroup),
    leaders: Arc<Leaders>,
    interval: Duration,
) {
    let clock = AgeClock::new(raft_groups.peers().clocks().clone());
    let mut directory = deleter.lookup.watch();
    let (mut jobs, mut catalog_purge) = (JoinSet::new(), JoinSet::new());
    let mut known = None;
    let mut forgotten = 0;
    loop {
        wait(&raft_groups, &mut directory, interval, &clock, known).await;
        let asleep = raft_groups.asleep();
        let now = directory.borrow_and_update().clone();
        let is_same = |known: Known| {
            Some(known.sleep) == asleep
                && known.directory == now.version
                && known.outlook.left(&clock) > Duration::ZERO
        };
        if !known.is_some_and(is_same) {
            let mut outlook = check_all(&now, &deleter, &clock, &mut jobs).await;
            outlook.settled &= check_catalog(&catalog, &mut catalog_purge);
            let view = catalog.view();
            leaders.retain(|raft_group| view.partition_of_group(raft_group).is_some());
            let before = std::mem::replace(&mut forgotten, raft_groups.sessions_forgotten());
            if forgotten > before {
                let sessions = forgotten - before;
                tracing::info!(
                    target: LOG_TARGET,
                    sessions,
                    "forgot producer sessions that were idle for long: duplicates from them are no longer detected"
                );
            }
            known = asleep.filter(|_| outlook.settled).map(|sleep| Known {
                sleep,
                directory: now.version,
                outlook,
            });
        }
    }
}

/// Waits for the next beat at which there may be something to do.
async fn wait(
    raft_groups: &Groups,
    directory: &mut watch::Receiver<Arc<Directory>>,
    interval: Duration,
    clock: &AgeClock,
    known: Option<Known>,
) {
    // The clock may be set meanwhile.
    let left = known.map_or(Duration::MAX, |known| {
        known.outlook.left(clock).min(CLOCK_CHECK_INTERVAL)
    });
    // All only watch.
    tokio::select! {
        () = raft_groups.rest(interval, known.map(|known| known.sleep)) => return,
        () = sleep(left) => {}
        _ = directory.changed() => {}
    }
    sleep_until(raft_groups.beat().next(interval)).await;
}

async fn check_all(
    directory: &Directory,
    deleter: &Deleter,
    clock: &AgeClock,
    jobs: &mut JoinSet<()>,
) -> Outlook {
    while jobs.try_join_next().is_some() {}
    let mut outlook = Outlook::NOTHING;
    let (mut candidates, mut crowded, mut keyed) = (Vec::new(), Vec::new(), Vec::new());
    let mut pages = Vec::new();
    for topic in directory.topics() {
        for log in directory::logs(topic) {
            // What the leader deletes is deleted here too, once it is applied.
            outlook.settled &= log.check_purged();
            if log.may_lead() {
                crowded.extend(log.raft_group.session_bytes_max().map(|_| Arc::clone(log)));
                if log.raft_group.has_idempotency_keys() {
                    keyed.push(Arc::clone(log));
                }
                outlook = outlook.and(check(topic, log, clock, &mut candidates).await);
                pages.extend(cold::take_wanted_page(log));
            }
        }
    }
    if !pages.is_empty() {
        // The next check uses them, even if all Raft groups sleep.
        outlook.settled = false;
        jobs.spawn(cold::load_pages(pages).boxed());
    }
    if !keyed.is_empty() {
        jobs.spawn(key_expiry::run(keyed).boxed());
    }
    if !crowded.is_empty() {
        jobs.spawn(forget_sessions(crowded).boxed());
    }
    if !candidates.is_empty() {
        let deleter = deleter.clone();
        jobs.spawn(async move { deleter.delete(candidates).await }.boxed());
    }
    outlook.settled &= jobs.is_empty();
    outlook
}

/// Starts a purge of the catalog's log if it has grown. Returns whether none is needed.
fn check_catalog(catalog: &CatalogGroup, purge: &mut JoinSet<()>) -> bool {
    let _ = purge.try_join_next();
    if purge.is_empty() && catalog.is_purge_due() {
        let catalog = catalog.clone();
        purge.spawn(async move {
            if let Err(error) = catalog.purge().await {
                tracing::warn!(target: LOG_TARGET, %error, "cannot delete the old log of the catalog yet");
            }
        }.boxed());
    }
    purge.is_empty()
}

/// One log after the other, since each may free enough memory for the rest. After a failure, the next check starts again.
async fn forget_sessions(logs: Vec<Arc<Log>>) {
    for log in logs {
        if let Some(bytes_max) = log.raft_group.session_bytes_max()
            && let Err(error) = log.forget_sessions(bytes_max).await
        {
            return tracing::warn!(target: LOG_TARGET, topic = log.topic, partition = log.number.0, %error, "producer sessions still take too much memory");
        }
    }
}

/// Adds a log to the candidates if it has records to delete.
async fn check(
    topic: &TopicHandle,
    log: &Arc<Log>,
    clock: &AgeClock,
    candidates: &mut Vec<Candidate>,
) -> Outlook {
    let mut outlook = Outlook::NOTHING;
    if topic.config.keep_until_settled {
        candidates.extend(Candidate::settled(topic, log));
        return outlook;
    }
    match first_kept(log, topic, clock).await {
        Ok(kept) => {
            outlook.expires_ms = kept.expires_ms;
            candidates.extend(Candidate::expired(topic, log, kept.by_age, kept.by_size));
        }
        Err(error) => {
            outlook.settled = false;
            tracing::error!(target: LOG_TARGET, topic = log.topic, partition = log.number.0, %error, "retention failed");
        }
    }
    outlook
}

/// The offset of the first batch that each limit keeps: it deletes whole batches. Batches whose offset rows are lost go with
/// the next batch that has one, or as the newest batch of the log.
struct Kept {
    by_age: Offset,
    by_size: Offset,
    /// When the first of them becomes too old.
    expires_ms: i64,
}

async fn first_kept(
    log: &Log,
    topic: &TopicHandle,
    clock: &AgeClock,
) -> Result<Kept, storage::Error> {
    let (view, config) = (log.raft_group.view(), &topic.config);
    let mut kept = Kept {
        by_age: view.log_start,
        by_size: view.log_start,
        expires_ms: i64::MAX,
    };
    if hides_objects(topic, &view) {
        (kept.by_age, kept.by_size, kept.expires_ms) = (Offset(0), Offset(0), 0);
        return Ok(kept);
    }
    if view.log_start == view.end {
        return Ok(kept);
    }
    if let Some(retention_ms) = config.retention_ms {
        let opened_with = log.raft_group.opened_with();
        let now_ms = clock.now_since(opened_with.append_time_ms);
        let oldest = now_ms.saturating_sub(retention_ms);
        let raft_group = &log.raft_group;
        let (mut young, found_ms) = first_since(log, &view, oldest, now_ms).await?;
        let appended_ms = found_ms.unwrap_or_else(|| raft_group.last_appended_at(now_ms));
        if found_ms.is_none() && appended_ms < oldest {
            young = view.end;
        } else {
            kept.expires_ms = appended_ms.saturating_add(retention_ms);
        }
        if let Some(age_max) = clock.age_max()
            && young > opened_with.end
        {
            let age_max = i64::try_from(age_max.as_millis()).unwrap_or(i64::MAX);
            let left_ms = retention_ms.saturating_sub(age_max);
            let mut older = opened_with.end;
            // Restored records are older than this start, too.
            if let Some(restore) = topic.topic.restore {
                let later = first_since(log, &view, restore.start_time_ms, now_ms);
                older = older.max(later.await?.0);
            }
            if left_ms > 0 && young > older {
                young = older;
                kept.expires_ms = now_ms.saturating_add(left_ms);
            }
        }
        kept.by_age = young;
    }
    if let Some(retention_bytes) = config.retention_bytes {
        let deletable = log
            .raft_group
            .with_state(|it| it.start_of_last_bytes(view.end_bytes, retention_bytes));
        (kept.by_size, _) = first_match(log, &view, Search::EndBytesAbove(deletable)).await?;
        if base::decides(&view, kept.by_size) {
            kept.by_size = base::first_within(log, &view, retention_bytes).await?;
        }
    }
    // A pass has ended meanwhile. Its purge may have made the searches skip records that are now in the base.
    let now = log.raft_group.view();
    if now.carried_bytes > 0 && now.keep_from.offset != view.keep_from.offset {
        (kept.by_age, kept.by_size, kept.expires_ms) = (view.log_start, view.log_start, 0);
    }
    Ok(kept)
}

/// The end of the records that were appended before a time, and the append time of the next one if that is known.
async fn first_since(
    log: &Log,
    view: &PartitionView,
    time_ms: i64,
    now_ms: i64,
) -> Result<(Offset, Option<i64>), storage::Error> {
    let search = log.raft_group.appended_since(time_ms, now_ms);
    let (offset, row) = first_match(log, view, search).await?;
    if let Search::AppendTimeFrom(since) = search
        && base::decides(view, offset)
        && let Some((offset, appended_ms)) = base::first_since(log, view, since).await?
    {
        return Ok((offset, Some(appended_ms.min(now_ms))));
    }
    let appended_ms = row.map(|row| log.raft_group.appended_at(&row, now_ms));
    let start = match view.is_cold(view.log_start) {
        true => view.log_start,
        false => view.keep_from.offset,
    };
    Ok((offset.max(start), appended_ms))
}

/// As [`first_local_match`], in both tiers.
async fn first_match(
    log: &Log,
    view: &PartitionView,
    search: Search,
) -> Result<(Offset, Option<OffsetRow>), storage::Error> {
    let (offset, row) = first_local_match(log, view, search).await?;
    // After the search, since a purge during it makes it skip the records that have become cold.
    let now = log.raft_group.view();
    let has_cold = now.tier.uploaded_end.min(now.keep_from.offset) > now.trimmed_before;
    if !has_cold || offset > now.keep_from.offset {
        return Ok((offset, row));
    }
    Ok(match cold::first_match(log, search) {
        Some((start, row)) if start < now.keep_from.offset => (start.min(view.end), Some(row)),
        _ => (
            now.keep_from
                .offset
                .min(now.tier.uploaded_end)
                .min(view.end),
            row,
        ),
    })
}

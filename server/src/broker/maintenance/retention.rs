//! Retention: deletes the oldest batches of each partition by age and size, as its topic says. `deleting.rs` asks the consumer
//! groups first.

use std::{sync::Arc, time::Duration};

use tokio::{
    sync::watch,
    time::{sleep, sleep_until},
};

use super::{
    age::AgeClock,
    deleting::{self, Candidate},
};
use crate::{
    broker::{
        ConsumerGroups,
        directory::{Directory, TopicHandle},
        log::Log,
        route::Leaders,
    },
    consensus::{CatalogGroup, Groups, Sleep},
    machine::topic_config::Effective,
    storage::{self, Search},
    types::Offset,
};

/// How often the clock is checked while nothing else changes.
const CLOCK_CHECK_INTERVAL: Duration = Duration::from_secs(300);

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

/// Checks for old records, and for a catalog whose log has grown, every `interval`. While all groups of this node are asleep
/// nothing changes but the time, and until that makes a batch too old nothing is checked twice.
pub(in crate::broker) async fn run(
    mut directory: watch::Receiver<Arc<Directory>>,
    (raft_groups, catalog): (Groups, CatalogGroup),
    leaders: Arc<Leaders>,
    consumer_groups: Arc<ConsumerGroups>,
    interval: Duration,
) {
    let clock = AgeClock::new(raft_groups.peers().clocks().clone());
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
            let outlook = check_all(&directory, &catalog, &leaders, &consumer_groups, &clock).await;
            let before = std::mem::replace(&mut forgotten, raft_groups.sessions_forgotten());
            if forgotten > before {
                let sessions = forgotten - before;
                tracing::info!(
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
    directories: &watch::Receiver<Arc<Directory>>,
    catalog: &CatalogGroup,
    leaders: &Leaders,
    consumer_groups: &ConsumerGroups,
    clock: &AgeClock,
) -> Outlook {
    let mut outlook = Outlook::NOTHING;
    let directory = Arc::clone(&directories.borrow());
    let mut candidates = Vec::new();
    for topic in directory.topics() {
        // What the leader deletes is deleted here too, once it is applied.
        for log in deleting::logs(topic) {
            if log.may_lead() {
                outlook = outlook.and(check(topic, log, clock, &mut candidates).await);
            }
        }
    }
    outlook.settled &= candidates.is_empty();
    deleting::delete(directories, consumer_groups, candidates).await;
    for topic in directory.topics() {
        for log in deleting::logs(topic) {
            outlook.settled &= log.purge().await;
        }
    }
    let view = catalog.view();
    leaders.retain(|raft_group| view.partition_of_group(raft_group).is_some());
    if let Err(error) = catalog.purge().await {
        tracing::warn!(%error, "cannot delete the old log of the catalog yet");
        outlook.settled = false;
    }
    outlook
}

/// Adds a log to the candidates if it has records to delete.
async fn check<'a>(
    topic: &TopicHandle,
    log: &'a Log,
    clock: &AgeClock,
    candidates: &mut Vec<Candidate<'a>>,
) -> Outlook {
    let mut outlook = Outlook::NOTHING;
    if let Some(bytes_max) = log.raft_group.session_bytes_max() {
        outlook.settled = false;
        if let Err(error) = log.forget_sessions(bytes_max).await {
            tracing::warn!(topic = log.topic, partition = log.number.0, %error, "producer sessions still take too much memory");
        }
    }
    if topic.config.keep_until_settled {
        candidates.extend(Candidate::settled(topic, log));
        return outlook;
    }
    match first_kept(log, &topic.config, clock).await {
        Ok(kept) => {
            outlook.expires_ms = kept.expires_ms;
            candidates.extend(Candidate::expired(topic, log, kept.by_age, kept.by_size));
        }
        Err(error) => {
            outlook.settled = false;
            tracing::error!(topic = log.topic, partition = log.number.0, %error, "retention failed");
        }
    }
    outlook
}

/// The offset of the first batch that each limit keeps: it deletes whole batches.
struct Kept {
    by_age: Offset,
    by_size: Offset,
    /// When the first of them becomes too old.
    expires_ms: i64,
}

async fn first_kept(
    log: &Log,
    config: &Effective,
    clock: &AgeClock,
) -> Result<Kept, storage::Error> {
    let view = log.raft_group.view();
    let mut kept = Kept {
        by_age: view.log_start,
        by_size: view.log_start,
        expires_ms: i64::MAX,
    };
    if view.log_start == view.end {
        return Ok(kept);
    }
    let store = log.raft_group.store();
    if let Some(retention_ms) = config.retention_ms {
        let opened_with = log.raft_group.opened_with();
        let now_ms = clock.now_since(opened_with.append_time_ms);
        let oldest = now_ms.saturating_sub(retention_ms);
        let raft_group = &log.raft_group;
        let row = store
            .find(raft_group.appended_since(oldest, now_ms))
            .await?;
        if let Some(row) = &row {
            let appended_ms = raft_group.appended_at(row, now_ms);
            kept.expires_ms = appended_ms.saturating_add(retention_ms);
        }
        let mut young = row.map_or(view.end, |row| row.base_offset);
        if let Some(age_max) = clock.age_max()
            && young > opened_with.end
        {
            let age_max = i64::try_from(age_max.as_millis()).unwrap_or(i64::MAX);
            let left_ms = retention_ms.saturating_sub(age_max);
            if left_ms > 0 {
                young = opened_with.end;
                kept.expires_ms = now_ms.saturating_add(left_ms);
            }
        }
        kept.by_age = young.min(view.end);
    }
    if let Some(retention_bytes) = config.retention_bytes {
        let deletable = view.end_bytes.saturating_sub(retention_bytes);
        let row = store.find(Search::EndBytesAbove(deletable)).await?;
        kept.by_size = row.map_or(view.end, |row| row.base_offset.min(view.end));
    }
    Ok(kept)
}

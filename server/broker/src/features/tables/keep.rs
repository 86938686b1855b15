//! Runs one task for each replica with a key index: it fills the index, and ends the keys whose time to live is over.

use std::{collections::HashMap, future::pending, sync::Arc, time::Duration};

use bytes::Bytes;
use futures::{
    FutureExt as _,
    future::{join, try_join_all},
};
use kelda_proto::batch::queue_fields;
use kelda_types::{Offset, RaftGroupId};
use tokio::{
    sync::watch,
    task::JoinSet,
    time::{sleep, timeout},
};

use super::{
    Tables,
    expiry::{BEFORE_RESTORE, steady_ms},
    index::{State, owner_of},
    indexer::{Indexer, Settings},
};
use crate::{
    Error,
    directory::{self, TopicHandle},
    log::{Log, Stopped},
};

/// Tombstones of a partition that are on their way at a time.
const EXPIRIES_AT_ONCE: usize = 2048;
/// A follower looks so often whether it has become the leader of keys that are due.
const RETRY_INTERVAL: Duration = Duration::from_millis(250);
/// Timers stand still while the machine is suspended.
const SLEEP_MAX: Duration = Duration::from_secs(60);

/// Tells the task of a replica the settings of its topic; `None`: it has no key index any more.
type Control = watch::Sender<Option<Settings>>;

impl Tables {
    /// Follows the directory.
    pub(crate) async fn keep_indexes(self: Arc<Self>) {
        let (mut directories, mut tasks) = (self.lookup.watch(), JoinSet::new());
        let mut running: HashMap<RaftGroupId, (Arc<Log>, Control)> = HashMap::new();
        loop {
            while tasks.try_join_next().is_some() {}
            let directory = Arc::clone(&directories.borrow_and_update());
            let mut before = std::mem::take(&mut running);
            for topic in directory.topics() {
                let settings = topic.config.key_index.then(|| Settings {
                    partition_count: topic.partition_count(),
                    has_history: !topic.config.compact,
                });
                if settings.is_none() && before.is_empty() {
                    continue;
                }
                for log in topic.slots().iter().flatten().flat_map(|it| it.log()) {
                    let group = log.raft_group.group();
                    let control = match before.remove(&group.id()) {
                        Some((same, control)) if Arc::ptr_eq(&same, log) => control,
                        _ if settings.is_none() => continue,
                        _ => {
                            let (control, changes) = watch::channel(settings);
                            let restored = topic.topic.restore.map_or(0, |it| it.start_time_ms);
                            let task =
                                Arc::clone(&self).keep_index(Arc::clone(log), changes, restored);
                            // Conditional writes wait for the index on this thread.
                            tasks.spawn_on(task.boxed(), group.runtime());
                            control
                        }
                    };
                    control.send_if_modified(|it| std::mem::replace(it, settings) != settings);
                    running.insert(group.id(), (Arc::clone(log), control));
                }
            }
            drop((directory, before));
            if !directory::changed(&mut directories).await {
                return;
            }
        }
    }

    async fn keep_index(
        self: Arc<Self>,
        log: Arc<Log>,
        mut changes: watch::Receiver<Option<Settings>>,
        restore_time_ms: i64,
    ) {
        let (index, mut stopped) = (log.index(), log.stopped());
        loop {
            let settings = *changes.borrow_and_update();
            let working = async {
                let Some(settings) = settings else {
                    return pending().await;
                };
                let indexer = Indexer {
                    log: &log,
                    index,
                    reader: &self.reader,
                    budget: &self.budget,
                    owner: owner_of(&log.topic, self.lookup.catalog().access()),
                    settings,
                    restore_time_ms,
                };
                join(indexer.run(), self.expire_keys(&log)).await
            };
            // The work may end anywhere, since the index is discarded.
            let goes_on = tokio::select! {
                _ = working => false,
                changed = changes.changed() => changed.is_ok(),
                _ = stopped.wait_for(|it| *it != Stopped::No) => false,
            };
            let (loaded, failure) = (None, log.gone());
            index.change(|it| *it = State { loaded, failure });
            if !goes_on {
                return;
            }
        }
    }

    /// Never ends.
    async fn expire_keys(&self, log: &Arc<Log>) {
        loop {
            let changed = log.index().changed();
            let first = log.index().peek(|it| it.keys.expiring(0..=i64::MAX).next());
            let Ok(Some((time_ms, _))) = first else {
                changed.await;
                continue;
            };
            let now_ms = steady_ms();
            if time_ms > now_ms {
                let left = Duration::from_millis(time_ms.abs_diff(now_ms));
                let _ = timeout(left.min(SLEEP_MAX), changed).await;
                continue;
            }
            match self.expire_due(log, now_ms).await {
                Ok(true) => continue,
                Ok(false) => {}
                Err(error) => {
                    tracing::debug!(topic = log.topic, partition = log.number.0, %error, "cannot expire keys yet");
                }
            }
            sleep(RETRY_INTERVAL).await;
        }
    }

    /// Returns whether it has settled any key. Each tombstone names the revision that it ends, so two leaders write it once.
    async fn expire_due(&self, log: &Arc<Log>, now_ms: i64) -> Result<bool, Error> {
        let directory = self.lookup.directory();
        let topic = directory.topic_of(&log.topic, Some(log.topic_id))?;
        let due = log.index().despite_damage(|loaded| {
            let due = loaded.keys.expiring(held_before_ms(topic)..=now_ms);
            let due = due.map(|it| it.1).filter(|it| loaded.is_certain(Some(*it)));
            due.take(EXPIRIES_AT_ONCE).collect()
        });
        let mut due: Vec<Offset> = due.await?;
        if due.is_empty() || !log.raft_group.group().confirm_lead().await {
            return Ok(false);
        }
        due.sort_unstable();
        let mut queued = Vec::with_capacity(due.len());
        for revision in due {
            let key = self.reader.record_at(log, revision, |record| {
                queue_fields(record.encoded).key.map(Bytes::copy_from_slice)
            });
            // The read reports a damaged record, which must not keep the other keys alive.
            if let Ok(Some(Some(key))) = key.await {
                queued.push(
                    self.producer
                        .expire(topic, log.number, key, revision)
                        .await?,
                );
            }
        }
        let written = try_join_all(queued).await?;
        let count = written.iter().filter(|is_written| **is_written).count();
        self.metrics.tables().expired(count as u64);
        Ok(!written.is_empty())
    }
}

/// A restored topic keeps the keys that were due before the restore, until it is released.
fn held_before_ms(topic: &TopicHandle) -> i64 {
    match topic.topic.is_restoring() {
        true => i64::MAX,
        false => BEFORE_RESTORE + i64::from(topic.topic.is_held()),
    }
}

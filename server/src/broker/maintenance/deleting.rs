//! Deletes the records that retention has chosen, as far as the consumer groups let them go (ADR 0034).

use std::{sync::Arc, time::Duration};

use futures::FutureExt as _;
use kelda_proto::internal::v1::Deletion;
use tokio::{
    sync::watch,
    time::{Instant, sleep},
};

use crate::{
    broker::{
        ConsumerGroups,
        directory::{Directory, TopicHandle},
        log::{Backlog, Log, Stopped},
        produce::backlog::{BacklogGate, is_filling},
        read::remote::offset,
    },
    machine::topic_config::Effective,
    storage::Search,
    types::{Offset, lock::Locked as _},
};

/// A queue gives a long backlog up in rounds of some seconds. After so many, the other logs have their turn.
const ROUNDS_MAX: usize = 10;
/// Pause between two checks of the logs that are filling up. It doubles while they free nothing.
const FILLING_INTERVAL: Duration = Duration::from_millis(100);
const FILLING_INTERVAL_MAX: Duration = Duration::from_millis(800);

/// A log that this node leads, and the records that it may delete.
pub(super) struct Candidate<'a> {
    log: &'a Log,
    /// The configuration that has chosen them.
    config: Effective,
    deletion: Deletion,
}

impl<'a> Candidate<'a> {
    /// The records before either offset, if there are any.
    pub(super) fn expired(
        topic: &TopicHandle,
        log: &'a Log,
        by_age: Offset,
        by_size: Offset,
    ) -> Option<Self> {
        let (start, end) = (log.bounds().log_start, by_age.max(by_size));
        (end > start).then(|| Self {
            log,
            config: topic.config,
            deletion: Deletion {
                topic: log.topic.clone(),
                topic_id: topic.topic.id.0,
                partition: log.number.0,
                start_offset: start.into(),
                end_offset: end.into(),
                oversize_end_offset: by_size.into(),
                retention_ms: topic.config.retention_ms.unwrap_or(i64::MAX),
                keep_until_settled: topic.config.keep_until_settled,
            },
        })
    }

    /// All records of a topic that keeps them until they are settled: its consumer groups decide.
    pub(super) fn settled(topic: &TopicHandle, log: &'a Log) -> Option<Self> {
        Self::expired(topic, log, log.bounds().end, Offset(0))
    }

    /// Returns whether it has deleted records.
    async fn trim(&self, end: Offset) -> bool {
        let log = self.log;
        if end <= log.bounds().log_start {
            return false;
        }
        let trimmed = log.trim(end).await;
        match &trimmed {
            Err(error) => {
                tracing::warn!(topic = log.topic, partition = log.number.0, %error, "retention failed");
            }
            Ok(()) if self.deletion.keep_until_settled => {}
            Ok(()) => {
                tracing::info!(topic = log.topic, partition = log.number.0, log_start = %end, "deleted old records");
            }
        }
        trimmed.is_ok()
    }
}

/// The logs of a topic that run on this node.
pub(super) fn logs(topic: &TopicHandle) -> Vec<&Log> {
    let logs = topic
        .slots()
        .iter()
        .flatten()
        .filter_map(|partition| partition.log().ok());
    logs.filter(|log| *log.stopped().borrow() == Stopped::No)
        .map(|log| &**log)
        .collect()
}

/// Trims the logs. The caller purges them.
pub(super) async fn delete(
    directory: &watch::Receiver<Arc<Directory>>,
    consumer_groups: &ConsumerGroups,
    mut candidates: Vec<Candidate<'_>>,
) {
    for _ in 0..ROUNDS_MAX {
        if candidates.is_empty() {
            return;
        }
        let deletions: Vec<_> = candidates.iter().map(|it| it.deletion.clone()).collect();
        let holds = match consumer_groups.release(&deletions).boxed().await {
            Ok(holds) => holds,
            Err(error) => {
                return tracing::warn!(%error, "retention waits, since not all consumer groups can be asked");
            }
        };
        let mut overtaking = Vec::new();
        for (mut candidate, hold) in std::mem::take(&mut candidates).into_iter().zip(holds) {
            let Candidate {
                log,
                config,
                deletion,
            } = &candidate;
            // An operator may have raised the retention meanwhile.
            if !directory
                .borrow()
                .topic(&log.topic)
                .is_ok_and(|it| it.config == *config)
            {
                continue;
            }
            let unheld = if deletion.keep_until_settled {
                deletion.start_offset
            } else {
                deletion.end_offset
            };
            let end_offset = hold
                .as_ref()
                .map_or(unheld, |it| it.offset.min(deletion.end_offset));
            let has_trimmed = candidate.trim(offset(end_offset)).await;
            if deletion.keep_until_settled {
                let start_bytes = start_bytes(log).await.unwrap_or(0);
                *log.backlog.locked() = Backlog {
                    checked: Some(Instant::now()),
                    group: hold.map(|it| it.group),
                    start_bytes,
                };
            } else if let Some(hold) = hold.as_ref().filter(|_| has_trimmed) {
                overtaking.push(Deletion {
                    end_offset,
                    ..deletion.clone()
                });
                candidate.deletion.start_offset = end_offset;
                candidates.extend(hold.is_unfinished.then_some(candidate));
            } else if let Some(hold) =
                hold.filter(|it| it.is_unfinished || it.offset < deletion.oversize_end_offset)
            {
                tracing::warn!(
                    topic = log.topic,
                    partition = log.number.0,
                    consumer_group = hold.group,
                    "retention waits for a lease or for dead letters: describe the consumer group, or trim the topic"
                );
            }
        }
        consumer_groups.count_losses(&overtaking).await;
    }
}

/// See [`Backlog::start_bytes`]. `None` if they are purged.
async fn start_bytes(log: &Log) -> Option<u64> {
    let (store, start) = (log.raft_group.store(), log.bounds().log_start);
    let first = store.find(Search::Contains(start)).await.ok()?;
    let before = first
        .map_or(start, |row| row.base_offset)
        .0
        .checked_sub(1)?;
    let last = store.find(Search::Contains(Offset(before))).await.ok()??;
    (last.end_offset() <= start).then_some(last.end_bytes)
}

/// Deletes settled records whenever producers need their space.
pub(in crate::broker) async fn free_backlogs(
    directory: watch::Receiver<Arc<Directory>>,
    consumer_groups: Arc<ConsumerGroups>,
    gate: Arc<BacklogGate>,
) {
    let mut pause = FILLING_INTERVAL;
    loop {
        gate.wanted.notified().await;
        let (now, started) = (Arc::clone(&directory.borrow()), Instant::now());
        let mut candidates = Vec::new();
        for topic in now.topics().filter(|it| it.config.keep_until_settled) {
            let limit = topic.config.retention_bytes.unwrap_or(u64::MAX);
            let filling = logs(topic)
                .into_iter()
                .filter(|log| log.may_lead() && is_filling(log, limit));
            candidates.extend(filling.filter_map(|log| Candidate::settled(topic, log)));
        }
        let logs: Vec<_> = candidates
            .iter()
            .map(|it| (it.log, it.log.bounds().log_start))
            .collect();
        delete(&directory, &consumer_groups, candidates).await;
        gate.checked.notify_waiters();
        pause = (pause * 2).min(FILLING_INTERVAL_MAX);
        for (log, start) in logs {
            if log.bounds().log_start > start {
                pause = FILLING_INTERVAL;
                log.purge().await;
            }
        }
        sleep(started.elapsed().max(pause)).await;
    }
}

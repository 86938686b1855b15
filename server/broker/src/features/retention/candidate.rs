//! A log that this node leads, and the records that retention may delete from it.

use std::{sync::Arc, time::Duration};

use kelda_consensus::PartitionView;
use kelda_machine::topic_config::Effective;
use kelda_proto::internal::v1::{Deletion, Hold};
use kelda_types::{Offset, lock::Locked as _};
use tokio::{
    sync::{Notify, OwnedMutexGuard},
    time::Instant,
};

use super::{State, hold::Holding};
use crate::{
    directory::{TopicHandle, lookup::TopicLookup},
    log::Log,
};

/// Released log filters name it.
const LOG_TARGET: &str = "kelda_broker::maintenance::candidate";
/// How long a log waits for a coordinator before it deletes what it must. Elections and restarts take less.
const COORDINATOR_PATIENCE: Duration = Duration::from_secs(60);
/// How long it waits for a damaged partition of `__groups`, which opens again if a read error passes.
const DAMAGE_PATIENCE: Duration = Duration::from_secs(5);

/// A log has at most one at a time.
pub(super) struct Candidate {
    pub(super) log: Arc<Log>,
    /// The configuration that has chosen the records.
    pub(super) config: Effective,
    pub(super) deletion: Deletion,
    /// When the consumer groups were asked last.
    asked: Instant,
    /// See [`State::deleting`].
    unanswered: OwnedMutexGuard<Option<(u64, Instant)>>,
}

impl Candidate {
    /// The records before either offset, if there are any, the topic is not held, and no others are being deleted.
    pub(super) fn expired(
        topic: &TopicHandle,
        log: &Arc<Log>,
        by_age: Offset,
        by_size: Offset,
    ) -> Option<Self> {
        let mut unanswered = Arc::clone(&log.state::<State>().deleting)
            .try_lock_owned()
            .ok()?;
        let view = log.raft_group.view();
        let (start, end) = (view.log_start, by_age.max(by_size));
        if end <= start || topic.topic.is_held() || hides_objects(topic, &view) {
            *unanswered = None;
            *log.state::<State>().holding.locked() = Holding::default();
            return None;
        }
        Some(Self {
            log: Arc::clone(log),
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
                overdue_end_offset: 0,
            },
            asked: Instant::now(),
            unanswered,
        })
    }

    /// All records of a topic that keeps them until they are settled: its consumer groups decide.
    pub(super) fn settled(topic: &TopicHandle, log: &Arc<Log>) -> Option<Self> {
        Self::expired(topic, log, log.bounds().end, Offset(0))
    }

    /// False if an operator has changed the settings that chose the records. The catalog knows that before the directory.
    pub(super) fn is_current(&self, lookup: &TopicLookup) -> bool {
        let (directory, catalog) = (lookup.directory(), lookup.catalog());
        let name = &self.log.topic;
        let known = directory.topic(name).ok().zip(catalog.topic(name));
        known.is_some_and(|(open, newest)| {
            open.config == self.config && open.topic.config == newest.config
        })
    }

    /// The consumer groups are about to be asked.
    pub(super) fn begin_round(&mut self) {
        self.asked = Instant::now();
        let holding = self.log.state::<State>().holding.locked();
        self.deletion.overdue_end_offset = holding.overdue_end(&self.deletion, self.asked);
    }

    /// How far the log deletes, given the lowest hold. `changed` hears when a hold begins or ends.
    pub(super) fn end_offset(&self, hold: Option<&Hold>, changed: &Arc<Notify>) -> i64 {
        let (deletion, mut holding) = (&self.deletion, self.log.state::<State>().holding.locked());
        if let Some(hold) = hold.filter(|_| !deletion.keep_until_settled) {
            return holding.note(deletion, hold, self.asked, changed);
        }
        *holding = Holding::default();
        if deletion.keep_until_settled {
            hold.map_or(deletion.start_offset, |it| {
                it.offset.min(deletion.end_offset)
            })
        } else {
            deletion.end_offset
        }
    }

    /// Every coordinator has answered.
    pub(super) fn note_answers(&mut self) {
        *self.unanswered = None;
    }

    /// Leaves only the records that must go although a coordinator does not answer. Returns whether there are any.
    pub(super) fn narrow(&mut self, is_disk_short: bool) -> bool {
        let waited = self.waited();
        self.deletion.end_offset = unasked_end(&self.deletion, waited, is_disk_short);
        self.deletion.end_offset > self.deletion.start_offset
    }

    /// Whether the records may go although a partition of `__groups` is damaged.
    pub(super) fn passes_damage(&mut self) -> bool {
        self.waited() >= DAMAGE_PATIENCE
    }

    /// Notes that an answer is missing, and returns for how long that has been so.
    fn waited(&mut self) -> Duration {
        let term = self.log.raft_group.group().term();
        let earlier = self.unanswered.filter(|(then, _)| *then == term);
        let since = earlier.map_or_else(Instant::now, |(_, since)| since);
        *self.unanswered = Some((term, since));
        since.elapsed()
    }

    /// Returns whether it has deleted records.
    pub(super) async fn trim(&self, end: Offset) -> bool {
        let log = &self.log;
        if end <= log.bounds().log_start {
            return false;
        }
        let trimmed = log.trim(end).await;
        match &trimmed {
            Err(error) => {
                tracing::warn!(target: LOG_TARGET, topic = log.topic, partition = log.number.0, %error, "retention failed");
            }
            Ok(()) if self.deletion.keep_until_settled => {}
            Ok(()) => {
                tracing::info!(target: LOG_TARGET, topic = log.topic, partition = log.number.0, log_start = %end, "deleted old records");
            }
        }
        trimmed.is_ok()
    }
}

/// Whether a replica lacks the descriptions of records that it has purged. A trim to its log start would delete all objects.
pub(super) fn hides_objects(topic: &TopicHandle, view: &PartitionView) -> bool {
    topic.topic.was_tiered() && view.log_start > view.trimmed_before
}

/// A queue of the silent coordinator may wait for any record, so old records stay as long as they do no harm.
fn unasked_end(deletion: &Deletion, waited: Duration, is_disk_short: bool) -> i64 {
    if deletion.keep_until_settled || waited < COORDINATOR_PATIENCE {
        deletion.start_offset
    } else if is_disk_short {
        deletion.end_offset
    } else {
        deletion.oversize_end_offset
    }
}

#[cfg(test)]
mod tests {
    use kelda_proto::{
        internal::v1::catalog_command::{Command, UpdateTopic},
        v1::TopicConfig,
    };

    use super::*;
    use crate::{
        directory::logs,
        testing::{TOPIC, broker, commit, create, on},
    };

    #[tokio::test]
    async fn a_longer_retention_counts_before_the_directory_has_it() {
        let (broker, mut tasks) = broker().await;
        broker.topics.change(TOPIC, create(on(1))).await.unwrap();
        tasks.shutdown().await;
        let directory = broker.lookup.directory();
        let topic = directory.topic(TOPIC).unwrap();
        let candidate = Candidate::expired(topic, logs(topic)[0], Offset(1), Offset(0)).unwrap();
        assert!(candidate.is_current(&broker.lookup));
        let update = UpdateTopic {
            name: TOPIC.to_owned(),
            topic_id: topic.topic.id.0,
            config: Some(TopicConfig {
                retention_ms: Some(1 << 40),
                ..TopicConfig::default()
            }),
            ..UpdateTopic::default()
        };
        commit(&broker.catalog, Command::UpdateTopic(update)).await;
        assert!(!candidate.is_current(&broker.lookup));
    }

    #[test]
    fn without_an_answer_only_a_lasting_lack_of_space_deletes_records() {
        let mut deletion = Deletion {
            start_offset: 1,
            oversize_end_offset: 5,
            end_offset: 9,
            ..Deletion::default()
        };
        assert_eq!(unasked_end(&deletion, COORDINATOR_PATIENCE / 2, true), 1);
        assert_eq!(unasked_end(&deletion, COORDINATOR_PATIENCE, false), 5);
        assert_eq!(unasked_end(&deletion, COORDINATOR_PATIENCE, true), 9);
        deletion.keep_until_settled = true;
        assert_eq!(unasked_end(&deletion, COORDINATOR_PATIENCE, true), 1);
    }
}

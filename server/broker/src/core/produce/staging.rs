//! Stages, publishes and drops the share of a transaction, at the leader of its partition.
//!
//! Only a stage can be refused: it takes memory and disk space as a produce does.

use std::{collections::BTreeSet, sync::Arc, time::Duration};

use kelda_admission::Client;
use kelda_machine::partition::{
    Rejection,
    stages::{LOCKED_KEYS_MAX, OpenStage, StepOutcome},
};
use kelda_proto::{
    batch::queue_fields,
    internal::v1::{
        PartitionShare, ShareCondition, StageGuard, TransactionId, share_condition::Demand,
    },
};
use kelda_telemetry::Direction;
use kelda_types::Amount;

use super::{Producer, Target, outcome::explain, validate::PartitionBatch};
use crate::{
    Error, TransactionError,
    directory::TopicHandle,
    log::{
        Log,
        accumulator::{Action, Stage, lock_hash},
        note_history,
        pending::{Failure, Origin, Placed},
    },
};

impl Producer {
    /// Returns the number of the stage.
    pub(crate) async fn stage(
        &self,
        log: &Arc<Log>,
        id: TransactionId,
        share: &PartitionShare,
    ) -> Result<u64, Error> {
        let topic = match share.conditions.iter().any(is_on_key) {
            true => {
                self.lookup
                    .find_indexed(&log.topic, Some(log.topic_id))
                    .await?
            }
            false => self.lookup.find(&log.topic, Some(log.topic_id)).await?,
        };
        let guard = StageGuard {
            locks_end: (share.ordered && !share.batches.is_empty())
                || !share.conditions.iter().all(is_on_key),
            keys: self.keys_to_lock(&topic, share).await?,
            ..StageGuard::default()
        };
        let term = log.raft_group.group().term();
        let targets = share.batches.iter().map(|it| {
            let batch = PartitionBatch {
                partition: log.number,
                batch: it.into(),
                record_indexes: Vec::new(),
            };
            (Target::Here(Arc::clone(log), term), batch)
        });
        let targets: Vec<_> = targets.collect();
        if targets.is_empty() {
            // Conditions alone write entries too.
            self.capacity
                .check_free_space(std::iter::once(&**log), 0, || false)?;
        }
        let permit = self.admit(&topic, &targets, None, Origin::Node).await?;
        let action = Action::Stage(Box::new(Stage {
            guard,
            conditions: share.conditions.clone(),
            batches: targets.iter().map(|(_, it)| it.batch.staged()).collect(),
            _permit: permit,
        }));
        match log.accumulator.step(id, action, &self.forwarder).await? {
            StepOutcome::Staged { number, .. } => Ok(number),
            outcome => Err(refusal(log, outcome)),
        }
    }

    /// In a topic with a key index, a share locks all keys that it writes or tests.
    async fn keys_to_lock(
        &self,
        topic: &TopicHandle,
        share: &PartitionShare,
    ) -> Result<Vec<u64>, Error> {
        if !topic.config.key_index {
            return Ok(Vec::new());
        }
        let tested = share.conditions.iter().filter(|it| is_on_key(it));
        let mut keys: BTreeSet<u64> = tested.map(|it| lock_hash(&it.key)).collect();
        let client = Client::default();
        for batch in &share.batches {
            let hash = |_, record: &[u8]| queue_fields(record).key.map(lock_hash);
            keys.extend(self.pick(&batch.into(), &client, hash).await?);
            if keys.len() > LOCKED_KEYS_MAX {
                let (what, limit) = ("keys in one partition with a key index", LOCKED_KEYS_MAX);
                return Err(TransactionError::TooLarge { what, limit }.into());
            }
        }
        Ok(keys.into_iter().collect())
    }

    /// Gives the stage of this number its offsets; `None` if the partition knows no such stage. A Kafka transaction names number 0.
    pub(crate) async fn publish(
        &self,
        log: &Log,
        id: TransactionId,
        number: u64,
    ) -> Result<Option<Placed>, Error> {
        let mut _precedence = None;
        loop {
            let (open, must_wait) = log
                .raft_group
                .with_state(|it| (it.stage(id), it.must_publish_wait(id)));
            if must_wait {
                let mut stopped = log.stopped();
                _precedence = tokio::select! {
                    unlocked = log.accumulator.publish_unlocked(id) => Some(unlocked?),
                    _ = stopped.changed() => return Err(Error::NotReady),
                };
            }
            let action = Action::Publish {
                number,
                batch_count: open.map_or(0, |it| it.batch_count),
            };
            match log.accumulator.step(id, action, &self.forwarder).await? {
                StepOutcome::Published {
                    base_offset,
                    append_time_ms,
                    is_repeat,
                } => {
                    if let Some(stage) = open.filter(|it| !is_repeat && it.record_count > 0) {
                        self.count_published(log, &stage, number == 0);
                    }
                    return Ok(Some(Placed {
                        base_offset,
                        append_time_ms,
                        duplicate: is_repeat,
                    }));
                }
                StepOutcome::Absent => return Ok(None),
                StepOutcome::Rejected(Rejection::Locked | Rejection::StaleCondition) => {}
                outcome => return Err(refusal(log, outcome)),
            }
        }
    }

    /// The batches of a Kafka transaction have come in produces, which are counted already.
    fn count_published(&self, log: &Log, stage: &OpenStage, was_produced: bool) {
        let (raft_group, records, bytes) =
            (log.raft_group.group(), stage.record_count, stage.bytes);
        note_history(
            raft_group,
            log.topic_id,
            [records.cast_signed(), bytes.cast_signed(), 0],
        );
        if !was_produced {
            let elapsed = Duration::from_millis(raft_group.now_ms().abs_diff(stage.since_ms));
            self.metrics
                .topics()
                .add(&log.topic, Direction::In, Amount { records, bytes });
            self.metrics.produced(records, bytes, elapsed);
            self.metrics.produced_for_client(records, bytes, elapsed);
        }
    }

    /// Drops the stage of an aborted transaction, if there is one.
    pub(crate) async fn discard(&self, log: &Log, id: TransactionId) -> Result<(), Error> {
        // A stage that was refused needs no entry. A busy accumulator may still have it on its way.
        if log.accumulator.is_busy() || log.raft_group.with_state(|it| it.stage(id).is_some()) {
            log.accumulator
                .step(id, Action::Drop, &self.forwarder)
                .await?;
        }
        Ok(())
    }
}

fn is_on_key(condition: &ShareCondition) -> bool {
    matches!(condition.demand, Some(Demand::KeyCondition(_)))
}

fn refusal(log: &Log, outcome: StepOutcome) -> Error {
    let rejection = match outcome {
        StepOutcome::Rejected(Rejection::StaleCondition) => {
            return TransactionError::Conflict.into();
        }
        StepOutcome::Rejected(rejection) => rejection,
        _ => Rejection::Malformed,
    };
    explain(
        (&log.topic, log.number),
        log.topic_id,
        Failure::Rejected(rejection),
        None,
        None,
    )
}

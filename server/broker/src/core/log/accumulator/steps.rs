//! The steps of transactions in one partition: stage, publish and drop. Those that wait together share an entry.

use std::sync::Arc;

use futures::future::BoxFuture;
use kelda_consensus::{ProposeError, Reply};
use kelda_machine::partition::stages::{STAGES_MAX, StepEntry, StepOutcome};
use kelda_proto::internal::v1::{BatchHeader, ShareCondition, StageGuard, TransactionId};
use kelda_storage::Part;
use tokio::sync::{OwnedSemaphorePermit, oneshot};

use super::{
    Accumulator, Fallback, Inner, Wake, entry,
    queue::{ENTRY_BATCHES_MAX, ENTRY_BYTES},
};
use crate::{
    Error,
    log::{unavailable, wide::Pace},
};

/// Steps that may wait in one queue. Publishes and drops hold no permit that would bound them.
const STEPS_MAX: usize = 2 * STAGES_MAX;

/// What a step does.
pub(crate) enum Action {
    Stage(Box<Stage>),
    Publish { number: u64, batch_count: u32 },
    Drop,
}

/// A share that the leader has admitted.
pub(crate) struct Stage {
    pub(crate) guard: StageGuard,
    pub(crate) conditions: Vec<ShareCondition>,
    pub(crate) batches: Vec<(BatchHeader, Part)>,
    /// Its part of the in-flight budget, held until the response.
    pub(crate) _permit: OwnedSemaphorePermit,
}

/// A step that waits.
pub(super) struct Step {
    pub(super) transaction: TransactionId,
    pub(super) action: Action,
    response: oneshot::Sender<Result<StepOutcome, Error>>,
}

/// Steps in the order of their arrival.
#[derive(Default)]
pub(super) struct Steps {
    waiting: Vec<Step>,
    pub(super) bytes: usize,
}

impl Step {
    pub(super) fn respond(self, result: Result<StepOutcome, Error>) {
        // Nobody waits any more if the call was cancelled.
        let _ = self.response.send(result);
    }

    fn locks(&self) -> bool {
        matches!(&self.action, Action::Stage(it) if it.guard != StageGuard::default())
    }

    fn bytes(&self) -> usize {
        let Action::Stage(stage) = &self.action else {
            return 0;
        };
        let parts = stage.batches.iter().map(|(_, part)| part.bytes.len());
        parts.sum::<usize>() + size_of_val(stage.guard.keys.as_slice())
    }

    fn batch_count(&self) -> usize {
        match &self.action {
            Action::Stage(stage) => stage.batches.len(),
            Action::Publish { batch_count, .. } => *batch_count as usize,
            Action::Drop => 0,
        }
    }
}

impl Steps {
    pub(super) fn is_empty(&self) -> bool {
        self.waiting.is_empty()
    }

    /// An entry's worth. A stage whose caller has gone is left out: it would hold its locks until the home is asked.
    pub(super) fn take(&mut self) -> Vec<Step> {
        let (mut count, mut bytes, mut batches) = (0, 0, 0);
        for step in &self.waiting {
            batches += step.batch_count();
            if count > 0 && (bytes + step.bytes() > ENTRY_BYTES || batches > ENTRY_BATCHES_MAX) {
                break;
            }
            (count, bytes) = (count + 1, bytes + step.bytes());
        }
        self.bytes -= bytes;
        let is_abandoned =
            |it: &Step| matches!(it.action, Action::Stage(_)) && it.response.is_closed();
        self.waiting
            .drain(..count)
            .filter(|it| !is_abandoned(it))
            .collect()
    }
}

impl Accumulator {
    /// Waits until a step is applied. After [`Error::NotLeader`] it may be applied or not, and can be repeated.
    pub(crate) async fn step(
        &self,
        transaction: TransactionId,
        action: Action,
        fallback: &Arc<impl Fallback>,
    ) -> Result<StepOutcome, Error> {
        let (response, responded) = oneshot::channel();
        let wake = self.push_step(Step {
            transaction,
            action,
            response,
        })?;
        self.wake(wake, Pace::AtOnce, fallback);
        responded.await.unwrap_or(Err(Error::NotReady))
    }

    fn push_step(&self, step: Step) -> Result<Wake, Error> {
        let mut queue = self.inner.queue();
        let steps = if step.locks() {
            &mut queue.locking
        } else {
            &mut queue.steps
        };
        if steps.waiting.len() >= STEPS_MAX {
            return Err(Error::Overloaded {
                limit: "steps of transactions in one partition",
            });
        }
        steps.bytes += step.bytes();
        steps.waiting.push(step);
        Ok(Wake {
            is_idle: !std::mem::replace(&mut queue.busy, true),
            is_eager: queue.is_eager() || queue.blocked.is_some(),
        })
    }
}

impl Inner {
    /// Proposes one entry. The result waits for its end, and answers the steps.
    pub(super) async fn propose_steps(&self, mut steps: Vec<Step>) -> BoxFuture<'_, ()> {
        let time_ms = self.next_time_ms(&self.raft_group.view());
        let mut entry = StepEntry::new(time_ms, None);
        for step in &mut steps {
            let id = step.transaction;
            match &mut step.action {
                Action::Stage(it) => {
                    entry.stage(id, std::mem::take(&mut it.guard), it.batches.drain(..));
                }
                Action::Publish { number, .. } => {
                    self.raft_group
                        .with_state(|state| entry.publish(state, id, *number));
                }
                Action::Drop => entry.drop_stage(id),
            }
        }
        let (mut command, parts) = entry.finish();
        self.mark(&mut command);
        let proposal = self.raft_group.propose(&command, parts).await;
        Box::pin(async move {
            let reply = async { entry::reply(self.raft_group.group(), proposal?).await };
            match reply.await {
                Ok(Reply::Steps(outcomes)) => {
                    steps
                        .into_iter()
                        .zip(outcomes)
                        .for_each(|(it, outcome)| it.respond(Ok(outcome)));
                }
                Err(error @ ProposeError::Rejected(_)) => {
                    let error = unavailable((&self.key.topic, self.key.number), &error);
                    steps
                        .into_iter()
                        .for_each(|it| it.respond(Err(error.clone())));
                }
                Ok(_) | Err(_) => redirect(steps),
            }
        })
    }
}

/// Lets the callers search for the leader, and repeat their steps there.
pub(super) fn redirect(steps: Vec<Step>) {
    for step in steps {
        step.respond(Err(Error::NotLeader {
            leader: None,
            address: None,
        }));
    }
}

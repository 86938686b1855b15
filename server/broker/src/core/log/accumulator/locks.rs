//! The locks that stages hold on keys and on the end of the log (ADR 0060).
//!
//! Stages that lock get an entry while no other is on its way. So their conditions see all earlier writes, and all later writes
//! see their locks. Such a stage never waits for a lock, which rules out deadlocks. Batches, publishes and gets do wait.

use std::{collections::HashSet, sync::Arc, time::Duration};

use futures::FutureExt as _;
use kelda_machine::{
    key_index::holds,
    partition::{
        Partition,
        stages::{LOCKED_KEYS_MAX, STAGES_MAX, StepOutcome},
    },
    share,
};
use kelda_proto::{
    batch::{Records, Rules, queue_fields},
    internal::v1::{ShareCondition, StageGuard, TransactionId, share_condition::Demand},
    v1::Compression,
};
use kelda_types::Offset;
use sha2::{Digest as _, Sha256};
use tokio::time::{Instant, timeout};

use super::{
    Accumulator, Inner,
    queue::{Queue, Taken},
    steps::{Action, Stage, Step, redirect},
};
use crate::{
    Error, TableError, TransactionError,
    log::pending::{Checked, Failure, Pending},
    timing::ROUTE_TIMEOUT,
};

/// Longest wait for a lock. It outlasts the failover of a home, and ends before a node gives up a call that it has forwarded.
const LOCK_TIMEOUT: Duration = Duration::from_secs(8);
/// The thread of the Raft group reads the keys of an uncompressed batch up to this size. Other batches wait for all locks.
const KEYS_READ_BYTES_MAX: usize = 64 << 10;

/// The keys that a blocked batch needs, or the stages of the next entry. No later stage gets them.
pub(super) enum Needed {
    Keys(HashSet<u64>),
    All,
}

/// No new stage gets a lock while this exists.
pub(crate) struct Precedence(Arc<Inner>);

/// Names a key in a lock. Stages store it, so it must never change. A collision only causes a needless wait.
pub(crate) fn lock_hash(key: &[u8]) -> u64 {
    u64::from_be_bytes(
        *Sha256::digest(key)
            .first_chunk()
            .expect("a hash has 32 bytes"),
    )
}

impl Needed {
    fn of(batch: &Checked) -> Self {
        let read = || {
            let mut records =
                Records::new(batch.compression, &batch.records, &Rules::default()).ok()?;
            let mut keys = HashSet::new();
            while let Some((record, _)) = records.next_record().ok()? {
                keys.extend(queue_fields(record).key.map(lock_hash));
            }
            Some(keys)
        };
        let is_quick =
            batch.compression == Compression::None && batch.records.len() <= KEYS_READ_BYTES_MAX;
        is_quick.then(read).flatten().map_or(Self::All, Self::Keys)
    }

    fn add(&mut self, guard: &StageGuard) {
        match self {
            Self::Keys(keys) if !guard.locks_end => keys.extend(&guard.keys),
            _ => *self = Self::All,
        }
    }

    fn is_locked(&self, state: &Partition) -> bool {
        match self {
            Self::Keys(keys) => {
                state.is_end_locked() || keys.iter().any(|it| state.is_key_locked(*it))
            }
            Self::All => state.stage_counts().locking > 0,
        }
    }

    fn overlaps(&self, guard: &StageGuard) -> bool {
        match self {
            Self::Keys(keys) => guard.locks_end || guard.keys.iter().any(|it| keys.contains(it)),
            Self::All => true,
        }
    }
}

impl Queue {
    /// The batches that have waited too long behind a lock, and whose producers will hear of that.
    pub(super) fn take_late(&mut self) -> Vec<Pending> {
        let now = Instant::now();
        // A deadline is `ROUTE_TIMEOUT` away when its batch comes.
        let is_late = |it: &Pending| it.deadline + LOCK_TIMEOUT <= now + ROUTE_TIMEOUT;
        let (mut has_late, mut has_forwarded) = (false, false);
        for pending in self.waiting.iter_mut().map(|it| &mut it.pending) {
            pending.renew_if_acked(now);
            has_late |= is_late(pending);
            has_forwarded |= is_late(pending) && !pending.may_go_on();
        }
        if !has_late {
            return Vec::new();
        }
        // The node that forwarded one may send it again, so none of its later ones may pass.
        self.take_all(|it| is_late(it) || (has_forwarded && !it.may_go_on()))
    }
}

impl Drop for Precedence {
    fn drop(&mut self) {
        self.0.queue().blocked_publishes -= 1;
    }
}

impl Accumulator {
    /// Waits while a transaction locks a key: its other partitions may show its writes already.
    pub(crate) async fn key_unlocked(&self, key: &[u8]) -> Result<(), Error> {
        if self.inner.raft_group.view().stages.locking == 0 {
            return Ok(());
        }
        let hash = lock_hash(key);
        self.wait_while(move |state| state.is_key_locked(hash))
            .boxed()
            .await
    }

    /// Waits while the lock of another transaction blocks a publish. The caller keeps the result until it has published.
    pub(crate) async fn publish_unlocked(&self, id: TransactionId) -> Result<Precedence, Error> {
        self.inner.queue().blocked_publishes += 1;
        let precedence = Precedence(Arc::clone(&self.inner));
        self.wait_while(move |state| state.must_publish_wait(id))
            .await?;
        Ok(precedence)
    }

    async fn wait_while(&self, is_locked: impl Fn(&Partition) -> bool) -> Result<(), Error> {
        let raft_group = &self.inner.raft_group;
        let mut views = raft_group.watch();
        let waiting = async {
            let end = loop {
                match raft_group.with_state(|it| (!is_locked(it)).then(|| it.next_offset())) {
                    Some(end) => break end,
                    None => views.changed().await?,
                }
            };
            // The state may be ahead of what readers see.
            views.wait_for(|it| it.end >= end).await.map(drop)
        };
        let waited = timeout(LOCK_TIMEOUT, waiting).await;
        waited
            .map_err(|_| TransactionError::Conflict)?
            .map_err(|_| Error::NotReady)
    }
}

impl Inner {
    /// Returns the first batch that a lock blocks to the queue, with all behind it to keep their order. Tells whether there is one.
    pub(super) fn hold_back(&self, taken: &mut Taken) -> bool {
        if !self.raft_group.group().may_lead() {
            // They are refused, and wait at the new leader.
            return false;
        }
        let mut batches = std::mem::take(&mut taken.batches).into_iter();
        while let Some(pending) = batches.next() {
            let Some(needed) = self.blocked(&pending) else {
                taken.batches.push(pending);
                continue;
            };
            let mut queue = self.queue();
            queue.put_back(
                std::iter::once(pending).chain(batches).collect(),
                taken.term,
            );
            queue.blocked = Some(needed);
            let late = queue.take_late();
            drop(queue);
            for it in late {
                it.fail(Failure::Broker(Box::new(TransactionError::Conflict.into())));
            }
            return true;
        }
        false
    }

    fn blocked(&self, pending: &Pending) -> Option<Needed> {
        let appends = pending.transaction.is_none() && pending.batch.summary.record_count > 0;
        let needed = appends.then(|| Needed::of(&pending.batch));
        needed.filter(|it| self.raft_group.with_state(|state| it.is_locked(state)))
    }

    /// Proposes the stages that get their locks and whose conditions hold, and waits for their entry. Nothing else is on its way.
    pub(super) async fn stage_with_locks(&self, steps: Vec<Step>) {
        // A refusal is a read, so it needs the lease.
        if !self.raft_group.group().confirm_lead().await {
            return redirect(steps);
        }
        let (mut passed, mut claimed) = (Vec::new(), None);
        for mut step in steps {
            let checked = match &mut step.action {
                Action::Stage(it) => self.check_stage(step.transaction, it, &mut claimed).await,
                Action::Publish { .. } | Action::Drop => Ok(None),
            };
            match checked.transpose() {
                Some(result) => step.respond(result),
                None => passed.push(step),
            }
        }
        if !passed.is_empty() {
            self.propose_steps(passed).await.await;
        }
    }

    /// Returns the outcome of a repeat, and nothing if the stage is to be proposed.
    ///
    /// `claimed` has the locks of the earlier stages of its entry. The machine would reject a rival too, but only once it is on disk.
    async fn check_stage(
        &self,
        id: TransactionId,
        stage: &mut Stage,
        claimed: &mut Option<Needed>,
    ) -> Result<Option<StepOutcome>, Error> {
        let read = |it: &Partition| (it.stage(id), it.conflicts(&stage.guard), it.next_offset());
        let (open, conflicts, end) = self.raft_group.with_state(read);
        if let Some(open) = open {
            return Ok(Some(StepOutcome::Staged {
                number: open.number,
                forecast: end,
                is_repeat: true,
            }));
        }
        let is_claimed = claimed.as_ref().is_some_and(|it| it.overlaps(&stage.guard));
        let is_locked = conflicts || is_claimed || self.would_overtake(&stage.guard);
        let must_retry = if stage.batches.is_empty() {
            is_locked || self.would_crowd_writers(&stage.guard, claimed.as_ref())
        } else {
            self.note_writer(&stage.guard, is_locked);
            is_locked
        };
        if must_retry {
            return Err(TransactionError::Conflict.into());
        }
        for condition in &stage.conditions {
            let checked = self.check_condition(condition, end).await;
            checked.map_err(|error| match error {
                Error::NotLeader { .. } => error,
                _ => error.in_item(format!("conditions[{}]", condition.item)),
            })?;
            // The machine compares it, since an entry whose outcome is unknown may still come first.
            stage.guard.checked_end_offset = Some(end.into());
        }
        let claimed = claimed.get_or_insert_with(|| Needed::Keys(HashSet::new()));
        claimed.add(&stage.guard);
        Ok(None)
    }

    /// Lets a writer go first next time, if a stage without records may be in its way. Writers compete with each other by chance.
    fn note_writer(&self, guard: &StageGuard, is_locked: bool) {
        let has_test = |it: &Partition| it.stages().any(|it| it.batch_count == 0);
        if !is_locked {
            self.queue().wanted.remove(guard);
        } else if self.raft_group.with_state(has_test) {
            self.queue().wanted.add(guard);
        }
    }

    /// Whether a stage without records would take a lock that a writer wants, or the reserve of the partition's keys and stages.
    fn would_crowd_writers(&self, guard: &StageGuard, claimed: Option<&Needed>) -> bool {
        let read = |it: &Partition| (it.locked_key_count(), it.stage_counts().open);
        let (mut keys, stages) = self.raft_group.with_state(read);
        if let Some(Needed::Keys(claimed)) = claimed {
            keys += claimed.len();
        }
        keys + guard.keys.len() > share::unreserved(LOCKED_KEYS_MAX)
            || stages >= share::unreserved(STAGES_MAX)
            || self.queue().wanted.overlaps(guard)
    }

    fn would_overtake(&self, guard: &StageGuard) -> bool {
        let queue = self.queue();
        queue.blocked_publishes > 0 || queue.blocked.as_ref().is_some_and(|it| it.overlaps(guard))
    }

    async fn check_condition(&self, condition: &ShareCondition, end: Offset) -> Result<(), Error> {
        match condition.demand {
            Some(Demand::EndOffset(expected)) if expected == i64::from(end) => Ok(()),
            Some(Demand::EndOffset(expected)) => Err(Error::ExpectedOffsetMismatch {
                expected,
                next: end,
            }),
            Some(Demand::KeyCondition(demand)) => {
                let (index, topic_id) = (self.index(), self.key.topic_id);
                let hash = index.hasher().hash(&condition.key);
                let (indexed, revisions) = index.revisions(&[hash]).await?;
                match revisions[0].clone()? {
                    _ if indexed != end => Err(TransactionError::Conflict.into()),
                    revision if holds(demand, revision) => Ok(()),
                    revision => Err(TableError::RevisionMismatch { revision, topic_id }.into()),
                }
            }
            None => Err(Error::invalid("condition", "must be given")),
        }
    }
}

//! In front of a partition's group: batches that wait together become one Raft entry.
//!
//! Under a light load each batch is proposed at once. Otherwise the next entry fills up while one is on its way to the disk, so a
//! partition takes as much in a commit as there is, without waiting on purpose.
//!
//! A task runs only while there is something to propose. What the group refuses, since
//! this node does not lead it any more, is forwarded in order. The steps of transactions take the same way, in entries of their own.

use std::{
    future::poll_fn,
    sync::{Arc, Mutex, MutexGuard, OnceLock},
    task::Poll,
};

use entry::{End, Entry};
use futures::{FutureExt as _, future::BoxFuture};
use kelda_consensus::{PartitionGroup, PartitionView, ProposeError};
use kelda_machine::times;
use kelda_proto::internal::v1::{PartitionCommand, partition_command::Command};
use kelda_task::when_woken;
use kelda_types::lock::Locked as _;
use queue::{Queue, Queued, Round, Taken};
use refusals::Refusals;
use tokio::{sync::Notify, time::timeout};

use super::{
    keys::{Keys, NewKeys},
    pending::{Key, Pending},
    wide::Pace,
};
use crate::timing::POLL_INTERVAL;

pub(crate) use locks::lock_hash;
pub(crate) use refusals::Fallback;
pub(crate) use steps::{Action, Stage};

mod conditions;
mod entry;
mod locks;
mod queue;
mod refusals;
mod steps;
mod wanted;

/// Entries that may be on their way at a time.
const ENTRIES_IN_FLIGHT: usize = 16;

struct Inner {
    raft_group: PartitionGroup,
    key: Key,
    queue: Mutex<Queue>,
    more: Notify,
    /// Most partitions never need one.
    index: OnceLock<Box<dyn Keys>>,
    new_keys: NewKeys,
}

/// What is owed for batches that were pushed.
#[must_use]
pub(crate) struct Wake {
    is_idle: bool,
    /// Whether the next entry need not wait for the one before.
    is_eager: bool,
}

/// Takes batches for one partition, in order.
pub(crate) struct Accumulator {
    inner: Arc<Inner>,
}

impl Accumulator {
    /// In front of `raft_group`, which is that of the partition `key`.
    pub(crate) fn new(raft_group: PartitionGroup, key: Key, new_keys: NewKeys) -> Self {
        Self {
            inner: Arc::new(Inner {
                raft_group,
                key,
                queue: Mutex::default(),
                more: Notify::new(),
                index: OnceLock::new(),
                new_keys,
            }),
        }
    }

    /// The key index against which it checks conditions.
    pub(crate) fn index(&self) -> &dyn Keys {
        self.inner.index()
    }

    /// Whether batches wait or are on their way: then later ones must not go another way.
    pub(crate) fn is_busy(&self) -> bool {
        self.inner.queue().busy
    }

    /// Queues a batch that came in this term behind those before it. The queue is bounded by the permits that its
    /// batches hold.
    pub(crate) fn submit(&self, pending: Pending, term: u64, fallback: &Arc<impl Fallback>) {
        let wake = self.push([pending], term);
        self.wake(wake, Pace::AtOnce, fallback);
    }

    /// As [`Accumulator::submit`] for some batches, of which nothing comes before [`Accumulator::wake`] is called: what
    /// costs time can wait until locks are given back.
    pub(crate) fn push(&self, batches: impl IntoIterator<Item = Pending>, term: u64) -> Wake {
        let mut queue = self.inner.queue();
        for pending in batches {
            queue.bytes += pending.bytes();
            queue.waiting.push_back(Queued::new(pending, term));
        }
        Wake {
            is_idle: !std::mem::replace(&mut queue.busy, true),
            is_eager: queue.is_eager() && queue.blocked.is_none(),
        }
    }

    /// Starts the task that proposes, or wakes it. The task gives refused batches to `fallback`.
    pub(crate) fn wake(
        &self,
        Wake { is_idle, is_eager }: Wake,
        pace: Pace<'_>,
        fallback: &Arc<impl Fallback>,
    ) {
        if is_idle {
            let (inner, fallback) = (Arc::clone(&self.inner), Arc::clone(fallback));
            let raft_group = self.inner.raft_group.group();
            let pace = pace.here(|| raft_group.members().voters.len() == 1);
            pace.spawn(raft_group.runtime(), || inner.propose_all(fallback));
        } else if is_eager {
            // Otherwise the task checks the queue when its entry has its response. To wake it takes a system call.
            self.inner.more.notify_one();
        }
    }
}

impl Inner {
    fn index(&self) -> &dyn Keys {
        let new = || (self.new_keys)(self.key.clone(), self.raft_group.clone());
        self.index.get_or_init(new).as_ref()
    }

    fn queue(&self) -> MutexGuard<'_, Queue> {
        // Whoever held the lock only moved batches and counted them; neither can panic half-way.
        self.queue.locked()
    }

    /// Proposes entries until nothing waits and nothing is on its way.
    async fn propose_all(self: Arc<Self>, fallback: Arc<impl Fallback>) {
        let mut in_flight = Vec::new();
        let mut refusals = Refusals::default();
        loop {
            let mut is_blocked = false;
            // What waits behind a refused entry must not overtake it.
            while refusals.is_empty() && !is_blocked {
                let (taken, steps) = match self.take(in_flight.len()) {
                    None => break,
                    Some(Round::Shared(taken, steps)) => (taken, steps),
                    Some(Round::Locking(steps)) => {
                        self.stage_with_locks(steps).boxed().await;
                        continue;
                    }
                };
                if let Some(mut taken) = taken {
                    let view = self.raft_group.view();
                    if view.stages.locking > 0 {
                        taken.checked_stage_number = view.stages.last_number;
                        is_blocked = self.hold_back(&mut taken);
                    }
                    for taken in [taken.split_off_staged(), taken] {
                        if taken.batches.is_empty() {
                            continue;
                        }
                        let number = refusals.next_number();
                        match self.propose(taken, &view).await {
                            Ok(None) => {}
                            Ok(Some(end)) => in_flight.push((Some(number), end)),
                            Err(end) => refusals.note(&self.queue, number, end),
                        }
                    }
                }
                // After the batches, whose conditions were checked without these publishes.
                if !steps.is_empty() {
                    let answering = self.propose_steps(steps).boxed().await;
                    let end = answering.map(|()| End::Answered(Vec::new()));
                    in_flight.push((None, when_woken(end).boxed()));
                }
            }
            if in_flight.is_empty() {
                refusals.take().settle(&self.queue, &self.key, &fallback);
                if self.queue().finish() {
                    return;
                }
                if is_blocked && !self.queue().has_steps() {
                    // The step that ends the lock wakes it. A deadline or the loss of the lead does not.
                    let _ = timeout(POLL_INTERVAL, self.more.notified()).await;
                }
                continue;
            }
            // Both are safe to cancel: a notification that is not taken stays, and so does an unfinished proposal.
            tokio::select! {
                biased;
                (number, end) = next_end(&mut in_flight) => if let Some(number) = number {
                    refusals.note(&self.queue, number, end);
                },
                () = self.more.notified() => {}
            }
        }
    }

    /// Proposes the batches whose conditions hold, if there are any. The result waits for the end of their entry.
    async fn propose<'a>(
        &'a self,
        mut taken: Taken,
        view: &PartitionView,
    ) -> Result<Option<BoxFuture<'a, End>>, End> {
        if taken.batches.iter().any(Pending::is_conditional) {
            if !self.raft_group.group().confirm_lead().boxed().await {
                let error = ProposeError::NotLeader { leader: None };
                return Err(End::Refused(taken.batches, error));
            }
            self.check_conditions(&mut taken).boxed().await;
            if taken.batches.is_empty() && taken.refused.is_empty() {
                return Ok(None);
            }
        }
        let session_bytes_max = self.raft_group.session_bytes_max();
        let notes_refusals = self.raft_group.notes_refusals();
        let Entry {
            term,
            mut command,
            parts,
            batches,
            span,
        } = Entry::build(
            taken,
            self.next_time_ms(view),
            session_bytes_max,
            notes_refusals,
        );
        self.mark(&mut command);
        let span = span.with_text("messaging.destination.partition.id", &self.key.number);
        let proposing = self.raft_group.propose_in(term, &command, parts);
        let partition = (self.raft_group.group(), self.key.topic_id);
        match span.trace().within(proposing).await {
            Ok(proposal) => {
                let end = entry::respond(partition, proposal, batches, span);
                Ok(Some(when_woken(end).boxed()))
            }
            Err(error) => Err(entry::fail(batches, &error)),
        }
    }

    /// Lets the partition note the refusals of an entry, once all nodes can.
    fn mark(&self, command: &mut PartitionCommand) {
        if let Some(Command::Append(append)) = &mut command.command {
            append.notes_refusals = self.raft_group.notes_refusals();
        }
    }

    /// What to propose next, unless it should wait for the entries on their way.
    fn take(&self, in_flight: usize) -> Option<Round> {
        let mut queue = self.queue();
        let is_eager = queue.is_eager() && in_flight < ENTRIES_IN_FLIGHT;
        if in_flight > 0 && (!is_eager || queue.has_conditions()) {
            return None;
        }
        let since = queue.waiting.front().map(|it| it.since);
        let round = queue.next_round();
        drop(queue);
        if let (Some(since), Some(Round::Shared(..))) = (since, &round) {
            let metrics = self.raft_group.group().metrics();
            metrics.log().proposed(since.elapsed());
        }
        round
    }

    /// The append time of the next entry.
    fn next_time_ms(&self, view: &PartitionView) -> i64 {
        let now_ms = self.raft_group.group().now_ms();
        let mut queue = self.queue();
        queue.last_append_time_ms =
            times::next(view.append_time_ms.max(queue.last_append_time_ms), now_ms);
        queue.last_append_time_ms
    }
}

/// Waits for one of the few entries on their way, and takes it out.
fn next_end<T>(in_flight: &mut Vec<(T, BoxFuture<'_, End>)>) -> impl Future<Output = (T, End)> {
    poll_fn(|context| {
        for at in 0..in_flight.len() {
            if let Poll::Ready(end) = in_flight[at].1.poll_unpin(context) {
                return Poll::Ready((in_flight.remove(at).0, end));
            }
        }
        Poll::Pending
    })
}

#[cfg(test)]
mod tests;

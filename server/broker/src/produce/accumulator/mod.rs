//! In front of a partition's group: batches that wait together become one Raft entry.
//!
//! While an entry is on its way to the disk the next one fills up, so a partition takes as much in a commit as there
//! is, without waiting on purpose. A task runs only while there is something to propose. What the group refuses, since
//! this node does not lead it any more, is forwarded in order.

use std::sync::{Arc, Mutex, MutexGuard, OnceLock};

use entry::{End, Entry};
use futures::stream::{FuturesUnordered, StreamExt};
use kelda_consensus::{PartitionGroup, ProposeError};
use kelda_machine::times;
use kelda_types::lock::Locked as _;
use queue::{Queue, Queued, Taken};
use refusals::Refusals;
use tokio::sync::Notify;

use super::{
    pending::{Key, Pending},
    wide::Pace,
};
use crate::tables::index::Index;

pub(crate) use refusals::Fallback;

mod conditions;
mod entry;
mod queue;
mod refusals;

/// Entries that may be on their way at a time.
const ENTRIES_IN_FLIGHT: usize = 16;
/// With an entry on its way, the next one waits until it has this many bytes, or until none is on its way: small
/// records gain more from a common commit than they lose by waiting for the one before.
const EAGER_BYTES: usize = 32 << 10;

struct Inner {
    raft_group: PartitionGroup,
    key: Key,
    queue: Mutex<Queue>,
    more: Notify,
    /// Most partitions never need one.
    index: OnceLock<Box<Index>>,
}

/// What is owed for batches that were pushed.
#[must_use]
pub(crate) struct Wake {
    is_idle: bool,
    /// Whether enough waits for an entry that does not wait for the one before.
    is_eager: bool,
}

/// Takes batches for one partition, in order.
pub(crate) struct Accumulator {
    inner: Arc<Inner>,
}

impl Accumulator {
    /// In front of `raft_group`, which is that of the partition `key`.
    pub(crate) fn new(raft_group: PartitionGroup, key: Key) -> Self {
        Self {
            inner: Arc::new(Inner {
                raft_group,
                key,
                queue: Mutex::default(),
                more: Notify::new(),
                index: OnceLock::new(),
            }),
        }
    }

    /// The key index against which it checks conditions.
    pub(crate) fn index(&self) -> &Index {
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
            is_eager: queue.bytes >= EAGER_BYTES,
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
    fn index(&self) -> &Index {
        let new = || Box::new(Index::new(self.key.clone(), self.raft_group.clone()));
        self.index.get_or_init(new)
    }

    fn queue(&self) -> MutexGuard<'_, Queue> {
        // Whoever held the lock only moved batches and counted them; neither can panic half-way.
        self.queue.locked()
    }

    /// Proposes entries until nothing waits and nothing is on its way.
    async fn propose_all(self: Arc<Self>, fallback: Arc<impl Fallback>) {
        let mut in_flight = FuturesUnordered::new();
        let mut refusals = Refusals::default();
        let partition = (self.raft_group.group(), self.key.topic_id);
        loop {
            // What waits behind a refused entry must not overtake it.
            while refusals.is_empty()
                && let Some(mut taken) = self.take(in_flight.len())
            {
                let number = refusals.next_number();
                if taken.batches.iter().any(Pending::is_conditional) {
                    if !Box::pin(self.raft_group.group().confirm_lead()).await {
                        let error = ProposeError::NotLeader { leader: None };
                        refusals.note(&self.queue, number, End::Refused(taken.batches, error));
                        continue;
                    }
                    Box::pin(self.check_conditions(&mut taken)).await;
                    if taken.batches.is_empty() {
                        continue;
                    }
                }
                let Entry {
                    term,
                    command,
                    parts,
                    batches,
                    span,
                } = self.entry(taken);
                let span = span.with_text("messaging.destination.partition.id", &self.key.number);
                let proposing = self.raft_group.propose_in(term, &command, parts);
                match span.trace().within(proposing).await {
                    Ok(proposal) => in_flight.push(async move {
                        let _span = span;
                        (number, entry::respond(partition, proposal, batches).await)
                    }),
                    Err(error) => refusals.note(&self.queue, number, entry::fail(batches, &error)),
                }
            }
            if in_flight.is_empty() {
                refusals.take().settle(&self.queue, &self.key, &fallback);
                let mut queue = self.queue();
                if queue.waiting.is_empty() {
                    queue.busy = false;
                    return;
                }
                continue;
            }
            // Both are safe to cancel: a notification that is not taken stays, and so does an unfinished proposal.
            tokio::select! {
                Some((number, end)) = in_flight.next() => refusals.note(&self.queue, number, end),
                () = self.more.notified() => {}
            }
        }
    }

    /// The batches of the next entry, unless they should wait for those on their way.
    fn take(&self, in_flight: usize) -> Option<Taken> {
        let mut queue = self.queue();
        let is_eager = queue.bytes >= EAGER_BYTES && in_flight < ENTRIES_IN_FLIGHT;
        if in_flight > 0 && (!is_eager || queue.has_conditions()) {
            return None;
        }
        let since = queue.waiting.front()?.since;
        let taken = queue.take();
        drop(queue);
        let metrics = self.raft_group.group().metrics();
        metrics.log().proposed(since.elapsed());
        taken
    }

    fn entry(&self, taken: Taken) -> Entry {
        let (applied_ms, now_ms) = (
            self.raft_group.view().append_time_ms,
            self.raft_group.group().now_ms(),
        );
        let mut queue = self.queue();
        let append_time_ms = times::next(applied_ms.max(queue.last_append_time_ms), now_ms);
        queue.last_append_time_ms = append_time_ms;
        drop(queue);
        Entry::build(taken, append_time_ms, self.raft_group.session_bytes_max())
    }
}

#[cfg(test)]
mod tests;

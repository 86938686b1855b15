//! The task that carries the catalog out on this node.
//!
//! It opens the groups of new partitions and publishes a [`Directory`] that has them. What takes long and nobody has
//! to wait for runs beside it: deleting the data of deleted topics, and opening groups again that failed to open.

use std::{
    collections::{HashMap, HashSet},
    sync::Arc,
    time::Duration,
};

use build::Names;
use futures::{FutureExt as _, StreamExt, future, stream};
use kelda_consensus::{CatalogView, Groups, OpenError, Standing};
use kelda_machine::catalog::Topic;
use kelda_storage::Storage;
use kelda_types::{CATALOG_GROUP, NodeId, PartitionNumber, RaftGroupId};
use retries::Retries;
use tokio::{
    runtime::Handle,
    sync::watch,
    task::{JoinError, JoinSet},
    time::{Instant, sleep_until},
};

use crate::{
    directory::{Directory, NotOpen, Slot, TopicHandle},
    partition::Partition,
    tier::Tier,
};

/// Groups that are opened at a time: each waits for a few commits, which it shares with the others.
const OPEN_AT_ONCE: usize = 256;
/// Groups of one topic that are deleted at a time.
const DELETE_AT_ONCE: usize = 32;
/// Replicas that leave this node at a time, and how often those are tried that could not.
const LEAVE_AT_ONCE: usize = 32;
const LEAVE_AGAIN: Duration = Duration::from_secs(1);

mod build;
mod machines;
mod retries;
mod unhealthy;

/// Opens and deletes partitions.
#[derive(Clone)]
pub(crate) struct Opener {
    pub(crate) raft_groups: Groups,
    pub(crate) runtime: Handle,
    pub(crate) tier: Arc<Tier>,
    /// Groups that had something stored when the node started.
    pub(crate) stored: Arc<HashSet<RaftGroupId>>,
}

/// A partition that is not open, and its group.
#[derive(Clone)]
pub(crate) struct Closed {
    pub(crate) topic: Arc<Topic>,
    pub(crate) number: PartitionNumber,
    pub(crate) raft_group: RaftGroupId,
}

impl Opener {
    /// Coordinators run on the current runtime.
    pub(crate) fn new(raft_groups: Groups, tier: Arc<Tier>) -> Self {
        Self {
            raft_groups,
            runtime: Handle::current(),
            tier,
            stored: Arc::default(),
        }
    }

    pub(crate) async fn open(&self, closed: Closed) -> (Closed, Slot) {
        let Closed {
            topic,
            number,
            raft_group,
        } = &closed;
        let placed = topic.partition(*number);
        let founders = placed.map_or(&[][..], |placed| &placed.founders);
        let replicas = placed.map_or(&[][..], |placed| &placed.replicas);
        let is_here = if replicas.contains(&self.raft_groups.node()) {
            Ok(true)
        } else {
            self.is_still_here(*raft_group, founders).await
        };
        let opened = match is_here {
            Ok(true) => {
                let runtime = self.runtime.clone();
                machines::open(
                    &self.raft_groups,
                    (topic, *number),
                    *raft_group,
                    founders,
                    runtime,
                    &self.tier,
                )
                .await
            }
            Ok(false) => return (closed, Err(NotOpen::Elsewhere)),
            Err(error) => Err(error),
        };
        let slot = match opened {
            Ok(partition) => Ok(partition),
            Err(OpenError::Fenced) => Err(NotOpen::Fenced),
            Err(error) => {
                tracing::error!(topic = topic.name, partition = number.0, raft_group = %raft_group, %error, "partition cannot be opened");
                Err(error.damage().map_or(NotOpen::Failed, NotOpen::Corrupt))
            }
        };
        (closed, slot)
    }

    /// Whether a group takes part here though the catalog has its replicas on other nodes: because it may not have left
    /// this node out yet, or because its founding may have waited for this node ever since.
    async fn is_still_here(
        &self,
        raft_group: RaftGroupId,
        founders: &[NodeId],
    ) -> Result<bool, OpenError> {
        let founds = founders.contains(&self.raft_groups.node());
        if !founds && !self.stored.contains(&raft_group) {
            return Ok(false);
        }
        Ok(match self.raft_groups.standing(raft_group).await? {
            Standing::Held => true,
            Standing::Never => founds,
            Standing::Left => false,
        })
    }

    async fn open_all(&self, closed: Vec<Closed>) -> Vec<(Closed, Slot)> {
        let opening = stream::iter(closed).map(|closed| self.open(closed));
        opening.buffer_unordered(OPEN_AT_ONCE).collect().await
    }

    /// Stops and deletes groups that the catalog no longer has.
    async fn delete(self, gone: Vec<(RaftGroupId, Option<Arc<Partition>>)>) {
        let running = gone.iter().filter_map(|(_, partition)| partition.as_ref());
        // All first, so that readers and producers need not wait for the deletion to be told.
        future::join_all(running.map(|partition| partition.stop())).await;
        stream::iter(gone)
            .for_each_concurrent(DELETE_AT_ONCE, async |(raft_group, _)| {
                if let Err(error) = self.raft_groups.delete(raft_group).await {
                    tracing::error!(raft_group = %raft_group, %error, "data of a deleted partition cannot be removed yet");
                }
            })
            .await;
    }
}

/// Whether both are the same running partition, or do not run for the same reason.
fn is_same(one: &Slot, other: &Slot) -> bool {
    match (one, other) {
        (Ok(one), Ok(other)) => Arc::ptr_eq(one, other),
        (Err(one), Err(other)) => one == other,
        _ => false,
    }
}

/// What is stored, before anything is opened.
async fn stored(storage: &Storage) -> Vec<RaftGroupId> {
    let storage = storage.clone();
    match kelda_task::spawn_blocking(move || storage.groups()).await {
        Ok(Ok(raft_groups)) => raft_groups,
        Ok(Err(error)) => {
            tracing::error!(%error, "cannot search for data of deleted partitions");
            Vec::new()
        }
        Err(_) => Vec::new(),
    }
}

/// What a crash left of deleted topics. Groups that the catalog has never given out are not among it: their data may
/// be all that is left of something.
fn leftovers(raft_groups: &[RaftGroupId], catalog: &CatalogView) -> Vec<RaftGroupId> {
    let next = catalog.next_group();
    let mut leftovers = Vec::new();
    for raft_group in raft_groups.iter().copied() {
        if raft_group == CATALOG_GROUP || catalog.partition_of_group(raft_group).is_some() {
            continue;
        }
        if raft_group < next {
            leftovers.push(raft_group);
        } else {
            tracing::warn!(raft_group = %raft_group, "stored partition is not in the catalog yet, which may still be catching up: its data is kept");
        }
    }
    leftovers
}

struct Reconciler {
    opener: Opener,
    catalog: watch::Receiver<CatalogView>,
    directory: watch::Sender<Arc<Directory>>,
    /// Topics with a replica that has left: it may be wanted here again, and was not opened while it was leaving.
    left: Names,
    /// What nobody waits for: deletions, and leaders that hand over.
    chores: JoinSet<()>,
    /// At most one task, which opens the groups of `reopening`.
    reopened: JoinSet<Vec<(Closed, Slot)>>,
    /// Nobody else may open or delete these.
    reopening: HashSet<RaftGroupId>,
    leaving: JoinSet<(Closed, Slot)>,
    /// Nobody else may open or delete these either.
    leaving_raft_groups: HashSet<RaftGroupId>,
    /// Partitions of the directory that are here, run or not, and are to be elsewhere.
    surplus: Vec<(Closed, Slot)>,
    /// Those of them that had their turn to leave; the others come first.
    had_turn: HashSet<RaftGroupId>,
    leave_at: Instant,
    /// Partitions of the directory that failed to open.
    failed: Vec<Closed>,
    retries: Retries,
    /// Changes when a group has ended by itself.
    ends: watch::Receiver<u64>,
    /// Partitions of the directory whose replica here is damaged, whether it runs or not, while there are others.
    damaged: Vec<(Closed, Slot)>,
    /// Those of them that the log has told of.
    condemned: HashSet<RaftGroupId>,
    /// Changes when damage was found, or is gone.
    damages: watch::Receiver<u64>,
    /// Those of them that copy their log anew.
    healing: HashMap<RaftGroupId, Closed>,
    heal_turns: HashMap<RaftGroupId, Instant>,
    heal_at: Instant,
    /// When damaged replicas are next made to hand over: one may have been elected again.
    hand_over_at: Instant,
}

/// Builds the directory of the catalog as it is now, and follows it from then on, as one of `tasks` on `thread`.
pub(crate) async fn follow(
    mut opener: Opener,
    mut catalog: watch::Receiver<CatalogView>,
    storage: &Storage,
    (tasks, thread): (&mut JoinSet<()>, &Handle),
) -> watch::Receiver<Arc<Directory>> {
    let view = catalog.borrow_and_update().clone();
    // Listed before anything is opened or created, so that nothing new is among it.
    let stored = stored(storage).await;
    let leftovers = leftovers(&stored, &view);
    opener.stored = Arc::new(stored.into_iter().collect());
    let empty = Directory::default();
    let all = build::changed(&view, &empty);
    let first = opener.build((&view, &all), &empty, |_| false).await;
    let mut reconciler = Reconciler::new(opener, catalog);
    let receiver = reconciler.directory.subscribe();
    reconciler.publish(first, &all);
    reconciler.delete(
        leftovers
            .into_iter()
            .map(|raft_group| (raft_group, None))
            .collect(),
    );
    tasks.spawn_on(reconciler.run().boxed(), thread);
    receiver
}

impl Reconciler {
    fn new(opener: Opener, catalog: watch::Receiver<CatalogView>) -> Self {
        Self {
            ends: opener.raft_groups.ends(),
            damages: opener.raft_groups.damages(),
            opener,
            catalog,
            directory: watch::Sender::default(),
            left: Names::new(),
            chores: JoinSet::new(),
            reopened: JoinSet::new(),
            reopening: HashSet::new(),
            leaving: JoinSet::new(),
            leaving_raft_groups: HashSet::new(),
            surplus: Vec::new(),
            had_turn: HashSet::new(),
            leave_at: Instant::now(),
            failed: Vec::new(),
            retries: Retries::default(),
            damaged: Vec::new(),
            condemned: HashSet::new(),
            healing: HashMap::new(),
            heal_turns: HashMap::new(),
            heal_at: Instant::now(),
            hand_over_at: Instant::now(),
        }
    }

    async fn run(mut self) {
        loop {
            let reopen_at = self.retries.next().filter(|_| self.reopened.is_empty());
            // All only watch, or hand out what has ended.
            tokio::select! {
                changed = self.catalog.changed() => match changed {
                    Ok(()) => self.catch_up().await,
                    Err(_) => return,
                },
                Some(_) = self.chores.join_next() => {}
                Some(reopened) = self.reopened.join_next() => {
                    self.take(reopened.unwrap_or_default());
                }
                Some(left) = self.leaving.join_next() => self.left(left),
                () = sleep_until(self.leave_at), if !self.surplus.is_empty() => {
                    self.leave();
                }
                () = sleep_until(reopen_at.unwrap_or(self.heal_at)), if reopen_at.is_some() => {
                    self.reopen();
                }
                Ok(()) = self.ends.changed() => self.close_ended(),
                Ok(()) = self.damages.changed() => self.note_damage(),
                () = sleep_until(self.heal_at), if !self.damaged.is_empty() => self.heal(),
            }
            if !self.left.is_empty() {
                self.catch_up().await;
            }
        }
    }

    async fn catch_up(&mut self) {
        let view = self.catalog.borrow_and_update().clone();
        let old = self.directory.borrow().clone();
        let mut changed = build::changed(&view, &old);
        changed.append(&mut self.left);
        let busy = |raft_group: &RaftGroupId| {
            self.reopening.contains(raft_group) || self.leaving_raft_groups.contains(raft_group)
        };
        let new = self.opener.build((&view, &changed), &old, busy).await;
        let mut gone = Vec::new();
        for handle in changed.iter().filter_map(|name| old.topics.get(name)) {
            let now = new.same_topic(&handle.topic);
            for (number, (raft_group, slot)) in (0..).map(PartitionNumber).zip(handle.raft_groups())
            {
                let stays = now.is_some_and(|it| it.slot_of(number, raft_group).is_some());
                // Those that are being opened, or leave, are deleted by `settle`.
                if !stays && !busy(&raft_group) {
                    gone.push((raft_group, slot.as_ref().ok().cloned()));
                }
            }
        }
        self.publish(new, &changed);
        self.delete(gone);
    }

    fn publish(&mut self, directory: Directory, changed: &Names) {
        self.find_unhealthy(&directory, changed);
        self.expect_failed();
        self.directory.send_replace(Arc::new(directory));
    }

    fn expect_failed(&mut self) {
        let failed = self.failed.iter().map(|closed| closed.raft_group);
        self.retries.expect(failed);
    }

    fn delete(&mut self, gone: Vec<(RaftGroupId, Option<Arc<Partition>>)>) {
        if !gone.is_empty() {
            self.chores.spawn(self.opener.clone().delete(gone).boxed());
        }
    }

    fn reopen(&mut self) {
        let opener = self.opener.clone();
        let (busy, retries) = (&self.leaving_raft_groups, &mut self.retries);
        let failed = self.failed.iter();
        let failed =
            failed.filter(|it| retries.take(it.raft_group) && !busy.contains(&it.raft_group));
        let failed: Vec<Closed> = failed.cloned().collect();
        self.reopening = failed.iter().map(|closed| closed.raft_group).collect();
        self.reopened
            .spawn(async move { opener.open_all(failed).await });
    }

    fn take(&mut self, reopened: Vec<(Closed, Slot)>) {
        self.reopening.clear();
        self.take_back(reopened);
    }

    /// Tries to leave some groups that this node is to be no member of.
    fn leave(&mut self) {
        self.leave_at = Instant::now() + LEAVE_AGAIN;
        let had_turn = |(closed, _): &(Closed, _)| self.had_turn.contains(&closed.raft_group);
        if self.leaving.is_empty() && self.surplus.iter().all(had_turn) {
            self.had_turn.clear();
        }
        for (closed, slot) in &self.surplus {
            let raft_group = closed.raft_group;
            if self.leaving.len() >= LEAVE_AT_ONCE {
                break;
            }
            if !self.reopening.contains(&raft_group)
                && self.had_turn.insert(raft_group)
                && self.leaving_raft_groups.insert(raft_group)
            {
                let leaving = self.opener.clone().leave(closed.clone(), slot.clone());
                self.leaving.spawn(leaving.boxed());
            }
        }
    }

    fn left(&mut self, left: Result<(Closed, Slot), JoinError>) {
        // A task that panicked leaves its group alone until the node starts again.
        let Ok((closed, slot)) = left else { return };
        self.leaving_raft_groups.remove(&closed.raft_group);
        self.take_back(vec![(closed, slot)]);
    }

    /// Takes back partitions that were busy.
    fn take_back(&mut self, partitions: Vec<(Closed, Slot)>) {
        self.settle(partitions);
        // One may have ended meanwhile, and was passed over.
        self.close_ended();
        self.expect_failed();
    }

    /// Takes over what was opened again or has left; topics may have changed or gone in the meantime.
    fn settle(&mut self, reopened: Vec<(Closed, Slot)>) {
        let mut directory = Directory::clone(&self.directory.borrow());
        let (mut changed, mut gone) = (Names::new(), Vec::new());
        for (closed, slot) in reopened {
            let handle = directory.same_topic(&closed.topic);
            let handle = handle.filter(|it| it.slot_of(closed.number, closed.raft_group).is_some());
            let Some(handle) = handle else {
                gone.push((closed.raft_group, slot.ok()));
                continue;
            };
            let (name, number) = (&closed.topic.name, closed.number.index());
            if matches!(slot, Err(NotOpen::Elsewhere)) {
                self.left.insert(name.clone());
            }
            if is_same(&handle.slots()[number], &slot) {
                continue;
            }
            let mut slots = handle.slots().to_vec();
            slots[number] = slot;
            let handle = TopicHandle::new(Arc::clone(&handle.topic), slots, Some(handle));
            directory.topics.insert_mut(name.clone(), Arc::new(handle));
            changed.insert(name.clone());
        }
        if !changed.is_empty() {
            self.publish(directory, &changed);
        }
        self.delete(gone);
    }
}

#[cfg(test)]
mod tests;

//! Replicas of this node that are not well: groups that have ended by themselves, and damaged ones, which begin anew with
//! what the others have.

use std::{collections::HashSet, sync::Arc, time::Duration};

use futures::FutureExt as _;
use kelda_storage::Damage;
use kelda_types::{PartitionNumber, RaftGroupId};
use tokio::time::Instant;

use super::{Closed, Names, Opener, Reconciler};
use crate::{
    directory::{Directory, NotOpen, Slot},
    partition::Partition,
};

/// When the next damaged replica gets its turn: a lost volume may cost thousands.
const HEAL_NEXT: Duration = Duration::from_millis(50);
/// When one that was refused gets another: the others may have had no leader.
const ASK_AGAIN: Duration = Duration::from_secs(2);
/// Replicas that copy their log anew at a time, about as many as may move.
pub(super) const HEALING_MAX: usize = 8;
/// How long another replica may take to lead instead of a damaged one.
const HAND_OVER_TIMEOUT: Duration = Duration::from_secs(2);

impl Opener {
    /// Gives a damaged replica up, if its group can do without it, and opens it again with nothing.
    async fn heal(self, closed: Closed, slot: Slot) -> (Closed, Slot) {
        if let Ok(partition) = &slot {
            let raft_group = &partition.raft_group;
            // No leader leaves itself out.
            raft_group.hand_over(HAND_OVER_TIMEOUT).await;
            // Until it is left out, the others may need it.
            let left = self.ask_left_out(&closed, raft_group.leader(), true).await;
            if left.is_none() {
                return (closed, slot);
            }
            partition.move_away().await;
        }
        // Also if it was asked before: the replica may have been added again, and acknowledged more, until it stopped.
        let Some(left) = self.ask_left_out(&closed, None, true).await else {
            // If it ran, the group may need its vote.
            return match slot {
                Ok(_) => self.open(closed).await,
                Err(_) => (closed, slot),
            };
        };
        let (topic, number, raft_group) = (&closed.topic.name, closed.number, closed.raft_group);
        if let Err(error) = self.raft_groups.leave(raft_group, left).await {
            tracing::error!(topic, partition = number.0, raft_group = %raft_group, %error, "damaged replica cannot be emptied");
            return self.open(closed).await;
        }
        tracing::warn!(topic, partition = number.0, raft_group = %raft_group, "damaged replica was emptied and copies its log from the other replicas");
        self.open(closed).await
    }
}

impl Reconciler {
    /// Finds out which partitions of the topics that have `changed` are not as they are to be here.
    pub(super) fn find_unhealthy(&mut self, directory: &Directory, changed: &Names) {
        let stays = |closed: &Closed| !changed.contains(&closed.topic.name);
        self.failed.retain(stays);
        self.damaged.retain(|(closed, _)| stays(closed));
        self.surplus.retain(|(closed, _)| stays(closed));
        let me = self.opener.raft_groups.node();
        for handle in changed.iter().filter_map(|name| directory.topics.get(name)) {
            let places = handle.topic.partitions.iter().zip(handle.slots());
            for (number, (placed, slot)) in (0..).map(PartitionNumber).zip(places) {
                let closed = || Closed {
                    topic: Arc::clone(&handle.topic),
                    number,
                    raft_group: placed.group,
                };
                if let Ok(partition) = slot {
                    // Before the directory is published, which ends an absence of this node.
                    self.opener
                        .raft_groups
                        .fence_if_outdated(&partition.raft_group, placed.recovery.count);
                }
                let is_meant = placed.replicas.contains(&me);
                let is_damaged = match slot {
                    Err(NotOpen::Elsewhere) => continue,
                    Err(NotOpen::Fenced) if !is_meant => false,
                    Err(NotOpen::Failed | NotOpen::Fenced) => {
                        self.failed.push(closed());
                        false
                    }
                    Err(NotOpen::Corrupt(_)) => true,
                    Ok(partition) => partition.raft_group.store().damage().is_some(),
                };
                if !is_meant {
                    self.surplus.push((closed(), slot.clone()));
                } else if is_damaged && placed.replicas.len() > 1 {
                    self.damaged.push((closed(), slot.clone()));
                } else if matches!(slot, Err(NotOpen::Corrupt(it)) if *it != Damage::Changed) {
                    // There is no other copy, and a read error may pass.
                    self.failed.push(closed());
                }
            }
        }
    }

    /// Damage was found, or is gone: everybody is told of it.
    pub(super) fn note_damage(&mut self) {
        let directory = Directory::clone(&self.directory.borrow());
        let all = directory.topics.keys().cloned().collect();
        self.publish(directory, &all);
        self.hand_over_damaged();
    }

    /// Lets other replicas lead instead of damaged ones that run: they have the records that cannot be read here.
    fn hand_over_damaged(&mut self) {
        self.hand_over_at = Instant::now() + HAND_OVER_TIMEOUT;
        for (closed, slot) in &self.damaged {
            let Ok(partition) = slot else { continue };
            let raft_group = partition.raft_group.clone();
            if self.condemned.insert(closed.raft_group) {
                let damage = partition.raft_group.store().damage();
                let damage = damage.map(tracing::field::display);
                tracing::error!(topic = closed.topic.name, partition = closed.number.0, raft_group = %closed.raft_group, damage, "replica is damaged and will be replaced");
            }
            if raft_group.may_lead() {
                self.chores
                    .spawn(async move { raft_group.hand_over(HAND_OVER_TIMEOUT).await }.boxed());
            }
        }
        let damaged: HashSet<RaftGroupId> =
            self.damaged.iter().map(|(it, _)| it.raft_group).collect();
        self.condemned
            .retain(|raft_group| damaged.contains(raft_group));
    }

    /// Closes the partitions whose groups have ended, so that calls go to the other replicas; they are opened again.
    pub(super) fn close_ended(&mut self) {
        let directory = self.directory.borrow().clone();
        for handle in directory.topics() {
            for (number, (raft_group, slot)) in (0..).map(PartitionNumber).zip(handle.raft_groups())
            {
                let Ok(partition) = slot else { continue };
                if !partition.raft_group.has_ended() || !self.leaving_raft_groups.insert(raft_group)
                {
                    continue;
                }
                let closed = Closed {
                    topic: Arc::clone(&handle.topic),
                    number,
                    raft_group,
                };
                self.leaving
                    .spawn(close(closed, Arc::clone(partition)).boxed());
            }
        }
    }

    /// Lets the damaged replica begin anew whose turn it is.
    pub(super) fn heal(&mut self) {
        let now = Instant::now();
        self.heal_at = now + HEAL_NEXT;
        if now >= self.hand_over_at {
            self.hand_over_damaged();
        }
        let (me, directory) = (
            self.opener.raft_groups.node(),
            self.directory.borrow().clone(),
        );
        let copies = |closed: &Closed| {
            let topic = directory.same_topic(&closed.topic);
            let partition = topic.and_then(|topic| topic.partition(closed.number).ok());
            partition.is_some_and(|it| !it.raft_group.members().voters.contains(&me))
        };
        let leaving = &self.leaving_raft_groups;
        self.healing
            .retain(|raft_group, closed| leaving.contains(raft_group) || copies(closed));
        // The one that waits longest; whoever is refused gets in line again.
        let last_turn = |closed: &Closed| self.heal_turns.get(&closed.raft_group).copied();
        let damaged = self.damaged.iter();
        let next = damaged.min_by_key(|(closed, _)| (last_turn(closed), closed.raft_group));
        let Some((next, slot)) = next.cloned() else {
            return;
        };
        if let Some(due) = last_turn(&next).map(|turn| turn + ASK_AGAIN)
            && now < due
        {
            self.heal_at = due;
            return;
        }
        if self.healing.len() >= HEALING_MAX {
            return;
        }
        self.heal_turns.insert(next.raft_group, now);
        if self.leaving_raft_groups.insert(next.raft_group) {
            self.healing.insert(next.raft_group, next.clone());
            self.leaving
                .spawn(self.opener.clone().heal(next, slot).boxed());
        }
    }
}

/// Stops what is left of a group that has ended. If it is damaged it is replaced once it runs again: until then its vote may
/// be needed. A damaged table cannot run again, since it applies its log each time that it is opened.
async fn close(closed: Closed, partition: Arc<Partition>) -> (Closed, Slot) {
    partition.move_away().await;
    if partition.raft_group.is_fenced() {
        return (closed, Err(NotOpen::Fenced));
    }
    let error = partition.raft_group.store().damage();
    let damage = error.and_then(|error| error.damage());
    let damage = damage.filter(|_| !closed.topic.has_records());
    (
        closed,
        Err(damage.map_or(NotOpen::Failed, NotOpen::Corrupt)),
    )
}

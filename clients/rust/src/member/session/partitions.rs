//! LOG mode: the partitions that a member owns, their commits, and giving them up.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::{iter, mem};

use kelda_proto::v1::{
    AssignedPartition, GroupGap, GroupOffset, GroupRecords, SubscribeRevokeDone,
};

use super::ENTRIES_MAX;
use super::backlog::{Backlog, Place, Ticket};
use super::results::Results;
use crate::member::StopReason;

/// A call that the program's listeners are owed, with at least one partition.
pub(in crate::member) enum Change {
    Assigned(Vec<AssignedPartition>),
    Revoked(Vec<AssignedPartition>),
}

#[derive(Default)]
pub(super) struct Partitions {
    owned: BTreeMap<Place, Owned>,
    /// Those of `owned` whose commit is still to be sent.
    uncommitted: BTreeSet<Place>,
    /// Those of `owned` whose commit the broker could not check.
    unchecked: BTreeSet<Place>,
    /// Those of `owned` whose revoke is still to be answered.
    revoking: BTreeSet<Place>,
    changes: Vec<Change>,
}

/// A partition in one epoch.
#[derive(Default)]
struct Owned {
    epoch: u64,
    topic_id: u64,
    /// Offset after the records that wait, or that handlers have had.
    received_offset: i64,
    /// Offset after the records that handlers have had.
    started_offset: i64,
    /// Offset after the records that are acked or deleted.
    done_offset: i64,
    /// Offset after the records that transactions have committed.
    transacted_offset: i64,
    /// The newest gap, from the `received_offset` of its time on.
    gap: Range<i64>,
    /// Whether a job of this epoch runs.
    is_running: bool,
    /// Whether the broker has yet to check the commit of `done_offset`.
    is_committing: bool,
    /// The assignment, until the program is told of its end.
    announced: Option<AssignedPartition>,
}

impl Partitions {
    /// A new stream repeats the assignment, the revokes, and the records from the committed offsets on.
    pub(super) fn rewind(&mut self, backlog: &mut Backlog) {
        backlog.remove(|chunk| self.owned.contains_key(&chunk.place));
        self.revoking.clear();
        for owned in self.owned.values_mut() {
            owned.received_offset = owned.started_offset;
        }
    }

    pub(super) fn assign(&mut self, partitions: Vec<AssignedPartition>, backlog: &mut Backlog) {
        let mut lost = mem::take(&mut self.owned);
        let mut gained = Vec::new();
        for assigned in partitions {
            let (epoch, topic_id) = (assigned.epoch, assigned.topic_id);
            let place = (assigned.topic.clone(), assigned.partition);
            let kept = match lost.get(&place) {
                Some(old) if (old.epoch, old.topic_id) == (epoch, topic_id) => lost.remove(&place),
                _ => None,
            };
            gained.extend(kept.is_none().then(|| assigned.clone()));
            let new = Owned {
                announced: Some(assigned),
                epoch,
                topic_id,
                ..Owned::default()
            };
            self.owned.insert(place, kept.unwrap_or(new));
        }
        backlog.remove(|chunk| lost.contains_key(&chunk.place));
        self.uncommitted.retain(|place| !lost.contains_key(place));
        self.unchecked.retain(|place| !lost.contains_key(place));
        self.revoking.retain(|place| !lost.contains_key(place));
        for ticket in backlog
            .running()
            .iter()
            .filter(|it| lost.contains_key(&it.place))
        {
            ticket.context.stop(StopReason::Lost);
        }
        let lost = lost.into_values().filter_map(|it| it.announced);
        self.announce(Change::Revoked, lost.collect());
        self.announce(Change::Assigned, gained);
    }

    pub(super) fn revoke(&mut self, partitions: Vec<AssignedPartition>, backlog: &mut Backlog) {
        for revoked in partitions {
            let place = (revoked.topic, revoked.partition);
            if self.owned.get(&place).map(|owned| owned.epoch) == Some(revoked.epoch) {
                self.revoking.insert(place);
            }
        }
        backlog.remove(|chunk| self.revoking.contains(&chunk.place));
        for ticket in backlog
            .running()
            .iter()
            .filter(|it| self.revoking.contains(&it.place))
        {
            ticket.context.stop(StopReason::Revoked);
        }
    }

    /// The changes since the last call. A revoke counts when its job has ended.
    pub(super) fn changes(&mut self) -> Vec<Change> {
        let idle = self.revoking.iter().filter_map(|place| {
            let owned = self.owned.get_mut(place).filter(|it| !it.is_running)?;
            owned.announced.take()
        });
        let idle = idle.collect();
        self.announce(Change::Revoked, idle);
        mem::take(&mut self.changes)
    }

    fn announce(
        &mut self,
        change: fn(Vec<AssignedPartition>) -> Change,
        partitions: Vec<AssignedPartition>,
    ) {
        if !partitions.is_empty() {
            self.changes.push(change(partitions));
        }
    }

    /// Leaves only the records that are this member's, and that no handler has had in this epoch.
    pub(super) fn admit(&mut self, message: &mut GroupRecords) {
        let records = &mut message.records;
        match self
            .owned
            .get_mut(&(message.topic.clone(), message.partition))
        {
            Some(owned) if owned.epoch == message.epoch => {
                records.retain(|record| record.offset >= owned.started_offset);
                if let Some(last) = records.last() {
                    owned.received_offset = last.offset + 1;
                }
            }
            _ => records.clear(),
        }
    }

    /// Commits past deleted records, or every later owner would be told of them again. That waits for the records before them:
    /// if these are never processed, the next owner must be told that they are missed, too.
    pub(super) fn skip(&mut self, gap: &GroupGap) {
        let place = (gap.topic.clone(), gap.partition);
        if let Some(owned) = self.owned.get_mut(&place) {
            owned.gap = owned.received_offset..gap.to_offset;
            self.pass_gap(&place);
        }
    }

    /// A transaction has committed the records of a job.
    pub(super) fn transacted(&mut self, ticket: &Ticket) {
        let owned = self.owned.get_mut(&ticket.place);
        if let Some(owned) = owned.filter(|it| Some(it.epoch) == ticket.context.epoch()) {
            owned.transacted_offset = ticket.end_offset();
            self.pass_gap(&ticket.place);
        }
    }

    fn pass_gap(&mut self, place: &Place) {
        let owned = &self.owned[place];
        let reached = owned.done_offset.max(owned.transacted_offset);
        if owned.gap.contains(&reached) {
            self.commit(place.clone(), reached);
        }
    }

    /// Takes the answer to a commit. If the broker could not check it, [`Partitions::repeat_unchecked`] sends it again.
    pub(super) fn confirm(&mut self, offset: &GroupOffset, is_unchecked: bool) {
        let place = (offset.topic.clone(), offset.partition);
        // A later commit has replaced any other.
        let is_last = |it: &&mut Owned| (it.epoch, it.done_offset) == (offset.epoch, offset.offset);
        if let Some(owned) = self.owned.get_mut(&place).filter(is_last) {
            owned.is_committing = is_unchecked;
            if is_unchecked {
                self.unchecked.insert(place);
            }
        }
    }

    pub(super) fn has_unchecked(&self) -> bool {
        !self.unchecked.is_empty()
    }

    pub(super) fn repeat_unchecked(&mut self) {
        self.uncommitted.append(&mut self.unchecked);
    }

    pub(super) fn start(&mut self, ticket: &Ticket) {
        if let Some(owned) = self.owned.get_mut(&ticket.place) {
            owned.started_offset = ticket.end_offset();
            owned.is_running = true;
        }
    }

    /// The handler of a job has ended, and a transaction will commit its records.
    pub(super) fn end_job(&mut self, ticket: &Ticket) {
        if let Some(owned) = self.owned.get_mut(&ticket.place) {
            owned.is_running = false;
        }
    }

    /// True if this member must read the job's records again before any later one.
    pub(super) fn finish(&mut self, ticket: &Ticket, is_done: bool) -> bool {
        let Some(owned) = self.owned.get_mut(&ticket.place).filter(|it| it.is_running) else {
            return false;
        };
        owned.is_running = false;
        if is_done {
            self.commit(ticket.place.clone(), ticket.end_offset());
            return false;
        }
        owned.started_offset = ticket.offsets[0];
        !self.revoking.contains(&ticket.place)
    }

    /// Whether the broker has yet to check a commit.
    pub(super) fn is_committing(&self) -> bool {
        self.owned.values().any(|it| it.is_committing)
    }

    pub(super) fn has_commits(&self) -> bool {
        !self.uncommitted.is_empty()
    }

    /// The offsets for one message.
    pub(super) fn take_commits(&mut self) -> Vec<GroupOffset> {
        let places = iter::from_fn(|| self.uncommitted.pop_first());
        let offsets = places.take(ENTRIES_MAX).map(|place| GroupOffset {
            offset: self.owned[&place].done_offset,
            epoch: self.owned[&place].epoch,
            topic: place.0,
            partition: place.1,
            ..GroupOffset::default()
        });
        offsets.collect()
    }

    /// Gives up the revoked partitions that have no running job and no waiting outputs, and whose commits the broker has checked.
    pub(super) fn revoke_done(&mut self, results: &Results) -> Option<SubscribeRevokeDone> {
        let mut partitions = Vec::new();
        self.revoking.retain(|place| {
            let owned = &self.owned[place];
            let stays = owned.is_running
                || owned.is_committing
                || partitions.len() == ENTRIES_MAX
                || results.holds(place);
            if !stays {
                partitions.push(AssignedPartition {
                    topic: place.0.clone(),
                    partition: place.1,
                    epoch: owned.epoch,
                    topic_id: owned.topic_id,
                    ..Default::default()
                });
            }
            stays
        });
        (!partitions.is_empty()).then_some(SubscribeRevokeDone { partitions })
    }

    fn commit(&mut self, place: Place, offset: i64) {
        let Some(owned) = self.owned.get_mut(&place) else {
            return;
        };
        let offset = match owned.gap.contains(&offset) {
            true => owned.gap.end,
            false => offset,
        };
        if offset > owned.done_offset {
            owned.done_offset = offset;
            owned.is_committing = true;
            self.unchecked.remove(&place);
            self.uncommitted.insert(place);
        }
    }
}

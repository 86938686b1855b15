//! The shares of transactions. A *stage* stores what its transaction will change, and *pins* that input until the home has it
//! published or dropped. No clock ends a stage.
//!
//! - A pinned record stays leased, also beyond its time and its member. So it keeps its key, and retention spares it.
//! - A pinned partition gets no new owner, which would start before the staged offset.
//! - A reset or a deletion does not wait. It takes its input out of the stages, as if it had come after their transactions.
//!
//! `inputs.rs` checks a share, and `stages.rs` indexes the pins.

mod inputs;
mod stages;

use std::collections::{BTreeMap, BTreeSet};

use kelda_proto::{
    internal::v1::{
        ClassicPartitions, GroupShare, GroupStaged, JobPlace, StagedOffset, StoredStage,
        TransactionId,
    },
    v1::GroupOffset,
};
pub use stages::staged_transactions;
pub(super) use stages::{Stages, stage_key};

use super::{Balance, ConsumerGroup, Key, PartitionId, Refusal, queue::State, runs::Runs};
use crate::catalog::Catalog;
use inputs::Unstaged;
use stages::{acked, dead_at, partition_of};

/// The lease of a pinned record is renewed by this whenever it runs out.
pub(super) const PIN_RENEWAL_MS: i64 = 1000;
/// A stream in the mode LOG hears of its member's transactions after this, so that many share one message.
pub(super) const NEWS_DELAY_MS: i64 = 200;

impl ConsumerGroup {
    /// Checks a share and pins its input, or changes nothing. The cluster MUST speak protocol version 3.
    pub fn stage(
        &mut self,
        id: TransactionId,
        share: &GroupShare,
        catalog: &Catalog,
    ) -> Result<GroupStaged, Refusal> {
        let mut staged = GroupStaged::default();
        if self.transactions.get(id).is_none() {
            let topic_count = self.settings.topic_ids.len();
            let checked = self.check_share(share, catalog);
            if checked.is_err() && self.settings.topic_ids.len() > topic_count {
                self.forget_unused();
            }
            match checked {
                Ok(stage) => self.put_stage(id, stage),
                Err(Unstaged::Group(refusal)) => return Err(refusal),
                Err(Unstaged::Input(refusal, item)) => {
                    (staged.refusal, staged.item) = (refusal.into(), item);
                }
            }
        }
        staged.number = self.stage_number(id);
        Ok(staged)
    }

    /// Adds offsets of one of Kafka's clients to the stage of their transaction.
    pub(super) fn stage_classic(
        &mut self,
        id: TransactionId,
        offsets: &[(PartitionId, &GroupOffset)],
    ) -> Result<(), Refusal> {
        let old = self.transactions.get(id);
        let earlier = old.iter().flat_map(|it| &it.offsets).cloned();
        let added = offsets
            .iter()
            .map(|(id, it)| staged_offset(*id, it.offset, &it.metadata));
        let mut newest = BTreeMap::new();
        newest.extend(earlier.chain(added).map(|it| (partition_of(&it), it)));
        let stage = StoredStage {
            number: self.stage_number(id),
            offsets: newest.into_values().collect(),
            is_classic: true,
            ..StoredStage::default()
        };
        self.check_stage_fits(&stage, old)?;
        self.take_stage(id);
        self.put_stage(id, stage);
        Ok(())
    }

    /// Applies the stage of a committed transaction if it has this number: another is a late copy of one that was applied.
    pub fn publish(&mut self, id: TransactionId, number: u64, job: Option<JobPlace>) {
        if self.stage_number(id) != number {
            return;
        }
        let Some(stage) = self.take_stage(id) else {
            return;
        };
        let mut runs = Runs::default();
        for at in acked(&stage) {
            // A retried record is lost with its dead letter.
            if matches!(self.queue.state(at), Some(State::Leased { .. })) {
                self.ack(at, &mut runs);
            }
        }
        self.queue.index_runs(&runs, false);
        for staged in &stage.offsets {
            let (id, offset) = (partition_of(staged), staged.offset);
            if stage.is_classic {
                self.store_classic_offset(id, offset, &staged.metadata);
            } else {
                self.advance_offset(id, offset, &staged.metadata);
            }
        }
        for dead in &stage.dead {
            self.end_dead(dead_at(dead), dead.letter_offset);
        }
        if let Some(redriven) = &stage.redriven {
            self.store_redriven(&self.with_redriven(redriven));
        }
        if let (Some(claim), Some(job)) = (&stage.claim, job) {
            self.hold_claim(claim, job.partition, job.offset);
        }
        self.note_published(&stage);
    }

    /// Drops the stage of an aborted transaction.
    pub fn discard(&mut self, id: TransactionId) {
        let Some(stage) = self.take_stage(id) else {
            return;
        };
        let member = self.members.get(&stage.member_id).filter(|it| !it.has_left);
        let holder = member.map_or(0, |it| it.stored.epoch);
        for at in acked(&stage) {
            // Its member has gone meanwhile. It had finished the record, so that attempt does not count.
            if matches!(self.queue.state(at), Some(State::Leased { lease, .. }) if lease.holder != holder)
            {
                self.release(at, 0);
            }
        }
        if !stage.offsets.is_empty() {
            self.forget_unused();
        }
    }

    /// The number of a transaction's stage; 0 if it has none.
    pub fn stage_number(&self, id: TransactionId) -> u64 {
        self.transactions.get(id).map_or(0, |it| it.number)
    }

    /// The number of a stage that may be older than the assignment of one of Kafka's members; 0 if there is none. That member
    /// would repeat the work of its transaction if it started at the stored offsets.
    pub fn inherited_stage(&self) -> u64 {
        let mut numbers = self.transactions.iter().map(|it| it.number);
        let inherited = numbers.find(|it| *it <= self.transactions.last_inherited);
        inherited
            .filter(|_| self.classic.generation.member_count > 0)
            .unwrap_or(0)
    }

    /// Tells a machine that was just restored how many forced recoveries its rows have had. That is stored with the next number.
    pub fn note_recoveries(&mut self, count: u32) {
        if self.transactions.recovered.0 != count {
            self.transactions.recovered = (count, self.lease_id);
        }
    }

    /// The last forced recovery has kept the stages up to this number.
    pub fn last_recovered_stage(&self) -> u64 {
        self.transactions.recovered.1
    }

    /// Whether a transaction has a stage.
    pub fn has_stages(&self) -> bool {
        self.transactions.iter().next().is_some()
    }

    /// The partitions whose offsets a transaction may still change.
    pub fn pinned_partitions(&self) -> Vec<ClassicPartitions> {
        let mut ids = Vec::from_iter(self.transactions.partitions());
        ids.dedup();
        let topics = ids
            .chunk_by(|a, b| a.topic == b.topic)
            .map(|ids| ClassicPartitions {
                topic: self.partitions[&ids[0]].topic.clone(),
                partitions: ids.iter().map(|id| id.number.0).collect(),
            });
        topics.collect()
    }

    /// Takes the offsets of these partitions out of all stages, and the records that have ended or will be read again.
    pub(super) fn unpin(&mut self, partitions: &BTreeSet<PartitionId>) {
        for id in self.transactions.ids() {
            let Some(mut stage) = self.take_stage(id) else {
                continue;
            };
            let queue = &self.queue;
            stage
                .offsets
                .retain(|it| !partitions.contains(&partition_of(it)));
            stage
                .dead
                .retain(|it| matches!(queue.state(dead_at(it)), Some(State::Dead(_))));
            for acks in &mut stage.acks {
                let id = PartitionId::new(acks.topic_id, acks.partition);
                acks.offsets
                    .retain(|it| matches!(queue.state((id, *it)), Some(State::Leased { .. })));
            }
            self.put_stage(id, stage);
        }
    }

    /// Tells streams of their members' transactions, when that is due.
    pub(super) fn tick_transactions(&mut self) {
        let now_ms = self.now.steady_ms;
        if let Some((_, members)) = self.transactions.news.take_if(|it| it.0 <= now_ms) {
            members.iter().for_each(|id| self.notify(id));
        }
    }

    fn note_published(&mut self, stage: &StoredStage) {
        let Some(member) = self.members.get_mut(&stage.member_id) else {
            return;
        };
        member.last_stage = stage.number;
        if self.is_queue() {
            // Its stream hears of all progress anyway.
            return self.note_result(&stage.member_id, true);
        }
        let due_ms = self.now.steady_ms + NEWS_DELAY_MS;
        let (_, members) = self
            .transactions
            .news
            .get_or_insert((due_ms, BTreeSet::new()));
        members.insert(stage.member_id.clone());
    }

    fn put_stage(&mut self, id: TransactionId, mut stage: StoredStage) {
        if stage.number == 0 {
            // This counter never repeats, not even after the consumer group was deleted.
            self.lease_id += 1;
            stage.number = self.lease_id;
            self.changed.insert(Key::Counters);
        }
        // The next coordinator knows only the partitions that have a row.
        let unwritten = stage
            .offsets
            .iter()
            .map(partition_of)
            .filter(|id| self.partitions[id].stored.offset.is_none());
        self.changed.extend(unwritten.map(Key::Position));
        stage.transaction = Some(id);
        self.changed.insert(self.transactions.insert(stage));
    }

    fn take_stage(&mut self, id: TransactionId) -> Option<StoredStage> {
        let stage = self.transactions.remove(id)?;
        self.changed.insert(Key::Stage(id));
        let is_free = |id| {
            self.partitions
                .get(&id)
                .is_some_and(|it| it.stored.owner.is_empty())
        };
        if !self.members.is_empty() && stage.offsets.iter().map(partition_of).any(is_free) {
            self.balance = self.balance.max(Balance::Freed);
        }
        Some(stage)
    }

    /// A commit without a member may have added its topic, or created the consumer group.
    fn forget_unused(&mut self) {
        if self.classic.is_used() {
            self.schedule_cleanup();
        } else {
            self.delete_if_unused();
        }
    }
}

fn staged_offset(id: PartitionId, offset: i64, metadata: &str) -> StagedOffset {
    StagedOffset {
        topic_id: id.topic.0,
        partition: id.number.0,
        offset,
        metadata: metadata.to_owned(),
    }
}

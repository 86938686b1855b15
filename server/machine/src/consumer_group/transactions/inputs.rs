//! Checks the input of a transaction. A plain ack or commit may be repeated, but here a repeat would double the outputs.
//!
//! Settled input is reported before pinned input, and that before a lost lease or partition. So a caller that repeats a
//! transaction learns its outcome, whatever has become of its session.

use std::collections::BTreeMap;

use kelda_proto::{
    internal::v1::{
        GroupShare, InputRefusal, Redriven, StagedAcks, StagedDead, StagedOffset, StoredStage,
    },
    v1::{GroupOffset, TransactAck, TransactCommit},
};

use super::{
    staged_offset,
    stages::{dead_at, overlaps},
};
use crate::{
    catalog::Catalog,
    consumer_group::{
        ConsumerGroup, PartitionId, Refusal, join_ranges,
        queue::{Lease, State},
        rows::is_counter,
    },
};

/// Why a share gets no stage.
pub(super) enum Unstaged {
    Group(Refusal),
    /// With the key of the commit or the ack.
    Input(InputRefusal, Option<u32>),
}

/// Whose commits and acks a share has.
#[derive(Clone, Copy)]
enum Sender<'a> {
    NoMember,
    Member { id: &'a str, holder: u64 },
    EndedSession,
}

impl From<Refusal> for Unstaged {
    fn from(refusal: Refusal) -> Self {
        Self::Group(refusal)
    }
}

impl From<InputRefusal> for Unstaged {
    fn from(refusal: InputRefusal) -> Self {
        Self::Input(refusal, None)
    }
}

fn check_each<I, T>(
    items: &BTreeMap<u32, I>,
    check: impl Fn(&I) -> Result<T, InputRefusal>,
) -> Result<Vec<T>, Unstaged> {
    let checked = items
        .iter()
        .map(|(key, item)| check(item).map_err(|refusal| Unstaged::Input(refusal, Some(*key))));
    checked.collect()
}

impl ConsumerGroup {
    /// The stage of a share, without its id and number. Commits without a member may add topics, also if it fails.
    pub(super) fn check_share(
        &mut self,
        share: &GroupShare,
        catalog: &Catalog,
    ) -> Result<StoredStage, Unstaged> {
        let sender = self.sender(share);
        if share.commits.is_empty() {
            self.check_mode(self.is_queue())?;
        }
        let stage = StoredStage {
            member_id: share.member.clone().unwrap_or_default().member_id,
            acks: check_each(&share.acks, |it| self.check_ack(sender, it))?,
            offsets: self.check_commits(sender, &share.commits, catalog)?,
            dead: share.dead.clone(),
            redriven: share
                .redriven
                .clone()
                .map(|it| self.check_redrive(it))
                .transpose()?,
            claim: share.claim.clone(),
            ..StoredStage::default()
        };
        share.dead.iter().try_for_each(|it| self.check_dead(it))?;
        if let Some(claim) = &share.claim {
            self.check_claim(claim)?;
            if self.transactions.iter().any(|it| it.claim == share.claim) {
                return Err(InputRefusal::Pinned.into());
            }
        }
        match self.check_stage_fits(&stage, None) {
            Ok(()) => Ok(stage),
            // The others are about to end.
            Err(_) if self.has_stages() => Err(InputRefusal::Pinned.into()),
            // Otherwise a queue in a full table could never get rid of these records, whose own rows are larger.
            Err(_) if self.is_queue() => Ok(stage),
            Err(refusal) => Err(refusal.into()),
        }
    }

    fn sender<'a>(&self, share: &'a GroupShare) -> Sender<'a> {
        let Some(stream) = &share.member else {
            return Sender::NoMember;
        };
        match self.members.get(&stream.member_id) {
            Some(member) if member.is_session_of(stream) => Sender::Member {
                id: &stream.member_id,
                holder: member.stored.epoch,
            },
            _ => Sender::EndedSession,
        }
    }

    fn check_ack(&self, sender: Sender<'_>, ack: &TransactAck) -> Result<StagedAcks, InputRefusal> {
        let id = self
            .find(&ack.topic, ack.partition)
            .ok_or(InputRefusal::LeaseLost)?;
        let holder = match sender {
            Sender::NoMember => Some(0),
            Sender::Member { holder, .. } => Some(holder),
            Sender::EndedSession => None,
        };
        let own = holder.map(|holder| Lease {
            holder,
            id: ack.lease_id,
        });
        let next = self.partitions[&id].next().unwrap_or(0);
        let (mut offsets, mut is_held) = (Vec::new(), true);
        for range in &ack.ranges {
            let (start, end) = (range.start_offset, range.end_offset);
            let (mut read, mut held) = (0, 0);
            for ((_, offset), record) in self.queue.range(id, start..end) {
                read += i64::from(offset < next);
                held += i64::from(
                    matches!(record.state, State::Leased { lease, .. } if Some(lease) == own),
                );
                offsets.push(offset);
            }
            if read < end.min(next).saturating_sub(start) {
                return Err(InputRefusal::Settled);
            }
            is_held &= held == end.saturating_sub(start);
        }
        if offsets
            .iter()
            .any(|it| self.transactions.pins_leased((id, *it)))
        {
            return Err(InputRefusal::Pinned);
        }
        if !is_held {
            return Err(InputRefusal::LeaseLost);
        }
        Ok(StagedAcks {
            topic_id: id.topic.0,
            partition: id.number.0,
            offsets,
        })
    }

    fn check_commits(
        &mut self,
        sender: Sender<'_>,
        commits: &BTreeMap<u32, TransactCommit>,
        catalog: &Catalog,
    ) -> Result<Vec<StagedOffset>, Unstaged> {
        if commits.is_empty() {
            return Ok(Vec::new());
        }
        if self.is_queue() {
            return Err(Refusal::NoOffsets.into());
        }
        check_each(commits, |it| self.check_unsettled(it))?;
        let offsets = Vec::from_iter(commits.values().map(|it| GroupOffset {
            topic: it.topic.clone(),
            partition: it.partition,
            offset: it.offset,
            epoch: it.epoch,
            metadata: it.metadata.clone(),
            topic_id: it.topic_id,
        }));
        match sender {
            Sender::NoMember => self.admit_offsets(&offsets, catalog)?,
            _ => self.check_metadata(&offsets)?,
        }
        check_each(commits, |commit| {
            let found = self
                .committed_partition(commit)
                .filter(|_| is_counter(commit.offset));
            let place = (commit.topic.as_str(), commit.partition);
            let id = match sender {
                Sender::NoMember => found.ok_or(InputRefusal::NotRead),
                Sender::Member { id, .. } => found
                    .and(self.owned(id, place, commit.epoch))
                    .ok_or(InputRefusal::StaleEpoch),
                Sender::EndedSession => Err(InputRefusal::StaleEpoch),
            };
            Ok(staged_offset(id?, commit.offset, &commit.metadata))
        })
    }

    fn committed_partition(&self, commit: &TransactCommit) -> Option<PartitionId> {
        self.find_with_id(&commit.topic, commit.topic_id, commit.partition)
    }

    /// The work may begin after the stored offset: filters, compaction and retention leave gaps.
    fn check_unsettled(&self, commit: &TransactCommit) -> Result<(), InputRefusal> {
        match self.committed_partition(commit) {
            Some(id) if self.partitions[&id].stored.offset > Some(commit.from_offset) => {
                Err(InputRefusal::Settled)
            }
            Some(id) if self.transactions.pins_partition(id) => Err(InputRefusal::Pinned),
            _ => Ok(()),
        }
    }

    fn check_dead(&self, dead: &StagedDead) -> Result<(), InputRefusal> {
        if !self.awaits_letter(dead_at(dead), dead.letter_offset) {
            Err(InputRefusal::Settled)
        } else if self.transactions.pins_dead(dead_at(dead)) {
            Err(InputRefusal::Pinned)
        } else {
            Ok(())
        }
    }

    fn check_redrive(&self, mut added: Redriven) -> Result<Redriven, Unstaged> {
        join_ranges(&mut added.ranges);
        let (done, topic_id) = (&self.redriven, added.topic_id);
        for range in added.ranges.iter().copied() {
            if topic_id < done.topic_id
                || (topic_id == done.topic_id && overlaps(&done.ranges, range))
            {
                return Err(InputRefusal::Settled.into());
            }
            if self.transactions.pins_letters(topic_id, range) {
                return Err(InputRefusal::Pinned.into());
            }
        }
        self.check_range_count(&self.with_redriven(&added))?;
        Ok(added)
    }
}

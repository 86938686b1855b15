//! Carries out the forced recovery that the catalog has decided, before a replica is opened (ADR 0040).
//!
//! The survivor continues its log in a term that no old replica can reach:
//!
//! ```text
//!   applied entries | gap in the offsets | unapplied commands | loss of cold records | membership: only this node
//! ```
//!
//! The new entries are one append, and their term says that it is done. So a crash makes the next start do it again, or not at all.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use kelda_machine::{
    catalog::Partition,
    recovery::{first_term, recoveries_before, skip_used_offsets},
};
use kelda_proto::{
    batch::crc32c,
    internal::v1::{
        PartitionCommand, TierCommand,
        partition_command::{self, Trim},
        tier_command::{Action, Lost},
    },
};
use kelda_storage::{Entry, EntryId, Part, RaftGroupState};
use kelda_types::{LogIndex, NodeId, RaftGroupId};
use openraft::{EntryPayload, async_runtime::WatchReceiver as _};

use super::unapplied;
use crate::{
    Command, Groups, Member, Membership, OpenError, Raft, RaftEntry, Vote,
    encode::{self, Invalid},
    machines::RetentionPoint,
};

/// The stored vote, with the entry that once left this node out. A survivor's new entries replace both until it votes again.
pub(crate) fn vote_of(state: &RaftGroupState) -> Result<Option<(Vote, Option<LogIndex>)>, Invalid> {
    let stored = state.vote.as_ref().map(encode::decode_vote).transpose()?;
    let seen = stored.map_or(0, |(vote, _)| recoveries_before(vote.leader_id().term));
    let newer = state
        .last
        .filter(|last| recoveries_before(last.term) > seen);
    Ok(newer
        .map(|last| (Vote::new(last.term, last.leader), None))
        .or(stored))
}

/// Whether a replica has all entries of the last recovery. Until then its log names the old voters, which must elect nobody.
pub(crate) fn has_passed(raft: &Raft, recoveries: u32) -> bool {
    if recoveries == 0 {
        return true;
    }
    let first = first_term(recoveries);
    let last = raft.data_metrics().borrow_watched().last_log;
    last.map(|id| id.leader_id)
        .is_some_and(|by| by.term > first || (by.term == first && by.node_id == *raft.node_id()))
}

/// What a recovered partition holds.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Content {
    State,
    Records,
    TieredRecords,
}

impl Groups {
    /// The partition of a group, if it was ever recovered, and what it holds.
    pub(super) fn recovered(&self, id: RaftGroupId) -> Option<(Partition, Content)> {
        let catalog = self.home.inbox.catalog()?;
        let placed = catalog
            .placement_of_group(id)
            .filter(|it| it.recovery.count > 0)?;
        let topic = catalog.topic(catalog.partition_of_group(id)?.0)?;
        let content = match (topic.has_records(), topic.was_tiered()) {
            (false, _) => Content::State,
            (true, false) => Content::Records,
            (true, true) => Content::TieredRecords,
        };
        Some((placed.clone(), content))
    }

    /// Makes the stored replica one of the recovered partition, unless it is that already. It may have missed a trim to `log_start`.
    pub(super) async fn carry_out_recovery(
        &self,
        placed: &Partition,
        content: Content,
        log_start: u64,
    ) -> Result<(), OpenError> {
        let (id, recovery) = (placed.group, placed.recovery);
        let term = first_term(recovery.count);
        let state = self.storage.group(id).load().await?;
        if vote_of(&state)?.is_some_and(|(vote, _)| vote.leader_id().term >= term) {
            return Ok(());
        }
        self.sync_catalog().await?;
        let empty = |term| {
            self.storage
                .empty_group(id, encode::encode_vote(&Vote::new(term, NodeId(0)), None))
        };
        if placed.founders != [self.node()] {
            // Its data stays until the partition has a leader: the survivor may be lost before that, too.
            if !placed.replicas.contains(&self.node()) {
                return Err(OpenError::Fenced);
            }
            return Ok(empty(term).await?);
        }
        if recovery.emptied_count == recovery.count {
            empty(0).await?;
        } else if state.last.is_none() && state.applied.is_none() {
            return Err(Invalid::new("log").into());
        }
        self.continue_alone(placed, content, log_start).await?;
        tracing::warn!(raft_group = %id, "a partition goes on from this node alone, as an operator has ordered");
        Ok(())
    }

    pub(super) fn alone(&self) -> Membership {
        let alone = Membership::new(
            vec![BTreeSet::from([self.node()])],
            BTreeMap::from([(self.node(), Member::default())]),
        );
        alone.expect("its voter is a member")
    }

    async fn continue_alone(
        &self,
        placed: &Partition,
        content: Content,
        log_start: u64,
    ) -> Result<(), OpenError> {
        let has_records = content != Content::State;
        let store = self.storage.group(placed.group);
        let state = store.load().await?;
        let kept = last_kept(&state, has_records)?;
        let (me, term) = (self.node(), first_term(placed.recovery.count));
        let next = LogIndex(kept.map_or(0, |id| id.index.0 + 1));
        let alone = EntryPayload::Membership(self.alone());
        // Every log starts with its founders.
        let mut payloads = Vec::from_iter(kept.is_none().then(|| (0, alone.clone())));
        if has_records {
            let seen = kept.map_or(0, |id| recoveries_before(id.term));
            let skips = skip_used_offsets(&placed.recovery, seen, self.peers().clocks().now_ms());
            let skips = skips
                .into_iter()
                .map(|(term, it)| (term, without_records(it)));
            let to = LogIndex(next.0 + (payloads.len() + skips.len()) as u64);
            let moved = unapplied::take(&store, &state, next, to)
                .await?
                .into_iter()
                .map(|it| (term, it));
            payloads.extend(
                skips
                    .chain(moved)
                    .map(|(term, it)| (term, EntryPayload::Normal(it))),
            );
        }
        if content == Content::TieredRecords {
            payloads.extend(skip_purged(&state)?.map(|it| (term, EntryPayload::Normal(it))));
        }
        if log_start > 0 {
            let log_start_offset = log_start.cast_signed();
            let trim = partition_command::Command::Trim(Trim { log_start_offset });
            payloads.push((term, EntryPayload::Normal(without_records(trim))));
        }
        payloads.push((term, alone));
        let entries = (next.0..).zip(payloads).map(|(index, (term, payload))| {
            let log_id = encode::log_id(EntryId {
                term,
                leader: me,
                index: LogIndex(index),
            })?;
            Ok(encode::encode_entry(&RaftEntry { log_id, payload }))
        });
        let entries = entries.collect::<Result<Vec<Entry>, Invalid>>()?;
        store.append(entries, Box::new(drop)).await?;
        Ok(self.storage.flush().await?)
    }
}

/// The last entry that stays in its place. Unapplied records do not: the lost majority may have given their offsets to others.
fn last_kept(state: &RaftGroupState, has_records: bool) -> Result<Option<EntryId>, Invalid> {
    if !has_records {
        return Ok(state.last);
    }
    let applied = state
        .applied
        .as_ref()
        .map(encode::decode_applied)
        .transpose()?;
    let applied = applied
        .and_then(|it| it.applied)
        .map(|id| encode::entry_id(&id));
    Ok(applied
        .into_iter()
        .chain(state.purged)
        .max_by_key(|id| id.index))
}

/// Counts the purged records that no object describes as lost. If the survivor led before that, readers would skip all cold
/// records as deleted ones.
fn skip_purged(state: &RaftGroupState) -> Result<Option<Command>, Invalid> {
    let point = state.snapshot.as_ref().map(RetentionPoint::decode);
    let point = point.transpose()?.unwrap_or_default();
    // After damage, the log may still have records before the snapshot.
    let is_purged = point.at.map(|id| id.index) <= state.purged.map(|id| id.index.0);
    let action = Some(Action::SkipLost(Lost {
        start_offset: 0,
        end_offset: point.end.0,
        end_bytes: point.end_bytes,
    }));
    let command = partition_command::Command::Tier(TierCommand { action });
    Ok(is_purged.then(|| without_records(command)))
}

fn without_records(command: partition_command::Command) -> Command {
    let is_append = matches!(command, partition_command::Command::Append(_));
    let part = is_append.then(|| Part {
        bytes: Bytes::new(),
        crc32c: crc32c(&[]),
    });
    let command = Some(command);
    Command::partition(&PartitionCommand { command }, Vec::from_iter(part))
}

//! Lets a forced recovery continue from the objects of a tiered partition, where they reach further than the replica (ADR 0062).
//!
//! The replica installs a snapshot that has them, and then goes on as any survivor does. After a crash in between it is such a
//! survivor, or begins again if the recovery has none.

use std::sync::Arc;

use bytes::Bytes;
use kelda_machine::{
    catalog,
    partition::Partition,
    recovery::{first_term, heir},
    transaction::format_id,
};
use kelda_proto::internal::v1::TierObject;
use kelda_storage::{Applied, EntryId, RaftGroupState, RaftGroupStore};
use kelda_types::{LogIndex, NodeId, RaftGroupId};
use openraft::EntryPayload;
use prost::Message as _;

use super::{
    recovery::{Content, vote_of},
    unapplied,
};
use crate::{
    Groups, LogId, OpenError, SnapshotMeta, StoredMembership, Vote,
    encode::{self, AppliedState, Invalid},
    machines::{Machine, PartitionMachine},
};

/// A forced recovery of a tiered partition that this node has yet to carry out.
#[derive(Debug)]
pub struct DueRecovery {
    /// The partition, as the catalog has it.
    pub placed: catalog::Partition,
    /// The applied state of the replica, and the first offset on its disk; `None` if the recovery has no survivor.
    pub survivor: Option<(Partition, u64)>,
}

/// All that the store adds to a replica.
#[derive(Debug, Default)]
pub struct Uploaded {
    /// The replica may have missed a trim to this offset.
    pub log_start: u64,
    /// All objects of the partition; none unless they reach further than the replica.
    pub objects: Vec<TierObject>,
    /// Up to this offset, the objects or the trim cover the records of the replica without a gap.
    pub covered_end: u64,
}

impl Groups {
    /// The caller must ask before it opens the group, which would carry the recovery out without the objects.
    pub async fn due_recovery(&self, id: RaftGroupId) -> Result<Option<DueRecovery>, OpenError> {
        let Some((placed, Content::TieredRecords)) = self.recovered(id) else {
            return Ok(None);
        };
        let (state, recovery) = (self.storage.group(id).load().await?, placed.recovery);
        let term = vote_of(&state)?.map_or(0, |(vote, _)| vote.leader_id().term);
        let is_emptied = recovery.emptied_count == recovery.count;
        let is_ruined = !is_emptied && state.last.is_none() && state.applied.is_none();
        if term >= first_term(recovery.count) || placed.founders != [self.node()] || is_ruined {
            return Ok(None);
        }
        let mut survivor = None;
        if !is_emptied {
            let machine = self.stored_machine(&state)?.0;
            let kept_from = machine.view().keep_from.offset.0;
            survivor = Some((machine.partition().clone(), kept_from));
        }
        Ok(Some(DueRecovery { placed, survivor }))
    }

    /// Carries it out.
    pub async fn recover_from_tier(
        &self,
        due: DueRecovery,
        uploaded: Uploaded,
    ) -> Result<(), OpenError> {
        self.sync_catalog().await?;
        let (mut placed, log_start) = (due.placed, uploaded.log_start);
        let end = due.survivor.map(|it| it.0.next_offset().0);
        if !uploaded.objects.is_empty() || end.is_some_and(|it| it < log_start) {
            if end.is_none() {
                let vote = encode::encode_vote(&Vote::new(0, NodeId(0)), None);
                self.storage.empty_group(placed.group, vote).await?;
            }
            self.install_heir(placed.group, uploaded).await?;
            // The objects tell about where the log ended, so it needs only the gaps of a survivor.
            placed.recovery.emptied_count = 0;
        }
        self.carry_out_recovery(&placed, Content::TieredRecords, log_start)
            .await
    }

    /// The snapshot takes the place of the entries that the objects cover, so the later ones stay.
    async fn install_heir(&self, id: RaftGroupId, uploaded: Uploaded) -> Result<(), OpenError> {
        let store = self.storage.group(id);
        let (mut machine, stored) = self.stored_machine(&store.load().await?)?;
        let applied = (stored.applied, machine.partition().clone());
        let (at, earlier) = pass_covered(&store, applied, &uploaded).await?;
        for stage in earlier.stages() {
            let transaction = format_id(stage.transaction);
            tracing::error!(raft_group = %id, transaction, "a forced recovery drops staged records, so their transaction may be torn");
        }
        let heir = heir(earlier.snapshot(), uploaded.log_start, uploaded.objects);
        let heir = heir.map_err(|_| Invalid::new("chain of objects"))?;
        let first = encode::log_id(EntryId {
            term: 1,
            leader: self.node(),
            index: LogIndex(1),
        })?;
        let at = at.unwrap_or(first);
        let membership = match stored.applied {
            Some(_) => stored.membership,
            None => StoredMembership::new(Some(at), self.alone()),
        };
        let snapshot = Bytes::from(heir.snapshot().encode_to_vec());
        let mut applied = Applied::default();
        let state = machine.install(Some(&at), &membership, &snapshot, &mut applied)?;
        applied.state = encode::encode_applied_parts(Some(&at), &membership, state);
        let meta = SnapshotMeta {
            last_log_id: Some(at),
            last_membership: membership,
        };
        let (upto, snapshot) = (
            encode::entry_id(&at),
            encode::encode_snapshot(&meta, &snapshot),
        );
        Ok(store.install(applied, upto, snapshot).await?)
    }

    fn stored_machine(
        &self,
        state: &RaftGroupState,
    ) -> Result<(Arc<PartitionMachine>, AppliedState), OpenError> {
        let applied = state.applied.as_ref().map(encode::decode_applied);
        let applied = applied.transpose()?.unwrap_or_default();
        Ok((Machine::restore(&self.home, state, &applied)?, applied))
    }
}

/// Passes the unapplied entries whose offsets the store covers, so that no record is stored twice. Each of them is uploaded,
/// trimmed, or was never committed. Returns the last one, and the state whose producer sessions may go on.
async fn pass_covered(
    store: &RaftGroupStore,
    (applied_at, applied): (Option<LogId>, Partition),
    uploaded: &Uploaded,
) -> Result<(Option<LogId>, Partition), OpenError> {
    let end = uploaded.covered_end;
    let last_object = uploaded.objects.iter().find(|it| it.end_offset == end);
    let (mut at, mut state, mut ahead) = (applied_at, applied.clone(), applied.clone());
    // The last entry before any command, and whether the batch that ends with the objects is theirs.
    let (mut idle_at, mut is_committed) = (applied_at, false);
    loop {
        let next = LogIndex(at.map_or(0, |it| it.index + 1));
        let entries = unapplied::read(store, next).await?;
        if entries.is_empty() {
            // The sessions of entries that were never committed would take their repeats for duplicates.
            return Ok((at, if is_committed { state } else { applied }));
        }
        for entry in entries {
            if let EntryPayload::Normal(command) = entry.payload {
                let header = encode::whole(&command.header, "command")?;
                let sizes = Vec::from_iter(command.parts.iter().map(|it| it.bytes.len() as u64));
                let index = LogIndex(entry.log_id.index);
                is_committed |= ahead.apply(index, &header, &sizes).rows.iter().any(|row| {
                    let found = (row.end_offset().0, row.append_time_ms);
                    last_object.is_some_and(|it| (it.end_offset, it.append_time_ms) == found)
                });
                // The later entries need the sessions of the earlier ones. So without a proof, all stay.
                match (ahead.next_offset().0 > end, is_committed) {
                    (true, true) => return Ok((at, state)),
                    (true, false) => return Ok((idle_at, applied)),
                    (false, _) => _ = state.apply(index, &header, &sizes),
                }
            } else if idle_at == at {
                idle_at = Some(entry.log_id);
            }
            at = Some(entry.log_id);
        }
    }
}

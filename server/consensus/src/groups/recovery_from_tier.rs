//! Lets a forced recovery continue from the objects of a tiered partition, where they reach further than the replica (ADR 0062).
//!
//! The replica installs a snapshot that has them, and then goes on as any survivor does. After a crash in between it is such a
//! survivor, or begins again if the recovery has none.

use std::sync::Arc;

use bytes::Bytes;
use kelda_machine::{catalog, partition::Partition, recovery::first_term};
use kelda_storage::{Applied, EntryId, RaftGroupState};
use kelda_types::{LogIndex, NodeId, RaftGroupId};
use prost::Message as _;

use super::recovery::{Content, vote_of};
use crate::{
    Groups, OpenError, SnapshotMeta, StoredMembership, Vote,
    encode::{self, AppliedState},
    machines::{Machine, PartitionMachine},
};

/// A forced recovery of a tiered partition that this node has yet to carry out.
#[derive(Debug)]
pub struct DueRecovery {
    /// The partition, as the catalog has it.
    pub placed: catalog::Partition,
    /// The applied state of the replica; `None` if the recovery has no survivor.
    pub survivor: Option<Partition>,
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
        let survivor = match is_emptied {
            true => None,
            false => Some(self.stored_machine(&state)?.0.partition().clone()),
        };
        Ok(Some(DueRecovery { placed, survivor }))
    }

    /// Carries it out. The `heir` replaces the state of the replica, and the log is trimmed before `log_start`.
    pub async fn recover_from_tier(
        &self,
        due: DueRecovery,
        heir: Option<Partition>,
        log_start: u64,
    ) -> Result<(), OpenError> {
        let mut placed = due.placed;
        if let Some(heir) = heir {
            self.install_heir(placed.group, &heir, due.survivor.is_none())
                .await?;
            // The objects tell about where the log ended, so it needs only the gaps of a survivor.
            placed.recovery.emptied_count = 0;
        }
        self.carry_out_recovery(&placed, Content::TieredRecords, log_start)
            .await
    }

    /// The snapshot takes the place of the last applied entry, so the unapplied ones stay.
    async fn install_heir(
        &self,
        id: RaftGroupId,
        heir: &Partition,
        is_emptied: bool,
    ) -> Result<(), OpenError> {
        if is_emptied || self.storage.group(id).load().await?.applied.is_none() {
            let vote = encode::encode_vote(&Vote::new(0, NodeId(0)), None);
            self.storage.empty_group(id, vote).await?;
        }
        let store = self.storage.group(id);
        let (mut machine, stored) = self.stored_machine(&store.load().await?)?;
        let first = encode::log_id(EntryId {
            term: 1,
            leader: self.node(),
            index: LogIndex(1),
        })?;
        let (at, membership) = match stored.applied {
            Some(at) => (at, stored.membership),
            None => (first, StoredMembership::new(Some(first), self.alone())),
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

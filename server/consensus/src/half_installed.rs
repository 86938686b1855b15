//! Groups whose state is ahead of their log: a snapshot was installed, and the log was not purged behind it.
//!
//! Both are one transaction now, so only a directory that something else has touched looks like this. openraft would ask
//! for a purge up to the state, which the old snapshot does not cover, and the group would never start again.

use kelda_storage::{self as storage, RaftGroupState, RaftGroupStore};

use super::{
    LogId, SnapshotMeta,
    encode::{self, AppliedState},
    machines::Machine,
};

/// The entry that the state stands for, if that is ahead of the log.
pub(super) fn ahead(state: &RaftGroupState, applied: &AppliedState) -> Option<LogId> {
    let end = state.last.map(|last| last.index.0);
    applied.applied.filter(|at| end < Some(at.index))
}

/// Ends the installation, if there is one to end, with a snapshot of the state that was installed.
pub(super) async fn complete(
    store: &RaftGroupStore,
    state: &mut RaftGroupState,
    applied: &AppliedState,
    machine: &impl Machine,
) -> Result<(), storage::Error> {
    let Some(at) = ahead(state, applied) else {
        return Ok(());
    };
    let end = state.last.map(|last| last.index.0);
    tracing::warn!(raft_group = %store.id(), state = %at, log_end = end, "finishing a half-installed snapshot: the log continues after the stored state");
    let upto = encode::entry_id(&at);
    let meta = SnapshotMeta {
        last_log_id: Some(at),
        last_membership: applied.membership.clone(),
    };
    let (_, _, machine) = machine.snapshot(Some(&at), &applied.membership);
    let snapshot = encode::encode_snapshot(&meta, &machine);
    store.purge(upto, snapshot.clone()).await?;
    state.last = Some(upto);
    state.purged = Some(upto);
    state.snapshot = Some(snapshot);
    Ok(())
}

#[cfg(test)]
mod tests {
    use std::{
        collections::{BTreeMap, BTreeSet},
        sync::Arc,
    };

    use bytes::Bytes;
    use kelda_machine::{catalog::Catalog, partition::Partition};
    use kelda_proto::internal::v1::{
        CatalogCommand, PartitionCommand, catalog_command as catalog,
        partition_command as partition,
    };
    use kelda_storage::{Applied, Config, Hooks, Storage};
    use kelda_types::{CATALOG_GROUP, NodeId, RaftGroupId};
    use openraft::vote::leader_id_adv::CommittedLeaderId;
    use prost::Message as _;

    use super::*;
    use crate::{
        Command, Groups, Member, Membership, Reply, StoredMembership, Vote,
        machines::{PartitionMachine, RetentionPoint},
        peers::Peers,
        state_machine::StateMachine,
    };

    const AHEAD: u64 = 100;

    /// The state of a group of one, far ahead of any log.
    fn ahead(node: NodeId, machine: Bytes) -> AppliedState {
        let leader = CommittedLeaderId {
            term: 1,
            node_id: node,
        };
        let at = Some(LogId::new(leader, AHEAD));
        let members = BTreeMap::from([(node, Member::default())]);
        let voters = vec![BTreeSet::from([node])];
        let membership = Membership::new(voters, members).expect("a member that votes");
        AppliedState {
            applied: at,
            membership: StoredMembership::new(at, membership),
            machine,
        }
    }

    #[tokio::test]
    async fn a_group_whose_state_is_ahead_of_its_log_starts_and_goes_on() {
        let storage = Storage::open(Config::in_memory(), Hooks::default()).expect("opened");
        let groups = Groups::new(storage.clone(), Peers::alone());
        let catalog = Catalog::default().state().encode_to_vec().into();
        for (group, machine) in [(CATALOG_GROUP, catalog), (RaftGroupId(1), Bytes::new())] {
            let applied = Applied {
                state: encode::encode_applied(&ahead(groups.node(), machine)),
                ..Applied::default()
            };
            let vote = encode::encode_vote(&Vote::new_committed(1, groups.node()), None);
            storage.group(group).save_vote(vote).await.expect("written");
            let applied = storage.group(group).apply(applied).await;
            applied.expect("written");
        }

        let catalog = groups.open_catalog(true).await.expect("it opens");
        let create = catalog::CreateTopic::default();
        let command = CatalogCommand {
            time_ms: 0,
            command: Some(catalog::Command::CreateTopic(create)),
        };
        let proposal = catalog.group().propose(Command::catalog(&command)).await;
        let reply = proposal.expect("proposed").wait().await.expect("applied");
        assert!(matches!(reply, Reply::Catalog(_)), "{reply}");

        let opened = groups.open_partition(RaftGroupId(1), &[]).await;
        let partition = opened.expect("it opens");
        let trim = partition::Command::Trim(partition::Trim::default());
        let command = PartitionCommand {
            command: Some(trim),
        };
        let proposal = partition.propose(&command, Vec::new()).await;
        proposal.expect("proposed").wait().await.expect("applied");
        let state = partition.store().load().await.expect("loaded");
        assert_eq!(state.purged.map(|id| id.index.0), Some(AHEAD));
    }

    /// A crash before openraft asks for the purge finds all of the snapshot, or nothing.
    #[tokio::test]
    async fn a_snapshot_is_stored_together_with_the_purge_of_the_log() {
        use openraft::storage::RaftStateMachine as _;

        let storage = Storage::open(Config::in_memory(), Hooks::default()).expect("opened");
        let store = storage.group(RaftGroupId(1));
        let (partition, point) = (Partition::new(), RetentionPoint::default());
        let machine = PartitionMachine::new(partition, point, Default::default(), Arc::default());
        let machine = Box::new(machine);
        let before = AppliedState::default();
        let observer = crate::observer::Observer::new(Peers::alone());
        let mut machine =
            StateMachine::new(store.clone(), machine, &before, Arc::default(), observer);
        let AppliedState {
            applied,
            membership,
            ..
        } = ahead(NodeId(1), Bytes::new());
        let meta = SnapshotMeta {
            last_log_id: applied,
            last_membership: membership,
        };
        let installed = machine.install_snapshot(&meta, Bytes::new()).await;
        installed.expect("installed");

        let state = store.load().await.expect("loaded");
        let at = applied.as_ref().map(encode::entry_id);
        assert_eq!((state.last, state.purged), (at, at));
        let snapshot = state.snapshot.expect("a snapshot");
        let (stored, _) = encode::decode_snapshot(&snapshot).expect("decoded");
        assert_eq!(stored, meta);
        let state = state.applied.expect("a state");
        assert_eq!(
            encode::decode_applied(&state).expect("decoded").applied,
            applied
        );
    }
}

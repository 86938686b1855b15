//! A third machine, which counts: opened, told, purged and opened again as the others are.

use openraft::async_runtime::WatchReceiver as _;
use prost::Message as _;
use tokio::sync::watch;

use super::*;
use crate::{
    consensus::{Group, Groups, OpenError, encode::whole},
    peers::Peers,
    storage::{Config, Hooks, Storage},
    types::{NodeId, RaftGroupId},
};

/// Counts its commands. It is saved only when the count is even, so that a snapshot may be newer.
#[derive(Debug)]
struct Counter {
    count: u64,
    view: watch::Sender<u64>,
}

impl Groups {
    pub(crate) async fn open_counter(
        &self,
        id: RaftGroupId,
        founders: &[NodeId],
    ) -> Result<(Group, watch::Receiver<u64>), OpenError> {
        self.open(id, founders, |it: &Counter| it.view.subscribe())
            .await
    }
}

impl Machine for Counter {
    fn restore(_: &Home, _: &RaftGroupState, applied: &AppliedState) -> Result<Self, Invalid> {
        let count = whole(&applied.machine, "count")?;
        let view = watch::Sender::new(count);
        Ok(Self { count, view })
    }

    fn apply(&mut self, _: LogIndex, _: &Command, _: &mut Applied) -> Result<Reply, Invalid> {
        self.count += 1;
        Ok(Reply::Encoded(self.count.encode_to_vec().into()))
    }

    fn state_to_save(&mut self) -> Option<Bytes> {
        let is_even = self.count.is_multiple_of(2);
        is_even.then(|| self.count.encode_to_vec().into())
    }

    fn publish(&self) {
        self.view.send_replace(self.count);
    }

    fn snapshot(
        &self,
        applied: Option<&LogId>,
        membership: &StoredMembership,
    ) -> (Option<LogId>, StoredMembership, Bytes) {
        let state = self.count.encode_to_vec().into();
        (applied.copied(), membership.clone(), state)
    }

    fn install(
        &mut self,
        _: Option<&LogId>,
        _: &StoredMembership,
        state: &Bytes,
        _: &mut Applied,
    ) -> Result<Bytes, Invalid> {
        self.count = whole(state, "count")?;
        Ok(state.clone())
    }
}

#[tokio::test]
async fn a_third_machine_comes_back_from_its_snapshot_its_state_and_its_log() {
    let storage = Storage::open(Config::in_memory(), Hooks::default()).expect("opened");
    let groups = Groups::new(storage, Peers::alone());
    let founders = [groups.node()];
    for count in 0..4 {
        let opened = groups.open_counter(RaftGroupId(1), &founders).await;
        let (group, view) = opened.expect("opened");
        assert_eq!(*view.borrow(), count);
        let command = Command {
            header: Bytes::from_static(b"one more"),
            parts: Vec::new(),
            trace: Default::default(),
        };
        let proposal = group.propose(command).await.expect("proposed");
        proposal.wait().await.expect("applied");
        assert_eq!(*view.borrow(), count + 1);
        if count == 0 {
            // Its log is gone then, and what was saved is older.
            let applied = group.raft.data_metrics().borrow_watched().last_applied;
            let purged = group.purge(applied.expect("a command")).await;
            purged.expect("purged");
        }
        group.stop().await;
    }
}

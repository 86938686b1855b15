//! A third machine for tests, which counts.

use kelda_types::{NodeId, RaftGroupId};
use prost::Message as _;
use tokio::sync::watch;

use super::*;
use crate::{Group, Groups, OpenError, encode::whole};

/// Counts its commands. It is saved only when the count is even, so that a snapshot may be newer.
#[derive(Debug)]
struct Counter {
    count: u64,
    view: watch::Sender<u64>,
}

impl Groups {
    /// Opens a group whose machine counts its commands.
    pub async fn open_counter(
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

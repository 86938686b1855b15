//! The state machines behind Raft groups, one a file: each persists, publishes and snapshots its state in its own way.
//!
//! A new one implements [`Machine`]: then `Groups::open` opens its groups.

mod catalog;
#[cfg(any(test, feature = "testing"))]
mod counter;
mod partition;
mod partition_rows;
mod partition_view;
mod retention_point;
mod saved_states;
mod table;
#[cfg(test)]
mod tests;

use std::{fmt::Debug, sync::Arc};

use bytes::Bytes;
use kelda_storage::{Applied, RaftGroupState};
use kelda_types::LogIndex;

pub(super) use catalog::CatalogMachine;
pub use catalog::CatalogView;
pub(super) use partition::{Extent, PartitionMachine};
pub use partition_view::PartitionView;
pub(super) use retention_point::RetentionPoint;
pub use table::TableGroup;

use super::{
    Command, LogId, Reply, StoredMembership,
    encode::{AppliedState, Invalid},
    home::Home,
};

/// The state that a Raft group replicates.
pub(super) trait Machine: Debug + Send + Sync + 'static {
    /// The machine as it was saved last, or a new one. `applied` is decoded from `state`, and `home` is what the groups of
    /// the node share.
    fn restore(
        home: &Home,
        state: &RaftGroupState,
        applied: &AppliedState,
    ) -> Result<Self, Invalid>
    where
        Self: Sized;

    /// Applies a command; rows that changed go to `applied`. Fails, on this replica alone, if a later version wrote the
    /// command.
    fn apply(
        &mut self,
        index: LogIndex,
        command: &Command,
        applied: &mut Applied,
    ) -> Result<Reply, Invalid>;

    /// Called after each entry, whether it is a command or not.
    fn after_entry(&mut self, _at: LogId, _membership: &StoredMembership, _applied: &mut Applied) {}

    /// The machine, if its log holds records: replication must know where they start.
    fn as_partition(&self) -> Option<Arc<PartitionMachine>> {
        None
    }

    /// State to store now that entries were applied; `None`: later. A machine with rows always returns
    /// some, since they are stored with it.
    fn state_to_save(&mut self) -> Option<Bytes>;

    /// Lets readers see what was applied.
    fn publish(&self);

    /// Entry, membership and state that a snapshot taken now stands for.
    fn snapshot(
        &self,
        applied: Option<&LogId>,
        membership: &StoredMembership,
    ) -> (Option<LogId>, StoredMembership, Bytes);

    /// Replaces the state by a snapshot's, and returns it as it is stored; rows that changed go to `applied`.
    fn install(
        &mut self,
        at: Option<&LogId>,
        membership: &StoredMembership,
        state: &Bytes,
        applied: &mut Applied,
    ) -> Result<Bytes, Invalid>;
}

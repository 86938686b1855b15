//! Consensus: one openraft group a partition, and group 0 for the catalog. No other room sees openraft.
//!
//! A [`Group`] takes commands and answers when they are committed and applied. `log_store.rs` and
//! `state_machine.rs` put openraft's traits on the storage room; `encode/` has the stored form of its types.
//! The Raft log is the partition log: a record is stored once, in the entry that carries it.

mod catalog;
mod changes;
mod encode;
mod groups;
mod half_installed;
mod home;
mod inbox;
mod leadership;
mod log_store;
mod machines;
mod network;
#[cfg(feature = "simulation")]
mod observe;
mod observer;
pub mod peers;
mod purge;
mod quiet;
mod room;
mod runtime;
mod session_memory;
mod shedding;
mod stand_ins;
mod state_machine;
#[cfg(test)]
mod suite_tests;
mod times;
mod timing;
mod tracestates;
mod wire;

use std::fmt;

use bytes::Bytes;
use kelda_machine::{catalog as catalog_machine, partition, table};
use kelda_proto::internal::v1::{CatalogCommand, PartitionCommand};
use kelda_storage::Part;
use kelda_telemetry::Trace;
use kelda_types::NodeId;
use prost::Message;

pub use catalog::CatalogGroup;
pub use changes::{ChangeError, Changed, answer, asked};
pub use groups::Groups;
pub use groups::group::{Group, OpenError, PartitionGroup, Proposal, ProposeError};
pub use groups::leaving::Standing;
pub use groups::recovery_from_tier::{DueRecovery, Uploaded};
pub use leadership::members::{Led, Members};
pub use leadership::progress::Progress;
pub use machines::{CatalogView, PartitionView, TableGroup};
#[cfg(feature = "simulation")]
pub use observe::{ELECTIONS_AT_ONCE, Observation, Observations, seeded};
pub use quiet::beat::Beat;
pub use quiet::stir::Sleep;
pub use timing::{LEADERLESS_MAX, RECOVERABLE_AFTER};

/// Where openraft's tasks run, and where its random numbers come from.
#[cfg(not(feature = "simulation"))]
type Runtime = runtime::Lean;
#[cfg(feature = "simulation")]
type Runtime = observe::Seeded;

openraft::declare_raft_types!(
    /// The types of every group.
    pub(crate) TypeConfig:
        D = Command,
        R = Reply,
        NodeId = NodeId,
        Node = Member,
        AsyncRuntime = Runtime,
);

pub(crate) type Raft = openraft::Raft<TypeConfig, state_machine::StateMachine>;
pub(crate) type LogId = openraft::alias::LogIdOf<TypeConfig>;
pub(crate) type RaftEntry = openraft::alias::EntryOf<TypeConfig>;
pub(crate) type Vote = openraft::alias::VoteOf<TypeConfig>;
pub(crate) type StoredMembership = openraft::alias::StoredMembershipOf<TypeConfig>;
pub(crate) type Membership = openraft::Membership<NodeId, Member>;
pub(crate) type SnapshotMeta = openraft::alias::SnapshotMetaOf<TypeConfig>;

/// Where a member of a group is reached.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Member {
    /// Address of its Raft port, host:port.
    pub address: String,
}

/// A command of a group's state machine: a small encoded header, and the bulk that it describes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Command {
    /// Encoded `PartitionCommand`, `CatalogCommand` or `TableWrite`.
    pub header: Bytes,
    /// One part for each batch of an append, otherwise none.
    pub parts: Vec<Part>,
    /// Where its spans go. It is not stored.
    pub trace: Trace,
}

impl Command {
    /// A command of a partition, for [`PartitionGroup::propose`] alone.
    fn partition(command: &PartitionCommand, parts: Vec<Part>) -> Self {
        Self {
            header: command.encode_to_vec().into(),
            parts,
            trace: Trace::current(),
        }
    }

    /// A command of the catalog.
    pub fn catalog(command: &CatalogCommand) -> Self {
        Self {
            header: command.encode_to_vec().into(),
            parts: Vec::new(),
            trace: Trace::current(),
        }
    }

    fn part_bytes(&self) -> usize {
        self.parts.iter().map(|part| part.bytes.len()).sum()
    }
}

impl fmt::Display for Command {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let bytes = self.part_bytes();
        write!(f, "command of {} parts, {bytes} bytes", self.parts.len())
    }
}

/// What applying an entry answered.
#[derive(Clone, Debug, PartialEq)]
pub enum Reply {
    /// The entry was not a command.
    Nothing,
    /// One outcome for each batch.
    Partition(Vec<partition::Outcome>),
    /// One outcome for each step of a transaction.
    Steps(Vec<partition::stages::StepOutcome>),
    /// The change of the catalog.
    Catalog(Result<catalog_machine::Change, catalog_machine::Rejection>),
    /// Whether a table has taken the write.
    Table(Result<(), table::Full>),
    /// An encoded message of any other machine's proto.
    Encoded(Bytes),
}

impl fmt::Display for Reply {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{self:?}")
    }
}

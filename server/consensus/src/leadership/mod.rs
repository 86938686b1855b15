//! Who leads a Raft group, and who is in it: elections that a node holds for all its groups, leases, changes of members.

pub(super) mod asking;
pub(super) mod campaign;
pub(super) mod elections;
mod lease;
pub(super) mod loss;
pub(super) mod members;
pub(super) mod pace;
pub(super) mod progress;

//! Transactions: stage, decide, publish (ADR 0060).
//!
//! The node that a client calls is its *gateway*, and checks the request (`gateway.rs`). It sends the plan to a *home*
//! (`homes.rs`), the leader of a partition of `__transactions~state`, which drives it to its end (`home/`). Partitions
//! (`participant/`) and consumer groups are the *participants*. `writers/` keeps the transactions of Kafka's producers open.
//! `cut/` finds a moment between transactions, for a backup.

mod admin;
mod cut;
mod gateway;
pub(crate) mod home;
mod homes;
mod key;
pub(crate) mod participant;
pub(crate) mod writers;

pub use cut::Cuts;
pub use gateway::Transactions;
pub(crate) use home::{Open, Resident, Tenure};
pub(crate) use homes::{HOMES, Homes, home_of};

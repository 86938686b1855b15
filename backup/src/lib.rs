//! Backups of a running cluster in a directory or a bucket: the work of `kelda backup`.
//!
//! This crate is a client of the public contract, and knows nothing of a node's files. `format` has the stored bytes, which
//! `docs/internals/formats.md` specifies, and `store` reads and writes them. Each command has a module; start at `create`.
//! [`open_tier`] gives a node the same kinds of store for its tiered topics.

mod access;
mod create;
mod error;
mod format;
mod list;
mod meter;
mod prune;
mod restore;
mod store;
mod task;
mod verify;

pub use access::AccessSkipped;
pub use create::{CreateOptions, Created, NoCut, create};
pub use error::{Damage, Error};
pub use format::manifest::{Gap, GapCause};
pub use list::{Listed, Summary, list};
pub use meter::{Meter, Progress};
pub use prune::{LastBackup, PruneOptions, Pruned, UNKNOWN_CLUSTER, prune};
pub use restore::{
    Ages, QueueAges, RestoreAccess, RestoreOptions, Restored, RestoredTopic, Time, restore,
};
pub use store::{Location, Service, Store, open_tier};
pub use verify::{DamagedObject, Verified, verify};

//! What a node does by itself for the partitions that it has: carries the catalog out, keeps Raft groups at the members they
//! should have, deletes old records, and keeps an eye on the clock and the disk.

pub(super) mod absence;
pub(super) mod age;
mod base;
mod candidate;
pub(super) mod catch_up;
pub(super) mod deleting;
pub(super) mod disk;
pub(super) mod hold;
mod key_expiry;
pub(super) mod keys;
pub(super) mod leaving;
pub(super) mod members;
pub(super) mod readiness;
pub(super) mod reconcile;
pub(super) mod retention;
pub(super) mod scrub;

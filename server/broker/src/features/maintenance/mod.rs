//! What a node does by itself for the partitions that it has: carries the catalog out, keeps Raft groups at the members they
//! should have, verifies stored data, and keeps an eye on the disk.

pub(super) mod absence;
pub(super) mod catch_up;
pub(super) mod disk;
pub(super) mod keys;
pub(super) mod leaving;
pub(super) mod members;
pub(super) mod readiness;
pub(super) mod reconcile;
pub(super) mod scrub;

//! The cluster as this node sees it, and calls that change it: who is in it, who lives, where partitions should be.

pub(super) mod gauges;
pub(super) mod joining;
pub(super) mod kafka_address;
pub(super) mod liveness;
pub(crate) mod measure;
pub(super) mod placement;

pub(super) mod status;

//! Consumer groups and queues, as their contract describes them.

mod assignment;
mod bad_input;
pub(crate) mod calls;
mod client;
mod damaged_records;
mod dead_letters;
mod holds;
mod keys;
mod leases;
mod limits;
mod log;
pub(crate) mod member;
mod nodes;
mod operators;
mod poison;
mod redrive;
mod reset_partition;
mod restore;
mod retention;
mod retry;
mod routing;
mod scheduled;
mod sessions;
mod slow_links;
mod storage;
mod topics;
mod transactions;

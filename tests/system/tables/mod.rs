//! Compacted topics, and reading and writing by key.

mod backup;
mod cli;
mod compaction;
mod faults;
pub(crate) mod fixtures;
mod holes;
mod http;
mod keys;

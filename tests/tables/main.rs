//! Compacted topics, and reading and writing by key.

#![cfg(test)]

mod backup;
mod cli;
mod compaction;
mod faults;
mod fixtures;
mod holes;
mod http;
mod keys;

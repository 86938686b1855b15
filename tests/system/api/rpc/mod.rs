//! The RPC module over real connections, with a node in memory behind it.
#![allow(clippy::unwrap_used, reason = "a test that cannot go on fails")]

mod consume;
mod errors;
mod lists;
mod pages;
mod produce_stream;
mod standard;
mod support;
mod wide;

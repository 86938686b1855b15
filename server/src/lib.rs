//! The Kelda broker as a library. Modules, top to bottom; imports run downward only:
//! `node` -> `config` -> `rpc` -> `broker` -> `consensus` -> `storage`, `membership`, `peers` -> `middleware` ->
//! `telemetry`, `machine` -> `types`. Start reading at `node`.

// Lower modules have items that only the upper ones use.
#![cfg_attr(
    not(feature = "node"),
    allow(dead_code, unreachable_pub, unused_imports)
)]

#[cfg(feature = "node")]
pub mod broker;
#[cfg(feature = "node")]
pub mod config;
pub mod consensus;
#[cfg(feature = "node")]
pub mod membership;
pub mod middleware;
#[cfg(feature = "node")]
pub mod node;
pub mod peers;
#[cfg(feature = "node")]
pub mod rpc;
pub mod telemetry;

// These three are crates of their own, so that their tests run without a build of the server (ADR 0004).
pub use kelda_machine as machine;
pub use kelda_storage as storage;
pub use kelda_types as types;

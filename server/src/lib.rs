//! The Kelda broker as a library. Rooms, top to bottom; imports run downward only:
//! `node` -> `config` -> `rpc` -> `broker` -> `consensus` -> `storage`, `membership`, `peers` -> `middleware` ->
//! `telemetry`, `machine` -> `types`. Start reading at `node`.

// Lower rooms have items that only the upper ones use.
#![cfg_attr(not(feature = "node"), allow(dead_code, unused_imports))]

#[cfg(feature = "node")]
pub mod broker;
#[cfg(feature = "node")]
pub mod config;
#[cfg(feature = "consensus")]
pub mod consensus;
pub mod machine;
#[cfg(feature = "node")]
pub mod membership;
#[cfg(feature = "consensus")]
pub mod middleware;
#[cfg(feature = "node")]
pub mod node;
#[cfg(feature = "consensus")]
pub mod peers;
#[cfg(feature = "node")]
pub mod rpc;
pub mod storage;
pub mod telemetry;
pub mod types;

//! What a node offers without a gRPC library: Connect, the HTTP routes, and the console with the calls that it needs.

mod budgets;
pub(crate) mod client;
mod connect;
mod idempotency;
mod proxies;
mod rest;
mod stats;

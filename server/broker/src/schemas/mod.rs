//! Typed topics (ADR 0050). The catalog stores the versions of a schema; the crates for schemas and validation know what they mean.
//!
//! [`SchemaAdmin`] has the verbs, `versions.rs` works out their changes, and `dependents.rs` finds the filters that these break.
//! Producers and readers only use the [`SchemaCache`], and `produce/typed.rs` runs a `Checker` over each produce.
//! Nothing is compiled on a thread that serves connections.

mod admin;
mod cache;
pub(super) mod checker;
mod dependents;
mod error;
mod versions;

pub use admin::{DECODED_BYTES_MAX, SchemaAdmin};
pub(super) use cache::SchemaCache;
pub use error::{InvalidRecords, SchemaError};

//! Typed topics (ADR 0050). The catalog stores the versions of a schema; the crates for schemas and validation know what they mean.
//!
//! [`SchemaAdmin`] has the verbs, `versions.rs` works out their changes, and `dependents.rs` finds the filters that these break.
//! Producers and readers use only `validation/`.
//! Nothing is compiled on a thread that serves connections.

mod admin;
mod dependents;
mod versions;

pub use admin::{DECODED_BYTES_MAX, SchemaAdmin};

//! The bodies of requests and responses.
//!
//! One struct serves all versions of a message. A field that a version lacks is not written, and is read as its default.
//! Tagged fields are skipped: all are optional in these versions. A `Bytes` shares the memory of its frame, so copy one
//! that is kept for long.

mod cluster;
mod configs;
mod connecting;
mod fetch;
mod groups;
mod members;
mod offsets;
mod produce;
mod topics;
mod transactions;

pub use cluster::*;
pub use configs::*;
pub use connecting::*;
pub use fetch::*;
pub use groups::*;
pub use members::*;
pub use offsets::*;
pub use produce::*;
pub use topics::*;
pub use transactions::*;

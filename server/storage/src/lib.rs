//! Storage: the logs and states of all Raft groups of a node, in redb files behind a write-ahead log.
//!
//! Everything that a group writes goes through its writer's bounded queue; a thread takes what is waiting, makes one
//! transaction, commits it (fsync), then fires every callback. The server never sees redb. Start reading at
//! [`Storage`], then `writer/` and `backend/`. The byte layout is drawn in `docs/internals/formats.md`.

mod backend;
pub mod background;
pub mod codec;
mod common;
mod directory;
mod error;
mod findings;
mod founder;
mod free_space;
mod handle;
mod inspect;
mod keys;
mod known_damage;
mod layout;
mod marker;
mod open;
mod parts;
mod queue;
mod raft_group;
mod reader;
mod reserve;
mod rows;
pub mod salvage;
mod scrub;
mod scrub_progress;
mod small_file;
#[cfg(feature = "simulation")]
mod steps;
mod store;
mod tail;
mod token;
mod types;
mod upgrade;
mod writer;
mod writers;

#[cfg(test)]
mod tests;

pub use backend::RedbFile;
pub use directory::{Directory, File, RandomAccess};
pub use error::{Damage, Error, OpenError, RECOVERY};
pub use findings::{Finding, Problem};
pub use founder::{delete_founder, read_founder, write_founder};
pub use marker::{Marker, read_marker, repair_marker, retire, write_marker};
pub use raft_group::RaftGroupStore;
pub use scrub::{Scrub, ScrubCursor, Scrubbed};
pub use scrub_progress::ScrubProgress;
#[cfg(feature = "simulation")]
pub use steps::{Mistake, Steps};
pub use store::Storage;
pub use token::{delete_token, read_token, write_token};
pub use types::{
    Applied, BatchRead, Bracket, CommitReport, Config, Done, Entry, EntryHead, EntryId, EntryKind,
    Hooks, Part, RaftGroupState, Search, Statistics, Status,
};
pub use upgrade::upgrade;
pub use writers::{WRITERS_MAX, Writers};

/// Version of everything on disk: the marker, the tables and the entries. [`upgrade()`] converts the released ones before it.
pub const FORMAT_VERSION: u32 = 7;

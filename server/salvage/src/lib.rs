//! Checks, reads and salvages the data directory of a stopped node: the work behind `kelda storage`.
//!
//! Storage returns the entries and rows that pass their checksums. This crate gives them their meaning: `catalog` finds the
//! topics, `records` the batches and holes of a partition, and `table` the consumer groups. `target` writes them into a new
//! directory. Nothing here writes to the old one, and every call blocks. Start reading at [`Source`].
//!
//! [`recover`] does the same for the directories of several nodes, and then fences them.

mod access;
mod base;
mod batch;
mod catalog;
mod copy;
mod error;
mod homes;
mod offsets;
mod records;
pub mod recover;
mod report;
mod saved;
mod schemas;
mod source;
mod staged;
mod survey;
mod table;
mod target;
mod tier;

pub use batch::Batch;
pub use error::Error;
pub use records::{Piece, Records};
pub use report::{
    Cause, FileReport, GroupsReport, OffsetRange, PartitionReport, Report, TransactionsReport,
};
pub use source::Source;
pub use survey::{check, salvage};
pub use tier::Tier;

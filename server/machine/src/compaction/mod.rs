//! Compaction: the leader copies the surviving records of a partition to the end of its log, where they become its *base*
//! (ADR 0056). A [`Pass`] makes the commands, the partition's machine applies them, and [`CarryRows`] finds their entries.

mod due;
mod mark;
mod pack;
mod pass;
mod repeats;
mod restored;
mod rows;
mod source;
#[cfg(test)]
mod tests;

pub use due::{Backlog, GAIN_BYTES_MIN, Needs, Situation, Whole, inflation};
pub use pass::{Limits, Pass, expired_tombstones_before};
pub use restored::RestoredBase;
pub use rows::{CarryRows, ROW_PREFIX};
pub use source::{Record, Source};

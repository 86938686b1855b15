//! `kelda backup` as an operator runs it. `tests/system/groups/restore/` has what a restore means to consumer groups and readers.

mod bucket;
mod choice;
mod clouds;
mod damage;
mod gaps;
mod incremental;
mod keys;
mod kills;
mod last;
pub(crate) mod operator;
mod prune;
mod recover;
mod runbooks;
mod s3;
mod schemas;
mod silent;
mod unavailable;

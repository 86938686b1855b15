//! Transactions, and the jobs that stand on them.

mod api;
mod commands;
mod cuts;
mod faults;
mod fixtures;
mod jobs;
mod kafka;
mod shares;
mod stored;

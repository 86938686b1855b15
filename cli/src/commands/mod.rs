//! The commands, one a file.

pub(crate) mod audit;
pub(crate) mod auth;
pub(crate) mod backup;
pub(crate) mod bench;
pub(crate) mod broker;
pub(crate) mod cluster;
pub(crate) mod completions;
mod confirm;
pub(crate) mod consume;
pub(crate) mod context;
pub(crate) mod dlq;
pub(crate) mod doctor;
pub(crate) mod group;
pub(crate) mod health;
pub(crate) mod man_pages;
mod node_names;
mod options;
pub(crate) mod produce;
pub(crate) mod profile;
pub(crate) mod quota;
mod reading;
mod replica;
pub(crate) mod schema;
pub(crate) mod secrets;
pub(crate) mod storage;
pub(crate) mod top;
pub(crate) mod topic;

//! The binary as its users meet it: commands against a broker that is the same binary.

mod apply;
mod bench;
mod consume;
mod crash;
mod daily;
mod dev;
mod doctor;
mod errors;
mod escapes;
mod groups;
mod health;
mod json;
mod kills;
#[path = "../../../tests/support/cluster/leases.rs"]
mod leases;
mod library;
mod memory;
mod mistakes;
mod nginx;
mod outages;
mod pipes;
mod produce;
mod proxy;
mod push;
mod quotas;
mod readme;
mod secure;
mod settings;
mod skip_damaged;
mod slow_links;
mod support;
mod terminal;
mod times;
mod top;
mod topics;
mod typed;

//! The binary as its users meet it: commands against a broker that is the same binary.

mod bench;
mod consume;
mod crash;
mod dev;
mod doctor;
mod errors;
mod groups;
mod health;
mod json;
mod kills;
mod library;
mod pipes;
mod produce;
mod proxy;
mod quotas;
mod readme;
mod secure;
mod settings;
mod skip_damaged;
mod support;
mod terminal;
mod times;
mod top;
mod topics;
mod typed;

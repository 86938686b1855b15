//! `kelda serve` and `kelda dev`: a broker in this process.

mod dev;
mod directory;
mod flags;
mod memory;
mod run;
mod security;
mod serve;
mod systemd;

pub(crate) use self::{dev::Dev, flags::load, serve::Serve};

//! `kelda storage`, and the proof that damage costs only what was damaged. Everything runs the real binary.

mod commands;
mod image;
mod keys;
mod lost_commits;
mod proof;
mod ruins;
mod site;
mod workload;

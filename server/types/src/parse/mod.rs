//! Reads values as people type them, for the settings of a node, the command line and the HTTP routes.
//!
//! Every parser takes text, and returns a value or a message that says how to write it.

pub mod duration;
mod epoch;
pub mod home;
pub mod number;
pub mod size;
pub mod start;
pub mod text;
pub mod time;

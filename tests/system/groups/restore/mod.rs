//! Restores: whole disasters through `kelda backup`, and the rules of each call.

mod disasters;
mod import;
mod records;
mod state;

//! Typed topics and filters.

mod filters;
mod fixtures;
mod registry;
#[cfg(target_os = "linux")]
mod limits;

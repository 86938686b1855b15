//! Typed topics and filters.

mod filters;
mod fixtures;
#[cfg(target_os = "linux")]
mod limits;
mod registry;

//! Typed topics and filters.

mod filters;
mod fixtures;
mod registry;

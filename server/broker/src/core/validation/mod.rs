//! The compiled schemas of typed topics, and the check of values against them. `produce/typed.rs` runs it over each produce.

pub(super) mod cache;
pub(super) mod checker;

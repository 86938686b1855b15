//! The names and bytes of objects, as `docs/internals/formats.md` specifies them. Nothing here does I/O, and no input may panic.

pub(crate) mod group;
pub(crate) mod manifest;
pub(crate) mod names;

pub(crate) use kelda_tier::segment;

#[cfg(test)]
mod tests;

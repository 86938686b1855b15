//! Typed topics and filters.

//! Schemas of typed topics: their limits, their evolution, and their values as JSON.

//! The language through the public API. `tests/outside/oracles/cel` adds CEL's own conformance cases.

mod errors;
mod expressions;
mod fixtures;
mod limits;
mod meaning;
mod patterns;
mod records;
mod rules;
mod typed;

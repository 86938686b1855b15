//! Checks and evaluates CEL at a bounded cost, for filters and rules. `docs/use/filters.md` states the subset.
//!
//! `parse` guards the parser of the `cel` crate, `check` turns its tree into typed nodes, and `evaluate` runs them. Values stay
//! in the bytes of their record, where `data` reads them on demand. All work and all memory are paid for with [`Fuel`].
//! Nothing here reads a clock or keeps anything between records, so an input always gets the same answer at the same cost.
//!
//! Start reading at [`Filter`] or [`Compiler`].

mod check;
mod compiler;
mod context;
mod data;
mod error;
mod evaluate;
mod filter;
mod fit;
mod fuel;
mod functions;
mod hints;
mod meaning;
mod parse;
mod pattern;
mod rule;

pub use compiler::{Compiler, Extension, Parameter};
pub use data::protobuf::Input;
pub use error::{CompileError, EvalError};
pub use filter::{Filter, Record};
pub use fit::{Harm, SchemaChange};
pub use fuel::{Fuel, OutOfFuel, RECORD_FUEL_MAX};
pub use meaning::same_meaning;
pub use parse::EXPRESSION_BYTES_MAX;
pub use pattern::{Pattern, PatternError};
pub use rule::{Predefined, Rule, This, Verdict};

//! Validates encoded messages against a schema and its rules of protovalidate and protoc-gen-validate.
//!
//! Nothing is decoded into a tree. `structure` reads all bytes once, and proves that they are a message of the type. `rules` then
//! visits only the fields that have rules. `docs/use/typed-topics.md` states the rules and the limits.

mod error;
mod formats;
mod rules;
mod structure;
mod table;
#[cfg(test)]
mod tests;

use std::sync::Arc;

use kelda_cel::Fuel;
use kelda_schema::Schema;

pub use crate::error::{RuleError, TEXT_BYTES_MAX, Violation};
use crate::{
    error::COST,
    rules::{RuleSet, Rules},
    structure::Structure,
    table::Types,
};

/// Declarations of protovalidate's options, for users who have no copy of its file.
pub const VALIDATE_PROTO: &str = include_str!("../proto/buf/validate/validate.proto");
/// The path by which schemas import [`VALIDATE_PROTO`].
pub const VALIDATE_PROTO_PATH: &str = "buf/validate/validate.proto";

/// The steps that an empty value may take.
const FUEL_BASE: u64 = 50_000;
const FUEL_PER_BYTE: u64 = 256;
const VALUE_FUEL_MAX: u64 = 16_000_000;
/// A few compressed kilobytes can hold 65,536 values, each with its own [`FUEL_BASE`].
const BATCH_FUEL_MAX: u64 = 64_000_000;
/// A field with a rule takes about 25 bytes in a descriptor, and 500 in the tables.
const MEMORY_PER_SCHEMA_BYTE: usize = 20;

/// The compiled checks of one schema. Clones share them.
#[derive(Clone, Debug)]
pub struct Validator(Arc<Passes>);

/// The inputs of a check besides the value.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Options {
    /// Milliseconds since 1970, for rules about the present time.
    pub now_ms: i64,
    /// Lets fields and values of closed enums pass that the schema neither declares nor reserves.
    pub allow_unknown_fields: bool,
}

/// Checks values that share a limit on their cost.
#[derive(Debug)]
pub struct Batch<'a> {
    passes: &'a Passes,
    options: Options,
    fuel_left: u64,
    is_exhausted: bool,
}

#[derive(Debug)]
struct Passes {
    structure: Structure,
    rules: Vec<Rules>,
    unenforced: Vec<RuleError>,
    is_known_to_0_3: bool,
    memory_bytes: usize,
}

impl Validator {
    /// Compiles the rules of all messages that the schema's root reaches. Patterns and CEL can take milliseconds.
    ///
    /// A rule that is unknown, does not fit its field or does not compile is left out. So ask for [`Validator::refusal`] before a
    /// user's schema is stored.
    ///
    /// # Errors
    /// The rules exceed the limits of a schema.
    pub fn new(schema: &Schema) -> Result<Self, RuleError> {
        let types = Types::new(schema);
        let set = RuleSet::compile(&types)?;
        let memory_bytes =
            schema.descriptor_set().len() * MEMORY_PER_SCHEMA_BYTE + set.memory_bytes;
        Ok(Self(Arc::new(Passes {
            structure: Structure::new(&types),
            rules: set.passes,
            unenforced: set.unenforced,
            is_known_to_0_3: set.is_known_to_0_3 && schema.is_known_to_0_3(),
            memory_bytes,
        })))
    }

    /// The rules that it does not check.
    pub fn unenforced(&self) -> &[RuleError] {
        &self.0.unenforced
    }

    /// The error for a user who expects all rules to be enforced, unless they are.
    pub fn refusal(&self) -> Option<String> {
        let first = self.unenforced().first()?;
        // The advice comes first, since the end of a long error is cut off.
        let advice = "or accept that with --allow-unenforced-rules";
        Some(match self.unenforced().len() {
            1 => format!("a rule cannot be enforced (correct it, {advice}): {first}"),
            count => {
                format!(
                    "{count} rules cannot be enforced (correct them, {advice}); the first: {first}"
                )
            }
        })
    }

    /// Whether release 0.3 loads the schema and compiles all its rules too.
    pub fn is_known_to_0_3(&self) -> bool {
        self.0.is_known_to_0_3
    }

    /// Checks an encoded message, at a cost that is linear in its length.
    ///
    /// # Errors
    /// The first violation that was found.
    pub fn check(&self, value: &[u8], options: &Options) -> Result<(), Violation> {
        self.batch(*options).check(value)
    }

    /// Begins to check the values of one request.
    pub fn batch(&self, options: Options) -> Batch<'_> {
        Batch {
            passes: &self.0,
            options,
            fuel_left: BATCH_FUEL_MAX,
            is_exhausted: false,
        }
    }

    /// An estimate of the memory of its tables and patterns.
    pub fn memory_bytes(&self) -> usize {
        self.0.memory_bytes
    }

    /// Whether a small value is always checked quickly: the schema has few rules, and no patterns, CEL or groups.
    pub fn is_cheap(&self) -> bool {
        !self.0.structure.has_groups && self.0.rules.iter().all(|it| it.is_cheap)
    }
}

impl Batch<'_> {
    /// Whether a check has failed for lack of the batch's fuel. Its value may be valid.
    pub fn is_exhausted(&self) -> bool {
        self.is_exhausted
    }

    /// As [`Validator::check`].
    ///
    /// # Errors
    /// Also the rule `cost`, if earlier values have used up the batch's fuel.
    #[inline]
    pub fn check(&mut self, value: &[u8]) -> Result<(), Violation> {
        let Passes {
            structure, rules, ..
        } = self.passes;
        let Options {
            now_ms,
            allow_unknown_fields,
        } = self.options;
        let allowed = VALUE_FUEL_MAX.min(FUEL_BASE + FUEL_PER_BYTE * value.len() as u64);
        let granted = allowed.min(self.fuel_left);
        let mut fuel = Fuel::new(granted);
        let result = structure
            .check(value, allow_unknown_fields, &mut fuel)
            .and_then(|()| {
                rules
                    .iter()
                    .try_for_each(|it| it.check(value, now_ms, &mut fuel))
            });
        self.fuel_left -= granted - fuel.left();
        result.map_err(|mut violation| {
            if granted < allowed && violation.rule == COST {
                self.is_exhausted = true;
                violation = Violation::new(
                    COST,
                    "the batch takes too many steps to check: send fewer records at once",
                );
            }
            violation.explain_json(value);
            *violation
        })
    }
}

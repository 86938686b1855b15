//! The limits that all expressions and patterns of one schema, or of one filter, share.

use std::collections::BTreeMap;

use crate::{CompileError, Fuel, Pattern, PatternError, Predefined, Rule, This, fit::Use};

/// The budget of a schema, in bytes. Steps that take time and leave little behind are charged as if they took memory.
const SCHEMA_BUDGET: u64 = 32 << 20;
const FILTER_BUDGET: u64 = 4 << 20;
/// The caller may go on after a refusal, whose search for a similar name takes time.
const REFUSAL_COST: u64 = 32 << 10;
/// Each use of a predefined rule has its own id and message, but adds only a few bytes to the schema.
const PREDEFINED_COST: u64 = 1 << 10;

/// Compiles the rules and patterns of one schema, and bounds their time and memory together.
#[derive(Debug)]
pub struct Compiler {
    pub(crate) extensions: &'static [Extension],
    pub(crate) budget: Fuel,
    /// For making patterns faster. Its end refuses nothing.
    table_budget: Fuel,
    /// Both budgets at the start.
    granted: u64,
    patterns: BTreeMap<String, Pattern>,
    /// If it is set, it collects the parts of the schema that expressions rely on, in the order of their text.
    pub(crate) uses: Option<Vec<Use>>,
    pub(crate) has_dyn_message: bool,
}

/// A further method of strings. Entries with the same name are overloads.
#[derive(Clone, Copy, Debug)]
pub struct Extension {
    /// The name of the method.
    pub name: &'static str,
    /// The parameters after the receiver, at most three.
    pub parameters: &'static [Parameter],
    /// Gets a bool as 0 or 1. It MUST run in linear time.
    pub test: fn(&str, &[i64]) -> bool,
}

/// The type of a parameter of an [`Extension`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Parameter {
    Int,
    Bool,
}

impl Compiler {
    /// A compiler whose rules may call `extensions`.
    pub fn new(extensions: &'static [Extension]) -> Self {
        Self::with_budget(extensions, SCHEMA_BUDGET)
    }

    pub(crate) fn for_filter() -> Self {
        Self::with_budget(&[], FILTER_BUDGET)
    }

    fn with_budget(extensions: &'static [Extension], budget: u64) -> Self {
        Self {
            extensions,
            budget: Fuel::new(budget),
            table_budget: Fuel::new(budget / 4),
            granted: budget + budget / 4,
            patterns: BTreeMap::new(),
            uses: None,
            has_dyn_message: false,
        }
    }

    /// A generous estimate of the memory of all rules and patterns so far.
    pub fn memory_bytes(&self) -> usize {
        (self.granted - self.budget.left() - self.table_budget.left()) as usize
    }

    /// Whether the rules and patterns so far have used up the budget, so that no further one compiles.
    pub fn is_exhausted(&self) -> bool {
        self.budget.left() == 0
    }

    /// Whether a rule so far gives a message to `dyn`, which release 0.3 refuses.
    pub fn has_dyn_message(&self) -> bool {
        self.has_dyn_message
    }

    /// Compiles a regular expression in the syntax of RE2. Equal texts share one pattern.
    pub fn pattern(&mut self, text: &str) -> Result<Pattern, PatternError> {
        if let Some(pattern) = self.patterns.get(text) {
            return Ok(pattern.clone());
        }
        let pattern = Pattern::compile(text, &mut self.budget, &mut self.table_budget)?;
        self.patterns.insert(text.to_owned(), pattern.clone());
        Ok(pattern)
    }

    /// Compiles an expression over `this` and `now` that gives a bool or a string.
    pub fn rule(&mut self, text: &str, this: This<'_>) -> Result<Rule, CompileError> {
        Rule::compile(self, text, this, None).inspect_err(|_| self.charge(REFUSAL_COST))
    }

    /// As [`Compiler::rule`], with the further names `rule` and `rules`.
    pub fn predefined(
        &mut self,
        text: &str,
        this: This<'_>,
        predefined: Predefined<'_>,
    ) -> Result<Rule, CompileError> {
        self.charge(PREDEFINED_COST);
        Rule::compile(self, text, this, Some(predefined)).inspect_err(|_| self.charge(REFUSAL_COST))
    }

    /// An empty budget refuses the next expression.
    pub(crate) fn charge(&mut self, cost: u64) {
        self.budget = Fuel::new(self.budget.left().saturating_sub(cost));
    }
}

//! Regular expressions with the syntax and meaning of RE2, at a cost that is known.
//!
//! The time of the usual engines depends on their caches, and they cannot be stopped. Here a small pattern becomes a `table`
//! when it is compiled, and any other runs as a `simulation` that pays for each state that it visits.

mod simulation;
mod syntax;
mod table;

use std::fmt;
use std::sync::Arc;

use regex_automata::nfa::thompson::{NFA, WhichCaptures};

use crate::{Fuel, OutOfFuel};
use table::Table;

const PATTERN_BYTES_MAX: usize = 4096;
/// The compiler of the automaton recurses. A group takes up to four levels.
const NESTING_MAX: u32 = 64;

/// A compiled pattern, from [`crate::Compiler::pattern`]. Clones share it.
#[derive(Clone)]
pub struct Pattern {
    text: Arc<str>,
    engine: Engine,
}

/// Why a pattern is refused.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum PatternError {
    #[error("the pattern is not valid RE2: {0}")]
    Syntax(String),
    #[error("the pattern has more than {PATTERN_BYTES_MAX} bytes")]
    TooLong,
    #[error(
        "the pattern is too large, alone or with those before it; use smaller counts and classes"
    )]
    TooLarge,
}

#[derive(Clone)]
enum Engine {
    Table(Arc<Table>),
    Simulation(NFA),
}

impl Pattern {
    pub(crate) fn compile(
        text: &str,
        budget: &mut Fuel,
        table_budget: &mut Fuel,
    ) -> Result<Self, PatternError> {
        if text.len() > PATTERN_BYTES_MAX {
            return Err(PatternError::TooLong);
        }
        let (translated, cost) =
            syntax::translate(text).map_err(|cause| PatternError::Syntax(cause.to_owned()))?;
        budget
            .burn(cost as u64)
            .map_err(|_| PatternError::TooLarge)?;
        let mut parser = regex_syntax::ParserBuilder::new()
            .nest_limit(NESTING_MAX)
            .utf8(false)
            .build();
        let tree = parser.parse(&translated).map_err(|error| {
            PatternError::Syntax(match error {
                regex_syntax::Error::Parse(error) => error.kind().to_string(),
                regex_syntax::Error::Translate(error) => error.kind().to_string(),
                _ => "unknown syntax".to_owned(),
            })
        })?;
        budget
            .burn(expanded(&tree))
            .map_err(|_| PatternError::TooLarge)?;
        let config = NFA::config()
            .which_captures(WhichCaptures::None)
            .nfa_size_limit(Some(budget.left() as usize));
        let built = NFA::compiler().configure(config).build_from_hir(&tree);
        // An attempt that fails has taken the time of the whole budget.
        let size = built
            .as_ref()
            .map_or(u64::MAX, |nfa| nfa.memory_usage() as u64);
        let (Ok(nfa), Ok(())) = (built, budget.burn(size)) else {
            return Err(PatternError::TooLarge);
        };
        let engine = match Table::build(&nfa, table_budget) {
            Some(table) => Engine::Table(Arc::new(table)),
            None => Engine::Simulation(nfa),
        };
        Ok(Self {
            text: text.into(),
            engine,
        })
    }

    /// The pattern as it was given.
    pub fn as_str(&self) -> &str {
        &self.text
    }

    /// Whether the pattern matches anywhere in `text`. Bytes that are not UTF-8 match nothing.
    pub fn is_match(&self, text: &[u8], fuel: &mut Fuel) -> Result<bool, OutOfFuel> {
        match &self.engine {
            Engine::Table(table) => table.is_match(text, fuel),
            Engine::Simulation(nfa) => simulation::is_match(nfa, text, fuel),
        }
    }
}

impl fmt::Debug for Pattern {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.text.fmt(formatter)
    }
}

/// The cost of a tree with its repetitions written out. Empty groups take time, yet leave nothing in the automaton.
fn expanded(tree: &regex_syntax::hir::Hir) -> u64 {
    let copies = match tree.kind() {
        regex_syntax::hir::HirKind::Repetition(counts) => counts.max.unwrap_or(counts.min).max(1),
        _ => 1,
    };
    let once = tree
        .kind()
        .subs()
        .iter()
        .map(expanded)
        .fold(16, u64::saturating_add);
    once.saturating_mul(copies.into())
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn the_table_and_the_simulation_agree(
            text in r"(\(\?[ims]\))?(([abé.]|\\[wWs]|\[\^a\]|\(a\|b\*\))([*+?]|\{1,2\})?|[$^|]|\\b){0,5}",
            inputs in prop::collection::vec("[abAé \n]{0,6}", 20),
        ) {
            let plenty = || Fuel::new(1 << 30);
            let fast = Pattern::compile(&text, &mut plenty(), &mut plenty()).unwrap();
            let slow = Pattern::compile(&text, &mut plenty(), &mut Fuel::new(0)).unwrap();
            prop_assert!(matches!(slow.engine, Engine::Simulation(_)));
            prop_assume!(matches!(fast.engine, Engine::Table(_)));
            for input in inputs.iter().map(String::as_bytes) {
                prop_assert_eq!(fast.is_match(input, &mut plenty()), slow.is_match(input, &mut plenty()));
            }
        }
    }
}

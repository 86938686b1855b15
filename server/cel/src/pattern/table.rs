//! A complete deterministic automaton: one look-up for each byte.

use std::collections::BTreeMap;

use regex_automata::hybrid::dfa::DFA;
use regex_automata::nfa::thompson::NFA;
use regex_automata::util::alphabet::ByteClasses;
use regex_automata::util::look::Look;
use regex_automata::util::start;

use crate::{Fuel, OutOfFuel};

/// The most that one table takes from the budget.
const COST_MAX: usize = 256 << 10;
const MATCH: u32 = u32::MAX;
const DEAD: u32 = u32::MAX - 1;

pub(super) struct Table {
    classes: ByteClasses,
    /// A row for each state, with the start of the next row for each class of bytes, and for the end of the text.
    next: Box<[u32]>,
}

impl Table {
    /// Visits all states of the lazy automaton, unless they are too many.
    pub(super) fn build(nfa: &NFA, budget: &mut Fuel) -> Option<Self> {
        // `\B` would match between the bytes of a character.
        if nfa.look_set_any().contains(Look::WordAsciiNegate) {
            return None;
        }
        // Clearing the cache would change the ids of the states.
        let config = DFA::config().minimum_cache_clear_count(Some(0));
        let lazy = DFA::builder()
            .configure(config)
            .build_from_nfa(nfa.clone())
            .ok()?;
        let (classes, mut cache) = (*lazy.byte_classes(), lazy.create_cache());
        let width = classes.alphabet_len();
        // Finding a transition may visit every state of the NFA.
        let row_cost = width * (16 + nfa.states().len() / 8);

        let mut states = vec![lazy.start_state(&mut cache, &start::Config::new()).ok()?];
        let mut rows = BTreeMap::from([(states[0], 0)]);
        let mut next = Vec::new();
        while let Some(&state) = states.get(next.len() / width) {
            if states.len() * row_cost > COST_MAX {
                return None;
            }
            budget.burn(row_cost as u64).ok()?;
            for unit in classes.representatives(..) {
                let target = match unit.as_u8() {
                    Some(byte) => lazy.next_state(&mut cache, state, byte).ok()?,
                    None => lazy.next_eoi_state(&mut cache, state).ok()?,
                };
                next.push(if target.is_match() {
                    MATCH
                } else if target.is_dead() || unit.is_eoi() {
                    DEAD
                } else {
                    *rows.entry(target).or_insert_with(|| {
                        states.push(target);
                        ((states.len() - 1) * width) as u32
                    })
                });
            }
        }
        Some(Self {
            classes,
            next: next.into(),
        })
    }

    pub(super) fn is_match(&self, text: &[u8], fuel: &mut Fuel) -> Result<bool, OutOfFuel> {
        fuel.burn(1 + text.len() as u64 / 8)?;
        let mut row = 0;
        for byte in text {
            row = self.next[row as usize + usize::from(self.classes.get(*byte))];
            if row >= DEAD {
                return Ok(row == MATCH);
            }
        }
        Ok(self.next[row as usize + self.classes.eoi().as_usize()] == MATCH)
    }
}

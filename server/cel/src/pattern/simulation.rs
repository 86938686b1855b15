//! Follows all paths through a nondeterministic automaton at once.

use regex_automata::nfa::thompson::{NFA, State};

use crate::{Fuel, OutOfFuel};

pub(super) fn is_match(nfa: &NFA, text: &[u8], fuel: &mut Fuel) -> Result<bool, OutOfFuel> {
    fuel.burn(8 + nfa.states().len() as u64 / 256)?;
    let mut seen = vec![false; nfa.states().len()];
    let (mut pending, mut next, mut visited) =
        (vec![nfa.start_unanchored()], Vec::new(), Vec::new());
    let mut at = 0;
    while !pending.is_empty() {
        while let Some(id) = pending.pop() {
            fuel.burn(1)?;
            if std::mem::replace(&mut seen[id.as_usize()], true) {
                continue;
            }
            visited.push(id);
            match nfa.state(id) {
                State::Match { .. } => return Ok(true),
                State::Fail => {}
                State::ByteRange { trans } => {
                    next.extend(trans.matches(text, at).then_some(trans.next));
                }
                State::Sparse(transitions) => next.extend(transitions.matches(text, at)),
                State::Dense(transitions) => next.extend(transitions.matches(text, at)),
                State::Union { alternates } => {
                    fuel.burn(alternates.len() as u64 / 64)?;
                    pending.extend_from_slice(alternates);
                }
                State::BinaryUnion { alt1, alt2 } => pending.extend([*alt1, *alt2]),
                State::Capture { next, .. } => pending.push(*next),
                State::Look { look, next } => {
                    if !splits_character(text, at) && nfa.look_matcher().matches(*look, text, at) {
                        pending.push(*next);
                    }
                }
            }
        }
        for id in visited.drain(..) {
            seen[id.as_usize()] = false;
        }
        std::mem::swap(&mut pending, &mut next);
        at += 1;
    }
    Ok(false)
}

fn splits_character(text: &[u8], at: usize) -> bool {
    at > 0 && matches!(text[at - 1..], [0x80..=0xff, 0x80..=0xbf, ..])
}

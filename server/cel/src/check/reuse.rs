//! Marks the nodes whose result is kept while one record is evaluated.
//!
//! Reading a field walks the whole message or object. So `value.items.all(i, i.price < value.limit)` would be quadratic.

use std::collections::BTreeMap;

use crate::data::Value;
use crate::evaluate::{Node, Operation, Reader};

const JSON_DOCUMENT: usize = 0;

#[derive(Default)]
struct Memos {
    last: usize,
    /// The memo of a map's entry, by the memo of the map and the key. All mentions of a JSON field share one.
    entries: BTreeMap<(usize, String), usize>,
}

pub(super) fn mark(root: &mut Node) {
    Memos::default().mark(root, false);
}

impl Memos {
    fn mark(&mut self, node: &mut Node, in_loop: bool) {
        let is_hoisted = in_loop && is_invariant(node);
        let is_loop = matches!(node.operation, Operation::Macro(_));
        for (index, operand) in node.operands.iter_mut().enumerate() {
            self.mark(operand, (in_loop && !is_hoisted) || (is_loop && index > 0));
        }
        let next = || {
            self.last += 1;
            self.last
        };
        node.memo = match (&node.operation, entry(node)) {
            (Operation::Constant(_) | Operation::Variable(_), _) => None,
            (Operation::Subject(Reader::Json), _) => Some(JSON_DOCUMENT),
            (_, Some(entry)) => Some(*self.entries.entry(entry).or_insert_with(next)),
            _ => is_hoisted.then(next),
        };
    }
}

fn is_invariant(node: &Node) -> bool {
    !matches!(node.operation, Operation::Local(_) | Operation::Macro(_))
        && node.operands.iter().all(is_invariant)
}

fn entry(node: &Node) -> Option<(usize, String)> {
    match (&node.operation, node.operands.get(1)?.constant()?) {
        (Operation::Index, Value::String(key)) => Some((node.operands[0].memo?, key.to_owned())),
        _ => None,
    }
}

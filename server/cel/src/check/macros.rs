//! Recovers the macros from the loops into which the parser has expanded them.
//!
//! Run as it stands, the loop of `map` would copy its result for each item.

use cel::common::ast::operators::{ADD, CONDITIONAL, LOGICAL_AND, LOGICAL_OR};
use cel::common::ast::{ComprehensionExpr, Expr, IdedExpr};

use super::{Checked, Checker, Type, Typed};
use crate::data::Value;
use crate::error::Place;
use crate::evaluate::{Macro, Node, Operation};
use crate::functions::{BOOL, LIST, MAP};

/// The estimate of cost assumes so many items in a list or a map of a record.
const ITEMS_ASSUMED: usize = 5;

impl Checker<'_> {
    pub(super) fn comprehension(&mut self, place: Place, expanded: &ComprehensionExpr) -> Checked {
        let (kind, condition, item) = recover(&expanded.loop_step)
            .ok_or_else(|| place.error("this macro is not supported"))?;
        let range = self
            .check(&expanded.iter_range)?
            .must_be(LIST | MAP, "a list or a map")?;
        let variable = match &range.ty {
            Type::List(item) | Type::Map(item, _) => Type::clone(item),
            _ => Type::Dyn,
        };
        let repeats = self.repeats;
        self.repeats = repeats.saturating_mul(length(&range.node).max(1));
        self.locals.push((expanded.iter_var.clone(), variable));
        let condition = match condition {
            Some(condition) => self.check(condition)?.must_be(BOOL, "a bool")?,
            None => Typed::plain(place, Value::Bool(true), Type::Bool),
        };
        let item = item.map(|item| self.check(item)).transpose()?;
        self.locals.pop();
        self.repeats = repeats;

        let ty = item
            .as_ref()
            .map_or(Type::Bool, |item| Type::List(item.ty.clone().into()));
        let operands = [range, condition].into_iter().chain(item).collect();
        Ok(Typed::new(place, Operation::Macro(kind), operands, ty))
    }
}

/// The macro with this step, its condition, and the item that it collects.
fn recover(step: &IdedExpr) -> Option<(Macro, Option<&IdedExpr>, Option<&IdedExpr>)> {
    let Expr::Call(call) = &step.expr else {
        return None;
    };
    match (call.func_name.as_str(), &call.args[..]) {
        (LOGICAL_AND, [_, condition]) => Some((Macro::All, Some(condition), None)),
        (LOGICAL_OR, [_, condition]) => Some((Macro::Exists, Some(condition), None)),
        (CONDITIONAL, [condition, step, _]) => {
            recover(step).map(|(kind, _, item)| (kind, Some(condition), item))
        }
        (ADD, [_, addend]) => Some(match &addend.expr {
            Expr::List(list) => (Macro::Collect, None, Some(list.elements.first()?)),
            _ => (Macro::ExistsOne, None, None),
        }),
        _ => None,
    }
}

fn length(range: &Node) -> usize {
    match range.operation {
        Operation::List => range.operands.len(),
        Operation::Map => range.operands.len() / 2,
        Operation::Macro(_) => length(&range.operands[0]),
        _ => ITEMS_ASSUMED,
    }
}

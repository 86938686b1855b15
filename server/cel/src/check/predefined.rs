//! The names `rule` and `rules` of a predefined rule. Their values are known when the rule is compiled.

use std::sync::Arc;

use super::{Checker, Type, Typed, descriptors};
use crate::RECORD_FUEL_MAX;
use crate::context::{Arena, Context};
use crate::data::{Constant, Value};
use crate::error::Place;
use crate::evaluate::{Evaluator, Node, Operation};

impl Checker<'_> {
    pub(super) fn parameter(&self, place: Place, name: &str) -> Option<Typed> {
        let predefined = self.environment.predefined?;
        let mut rules = Typed::constant(
            place,
            Constant::Message(Arc::clone(predefined.rules)),
            Type::Message(predefined.extension.containing_message()),
        );
        if name == "rule" {
            let (field, ty) = descriptors::extension(predefined.extension);
            rules.wrap(Operation::Select(field.into()), ty);
        }
        matches!(name, "rule" | "rules").then_some(rules)
    }

    /// Replaces a string that no record affects with its value, so that `rule` can be a pattern or a part of one.
    pub(super) fn folded(&mut self, text: Typed) -> Typed {
        if self.environment.predefined.is_none() || !is_fixed(&text.node) {
            return text;
        }
        self.evaluated(&text.node).unwrap_or(text)
    }

    fn evaluated(&mut self, node: &Node) -> Option<Typed> {
        let granted = self.compiler.budget.left().min(RECORD_FUEL_MAX);
        let arena = Arena::default();
        let context = &Context::new(&arena, granted);
        let evaluator = Evaluator {
            context,
            variables: &[],
            subject: None,
            local: None,
        };
        let value = evaluator.value(node);
        self.compiler.charge(granted - context.fuel_left());
        let Ok(Value::String(text)) = value else {
            return None;
        };
        let text = Constant::String(text.into());
        Some(Typed::constant(node.place, text, Type::String))
    }
}

fn is_fixed(node: &Node) -> bool {
    !matches!(
        node.operation,
        Operation::Subject(_) | Operation::Variable(_) | Operation::Local(_)
    ) && node.operands.iter().all(is_fixed)
}

//! The types of operators.

use std::cmp::Ordering;

use cel::common::ast::operators as name;

use super::names::enum_value;
use super::{Checked, Checker, Type, Typed, common_type};
use crate::data::protobuf::{Field, Kind};
use crate::data::{Constant, Value};
use crate::error::{CompileError, Place};
use crate::evaluate::{Node, Operation, Reader};
use crate::fit::Use;
use crate::functions::operators::{self as run, ordered};
use crate::functions::{
    BOOL, DOUBLE, DURATION, INT, LIST, NUMBER, ORDERED, Run, TEXT, TIMESTAMP, UINT, time,
};
use crate::hints;

const COMPARISONS: [&str; 7] = [
    name::EQUALS,
    name::NOT_EQUALS,
    name::IN,
    name::LESS,
    name::LESS_EQUALS,
    name::GREATER,
    name::GREATER_EQUALS,
];

impl Checker<'_> {
    pub(super) fn operator(
        &mut self,
        place: Place,
        operator: &str,
        mut operands: Vec<Typed>,
    ) -> Checked {
        let conditions = match operator {
            name::LOGICAL_AND | name::LOGICAL_OR => operands.len(),
            name::LOGICAL_NOT | name::CONDITIONAL => 1,
            _ => 0,
        };
        if let Some(wrong) = operands
            .iter()
            .take(conditions)
            .find(|operand| !operand.ty.may_be(BOOL))
        {
            return Err(wrong
                .node
                .place
                .error(format!("expected a bool, found {}", wrong.ty)));
        }
        let found = match (operator, &mut operands[..]) {
            (name::LOGICAL_AND, _) => Some((Operation::Logic(false), Type::Bool)),
            (name::LOGICAL_OR, _) => Some((Operation::Logic(true), Type::Bool)),
            (name::LOGICAL_NOT, _) => Some((Operation::Call(run::not), Type::Bool)),
            (name::CONDITIONAL, [_, branches @ ..]) => {
                Some((Operation::Conditional, common_type(branches.iter())?))
            }
            (name::NEGATE, [only]) if only.ty.may_be(INT | DOUBLE) => {
                Some((Operation::Call(run::negate), only.ty.clone()))
            }
            (name::INDEX, [left, right]) => {
                item(&left.ty, &right.ty).map(|ty| (Operation::Index, ty))
            }
            (_, [left, right]) => {
                if COMPARISONS.contains(&operator) {
                    name_enum_values(left, &right.ty)?;
                    name_enum_values(right, &left.ty)?;
                    self.adapt_json(operator, left, right);
                }
                if let (name::EQUALS | name::IN, Some(uses)) = (operator, &mut self.compiler.uses) {
                    uses.extend(enum_numbers(left, &right.ty));
                    uses.extend(enum_numbers(right, &left.ty));
                }
                self.binary(operator, left, right)
                    .map(|(run, ty)| (Operation::Call(run), ty))
            }
            _ => None,
        };
        let (mut operation, ty) = found.ok_or_else(|| undefined(place, operator, &operands))?;
        if operator == name::IN
            && let Some(constants) = constants(&operands[1].node)
        {
            operation = Operation::OneOf(constants);
            operands.pop();
        }
        Ok(Typed::new(place, operation, operands, ty))
    }

    /// Values of different types are unequal, so these comparisons would pass over records in silence.
    fn adapt_json(&self, operator: &str, left: &mut Typed, right: &mut Typed) {
        if !self.environment.is_filter {
            return;
        }
        if operator != name::IN {
            read_as(left, &right.ty);
            read_as(right, &left.ty);
        } else if let Type::List(item) = &right.ty {
            read_as(left, item);
        }
    }

    fn binary(&self, operator: &str, left: &Typed, right: &Typed) -> Option<(Run, Type)> {
        let null_test = (left.ty == Type::Null && self.may_be_null(&right.node))
            || (right.ty == Type::Null && self.may_be_null(&left.node));
        let empty_test = (is_empty_list(&left.node) && right.ty.may_be(LIST))
            || (is_empty_list(&right.node) && left.ty.may_be(LIST));
        let (left, right) = (&left.ty, &right.ty);
        let both = |types| left.may_be(types) && right.may_be(types);
        let equality = (null_test || empty_test || left.compares_with(right)).then_some(Type::Bool);
        let order = (both(ORDERED) && left.compares_with(right)).then_some(Type::Bool);
        let is_json = matches!(self.environment.subject.0, Reader::Json);
        Some(match operator {
            name::EQUALS => (run::equal, equality?),
            name::NOT_EQUALS => (run::unequal, equality?),
            name::LESS => (|context, of| ordered(context, of, Ordering::is_lt), order?),
            name::LESS_EQUALS => (|context, of| ordered(context, of, Ordering::is_le), order?),
            name::GREATER => (|context, of| ordered(context, of, Ordering::is_gt), order?),
            name::GREATER_EQUALS => (|context, of| ordered(context, of, Ordering::is_ge), order?),
            name::ADD => (run::add, sum(left, right)?),
            name::SUBSTRACT => (run::subtract, difference(left, right)?),
            name::MULTIPLY => (run::multiply, number(left, right)?),
            name::DIVIDE if is_json && number(left, right)? == Type::Dyn => {
                (run::divide_json, Type::Double)
            }
            name::DIVIDE => (run::divide, number(left, right)?),
            name::MODULO if both(INT | UINT) => (run::remainder, number(left, right)?),
            name::IN => match right {
                Type::List(item) | Type::Map(item, _) if left.compares_with(item) => {
                    (run::is_in, Type::Bool)
                }
                Type::Dyn => (run::is_in, equality?),
                _ => return None,
            },
            _ => return None,
        })
    }

    /// An unset field has its default, so `value.customer != null` would match every record. Rules written for other
    /// implementations may contain such a test, and keep its meaning.
    fn may_be_null(&self, node: &Node) -> bool {
        match &node.operation {
            _ if !self.environment.is_filter => true,
            Operation::Subject(_) => true,
            Operation::Select(field) => {
                matches!(**field, Field::Single { slot, .. } if matches!(slot.kind, Kind::Wrapper(_)))
            }
            _ => false,
        }
    }
}

/// Prepares an operand of unknown type for its comparison with `other`.
fn read_as(operand: &mut Typed, other: &Type) {
    match (&operand.node.operation, other) {
        _ if operand.ty != Type::Dyn => {}
        (Operation::Subject(Reader::Json), Type::String | Type::Raw) => {
            operand.node.operation = Operation::Subject(Reader::Text);
        }
        (Operation::Subject(Reader::Json), Type::Bytes) => {
            operand.node.operation = Operation::Subject(Reader::Raw);
        }
        (Operation::Index, Type::Null) => {
            operand.wrap(Operation::IfMissing(Value::Null), Type::Dyn);
        }
        (_, Type::Timestamp) => operand.wrap(Operation::Call(time::timestamp), Type::Timestamp),
        (_, Type::Duration) => operand.wrap(Operation::Call(time::duration), Type::Duration),
        _ => {}
    }
}

fn is_empty_list(node: &Node) -> bool {
    matches!(node.operation, Operation::List) && node.operands.is_empty()
}

fn item(collection: &Type, index: &Type) -> Option<Type> {
    match collection {
        Type::List(item) if index.may_be(INT | UINT) => Some(Type::clone(item)),
        Type::Map(key, item) if index.compares_with(key) => Some(Type::clone(item)),
        Type::Dyn if index.may_be(ORDERED) => Some(Type::Dyn),
        _ => None,
    }
}

fn number(left: &Type, right: &Type) -> Option<Type> {
    Some(match (left, right) {
        _ if !left.may_be(NUMBER) || !right.may_be(NUMBER) => return None,
        (Type::Dyn, _) | (_, Type::Dyn) => Type::Dyn,
        (Type::Double, _) | (_, Type::Double) => Type::Double,
        (Type::Uint, Type::Uint) => Type::Uint,
        _ => Type::Int,
    })
}

fn sum(left: &Type, right: &Type) -> Option<Type> {
    match (left, right) {
        (Type::Timestamp, Type::Duration | Type::Dyn)
        | (Type::Duration | Type::Dyn, Type::Timestamp) => Some(Type::Timestamp),
        (Type::Raw, other) | (other, Type::Raw) if other.may_be(TEXT) => Some(Type::Raw),
        _ if left.may_be(right.types() & (TEXT | LIST | DURATION)) => left.join(right),
        _ => number(left, right),
    }
}

fn difference(left: &Type, right: &Type) -> Option<Type> {
    match (left, right) {
        (Type::Timestamp, Type::Duration) => Some(Type::Timestamp),
        (Type::Timestamp, Type::Timestamp) => Some(Type::Duration),
        _ if left.may_be(right.types() & (TIMESTAMP | DURATION)) => left.join(right),
        _ => number(left, right),
    }
}

/// Where a string, or a list of strings, is compared with an enum, replaces each name with its number.
fn name_enum_values(operand: &mut Typed, other: &Type) -> Result<(), CompileError> {
    let other = if let Type::List(item) = other {
        item
    } else {
        other
    };
    let Type::Enum(descriptor) = other else {
        return Ok(());
    };
    let (nodes, ty) = match operand.node.operation {
        Operation::List => (&mut operand.node.operands[..], Type::List(Type::Int.into())),
        _ => (std::slice::from_mut(&mut operand.node), Type::Int),
    };
    let mut replaced = 0;
    for node in nodes.iter_mut() {
        if let Some(Value::String(name)) = node.constant() {
            node.operation = Operation::Constant(enum_value(node.place, descriptor, name)?);
            replaced += 1;
        }
    }
    if replaced == nodes.len() {
        operand.ty = ty;
    }
    Ok(())
}

/// The constants in an operand that is compared with an enum, or with a list of them.
fn enum_numbers(operand: &Typed, other: &Type) -> Vec<Use> {
    let Some(Type::Enum(descriptor)) = other.layers().last() else {
        return Vec::new();
    };
    let nodes = match operand.node.operation {
        Operation::List => &operand.node.operands[..],
        _ => std::slice::from_ref(&operand.node),
    };
    let number = |node: &Node| match node.constant()? {
        Value::Int(number) => i32::try_from(number).ok(),
        Value::Uint(number) => i32::try_from(number).ok(),
        _ => None,
    };
    let numbers = nodes.iter().filter_map(number);
    numbers
        .map(|it| Use::Number(descriptor.clone(), it))
        .collect()
}

fn constants(list: &Node) -> Option<Vec<Constant>> {
    let items = list.operands.iter().map(|item| match &item.operation {
        Operation::Constant(constant) => Some(constant.clone()),
        _ => None,
    });
    matches!(list.operation, Operation::List).then(|| items.collect())?
}

fn undefined(place: Place, operator: &str, operands: &[Typed]) -> CompileError {
    let symbol = operator.replace(['_', '@'], "");
    let types: Vec<_> = operands.iter().map(|operand| &operand.ty).collect();
    let hint = hints::operator(&symbol, &types);
    let types: Vec<_> = types.iter().map(ToString::to_string).collect();
    place.error(format!(
        "'{symbol}' is not defined for {}{hint}",
        types.join(" and ")
    ))
}

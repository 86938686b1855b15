//! The tree of a checked expression, and its evaluation.

use std::sync::Arc;

use crate::context::Context;
use crate::data::protobuf::{Field, Input, Kind};
use crate::data::{Constant, List, Map, Value, compare, json};
use crate::error::{Cause, EvalError, Place};
use crate::functions::{ARGUMENTS_MAX, Run, operators};
use crate::{Extension, Pattern};

#[derive(Debug)]
pub(crate) struct Node {
    pub operation: Operation,
    pub operands: Vec<Node>,
    pub place: Place,
    /// Where the context keeps its result, if that is needed again.
    pub memo: Option<usize>,
}

#[derive(Debug)]
pub(crate) enum Operation {
    Constant(Constant),
    /// An index into the variables of the environment.
    Variable(usize),
    /// The variable of a macro, counted from the innermost.
    Local(usize),
    /// `value` or `this`.
    Subject(Reader),
    Select(Box<Field>),
    Has(Box<Field>),
    /// `a[b]`, and `a.b` on a map.
    Index,
    /// The operand, or this value if that reads a missing key or index.
    IfMissing(Value<'static>),
    Call(Run),
    Extension(&'static Extension),
    Matches(Pattern),
    /// `in` with a list of constants, which need not be built.
    OneOf(Vec<Constant>),
    /// `||` if an operand that is true decides it, `&&` if one that is false does.
    Logic(bool),
    Conditional,
    List,
    /// Keys and values alternate.
    Map,
    /// The operands are the range, the condition, and for [`Macro::Collect`] the new item.
    Macro(Macro),
}

/// How the bytes of the subject become a value.
#[derive(Clone, Debug)]
pub(crate) enum Reader {
    Raw,
    Json,
    /// The content of a JSON string, and any other value raw.
    Text,
    Item(Kind),
    Field(Arc<Field>),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Macro {
    All,
    Exists,
    ExistsOne,
    /// `map` and `filter`.
    Collect,
}

pub(crate) type Evaluated<'a> = Result<Value<'a>, Failure<'a>>;

#[derive(Clone, Copy)]
pub(crate) struct Failure<'a> {
    node: &'a Node,
    pub cause: Cause,
}

#[derive(Clone, Copy)]
pub(crate) struct Evaluator<'s, 'a> {
    pub context: &'s Context<'a>,
    pub variables: &'s [Value<'a>],
    pub subject: Option<Input<'a>>,
    /// The variable of the innermost macro, and the scope around it.
    pub local: Option<(Value<'a>, &'s Evaluator<'s, 'a>)>,
}

impl Node {
    pub(crate) fn fail(&self, cause: Cause) -> Failure<'_> {
        Failure { node: self, cause }
    }

    pub(crate) fn constant(&self) -> Option<Value<'_>> {
        match &self.operation {
            Operation::Constant(constant) => Some(constant.value()),
            _ => None,
        }
    }
}

impl Failure<'_> {
    #[cold]
    pub(crate) fn into_error(self) -> EvalError {
        let message = match (
            self.cause,
            self.node.operands.last().and_then(Node::constant),
        ) {
            (Cause::NoSuchKey, Some(Value::String(key))) => {
                format!("no such key '{key}'; test for it with has() or in")
            }
            (
                Cause::Operand("null_type")
                | Cause::Operands("null_type", _)
                | Cause::Operands(_, "null_type"),
                _,
            ) => {
                format!("{}; test for it with != null", self.cause)
            }
            (cause, _) => cause.to_string(),
        };
        EvalError::new(self.node.place, &message, self.cause == Cause::OutOfFuel)
    }
}

impl<'a> Evaluator<'_, 'a> {
    pub(crate) fn test(&self, node: &'a Node) -> Result<bool, Failure<'a>> {
        match self.value(node)? {
            Value::Bool(truth) => Ok(truth),
            other => Err(node.fail(Cause::mismatch(&[other]))),
        }
    }

    #[inline]
    pub(crate) fn value(&self, node: &'a Node) -> Evaluated<'a> {
        self.context.burn(1).map_err(|cause| node.fail(cause))?;
        match node.memo {
            None => self.compute(node),
            Some(memo) => self.compute_once(node, memo),
        }
    }

    #[inline(never)]
    fn compute_once(&self, node: &'a Node, memo: usize) -> Evaluated<'a> {
        if let Some(result) = self.context.recall(memo) {
            return result;
        }
        let result = self.compute(node);
        self.context
            .remember(memo, result)
            .map_err(|cause| node.fail(cause))?;
        result
    }

    fn compute(&self, node: &'a Node) -> Evaluated<'a> {
        let (context, operands) = (self.context, &node.operands);
        let outcome = match &node.operation {
            Operation::Constant(constant) => return Ok(constant.value()),
            Operation::Variable(index) => return Ok(self.variables[*index]),
            Operation::Local(distance) => return Ok(self.local(*distance)),
            Operation::Subject(reader) => self.subject(reader),
            Operation::Select(field) => match self.value(&operands[0])? {
                Value::Message(message) => field.get(context, message),
                other => Err(Cause::mismatch(&[other])),
            },
            Operation::Has(field) => match self.value(&operands[0])? {
                Value::Message(message) => field.is_set(context, message).map(Value::Bool),
                other => Err(Cause::mismatch(&[other])),
            },
            Operation::Index => operators::index(context, &self.arguments(operands)?[..2]),
            Operation::IfMissing(default) => match self.value(&operands[0]) {
                Err(failure) if matches!(failure.cause, Cause::NoSuchKey | Cause::Index) => {
                    Ok(*default)
                }
                result => return result,
            },
            Operation::Call(run) => match &operands[..] {
                [left, right] => run(context, &[self.value(left)?, self.value(right)?]),
                _ => run(context, &self.arguments(operands)?[..operands.len()]),
            },
            Operation::Extension(extension) => extend(
                context,
                extension,
                &self.arguments(operands)?[..operands.len()],
            ),
            Operation::Matches(pattern) => match self.value(&operands[0])? {
                Value::Absent => Ok(Value::Bool(false)),
                text => text
                    .bytes()
                    .and_then(|text| context.is_match(pattern, text))
                    .map(Value::Bool),
            },
            Operation::OneOf(constants) => one_of(context, self.value(&operands[0])?, constants),
            Operation::Logic(decisive) => {
                let mut outcome = Ok(!decisive);
                for operand in operands {
                    if decide(&mut outcome, self.test(operand), *decisive) {
                        break;
                    }
                }
                return outcome.map(Value::Bool);
            }
            Operation::Conditional => {
                return self.value(&operands[if self.test(&operands[0])? { 1 } else { 2 }]);
            }
            Operation::List => Ok(List::build(context, self.items(operands)?)),
            Operation::Map => Map::build(context, self.items(operands)?),
            Operation::Macro(kind) => return self.iterate(node, *kind),
        };
        outcome.map_err(|cause| node.fail(cause))
    }

    fn local(&self, distance: usize) -> Value<'a> {
        let mut scopes =
            std::iter::successors(self.local.as_ref(), |(_, outer)| outer.local.as_ref());
        scopes
            .nth(distance)
            .expect("the checker has found the variable")
            .0
    }

    fn subject(&self, reader: &'a Reader) -> Result<Value<'a>, Cause> {
        let Some(input) = self.subject else {
            return Ok(Value::Absent);
        };
        match reader {
            Reader::Raw => Ok(Value::Raw(input.bytes())),
            Reader::Json => json::document(self.context, input.bytes()),
            Reader::Text => json::text(self.context, input.bytes()),
            Reader::Item(kind) => kind.decode(self.context, input),
            Reader::Field(field) => field.get(self.context, input.bytes()),
        }
    }

    fn arguments(&self, operands: &'a [Node]) -> Result<[Value<'a>; ARGUMENTS_MAX], Failure<'a>> {
        let mut arguments = [Value::Null; ARGUMENTS_MAX];
        for (argument, operand) in arguments.iter_mut().zip(operands) {
            *argument = self.value(operand)?;
        }
        Ok(arguments)
    }

    fn items(&self, operands: &'a [Node]) -> Result<Vec<Value<'a>>, Failure<'a>> {
        let mut items = Vec::new();
        for operand in operands {
            self.push(&mut items, operand)?;
        }
        Ok(items)
    }

    fn push(&self, items: &mut Vec<Value<'a>>, node: &'a Node) -> Result<(), Failure<'a>> {
        self.context
            .push(items, self.value(node)?)
            .map_err(|cause| node.fail(cause))
    }

    fn iterate(&self, node: &'a Node, kind: Macro) -> Evaluated<'a> {
        let range = match self.value(&node.operands[0])? {
            Value::List(list) => Ok(list),
            Value::Map(map) => map.keys(self.context),
            other => Err(Cause::mismatch(&[other])),
        };
        let (mut outcome, mut hits, mut items) = (Ok(kind == Macro::All), 0, Vec::new());
        let mut step = |item| {
            let inner = Evaluator {
                local: Some((item, self)),
                ..*self
            };
            let truth = inner.test(&node.operands[1]);
            outcome = match (kind, truth) {
                (Macro::All | Macro::Exists, _) => {
                    return Ok(!decide(&mut outcome, truth, kind == Macro::Exists));
                }
                // As in SQL, an unknown condition passes over its item, and does not hide the others.
                (_, Err(failure)) if failure.cause == Cause::Absent => outcome,
                (Macro::Collect, Ok(true)) => inner.push(&mut items, &node.operands[2]).and(truth),
                _ => truth.map(|truth| {
                    hits += usize::from(truth);
                    hits == 1
                }),
            };
            Ok(outcome.is_ok())
        };
        range
            .and_then(|range| range.each(self.context, &mut step))
            .map_err(|cause| node.fail(cause))?;
        outcome.map(|truth| match kind {
            Macro::Collect => List::build(self.context, items),
            _ => Value::Bool(truth),
        })
    }
}

/// Adds an operand to the outcome of `&&` or `||`, and returns whether that is final.
///
/// A decisive operand overrules the errors of others, in any order. An error overrules an absence, which would hide it.
fn decide<'a>(
    outcome: &mut Result<bool, Failure<'a>>,
    operand: Result<bool, Failure<'a>>,
    decisive: bool,
) -> bool {
    let is_final = match operand {
        Ok(truth) => truth == decisive,
        Err(failure) => failure.cause == Cause::OutOfFuel,
    };
    if is_final || (operand.is_err() && !outcome.is_err_and(|first| first.cause != Cause::Absent)) {
        *outcome = operand;
    }
    is_final
}

fn one_of<'a>(
    context: &Context<'a>,
    value: Value<'a>,
    constants: &'a [Constant],
) -> Result<Value<'a>, Cause> {
    for constant in constants {
        if compare::equal(context, value, constant.value())? {
            return Ok(Value::Bool(true));
        }
    }
    Ok(Value::Bool(false))
}

fn extend<'a>(
    context: &Context<'a>,
    extension: &Extension,
    arguments: &[Value<'a>],
) -> Result<Value<'a>, Cause> {
    let text = arguments[0].text(context)?;
    let mut numbers = [0; ARGUMENTS_MAX];
    for (number, argument) in numbers.iter_mut().zip(&arguments[1..]) {
        *number = match *argument {
            Value::Bool(truth) => i64::from(truth),
            other => other.int()?,
        };
    }
    Ok(Value::Bool((extension.test)(
        text,
        &numbers[..arguments.len() - 1],
    )))
}

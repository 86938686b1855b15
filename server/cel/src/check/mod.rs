//! Checks names, types and cost, and turns the parser's tree into the nodes that are evaluated.
//!
//! Everything outside the subset is refused here, so it cannot get a wrong answer later.

mod calls;
mod descriptors;
mod macros;
mod names;
mod operators;
mod predefined;
mod reuse;
mod types;

use cel::common::ast::{EntryExpr, Expr, IdedExpr, LiteralValue, MapExpr};
use prost_reflect::MessageDescriptor;

pub(crate) use descriptors::{field, item, message};
pub(crate) use types::Type;

use crate::data::{Constant, Value};
use crate::error::{CompileError, Place};
use crate::evaluate::{Node, Operation, Reader};
use crate::functions::{BOOL, INT, STRING, Types, UINT};
use crate::parse::{self, BRACKETS_MAX, Source, TOO_LARGE};
use crate::{Compiler, Predefined};

/// The most nodes that an expression may be expected to evaluate for one record.
const STEPS_MAX: usize = 100_000;

/// The names that an expression can use, and the result that it must have.
pub(crate) struct Environment<'a> {
    /// In the order in which the evaluator gets their values.
    pub variables: &'a [(&'static str, Type)],
    pub subject_name: &'static str,
    pub subject: (Reader, Type),
    /// Enums are looked up from here outwards.
    pub container: Option<&'a MessageDescriptor>,
    pub predefined: Option<Predefined<'a>>,
    pub is_filter: bool,
    pub result: Types,
}

struct Checker<'a> {
    compiler: &'a mut Compiler,
    environment: &'a Environment<'a>,
    source: Source<'a>,
    /// The variables of the macros around the current node, the innermost last.
    locals: Vec<(String, Type)>,
    /// How many times those macros are expected to evaluate it.
    repeats: usize,
    steps: usize,
}

struct Typed {
    node: Node,
    ty: Type,
}

type Checked = Result<Typed, CompileError>;

pub(crate) fn compile(
    compiler: &mut Compiler,
    text: &str,
    environment: &Environment<'_>,
) -> Result<Node, CompileError> {
    let (tree, source) = parse::parse(text, &mut compiler.budget)?;
    let mut checker = Checker {
        compiler,
        environment,
        source,
        locals: Vec::new(),
        repeats: 1,
        steps: 0,
    };
    if let Reader::Field(field) = &environment.subject.0 {
        checker.spend(Place::START, field.size())?;
    }
    let expected = if environment.result == BOOL {
        "a bool"
    } else {
        "a bool or a string"
    };
    let mut root = checker
        .check(&tree)?
        .must_be(environment.result, expected)?
        .node;
    reuse::mark(&mut root);
    Ok(root)
}

impl Checker<'_> {
    fn check(&mut self, tree: &IdedExpr) -> Checked {
        let place = self.source.place(tree.id);
        self.steps = self.steps.saturating_add(self.repeats);
        if self.steps > STEPS_MAX {
            return Err(place.error(format!(
                "the expression would cost more than {STEPS_MAX} steps for each record; nest fewer macros"
            )));
        }
        let typed = match &tree.expr {
            Expr::Literal(value) => Ok(literal(place, value)),
            Expr::Ident(name) => self.identifier(place, name),
            Expr::Select(select) => self.select(tree, select),
            Expr::Call(call) => self.call(place, call),
            Expr::Comprehension(comprehension) => self.comprehension(place, comprehension),
            Expr::List(list) => self.list(place, &list.elements),
            Expr::Map(map) => self.map(place, map),
            Expr::Struct(_) | Expr::Unspecified => {
                Err(place.error("message literals are not supported"))
            }
        }?;
        // Each `map` of a chain can wrap its items in further lists.
        if typed.ty.layers().count() > 2 * BRACKETS_MAX {
            return Err(place.error("the lists and maps are nested too deeply"));
        }
        Ok(typed)
    }

    fn list(&mut self, place: Place, elements: &[IdedExpr]) -> Checked {
        let mut items = Vec::new();
        for element in elements {
            items.push(self.check(element)?);
        }
        let ty = Type::List(common_type(items.iter())?.into());
        Ok(Typed::new(place, Operation::List, items, ty))
    }

    fn map(&mut self, place: Place, map: &MapExpr) -> Checked {
        let mut items = Vec::new();
        for entry in &map.entries {
            if let EntryExpr::MapEntry(entry) = &entry.expr {
                let key = self.check(&entry.key)?;
                items.push(
                    key.must_be(BOOL | INT | UINT | STRING, "a string, an integer or a bool")?,
                );
                items.push(self.check(&entry.value)?);
            }
        }
        let column = |start| common_type(items.iter().skip(start).step_by(2));
        let ty = Type::map(column(0)?, column(1)?);
        Ok(Typed::new(place, Operation::Map, items, ty))
    }

    /// Pays for work that grows with the schema, not with the expression.
    fn spend(&mut self, place: Place, bytes: usize) -> Result<(), CompileError> {
        self.compiler
            .budget
            .burn(bytes as u64)
            .map_err(|_| place.error(TOO_LARGE))
    }
}

impl Typed {
    fn new(place: Place, operation: Operation, operands: Vec<Self>, ty: Type) -> Self {
        let mut operands: Vec<_> = operands.into_iter().map(|operand| operand.node).collect();
        operands.shrink_to_fit();
        Self {
            node: Node {
                operation,
                operands,
                place,
                memo: None,
            },
            ty,
        }
    }

    fn constant(place: Place, constant: Constant, ty: Type) -> Self {
        Self::new(place, Operation::Constant(constant), Vec::new(), ty)
    }

    fn plain(place: Place, value: Value<'static>, ty: Type) -> Self {
        Self::constant(place, Constant::Plain(value), ty)
    }

    /// Makes it the only operand of another operation.
    fn wrap(&mut self, operation: Operation, ty: Type) {
        let outer = Self::new(self.node.place, operation, Vec::new(), ty);
        let inner = std::mem::replace(self, outer);
        self.node.operands = vec![inner.node];
    }

    fn must_be(self, types: Types, expected: &str) -> Checked {
        if !self.ty.may_be(types) {
            return Err(self
                .node
                .place
                .error(format!("expected {expected}, found {}", self.ty)));
        }
        Ok(self)
    }

    fn literal_text(&self) -> Option<&str> {
        match self.node.constant()? {
            Value::String(text) => Some(text),
            _ => None,
        }
    }
}

fn literal(place: Place, value: &LiteralValue) -> Typed {
    match value {
        LiteralValue::Null => Typed::plain(place, Value::Null, Type::Null),
        LiteralValue::Boolean(truth) => {
            Typed::plain(place, Value::Bool(*truth.inner()), Type::Bool)
        }
        LiteralValue::Int(number) => Typed::plain(place, Value::Int(*number.inner()), Type::Int),
        LiteralValue::UInt(number) => Typed::plain(place, Value::Uint(*number.inner()), Type::Uint),
        LiteralValue::Double(number) => {
            Typed::plain(place, Value::Double(*number.inner()), Type::Double)
        }
        LiteralValue::String(text) => {
            Typed::constant(place, Constant::String(text.inner().into()), Type::String)
        }
        LiteralValue::Bytes(bytes) => {
            Typed::constant(place, Constant::Bytes(bytes.inner().into()), Type::Bytes)
        }
    }
}

fn common_type<'a>(mut items: impl Iterator<Item = &'a Typed>) -> Result<Type, CompileError> {
    let first = items.next().map_or(Type::Dyn, |first| first.ty.clone());
    items.try_fold(first, |common, Typed { node, ty }| {
        common
            .join(ty)
            .ok_or_else(|| node.place.error(format!("cannot mix {common} and {ty}")))
    })
}

//! Compares filters by meaning. It needs no schema, so it knows only the rules that hold for every topic.

use cel::common::ast::operators as name;
use cel::common::ast::{CallExpr, ComprehensionExpr, EntryExpr, Expr, IdedExpr, LiteralValue};

use crate::{Compiler, parse::parse};

/// The variables of a filter. Any other name stands for a type or the value of an enum.
const VARIABLES: [&str; 6] = [
    "value",
    "key",
    "headers",
    "timestamp",
    "partition",
    "offset",
];

/// Each comparison with the one that takes its operands the other way round.
const MIRRORS: [(&str, &str); 6] = [
    (name::EQUALS, name::EQUALS),
    (name::NOT_EQUALS, name::NOT_EQUALS),
    (name::LESS, name::GREATER),
    (name::GREATER, name::LESS),
    (name::LESS_EQUALS, name::GREATER_EQUALS),
    (name::GREATER_EQUALS, name::LESS_EQUALS),
];

/// Whether two filters give the same result for every record, as far as their form shows. False if one does not parse, unless the
/// texts are equal. It costs as much as to parse both, which can take milliseconds.
///
/// It ignores layout, comments, parentheses, the spelling of literals, the names of the variables of macros, the order and grouping
/// of the operands of `&&` and `||`, the order of the constants after `in`, and the side on which a comparison has its constant.
pub fn same_meaning(a: &str, b: &str) -> bool {
    a == b || canonical(a).is_some_and(|form| Some(form) == canonical(b))
}

/// A node of the one tree that stands for all spellings.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Form {
    label: Label,
    operands: Vec<Form>,
}

#[derive(PartialEq, Eq, PartialOrd, Ord)]
enum Label {
    Null,
    Bool(bool),
    Int(i64),
    Uint(u64),
    /// Its bits.
    Double(u64),
    String(String),
    Bytes(Vec<u8>),
    Name(String),
    /// The variable of a macro, counted from the innermost.
    Local(usize),
    Field(String),
    Has(String),
    Function(String),
    Method(String),
    List,
    Map,
    Macro,
}

/// Constants of one kind give a list the same type in any order.
#[derive(PartialEq)]
enum Constant {
    Number,
    String,
    Bytes,
    Name,
    Other,
}

fn canonical(text: &str) -> Option<Form> {
    let (tree, _) = parse(text, &mut Compiler::for_filter().budget).ok()?;
    Scope::default().form(&tree)
}

/// The variables of the macros around a node, the innermost last.
#[derive(Default)]
struct Scope<'a>(Vec<&'a str>);

impl<'a> Scope<'a> {
    /// `None` for what no filter may contain. The parser has bounded the depth.
    fn form(&mut self, tree: &'a IdedExpr) -> Option<Form> {
        let (label, operands) = match &tree.expr {
            Expr::Literal(value) => (literal(value), Vec::new()),
            Expr::Ident(name) => {
                let local = self.0.iter().rev().position(|it| it == name);
                let label = local.map_or_else(|| Label::Name(name.clone()), Label::Local);
                (label, Vec::new())
            }
            Expr::Select(select) => {
                let label = if select.test {
                    Label::Has
                } else {
                    Label::Field
                };
                (
                    label(select.field.clone()),
                    vec![self.form(&select.operand)?],
                )
            }
            Expr::Call(call) => return self.call(call),
            Expr::Comprehension(expanded) => (Label::Macro, self.comprehension(expanded)?),
            Expr::List(list) => (Label::List, self.forms(&list.elements)?),
            Expr::Map(map) => {
                let mut items = Vec::new();
                for entry in &map.entries {
                    let EntryExpr::MapEntry(entry) = &entry.expr else {
                        return None;
                    };
                    items.extend(self.forms([&entry.key, &entry.value])?);
                }
                (Label::Map, items)
            }
            Expr::Struct(_) | Expr::Unspecified => return None,
        };
        Some(Form { label, operands })
    }

    fn forms(&mut self, trees: impl IntoIterator<Item = &'a IdedExpr>) -> Option<Vec<Form>> {
        trees.into_iter().map(|tree| self.form(tree)).collect()
    }

    fn comprehension(&mut self, expanded: &'a ComprehensionExpr) -> Option<Vec<Form>> {
        let mut parts = self.forms([&expanded.iter_range, &expanded.accu_init])?;
        self.0.push(&expanded.iter_var);
        parts.extend(self.forms([&expanded.loop_cond, &expanded.loop_step, &expanded.result])?);
        self.0.pop();
        expanded.iter_var2.is_none().then_some(parts)
    }

    fn call(&mut self, call: &'a CallExpr) -> Option<Form> {
        let mut function = call.func_name.as_str();
        let mut operands = self.forms(call.target.as_deref().into_iter().chain(&call.args))?;
        if call.target.is_some() {
            let label = Label::Method(function.to_owned());
            return Some(Form { label, operands });
        }
        match (function, &mut operands[..]) {
            (name::LOGICAL_AND | name::LOGICAL_OR, _) => operands = terms(function, operands),
            (name::IN, [_, list]) if list.label == Label::List => {
                sort_constants(&mut list.operands);
            }
            (_, [left, right]) => {
                // Of two operands that fail, the first decides between no match and an error. A constant never fails.
                if let Some(&(_, mirror)) = MIRRORS.iter().find(|it| it.0 == function)
                    && left.constant().is_some()
                    && (right.constant().is_none() || *left > *right)
                {
                    std::mem::swap(left, right);
                    function = mirror;
                }
            }
            _ => {}
        }
        let label = Label::Function(function.to_owned());
        Some(Form { label, operands })
    }
}

impl Form {
    fn constant(&self) -> Option<Constant> {
        let has_constants = || self.operands.iter().all(|it| it.constant().is_some());
        match &self.label {
            Label::Int(_) | Label::Uint(_) | Label::Double(_) => Some(Constant::Number),
            Label::String(_) => Some(Constant::String),
            Label::Bytes(_) => Some(Constant::Bytes),
            Label::Null | Label::Bool(_) => Some(Constant::Other),
            Label::Name(name) => {
                (!VARIABLES.contains(&name.trim_start_matches('.'))).then_some(Constant::Name)
            }
            Label::Field(_) => self.operands[0]
                .constant()
                .filter(|it| *it == Constant::Name),
            Label::List => has_constants().then_some(Constant::Other),
            // A filter with an invalid time does not compile.
            Label::Function(function) if ["timestamp", "duration"].contains(&&**function) => {
                let is_text = |it: &Self| matches!(it.label, Label::String(_));
                self.operands.iter().all(is_text).then_some(Constant::Other)
            }
            _ => None,
        }
    }
}

/// The operands of `&&` or `||`, with those of the same operator below it, in one order.
fn terms(operator: &str, operands: Vec<Form>) -> Vec<Form> {
    let mut terms = Vec::new();
    for operand in operands {
        match &operand.label {
            Label::Function(inner) if inner == operator => terms.extend(operand.operands),
            _ => terms.push(operand),
        }
    }
    terms.sort_unstable();
    terms
}

/// Other items keep their order, which decides what happens if several of them fail.
fn sort_constants(items: &mut Vec<Form>) {
    let kind = items.first().and_then(Form::constant);
    let kind = kind.filter(|it| *it != Constant::Other);
    if kind.is_some() && items.iter().all(|it| it.constant() == kind) {
        items.sort_unstable();
        items.dedup();
    }
}

fn literal(value: &LiteralValue) -> Label {
    match value {
        LiteralValue::Null => Label::Null,
        LiteralValue::Boolean(truth) => Label::Bool(*truth.inner()),
        LiteralValue::Int(number) => Label::Int(*number.inner()),
        LiteralValue::UInt(number) => Label::Uint(*number.inner()),
        LiteralValue::Double(number) => Label::Double(number.inner().to_bits()),
        LiteralValue::String(text) => Label::String(text.inner().into()),
        LiteralValue::Bytes(bytes) => Label::Bytes(bytes.inner().into()),
    }
}

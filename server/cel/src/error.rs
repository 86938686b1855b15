//! Why an expression is refused, or fails on a record.

use kelda_schema::wire;

use crate::OutOfFuel;
use crate::data::Value;

/// Messages quote the expression, and must fit into a status or a header.
const MESSAGE_BYTES_MAX: usize = 400;

/// An expression is wrong, outside the subset, or beyond a limit.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("line {line}, column {column}: {message}")]
pub struct CompileError {
    /// From 1.
    pub line: u32,
    /// From 1, in characters.
    pub column: u32,
    /// The cause, in one line.
    pub message: String,
}

/// An expression has no value for a record. The message never quotes the record.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("line {}, column {}: {message}", .place.line, .place.column)]
pub struct EvalError {
    place: Place,
    message: String,
    out_of_fuel: bool,
}

/// A position in the text of an expression.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Place {
    pub line: u32,
    pub column: u32,
}

/// Why an operation has no value. It is cheap to make, because `&&` and `||` may discard it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum Cause {
    #[error("{}", OutOfFuel)]
    OutOfFuel,
    /// A filter that ends with this does not match, and does not fail.
    #[error("the key, header or value is absent")]
    Absent,
    #[error("no such key; test for it with has() or in")]
    NoSuchKey,
    #[error("the message has no such field")]
    NoSuchField,
    #[error("this operation is not defined for {0}")]
    Operand(&'static str),
    #[error("this operation is not defined for {0} and {1}")]
    Operands(&'static str, &'static str),
    #[error("the result is out of range")]
    Range,
    #[error("the time is out of range; timestamp() takes seconds since 1970")]
    Seconds,
    #[error("the index is out of range")]
    Index,
    #[error("division by zero")]
    DivisionByZero,
    #[error("a map has the same key twice")]
    RepeatedKey,
    #[error("the values are nested too deeply")]
    Depth,
    #[error("the text is not {0}")]
    Text(&'static str),
    #[error("the value is not JSON")]
    Json,
    #[error("the value is not a protobuf message: {0}")]
    Wire(wire::Error),
    #[error("field {0} of the value has another wire type than in the schema")]
    WireType(u32),
}

impl EvalError {
    pub(crate) fn new(place: Place, message: &str, out_of_fuel: bool) -> Self {
        Self {
            place,
            message: one_line(message),
            out_of_fuel,
        }
    }

    /// Whether the evaluation was stopped for its cost.
    pub fn is_out_of_fuel(&self) -> bool {
        self.out_of_fuel
    }
}

impl Place {
    pub(crate) const START: Self = Self { line: 1, column: 1 };

    pub(crate) fn error(self, message: impl AsRef<str>) -> CompileError {
        CompileError {
            line: self.line,
            column: self.column,
            message: one_line(message.as_ref()),
        }
    }
}

impl Cause {
    /// The cause for operands that an operation does not take.
    #[cold]
    pub(crate) fn mismatch(operands: &[Value<'_>]) -> Self {
        match operands {
            _ if operands
                .iter()
                .any(|operand| matches!(operand, Value::Absent)) =>
            {
                Self::Absent
            }
            [left, right, ..] => Self::Operands(left.type_name(), right.type_name()),
            _ => Self::Operand(operands.first().map_or("nothing", |only| only.type_name())),
        }
    }
}

impl From<OutOfFuel> for Cause {
    fn from(_: OutOfFuel) -> Self {
        Self::OutOfFuel
    }
}

/// The longest start of `text` that has at most so many bytes.
pub(crate) fn cut(text: &str, bytes_max: usize) -> &str {
    (0..=bytes_max.min(text.len()))
        .rev()
        .find_map(|end| text.get(..end))
        .unwrap_or_default()
}

fn one_line(message: &str) -> String {
    cut(message, MESSAGE_BYTES_MAX).replace(char::is_control, " ")
}

//! Types as the checker sees them.

use std::fmt;
use std::rc::Rc;

use prost_reflect::{EnumDescriptor, MessageDescriptor};

use crate::functions::{
    ANY, BOOL, BYTES, DOUBLE, DURATION, INT, LIST, MAP, NULL, NUMBER, STRING, TEXT, TIMESTAMP,
    TYPE, Types, UINT,
};

#[derive(Clone, PartialEq)]
pub(crate) enum Type {
    /// Known only at run time.
    Dyn,
    Null,
    Bool,
    Int,
    Uint,
    Double,
    String,
    Bytes,
    /// A key or a header: a string, bytes or null.
    Raw,
    Timestamp,
    Duration,
    /// The type of types.
    Meta,
    /// An int whose values have names.
    Enum(EnumDescriptor),
    List(Rc<Type>),
    Map(Rc<Type>, Rc<Type>),
    Message(MessageDescriptor),
}

impl Type {
    pub(crate) fn map(key: Self, value: Self) -> Self {
        Self::Map(key.into(), value.into())
    }

    /// The result of a function. The only list that one returns holds strings.
    pub(super) fn of(types: Types) -> Self {
        match types {
            BOOL => Self::Bool,
            INT => Self::Int,
            UINT => Self::Uint,
            DOUBLE => Self::Double,
            STRING => Self::String,
            BYTES => Self::Bytes,
            TIMESTAMP => Self::Timestamp,
            DURATION => Self::Duration,
            TYPE => Self::Meta,
            LIST => Self::List(Self::String.into()),
            _ => Self::Dyn,
        }
    }

    /// The types that a value may have at run time.
    pub(super) fn types(&self) -> Types {
        match self {
            Self::Dyn => ANY,
            Self::Null => NULL,
            Self::Bool => BOOL,
            Self::Int | Self::Enum(_) => INT,
            Self::Uint => UINT,
            Self::Double => DOUBLE,
            Self::String => STRING,
            Self::Bytes => BYTES,
            Self::Raw => TEXT | NULL,
            Self::Timestamp => TIMESTAMP,
            Self::Duration => DURATION,
            Self::Meta => TYPE,
            Self::List(_) => LIST,
            Self::Map(..) => MAP,
            Self::Message(_) => 0,
        }
    }

    pub(super) fn may_be(&self, types: Types) -> bool {
        self.types() & types != 0
    }

    /// This type, that of its items, that of theirs, and so on.
    pub(super) fn layers(&self) -> impl Iterator<Item = &Self> {
        std::iter::successors(Some(self), |layer| match layer {
            Self::List(item) | Self::Map(_, item) => Some(&**item),
            _ => None,
        })
    }

    pub(super) fn holds_message(&self) -> bool {
        self.layers().any(|layer| matches!(layer, Self::Message(_)))
    }

    /// Whether values of the two types can be equal.
    pub(super) fn compares_with(&self, other: &Self) -> bool {
        match (self, other) {
            (Self::List(left), Self::List(right)) => left.compares_with(right),
            (Self::Map(left_key, left), Self::Map(right_key, right)) => {
                left_key.compares_with(right_key) && left.compares_with(right)
            }
            _ if self.holds_message() || other.holds_message() => false,
            _ => self.may_be(other.types()) || (self.may_be(NUMBER) && other.may_be(NUMBER)),
        }
    }

    /// A type for the values of both, unless a message would lose its type in it.
    pub(super) fn join(&self, other: &Self) -> Option<Self> {
        match (self, other) {
            _ if self == other => Some(self.clone()),
            (Self::List(left), Self::List(right)) => Some(Self::List(left.join(right)?.into())),
            _ if self.holds_message() || other.holds_message() => None,
            _ => Some(Self::Dyn),
        }
    }
}

impl fmt::Display for Type {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let name = match self {
            Self::Dyn => "dyn",
            Self::Null => "null",
            Self::Bool => "bool",
            Self::Int => "int",
            Self::Uint => "uint",
            Self::Double => "double",
            Self::String | Self::Raw => "string",
            Self::Bytes => "bytes",
            Self::Timestamp => "timestamp",
            Self::Duration => "duration",
            Self::Meta => "type",
            Self::Enum(descriptor) => descriptor.full_name(),
            Self::Message(descriptor) => descriptor.full_name(),
            Self::List(item) => return write!(formatter, "list({item})"),
            Self::Map(key, value) => return write!(formatter, "map({key}, {value})"),
        };
        formatter.write_str(name)
    }
}

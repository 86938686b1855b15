//! A custom or predefined rule of protovalidate.

use std::sync::Arc;

use prost_reflect::{ExtensionDescriptor, FieldDescriptor, MessageDescriptor};

use crate::check::{self, Environment, Type};
use crate::context::{Arena, Context};
use crate::data::Value;
use crate::error::{Cause, cut};
use crate::evaluate::{Evaluator, Failure, Node, Reader};
use crate::functions::{BOOL, STRING};
use crate::{CompileError, Compiler, EvalError, Fuel, Input, RECORD_FUEL_MAX};

const MESSAGE_BYTES_MAX: usize = 1024;

/// A checked rule, from [`Compiler::rule`]. Clones share it.
#[derive(Clone, Debug)]
pub struct Rule(Arc<Node>);

/// The meaning of `this` in a rule.
#[derive(Clone, Copy, Debug)]
pub enum This<'a> {
    /// A message. The input is its bytes.
    Message(&'a MessageDescriptor),
    /// A whole field, which may be a list or a map. The input is the message that contains it.
    Field(&'a FieldDescriptor),
    /// One value of a field's type. The input is its payload.
    Item(&'a FieldDescriptor),
}

/// One use of a predefined rule, which gives `rule` and `rules` their values.
#[derive(Clone, Copy, Debug)]
pub struct Predefined<'a> {
    /// The extension that declares the rule. `rule` is its value.
    pub extension: &'a ExtensionDescriptor,
    /// The encoded message that sets the extension, such as a `StringRules`.
    pub rules: &'a Arc<[u8]>,
}

/// The result of a rule.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Verdict {
    /// `true`, or an empty string.
    Pass,
    /// `false`.
    Fail,
    /// Any other string, cut to 1 KiB.
    Message(String),
}

impl Rule {
    pub(crate) fn compile(
        compiler: &mut Compiler,
        text: &str,
        this: This<'_>,
        predefined: Option<Predefined<'_>>,
    ) -> Result<Self, CompileError> {
        let (container, subject) = match this {
            This::Message(message) => (message, check::message(message)),
            This::Field(field) => {
                let (read, ty) = check::field(field);
                (field.parent_message(), (Reader::Field(Arc::new(read)), ty))
            }
            This::Item(field) => {
                let (kind, ty) = check::item(&field.kind());
                (field.parent_message(), (Reader::Item(kind), ty))
            }
        };
        let environment = Environment {
            variables: &[("now", Type::Timestamp)],
            subject_name: "this",
            subject,
            container: Some(container),
            predefined,
            is_filter: false,
            result: BOOL | STRING,
        };
        check::compile(compiler, text, &environment).map(|root| Self(Arc::new(root)))
    }

    /// Evaluates the rule. `now_ns` counts from the Unix epoch. One call burns at most [`RECORD_FUEL_MAX`].
    pub fn check(
        &self,
        input: Input<'_>,
        now_ns: i128,
        fuel: &mut Fuel,
    ) -> Result<Verdict, EvalError> {
        let granted = fuel.left().min(RECORD_FUEL_MAX);
        let arena = Arena::default();
        let context = &Context::new(&arena, granted);
        let variables = &[Value::Timestamp(now_ns)];
        let outcome = Evaluator {
            context,
            variables,
            subject: Some(input),
            local: None,
        }
        .value(&self.0);
        *fuel = Fuel::new(fuel.left() - granted + context.fuel_left());
        match outcome.map_err(Failure::into_error)? {
            Value::Bool(true) | Value::String("") => Ok(Verdict::Pass),
            Value::Bool(false) => Ok(Verdict::Fail),
            Value::String(text) => Ok(Verdict::Message(cut(text, MESSAGE_BYTES_MAX).to_owned())),
            other => Err(self.0.fail(Cause::mismatch(&[other])).into_error()),
        }
    }
}

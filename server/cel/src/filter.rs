//! A condition on the records of a topic.

use std::sync::Arc;

use kelda_schema::{Schema, wire};

use crate::check::{self, Environment, Type};
use crate::context::{Arena, Context};
use crate::data::protobuf::{self, Input};
use crate::data::{Map, Value};
use crate::error::Cause;
use crate::evaluate::{Evaluator, Failure, Node, Reader};
use crate::functions::BOOL;
use crate::{CompileError, Compiler, EvalError, RECORD_FUEL_MAX};

/// A checked filter. Clones share it.
#[derive(Clone, Debug)]
pub struct Filter {
    text: Arc<str>,
    root: Arc<Node>,
}

/// A record, and where it is.
#[derive(Clone, Copy, Debug)]
pub struct Record<'a> {
    /// An encoded `LogRecord`.
    pub encoded: &'a [u8],
    pub partition: i64,
    pub offset: i64,
    /// The timestamp, if the record has none of its own.
    pub append_time_ms: i64,
}

impl Filter {
    /// Parses and checks a filter. Without a schema, values are read as JSON. This can take milliseconds.
    pub fn compile(text: &str, schema: Option<&Schema>) -> Result<Self, CompileError> {
        let root = tree(&mut Compiler::for_filter(), text, schema)?;
        Ok(Self {
            text: text.into(),
            root: Arc::new(root),
        })
    }

    /// The filter as it was given.
    pub fn text(&self) -> &str {
        &self.text
    }

    /// Whether the record matches. Adds the cost, at most [`RECORD_FUEL_MAX`], to `fuel_used`, also on an error.
    pub fn matches(&self, record: &Record<'_>, fuel_used: &mut u64) -> Result<bool, EvalError> {
        let arena = Arena::default();
        let context = Context::for_filter(&arena, RECORD_FUEL_MAX);
        let outcome = self.run(&context, record);
        *fuel_used = fuel_used.saturating_add(RECORD_FUEL_MAX - context.fuel_left());
        match outcome {
            Err(failure) if failure.cause == Cause::Absent => Ok(false),
            outcome => outcome.map_err(Failure::into_error),
        }
    }

    fn run<'a>(&'a self, context: &Context<'a>, record: &Record<'a>) -> Result<bool, Failure<'a>> {
        const KEY: u32 = 1;
        const VALUE: u32 = 2;
        const TIMESTAMP: u32 = 4;

        let (mut key, mut subject, mut time_ms) = (None, None, record.append_time_ms);
        let read = protobuf::each_field(context, record.encoded, |field| {
            match (field.number, field.value) {
                (KEY, wire::Value::Bytes(bytes)) => key = Some(bytes),
                (VALUE, wire::Value::Bytes(bytes)) => subject = Some(Input::Bytes(bytes)),
                (TIMESTAMP, wire::Value::Varint(bits)) => time_ms = bits as i64,
                _ => {}
            }
            Ok(true)
        });
        read.map_err(|cause| self.root.fail(cause))?;
        let variables = &[
            key.map_or(Value::Absent, Value::Raw),
            Value::Map(Map::Headers(record.encoded)),
            Value::Timestamp(i128::from(time_ms) * 1_000_000),
            Value::Int(record.partition),
            Value::Int(record.offset),
        ];
        Evaluator {
            context,
            variables,
            subject,
            local: None,
        }
        .test(&self.root)
    }
}

/// The checked tree of a filter.
pub(crate) fn tree(
    compiler: &mut Compiler,
    text: &str,
    schema: Option<&Schema>,
) -> Result<Node, CompileError> {
    let message = schema.map(Schema::message);
    let environment = Environment {
        variables: &[
            ("key", Type::Raw),
            ("headers", Type::map(Type::String, Type::Raw)),
            ("timestamp", Type::Timestamp),
            ("partition", Type::Int),
            ("offset", Type::Int),
        ],
        subject_name: "value",
        subject: message.map_or((Reader::Json, Type::Dyn), check::message),
        container: message,
        predefined: None,
        is_filter: true,
        result: BOOL,
    };
    check::compile(compiler, text, &environment)
}

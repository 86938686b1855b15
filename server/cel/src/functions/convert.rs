//! Conversions between scalar types.

use super::{Outcome, time};
use crate::context::Context;
use crate::data::{self, SECOND_NS, Value, utf8};
use crate::error::Cause;

/// The cost of printing a number or a time.
const PRINT_FUEL: usize = 16;

pub(super) fn bool<'a>(context: &Context<'a>, of: &[Value<'a>]) -> Outcome<'a> {
    if let Value::Bool(_) = of[0] {
        return Ok(of[0]);
    }
    match of[0].text(context)? {
        "1" | "t" | "T" | "true" | "True" | "TRUE" => Ok(Value::Bool(true)),
        "0" | "f" | "F" | "false" | "False" | "FALSE" => Ok(Value::Bool(false)),
        _ => Err(Cause::Text("a bool")),
    }
}

pub(super) fn int<'a>(context: &Context<'a>, of: &[Value<'a>]) -> Outcome<'a> {
    let number = match of[0] {
        Value::Timestamp(ns) => ns.div_euclid(SECOND_NS),
        // CEL excludes the bound itself, to which smaller numbers round.
        Value::Double(number) if number <= i64::MIN as f64 => return Err(Cause::Range),
        other => integer(context, other)?,
    };
    number.try_into().map(Value::Int).map_err(|_| Cause::Range)
}

pub(super) fn uint<'a>(context: &Context<'a>, of: &[Value<'a>]) -> Outcome<'a> {
    if of[0].number().is_some_and(|number| number < 0.0) {
        return Err(Cause::Range);
    }
    integer(context, of[0])?
        .try_into()
        .map(Value::Uint)
        .map_err(|_| Cause::Range)
}

pub(super) fn double<'a>(context: &Context<'a>, of: &[Value<'a>]) -> Outcome<'a> {
    match of[0].number() {
        Some(number) => Ok(Value::Double(number)),
        None => data::double(context, digits(context, of[0])?)?.ok_or(Cause::Text("a number")),
    }
}

pub(super) fn string<'a>(context: &Context<'a>, of: &[Value<'a>]) -> Outcome<'a> {
    let text = match of[0] {
        Value::String(_) => return Ok(of[0]),
        Value::Bytes(bytes) | Value::Raw(bytes) => {
            context.read(bytes.len())?;
            return utf8(bytes).map(Value::String);
        }
        Value::Bool(truth) => truth.to_string(),
        Value::Int(number) => number.to_string(),
        Value::Uint(number) => number.to_string(),
        Value::Double(number) => number.to_string().replace("inf", "Infinity"),
        Value::Timestamp(ns) => time::print_timestamp(ns)?,
        Value::Duration(ns) => time::print_duration(ns),
        _ => return Err(Cause::mismatch(of)),
    };
    context.burn(PRINT_FUEL)?;
    context.reserve(text.len())?;
    context.keep_text(text)
}

fn integer<'a>(context: &Context<'a>, value: Value<'a>) -> Result<i128, Cause> {
    match value {
        Value::Double(number) if number.is_nan() => Err(Cause::Range),
        Value::Double(number) => Ok(number as i128),
        Value::Int(number) => Ok(number.into()),
        Value::Uint(number) => Ok(number.into()),
        _ => digits(context, value)?
            .parse()
            .map_err(|_| Cause::Text("an integer")),
    }
}

fn digits<'a>(context: &Context<'a>, value: Value<'a>) -> Result<&'a str, Cause> {
    let text = value.text(context)?;
    context.burn(text.len())?;
    Ok(text)
}

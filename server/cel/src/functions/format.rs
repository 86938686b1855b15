//! `format`, with which rules build their messages.

use super::{Outcome, convert};
use crate::context::Context;
use crate::data::Value;
use crate::data::compare::DEPTH_MAX;
use crate::error::Cause;

const UNSUPPORTED: Cause = Cause::Text("a format with only %s, %d, %f, %.2f and %%");

#[derive(Clone, Copy, PartialEq)]
enum Clause {
    Percent,
    Any,
    Number,
    Decimals(u8),
}

/// How many arguments a format takes.
pub(crate) fn arguments(mut format: &str) -> Result<usize, Cause> {
    let mut count = 0;
    while let Some((_, rest)) = format.split_once('%') {
        format = rest;
        count += usize::from(clause(&mut format)? != Clause::Percent);
    }
    Ok(count)
}

pub(super) fn format<'a>(context: &Context<'a>, of: &[Value<'a>]) -> Outcome<'a> {
    let mut format = of[0].text(context)?;
    let mut arguments = of[1].list()?.items(context)?.into_iter();
    let mut result = String::new();
    while let Some((before, rest)) = format.split_once('%') {
        context.append(&mut result, before)?;
        format = rest;
        let clause = clause(&mut format)?;
        let argument = match clause {
            Clause::Percent => Value::String("%"),
            _ => arguments.next().ok_or(Cause::Index)?,
        };
        match (clause, argument.number()) {
            (Clause::Number | Clause::Decimals(_), None) => {
                return Err(Cause::mismatch(&[argument]));
            }
            (Clause::Decimals(count), Some(number)) if number.is_finite() => {
                let digits = format!("{number:.0$}", usize::from(count));
                // Exact digits need long arithmetic.
                context.burn(8 * digits.len())?;
                result.push_str(&digits);
            }
            _ => print(context, &mut result, argument, DEPTH_MAX)?,
        }
    }
    context.append(&mut result, format)?;
    context.keep_text(result)
}

/// Takes the clause that follows a `%`.
fn clause(format: &mut &str) -> Result<Clause, Cause> {
    let end = format.find(['%', 's', 'd', 'f']).ok_or(UNSUPPORTED)?;
    let (clause, rest) = format.split_at(end + 1);
    *format = rest;
    match clause {
        "%" => Ok(Clause::Percent),
        "s" => Ok(Clause::Any),
        "d" => Ok(Clause::Number),
        "f" => Ok(Clause::Decimals(6)),
        _ => {
            let count = clause
                .strip_prefix('.')
                .and_then(|rest| rest.strip_suffix('f')?.parse().ok());
            count.map(Clause::Decimals).ok_or(UNSUPPORTED)
        }
    }
}

fn print<'a>(
    context: &Context<'a>,
    out: &mut String,
    value: Value<'a>,
    depth: usize,
) -> Result<(), Cause> {
    let depth = depth.checked_sub(1).ok_or(Cause::Depth)?;
    let mut separator = "";
    let last = match value {
        Value::Null | Value::Absent => "null",
        Value::Type(name) => name,
        Value::List(list) => {
            context.append(out, "[")?;
            for item in list.items(context)? {
                context.append(out, std::mem::replace(&mut separator, ", "))?;
                print(context, out, item, depth)?;
            }
            "]"
        }
        Value::Map(map) => {
            context.append(out, "{")?;
            for (key, item) in map.entries(context)? {
                context.append(out, std::mem::replace(&mut separator, ", "))?;
                print(context, out, key, depth)?;
                context.append(out, ": ")?;
                print(context, out, item.decode(context)?, depth)?;
            }
            "}"
        }
        _ => convert::string(context, &[value])?.text(context)?,
    };
    context.append(out, last)
}

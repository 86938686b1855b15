//! Operations on numbers, lists and maps.

use std::cmp::Ordering;

use super::{Outcome, time};
use crate::context::Context;
use crate::data::Value::{self, Bool, Double, Duration, Int, Timestamp, Uint};
use crate::data::{List, Map, compare, utf8};
use crate::error::Cause;

pub(crate) fn equal<'a>(context: &Context<'a>, of: &[Value<'a>]) -> Outcome<'a> {
    compare::equal(context, of[0], of[1]).map(Bool)
}

pub(crate) fn unequal<'a>(context: &Context<'a>, of: &[Value<'a>]) -> Outcome<'a> {
    Ok(Bool(!compare::equal(context, of[0], of[1])?))
}

#[inline]
pub(crate) fn ordered<'a>(
    context: &Context<'a>,
    of: &[Value<'a>],
    test: fn(Ordering) -> bool,
) -> Outcome<'a> {
    Ok(Bool(
        compare::order(context, of[0], of[1])?.is_some_and(test),
    ))
}

pub(crate) fn not<'a>(_: &Context<'a>, of: &[Value<'a>]) -> Outcome<'a> {
    match of[0] {
        Bool(truth) => Ok(Bool(!truth)),
        _ => Err(Cause::mismatch(of)),
    }
}

pub(crate) fn negate<'a>(_: &Context<'a>, of: &[Value<'a>]) -> Outcome<'a> {
    match of[0] {
        Int(number) => number.checked_neg().map(Int).ok_or(Cause::Range),
        Double(number) => Ok(Double(-number)),
        _ => Err(Cause::mismatch(of)),
    }
}

pub(crate) fn add<'a>(context: &Context<'a>, of: &[Value<'a>]) -> Outcome<'a> {
    if let Some((left, right)) = compare::texts(of[0], of[1]) {
        context.reserve(left.len() + right.len())?;
        let joined = context.keep([left, right].concat())?;
        return match of {
            [Value::String(_), Value::String(_)] => utf8(joined).map(Value::String),
            [Value::Bytes(_), Value::Bytes(_)] => Ok(Value::Bytes(joined)),
            _ => Ok(Value::Raw(joined)),
        };
    }
    match (of[0], of[1]) {
        (Value::List(left), Value::List(right)) => {
            let mut items = left.items(context)?;
            items.extend(right.items(context)?);
            Ok(List::build(context, items))
        }
        (Timestamp(at), Duration(by)) | (Duration(by), Timestamp(at)) => {
            time::checked_timestamp(at + by)
        }
        (Duration(left), Duration(right)) => time::checked_duration(left + right),
        _ => calculate(of, i128::checked_add, |left, right| left + right),
    }
}

pub(crate) fn subtract<'a>(_: &Context<'a>, of: &[Value<'a>]) -> Outcome<'a> {
    match (of[0], of[1]) {
        (Timestamp(at), Duration(by)) => time::checked_timestamp(at - by),
        (Timestamp(left), Timestamp(right)) | (Duration(left), Duration(right)) => {
            time::checked_duration(left - right)
        }
        _ => calculate(of, i128::checked_sub, |left, right| left - right),
    }
}

pub(crate) fn multiply<'a>(_: &Context<'a>, of: &[Value<'a>]) -> Outcome<'a> {
    calculate(of, i128::checked_mul, |left, right| left * right)
}

pub(crate) fn divide<'a>(_: &Context<'a>, of: &[Value<'a>]) -> Outcome<'a> {
    match (of[0].integer(), of[1].integer()) {
        (Some(_), Some(0)) => Err(Cause::DivisionByZero),
        _ => calculate(of, i128::checked_div, |left, right| left / right),
    }
}

/// JSON does not tell 5 from 5.0, so half of either is 2.5.
pub(crate) fn divide_json<'a>(context: &Context<'a>, of: &[Value<'a>]) -> Outcome<'a> {
    divide(context, &[of[0].number().map_or(of[0], Double), of[1]])
}

/// JSON may write 4 as 4.0, and a `Struct` has only doubles.
pub(crate) fn remainder<'a>(_: &Context<'a>, of: &[Value<'a>]) -> Outcome<'a> {
    let exact = |value: Value<'_>| {
        let is_exact = |number: &i128| number.abs() < 1 << f64::MANTISSA_DIGITS;
        value.integer().or_else(|| value.whole().filter(is_exact))
    };
    match (exact(of[0]), exact(of[1])) {
        (Some(_), Some(0)) => Err(Cause::DivisionByZero),
        (Some(left), Some(right)) => narrow(of, left % right).ok_or(Cause::Range),
        _ => Err(Cause::mismatch(of)),
    }
}

pub(crate) fn index<'a>(context: &Context<'a>, of: &[Value<'a>]) -> Outcome<'a> {
    match (of[0], of[1].whole()) {
        _ if matches!(of[1], Value::Absent) => Err(Cause::Absent),
        (Value::Map(map), _) => match map.get(context, of[1])? {
            Some(found) => found.decode(context),
            None if matches!(map, Map::Headers(_)) => Ok(Value::Absent),
            None => Err(Cause::NoSuchKey),
        },
        (Value::List(list), Some(mut ahead)) => {
            let mut found = None;
            list.each(context, &mut |item| {
                found = (ahead == 0).then_some(item);
                ahead -= 1;
                Ok(ahead >= 0)
            })?;
            found.ok_or(Cause::Index)
        }
        (Value::Raw(_), _) => Err(Cause::Json),
        (Value::Null, Some(_)) => Err(Cause::Index),
        _ if matches!(of[1], Value::String(_)) => has(context, of).and(Err(Cause::NoSuchKey)),
        _ => Err(Cause::mismatch(of)),
    }
}

pub(crate) fn has<'a>(context: &Context<'a>, of: &[Value<'a>]) -> Outcome<'a> {
    match of[0] {
        Value::Map(map) => Ok(Bool(map.get(context, of[1])?.is_some())),
        Value::Absent => Err(Cause::Absent),
        Value::Raw(_) => Err(Cause::Json),
        // Text such as `[INFO] started` only looks like a list until it is read.
        Value::List(list) => list.each(context, &mut |_| Ok(false)).map(|()| Bool(false)),
        _ => Ok(Bool(false)),
    }
}

pub(crate) fn is_in<'a>(context: &Context<'a>, of: &[Value<'a>]) -> Outcome<'a> {
    if let Value::Map(_) | Value::Raw(_) = of[1] {
        return has(context, &[of[1], of[0]]);
    }
    let mut found = false;
    of[1].list()?.each(context, &mut |item| {
        found = compare::equal(context, of[0], item)?;
        Ok(!found)
    })?;
    Ok(Bool(found))
}

pub(super) fn size<'a>(context: &Context<'a>, of: &[Value<'a>]) -> Outcome<'a> {
    let size = match of[0] {
        Value::String(text) => context.read(text.len()).map(|()| text.chars().count())?,
        Value::Map(map) => map.entries(context)?.len(),
        Value::List(list) => {
            let mut count = 0;
            list.each(context, &mut |_| {
                count += 1;
                Ok(true)
            })?;
            count
        }
        other => other.bytes()?.len(),
    };
    Ok(Int(size as i64))
}

pub(super) fn unique<'a>(context: &Context<'a>, of: &[Value<'a>]) -> Outcome<'a> {
    let mut items = of[0].list()?.items(context)?;
    // NaN equals nothing, not even itself.
    items.retain(|item| !item.number().is_some_and(f64::is_nan));
    let count = items.len();
    compare::distinct(context, &mut items, |item| *item)?;
    Ok(Bool(items.len() == count))
}

pub(super) fn is_nan<'a>(_: &Context<'a>, of: &[Value<'a>]) -> Outcome<'a> {
    Ok(Bool(
        of[0].number().ok_or_else(|| Cause::mismatch(of))?.is_nan(),
    ))
}

pub(super) fn is_infinite<'a>(_: &Context<'a>, of: &[Value<'a>]) -> Outcome<'a> {
    let number = of[0].number().ok_or_else(|| Cause::mismatch(of))?;
    let sign = of.get(1).map_or(Ok(0), |sign| sign.int())?;
    Ok(Bool(
        number.is_infinite() && (sign == 0 || (sign > 0) == (number > 0.0)),
    ))
}

fn calculate<'a>(
    of: &[Value<'a>],
    integers: fn(i128, i128) -> Option<i128>,
    doubles: fn(f64, f64) -> f64,
) -> Outcome<'a> {
    if let (Some(left), Some(right)) = (of[0].integer(), of[1].integer()) {
        return integers(left, right)
            .and_then(|result| narrow(of, result))
            .ok_or(Cause::Range);
    }
    match (of[0].number(), of[1].number()) {
        (Some(left), Some(right)) => Ok(Double(doubles(left, right))),
        _ => Err(Cause::mismatch(of)),
    }
}

fn narrow<'a>(of: &[Value<'a>], result: i128) -> Option<Value<'a>> {
    match of {
        [Uint(_), Uint(_)] => result.try_into().ok().map(Uint),
        _ => result.try_into().ok().map(Int),
    }
}

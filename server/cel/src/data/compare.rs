//! Equality and order of values.

use std::cmp::Ordering;

use super::Value;
use crate::context::Context;
use crate::error::Cause;

/// How deeply lists and maps may be nested where they are compared or printed.
pub(crate) const DEPTH_MAX: usize = 64;

/// Values of different types are unequal, except numbers.
#[inline]
pub(crate) fn equal<'a>(
    context: &Context<'a>,
    left: Value<'a>,
    right: Value<'a>,
) -> Result<bool, Cause> {
    equal_within(context, left, right, DEPTH_MAX)
}

/// `None` if one of them is NaN.
#[inline]
pub(crate) fn order<'a>(
    context: &Context<'a>,
    left: Value<'a>,
    right: Value<'a>,
) -> Result<Option<Ordering>, Cause> {
    use Value::{Bool, Duration, Timestamp};

    if let (Some(left), Some(right)) = (left.integer(), right.integer()) {
        return Ok(Some(left.cmp(&right)));
    }
    if let (Some(left), Some(right)) = (left.number(), right.number()) {
        return Ok(left.partial_cmp(&right));
    }
    if let Some((left, right)) = texts(left, right) {
        context.read(left.len().min(right.len()))?;
        return Ok(Some(left.cmp(right)));
    }
    match (left, right) {
        (Bool(left), Bool(right)) => Ok(Some(left.cmp(&right))),
        (Timestamp(left), Timestamp(right)) | (Duration(left), Duration(right)) => {
            Ok(Some(left.cmp(&right)))
        }
        _ => Err(Cause::mismatch(&[left, right])),
    }
}

/// The content of two strings, or of two sequences of bytes.
#[inline]
pub(crate) fn texts<'a>(left: Value<'a>, right: Value<'a>) -> Option<(&'a [u8], &'a [u8])> {
    use Value::{Bytes, Raw, String};

    match (left, right) {
        (String(_) | Raw(_), String(_) | Raw(_)) | (Bytes(_) | Raw(_), Bytes(_) | Raw(_)) => {
            left.bytes().ok().zip(right.bytes().ok())
        }
        _ => None,
    }
}

/// Sorts items by a key that is no list or map, and keeps the first of each key.
pub(crate) fn distinct<'a, T>(
    context: &Context<'a>,
    items: &mut Vec<T>,
    key: impl Fn(&T) -> Value<'a>,
) -> Result<(), Cause> {
    let rounds = items.len().max(2).ilog2() as usize;
    for item in items.iter().map(&key) {
        let (_, _, bytes) = rank(item).ok_or_else(|| Cause::mismatch(&[item]))?;
        context.burn(rounds * (1 + bytes.len() / 64))?;
    }
    items.sort_by_key(|item| rank(key(item)));
    items.dedup_by_key(|item| rank(key(item)));
    Ok(())
}

/// A total order across types.
fn rank(value: Value<'_>) -> Option<(u8, i128, &[u8])> {
    if let Some(number) = value.whole() {
        return Some((0, number, &[]));
    }
    Some(match value {
        Value::Double(number) => (1, number.to_bits().into(), &[]),
        Value::String(_) | Value::Raw(_) => (2, 0, value.bytes().ok()?),
        Value::Bytes(bytes) => (3, 0, bytes),
        Value::Bool(truth) => (4, truth.into(), &[]),
        Value::Timestamp(ns) => (5, ns, &[]),
        Value::Duration(ns) => (6, ns, &[]),
        Value::Null | Value::Absent => (7, 0, &[]),
        _ => return None,
    })
}

fn equal_within<'a>(
    context: &Context<'a>,
    left: Value<'a>,
    right: Value<'a>,
    depth: usize,
) -> Result<bool, Cause> {
    context.burn(1)?;
    let depth = depth.checked_sub(1).ok_or(Cause::Depth)?;
    match (left, right) {
        (Value::String(left), Value::String(right)) if left.len() != right.len() => Ok(false),
        (Value::Null | Value::Absent, Value::Null | Value::Absent) => Ok(true),
        (Value::Type(left), Value::Type(right)) => Ok(left == right),
        (Value::List(left), Value::List(right)) => pairwise(
            &left.items(context)?,
            &right.items(context)?,
            |left, right| equal_within(context, left, right, depth),
        ),
        (Value::Map(left), Value::Map(right)) => pairwise(
            &left.entries(context)?,
            &right.entries(context)?,
            |left, right| {
                Ok(equal(context, left.0, right.0)?
                    && equal_within(
                        context,
                        left.1.decode(context)?,
                        right.1.decode(context)?,
                        depth,
                    )?)
            },
        ),
        _ => match order(context, left, right) {
            Err(Cause::OutOfFuel) => Err(Cause::OutOfFuel),
            order => Ok(matches!(order, Ok(Some(Ordering::Equal)))),
        },
    }
}

fn pairwise<T: Copy>(
    left: &[T],
    right: &[T],
    equal: impl Fn(T, T) -> Result<bool, Cause>,
) -> Result<bool, Cause> {
    if left.len() != right.len() {
        return Ok(false);
    }
    let mut outcomes = left
        .iter()
        .zip(right)
        .map(|(left, right)| equal(*left, *right));
    outcomes
        .find(|outcome| *outcome != Ok(true))
        .unwrap_or(Ok(true))
}

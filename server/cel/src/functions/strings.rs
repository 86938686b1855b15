//! Methods of strings. Positions count characters.

use super::Outcome;
use crate::context::Context;
use crate::data::{List, Value, compare};
use crate::error::Cause;

pub(super) fn contains<'a>(context: &Context<'a>, of: &[Value<'a>]) -> Outcome<'a> {
    search(of, |text, part| {
        context.burn(2 + text.len() / 8 + part.len() / 2)?;
        Ok(memchr::memmem::find(text, part).is_some())
    })
}

pub(super) fn starts_with<'a>(context: &Context<'a>, of: &[Value<'a>]) -> Outcome<'a> {
    search(of, |text, part| {
        context.read(part.len()).map(|()| text.starts_with(part))
    })
}

pub(super) fn ends_with<'a>(context: &Context<'a>, of: &[Value<'a>]) -> Outcome<'a> {
    search(of, |text, part| {
        context.read(part.len()).map(|()| text.ends_with(part))
    })
}

pub(super) fn char_at<'a>(context: &Context<'a>, of: &[Value<'a>]) -> Outcome<'a> {
    let text = of[0].text(context)?;
    let rest = &text[offset(text, of.get(1), 0)?..];
    Ok(Value::String(
        &rest[..rest.chars().next().map_or(0, char::len_utf8)],
    ))
}

pub(super) fn substring<'a>(context: &Context<'a>, of: &[Value<'a>]) -> Outcome<'a> {
    let text = of[0].text(context)?;
    let range = offset(text, of.get(1), 0)?..offset(text, of.get(2), text.len())?;
    text.get(range).map(Value::String).ok_or(Cause::Index)
}

pub(super) fn index_of<'a>(context: &Context<'a>, of: &[Value<'a>]) -> Outcome<'a> {
    let (text, part) = (of[0].text(context)?, of[1].text(context)?);
    let start = offset(text, of.get(2), 0)?;
    Ok(position(
        text,
        text[start..].find(part).map(|found| start + found),
    ))
}

pub(super) fn last_index_of<'a>(context: &Context<'a>, of: &[Value<'a>]) -> Outcome<'a> {
    let (text, part) = (of[0].text(context)?, of[1].text(context)?);
    let end = offset(text, of.get(2), text.len())? + part.len();
    Ok(position(text, crate::error::cut(text, end).rfind(part)))
}

/// `change` must keep the length.
pub(super) fn map<'a>(
    context: &Context<'a>,
    text: Value<'a>,
    change: fn(&str) -> String,
) -> Outcome<'a> {
    let text = text.text(context)?;
    context.reserve(text.len())?;
    context.keep_text(change(text))
}

pub(super) fn replace<'a>(context: &Context<'a>, of: &[Value<'a>]) -> Outcome<'a> {
    let (text, old, new) = (
        of[0].text(context)?,
        of[1].text(context)?,
        of[2].text(context)?,
    );
    let (mut result, mut done) = (String::new(), 0);
    for (start, _) in text.match_indices(old).take(limit(of.get(3))?) {
        context.append(&mut result, &text[done..start])?;
        context.append(&mut result, new)?;
        done = start + old.len();
    }
    context.append(&mut result, &text[done..])?;
    context.keep_text(result)
}

pub(super) fn split<'a>(context: &Context<'a>, of: &[Value<'a>]) -> Outcome<'a> {
    let (text, separator) = (of[0].text(context)?, of[1].text(context)?);
    // Rust also finds an empty separator before the first character and after the last.
    let count = limit(of.get(2))?.saturating_add(usize::from(separator.is_empty()));
    let mut items = Vec::new();
    if limit(of.get(2))? > 0 {
        for part in text.splitn(count, separator) {
            if !(part.is_empty() && separator.is_empty()) {
                context.push(&mut items, Value::String(part))?;
            }
        }
    }
    Ok(List::build(context, items))
}

pub(super) fn join<'a>(context: &Context<'a>, of: &[Value<'a>]) -> Outcome<'a> {
    let separator = of
        .get(1)
        .map_or(Ok(""), |separator| separator.text(context))?;
    let (mut result, mut before) = (String::new(), "");
    of[0].list()?.each(context, &mut |item| {
        context.append(&mut result, std::mem::replace(&mut before, separator))?;
        context.append(&mut result, item.text(context)?)?;
        Ok(true)
    })?;
    context.keep_text(result)
}

fn search<'a>(of: &[Value<'a>], test: impl Fn(&[u8], &[u8]) -> Result<bool, Cause>) -> Outcome<'a> {
    match compare::texts(of[0], of[1]) {
        Some((text, part)) => test(text, part).map(Value::Bool),
        None if matches!(of[0], Value::Absent) => Ok(Value::Bool(false)),
        None => Err(Cause::mismatch(of)),
    }
}

/// The byte at which the character at `position` starts. The end is a position too.
fn offset(text: &str, position: Option<&Value<'_>>, default: usize) -> Result<usize, Cause> {
    let Some(position) = position else {
        return Ok(default);
    };
    let position = usize::try_from(position.int()?).map_err(|_| Cause::Index)?;
    let starts = text.char_indices().map(|(start, _)| start);
    starts.chain([text.len()]).nth(position).ok_or(Cause::Index)
}

fn position(text: &str, offset: Option<usize>) -> Value<'static> {
    Value::Int(offset.map_or(-1, |offset| text[..offset].chars().count() as i64))
}

/// A negative limit is none.
fn limit(argument: Option<&Value<'_>>) -> Result<usize, Cause> {
    let limit = argument.map_or(Ok(-1), |limit| limit.int())?;
    Ok(limit.try_into().unwrap_or(usize::MAX))
}

//! Reads JSON one level at a time. Deeper levels are checked and passed over, without recursion and without a tree.

use std::fmt;

use serde::de::{self, Deserializer as _, MapAccess, SeqAccess};
use serde_json::value::RawValue;

use super::collections::Visit;
use super::{List, Map, Value, double};
use crate::context::Context;
use crate::error::Cause;

/// Hands the members of an object or an array to `visit`, until that has enough.
struct Members<'v, 'a> {
    context: &'v Context<'a>,
    visit: Visit<'v, (&'a str, &'a str)>,
    wanted: Result<bool, Cause>,
}

/// The value of a record. An object or an array is checked when it is read; other text that is not JSON stays raw.
pub(crate) fn document<'a>(context: &Context<'a>, bytes: &'a [u8]) -> Result<Value<'a>, Cause> {
    context.read(bytes.len())?;
    let Ok(text) = std::str::from_utf8(bytes) else {
        return Ok(Value::Raw(bytes));
    };
    let text = text.trim_start_matches('\u{feff}').trim_ascii();
    if text.starts_with(['{', '[']) {
        return value(context, text);
    }
    context.burn(8 + text.len() / 8)?;
    match serde_json::from_str::<&RawValue>(text) {
        Ok(_) => value(context, text),
        Err(_) => Ok(Value::Raw(bytes)),
    }
}

/// The value of a record, to be compared with a string.
pub(crate) fn text<'a>(context: &Context<'a>, bytes: &'a [u8]) -> Result<Value<'a>, Cause> {
    Ok(match document(context, bytes)? {
        string @ Value::String(_) => string,
        _ => Value::Raw(bytes),
    })
}

/// Converts text that the parser has accepted. Integers keep all 64 bits.
pub(super) fn value<'a>(context: &Context<'a>, text: &'a str) -> Result<Value<'a>, Cause> {
    Ok(match text.as_bytes() {
        [b'{', ..] => Value::Map(Map::Json(text)),
        [b'[', ..] => Value::List(List::Json(text)),
        [b'"', inner @ .., b'"'] if !inner.contains(&b'\\') => {
            Value::String(&text[1..text.len() - 1])
        }
        [b'"', ..] => {
            context.reserve(text.len())?;
            context.keep_text(serde_json::from_str(text).map_err(|_| Cause::Json)?)?
        }
        b"true" => Value::Bool(true),
        b"false" => Value::Bool(false),
        b"null" => Value::Null,
        _ => {
            context.burn(text.len())?;
            let integer = text
                .parse()
                .map(Value::Int)
                .or_else(|_| text.parse().map(Value::Uint));
            integer.or_else(|_| double(context, text)?.ok_or(Cause::Json))?
        }
    })
}

/// The text of the last member with this name.
pub(super) fn member<'a>(
    context: &Context<'a>,
    object: &'a str,
    name: &str,
) -> Result<Option<&'a str>, Cause> {
    let mut found = None;
    each(context, object, &mut |(key, member)| {
        // The first byte after the quote rules out most keys, which then need no decoding.
        let first = key.as_bytes().get(1);
        let is_candidate =
            name.is_empty() || first == name.as_bytes().first() || first == Some(&b'\\');
        if is_candidate && matches!(value(context, key)?, Value::String(key) if key == name) {
            found = Some(member);
        }
        Ok(true)
    })?;
    Ok(found)
}

/// Visits the text of each key and value. The keys of an array are empty.
pub(super) fn each<'a>(
    context: &Context<'a>,
    text: &'a str,
    visit: Visit<'_, (&'a str, &'a str)>,
) -> Result<(), Cause> {
    context.burn(4 + text.len() / 8)?;
    let mut members = Members {
        context,
        visit,
        wanted: Ok(true),
    };
    let mut parser = serde_json::Deserializer::from_str(text);
    let parsed = parser
        .deserialize_any(&mut members)
        .and_then(|()| parser.end());
    members.wanted?;
    parsed.map_err(|_| Cause::Json)
}

impl<'a> Members<'_, 'a> {
    /// Returns whether to read on. The rest is read even if it is not wanted, so that broken JSON always fails.
    fn offer(&mut self, key: &'a str, value: &'a RawValue) -> bool {
        if let Err(cause) = self.context.burn(3) {
            self.wanted = Err(cause);
        } else if matches!(self.wanted, Ok(true)) {
            self.wanted = (self.visit)((key, value.get()));
        }
        self.wanted.is_ok()
    }
}

impl<'a> de::Visitor<'a> for &mut Members<'_, 'a> {
    type Value = ();

    fn expecting(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("an object or an array")
    }

    fn visit_seq<A: SeqAccess<'a>>(self, mut items: A) -> Result<(), A::Error> {
        while items
            .next_element()?
            .is_some_and(|item| self.offer("", item))
        {}
        Ok(())
    }

    fn visit_map<A: MapAccess<'a>>(self, mut entries: A) -> Result<(), A::Error> {
        while let Some((key, value)) = entries.next_entry::<&RawValue, _>()? {
            if !self.offer(key.get(), value) {
                break;
            }
        }
        Ok(())
    }
}

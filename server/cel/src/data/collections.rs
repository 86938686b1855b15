//! Lists and maps, wherever their content is.

use super::protobuf::{self, Input, Kind, Slot};
use super::{Value, compare, json};
use crate::context::{Context, VALUE_BYTES};
use crate::error::Cause;

#[derive(Clone, Copy, Debug)]
pub(crate) enum List<'a> {
    Built(Span),
    Json(&'a str),
    /// A repeated field of this message.
    Repeated(Slot, &'a [u8]),
}

#[derive(Clone, Copy, Debug)]
pub(crate) enum Map<'a> {
    /// Keys and values alternate.
    Built(Span),
    Json(&'a str),
    /// The headers of this `LogRecord`.
    Headers(&'a [u8]),
    /// A map field of this message: the slots of the entries, and of the key and the value in each.
    Entries(&'a [Slot; 3], &'a [u8]),
}

/// A range of the values that the [`Context`] keeps.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Span {
    pub start: usize,
    pub end: usize,
}

/// The value of an entry of a map, not yet decoded.
#[derive(Clone, Copy)]
pub(crate) enum Lazy<'a> {
    Ready(Value<'a>),
    Json(&'a str),
    Field(Slot, &'a [u8]),
}

/// Gets each item, and returns whether it wants the next.
pub(crate) type Visit<'v, T> = &'v mut dyn FnMut(T) -> Result<bool, Cause>;

impl<'a> List<'a> {
    pub(crate) fn build(context: &Context<'a>, items: Vec<Value<'a>>) -> Value<'a> {
        Value::List(Self::Built(context.keep_values(items)))
    }

    pub(crate) fn each(
        self,
        context: &Context<'a>,
        visit: Visit<'_, Value<'a>>,
    ) -> Result<(), Cause> {
        match self {
            Self::Built(span) => {
                for index in span.start..span.end {
                    context.burn(1)?;
                    if !visit(context.value(index))? {
                        break;
                    }
                }
                Ok(())
            }
            Self::Json(text) => json::each(context, text, &mut |(_, item)| {
                visit(json::value(context, item)?)
            }),
            Self::Repeated(slot, message) => slot.each(context, message, &mut |item| {
                visit(slot.kind.decode(context, item)?)
            }),
        }
    }

    pub(crate) fn items(self, context: &Context<'a>) -> Result<Vec<Value<'a>>, Cause> {
        let mut items = Vec::new();
        self.each(context, &mut |item| {
            context.push(&mut items, item).map(|()| true)
        })?;
        Ok(items)
    }
}

impl<'a> Map<'a> {
    pub(crate) fn build(context: &Context<'a>, items: Vec<Value<'a>>) -> Result<Value<'a>, Cause> {
        use Value::{Bool, Int, Raw, String, Uint};

        let mut keys = items.iter().step_by(2);
        let count = keys.len();
        if let Some(key) =
            keys.find(|key| !matches!(key, Bool(_) | Int(_) | Uint(_) | String(_) | Raw(_)))
        {
            return Err(Cause::mismatch(&[*key]));
        }
        let map = Self::Built(context.keep_values(items));
        if map.entries(context)?.len() < count {
            return Err(Cause::RepeatedKey);
        }
        Ok(Value::Map(map))
    }

    pub(crate) fn get(
        self,
        context: &Context<'a>,
        wanted: Value<'a>,
    ) -> Result<Option<Lazy<'a>>, Cause> {
        if let (Self::Json(text), Value::String(name)) = (self, wanted) {
            return Ok(json::member(context, text, name)?.map(Lazy::Json));
        }
        let (mut found, mut alike) = (None, None);
        self.each(context, &mut |(key, value)| {
            if compare::equal(context, key, wanted)? {
                found = Some(value);
            } else if matches!(self, Self::Headers(_)) && is_same_header(key, wanted) {
                alike.get_or_insert(value);
            }
            Ok(found.is_none() || self.last_wins())
        })?;
        Ok(found.or(alike))
    }

    /// One entry for each key, in the order of the keys.
    pub(crate) fn entries(
        self,
        context: &Context<'a>,
    ) -> Result<Vec<(Value<'a>, Lazy<'a>)>, Cause> {
        let mut entries = Vec::new();
        self.each(context, &mut |entry| {
            context.reserve(2 * VALUE_BYTES)?;
            entries.push(entry);
            Ok(true)
        })?;
        if self.last_wins() {
            entries.reverse();
        }
        compare::distinct(context, &mut entries, |entry| entry.0)?;
        Ok(entries)
    }

    pub(crate) fn keys(self, context: &Context<'a>) -> Result<List<'a>, Cause> {
        let keys = self.entries(context)?.into_iter().map(|entry| entry.0);
        Ok(List::Built(context.keep_values(keys.collect())))
    }

    /// Parsers of protobuf and JSON take the last entry of a key. The broker takes the first of a header everywhere.
    fn last_wins(self) -> bool {
        !matches!(self, Self::Headers(_))
    }

    fn each(
        self,
        context: &Context<'a>,
        visit: Visit<'_, (Value<'a>, Lazy<'a>)>,
    ) -> Result<(), Cause> {
        const HEADERS: [Slot; 3] = protobuf::string_map(3, Kind::Raw);

        match self {
            Self::Built(span) => {
                for index in (span.start..span.end).step_by(2) {
                    if !visit((context.value(index), Lazy::Ready(context.value(index + 1))))? {
                        break;
                    }
                }
                Ok(())
            }
            Self::Json(text) => json::each(context, text, &mut |(key, value)| {
                visit((json::value(context, key)?, Lazy::Json(value)))
            }),
            Self::Headers(record) => Self::Entries(&HEADERS, record).each(context, visit),
            Self::Entries([entries, key, value], message) => {
                entries.each(context, message, &mut |entry: Input<'a>| {
                    visit((
                        key.get(context, entry.bytes())?,
                        Lazy::Field(*value, entry.bytes()),
                    ))
                })
            }
        }
    }
}

/// The HTTP routes store the name of a header in lower case and without their prefix, but a user knows it as it was sent.
fn is_same_header(stored: Value<'_>, wanted: Value<'_>) -> bool {
    const PREFIX: &[u8] = b"kelda-header-";

    let (Ok(stored), Ok(wanted)) = (stored.bytes(), wanted.bytes()) else {
        return false;
    };
    let name = match wanted.split_at_checked(PREFIX.len()) {
        Some((prefix, name)) if prefix.eq_ignore_ascii_case(PREFIX) => name,
        _ => wanted,
    };
    stored.eq_ignore_ascii_case(name) || stored.eq_ignore_ascii_case(wanted)
}

impl<'a> Lazy<'a> {
    pub(crate) fn decode(self, context: &Context<'a>) -> Result<Value<'a>, Cause> {
        match self {
            Self::Ready(value) => Ok(value),
            Self::Json(text) => json::value(context, text),
            Self::Field(slot, message) => slot.get(context, message),
        }
    }
}

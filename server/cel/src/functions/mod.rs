//! The operators and functions of the subset.
//!
//! The checker has counted the arguments of a call. Their types are tested again here, because they may have been `dyn`.
//! A function pays before it does work that grows with its arguments.

mod convert;
pub(crate) mod format;
pub(crate) mod operators;
mod strings;
pub(crate) mod time;

use chrono::{Datelike, Timelike};

use crate::context::Context;
use crate::data::{SECOND_NS, Value};
use crate::error::Cause;

/// With the receiver.
pub(crate) const ARGUMENTS_MAX: usize = 4;

pub(crate) type Outcome<'a> = Result<Value<'a>, Cause>;
pub(crate) type Run = for<'a> fn(&Context<'a>, &[Value<'a>]) -> Outcome<'a>;

/// A set of types, one bit for each.
pub(crate) type Types = u16;
pub(crate) const BOOL: Types = 1;
pub(crate) const INT: Types = 1 << 1;
pub(crate) const UINT: Types = 1 << 2;
pub(crate) const DOUBLE: Types = 1 << 3;
pub(crate) const STRING: Types = 1 << 4;
pub(crate) const BYTES: Types = 1 << 5;
pub(crate) const TIMESTAMP: Types = 1 << 6;
pub(crate) const DURATION: Types = 1 << 7;
pub(crate) const LIST: Types = 1 << 8;
pub(crate) const MAP: Types = 1 << 9;
pub(crate) const TYPE: Types = 1 << 10;
pub(crate) const NULL: Types = 1 << 11;
/// All but messages.
pub(crate) const ANY: Types = (1 << 12) - 1;
/// Marks a last parameter that may be left out.
pub(crate) const OPTIONAL: Types = 1 << 12;
pub(crate) const NUMBER: Types = INT | UINT | DOUBLE;
pub(crate) const TEXT: Types = STRING | BYTES;
pub(crate) const ORDERED: Types = BOOL | NUMBER | TEXT | TIMESTAMP | DURATION;

/// The name, the parameters, the result and the code of a function.
pub(crate) type Function = (&'static str, &'static [Types], Types, Run);

const SIZE: Function = ("size", &[TEXT | LIST | MAP], INT, operators::size);
pub(crate) const DATE: &[Types] = &[TIMESTAMP, STRING | OPTIONAL];
const SEARCH: &[Types] = &[STRING, STRING, INT | OPTIONAL];

#[rustfmt::skip]
pub(crate) const FUNCTIONS: &[Function] = &[
    SIZE,
    ("bool", &[BOOL | STRING], BOOL, convert::bool),
    ("bytes", &[TEXT], BYTES, |_, of| of[0].bytes().map(Value::Bytes)),
    ("double", &[NUMBER | STRING], DOUBLE, convert::double),
    ("duration", &[DURATION | STRING], DURATION, time::duration),
    ("dyn", &[ANY], ANY, |_, of| Ok(of[0])),
    ("int", &[NUMBER | STRING | TIMESTAMP], INT, convert::int),
    ("string", &[ORDERED], STRING, convert::string),
    ("timestamp", &[TIMESTAMP | STRING | NUMBER], TIMESTAMP, time::timestamp),
    ("type", &[ANY], TYPE, |_, of| Ok(Value::Type(of[0].type_name()))),
    ("uint", &[NUMBER | STRING], UINT, convert::uint),
];

/// The first parameter is the receiver.
#[rustfmt::skip]
pub(crate) const METHODS: &[Function] = &[
    SIZE,
    ("contains", &[STRING, STRING], BOOL, strings::contains),
    ("contains", &[BYTES, BYTES], BOOL, strings::contains),
    ("startsWith", &[STRING, STRING], BOOL, strings::starts_with),
    ("startsWith", &[BYTES, BYTES], BOOL, strings::starts_with),
    ("endsWith", &[STRING, STRING], BOOL, strings::ends_with),
    ("endsWith", &[BYTES, BYTES], BOOL, strings::ends_with),
    ("charAt", &[STRING, INT], STRING, strings::char_at),
    ("format", &[STRING, LIST], STRING, format::format),
    ("indexOf", SEARCH, INT, strings::index_of),
    ("lastIndexOf", SEARCH, INT, strings::last_index_of),
    ("join", &[LIST, STRING | OPTIONAL], STRING, strings::join),
    ("lowerAscii", &[STRING], STRING, |context, of| strings::map(context, of[0], str::to_ascii_lowercase)),
    ("upperAscii", &[STRING], STRING, |context, of| strings::map(context, of[0], str::to_ascii_uppercase)),
    ("replace", &[STRING, STRING, STRING, INT | OPTIONAL], STRING, strings::replace),
    ("split", SEARCH, LIST, strings::split),
    ("substring", &[STRING, INT, INT | OPTIONAL], STRING, strings::substring),
    ("trim", &[STRING], STRING, |context, of| Ok(Value::String(of[0].text(context)?.trim()))),
    ("getFullYear", DATE, INT, |context, of| time::part(context, of, |time| time.year() as u32)),
    ("getMonth", DATE, INT, |context, of| time::part(context, of, Datelike::month0)),
    ("getDate", DATE, INT, |context, of| time::part(context, of, Datelike::day)),
    ("getDayOfMonth", DATE, INT, |context, of| time::part(context, of, Datelike::day0)),
    ("getDayOfYear", DATE, INT, |context, of| time::part(context, of, Datelike::ordinal0)),
    ("getDayOfWeek", DATE, INT, |context, of| time::part(context, of, |time| time.weekday().num_days_from_sunday())),
    ("getHours", DATE, INT, HOURS),
    ("getHours", &[DURATION], INT, HOURS),
    ("getMinutes", DATE, INT, MINUTES),
    ("getMinutes", &[DURATION], INT, MINUTES),
    ("getSeconds", DATE, INT, SECONDS),
    ("getSeconds", &[DURATION], INT, SECONDS),
    ("getMilliseconds", DATE, INT, time::milliseconds),
    ("getMilliseconds", &[DURATION], INT, time::milliseconds),
    ("isInf", &[DOUBLE, INT | OPTIONAL], BOOL, operators::is_infinite),
    ("isNan", &[DOUBLE], BOOL, operators::is_nan),
    ("unique", &[LIST], BOOL, operators::unique),
];

const HOURS: Run = |context, of| time::units(context, of, 3600 * SECOND_NS, Timelike::hour);
const MINUTES: Run = |context, of| time::units(context, of, 60 * SECOND_NS, Timelike::minute);
const SECONDS: Run = |context, of| time::units(context, of, SECOND_NS, Timelike::second);

//! Turns the value of any flag, variable or key into the plain form that the flag's parser reads.
//!
//! The flag's type, its possible values and the name of its value in the help tell the kind. So a new flag needs no code
//! here, unless it brings a new name for a value. Users' own text, such as a key, a header or a command, stays as it is.

use std::{
    any::TypeId,
    ffi::{OsStr, OsString},
};

use clap::{Arg, ArgAction};

use super::{network, number, path, text};

/// Names of values that are no plain numbers, whatever their type: their parsers read units.
const MEASURES: [&str; 6] = ["DURATION", "POSITION", "RATE", "SECONDS", "SIZE", "TIME"];
/// Names of values that are names or addresses, which never begin or end with a space.
const NAMES: [&str; 22] = [
    "ADDRESSES",
    "CLUSTER",
    "FORMAT|TOPIC",
    "GROUP",
    "HOST:PORT",
    "ID",
    "IP",
    "KIND",
    "LOCATION",
    "NAME",
    "NODE",
    "POLICY",
    "PREFIX",
    "PRINCIPAL",
    "PRINCIPAL_GROUP",
    "SUBJECT",
    "SUBJECT:KIND=RATE",
    "TEXT",
    "TOPIC",
    "TOPIC=N",
    "URL",
    "ZONE",
];

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Kind {
    Word,
    Number,
    Measure,
    Name,
    Origin,
    LogFilter,
    File,
    Verbatim,
}

/// The values that `typed` stands for: one, or the elements of a list. Looks at the disk for the name of a file.
///
/// # Errors
/// Names the cause if a number is wrong or ambiguous. The flag's parser finds all other mistakes.
pub fn plain_values(flag: &Arg, typed: &OsStr) -> Result<Vec<OsString>, String> {
    let kind = kind(flag);
    let text = match (kind, typed.to_str()) {
        (Kind::File, _) => return Ok(vec![path::file(typed).into()]),
        (Kind::Verbatim, _) | (_, None) => return Ok(vec![typed.to_owned()]),
        (_, Some(text)) => text,
    };
    if !matches!(flag.get_action(), ArgAction::Append) {
        return Ok(vec![plain(flag, kind, text)?.into()]);
    }
    if kind == Kind::Number && number::is_grouped(text::clean(text), ',') {
        let advice = "repeat the flag, or leave out the comma";
        return Err(format!("it may be one number or a list: {advice}"));
    }
    let elements = text::list(text).into_iter();
    elements
        .map(|element| plain(flag, kind, element).map(OsString::from))
        .collect()
}

/// The name of a flag's value in the help.
pub fn value_name(flag: &Arg) -> &str {
    let name = flag.get_value_names().and_then(<[_]>::first);
    name.map_or("", |name| name.as_str())
}

fn kind(flag: &Arg) -> Kind {
    let integers = [
        TypeId::of::<u8>(),
        TypeId::of::<u16>(),
        TypeId::of::<u32>(),
        TypeId::of::<u64>(),
        TypeId::of::<usize>(),
        TypeId::of::<i32>(),
        TypeId::of::<i64>(),
    ];
    let parser = flag.get_value_parser();
    match value_name(flag) {
        _ if parser.possible_values().is_some() => Kind::Word,
        name if MEASURES.contains(&name) => Kind::Measure,
        _ if integers.iter().any(|it| parser.type_id() == *it) => Kind::Number,
        name if NAMES.contains(&name) => Kind::Name,
        "ORIGIN" => Kind::Origin,
        "FILTER" => Kind::LogFilter,
        "FILE" | "DIR" | "CERTIFICATE" => Kind::File,
        _ => Kind::Verbatim,
    }
}

fn plain(flag: &Arg, kind: Kind, typed: &str) -> Result<String, String> {
    let id = flag.get_id().as_str();
    let text = if id == "rate" || id.ends_with("_per_second") {
        number::per_second(typed)
    } else {
        text::clean(typed)
    };
    Ok(match kind {
        Kind::Word => possible_value(flag, text).unwrap_or_else(|| text.to_owned()),
        Kind::Number => number::whole(text)?.to_string(),
        Kind::Origin => network::origin(text),
        // Paths of modules are in lower case, and have no spaces.
        Kind::LogFilter => {
            let piece = |it: &str| Vec::from_iter(it.split('=').map(text::clean)).join("=");
            let pieces = text::list(text).into_iter().map(piece);
            Vec::from_iter(pieces).join(",").to_lowercase()
        }
        Kind::Name if ["ADDRESSES", "URL"].contains(&value_name(flag)) => network::url(text),
        // An empty prefix would select everything.
        Kind::Name if text.is_empty() && value_name(flag) == "PREFIX" => typed.to_owned(),
        Kind::Measure | Kind::Name | Kind::File | Kind::Verbatim => text.to_owned(),
    })
}

fn possible_value(flag: &Arg, typed: &str) -> Option<String> {
    let word = text::word(typed);
    let mut values = flag.get_value_parser().possible_values()?;
    let found = values.find(|it| {
        it.get_name_and_aliases()
            .any(|name| text::word(name) == word)
    })?;
    Some(found.get_name().to_owned())
}

//! The parameters of a URL, and the kinds of their values.

use bytes::Bytes;
use kelda_connect::refusal;
use kelda_proto::v1::{ErrorReason, StartPosition};
use kelda_types::parse::{
    duration::duration,
    number::whole,
    start,
    text::{clean, word},
};
use percent_encoding::percent_decode_str;
use tonic::Status;

/// Longest part of an unknown name that an error repeats.
const NAME_CHARACTERS_MAX: usize = 64;

/// Decoded parameters, in their order.
pub(crate) struct Query(Vec<(&'static str, Bytes)>);

impl Query {
    /// Refuses any name that is not `known`. A dash may stand for an underscore, as in the flags of the command line.
    pub(crate) fn parse(query: &str, known: &[&'static str]) -> Result<Self, Status> {
        let decode = |text: &str| Vec::from_iter(percent_decode_str(&text.replace('+', " ")));
        let mut parameters = Vec::new();
        for pair in query.split('&').filter(|it| !it.is_empty()) {
            let (name, value) = pair.split_once('=').unwrap_or((pair, ""));
            let typed = String::from_utf8_lossy(&decode(name)).into_owned();
            let name = typed.to_ascii_lowercase().replace('-', "_");
            let Some(name) = known.iter().find(|it| **it == name) else {
                let cause = if query.contains("filter=") && query.contains("&&") {
                    "unknown parameter; write the && of a filter as %26%26".to_owned()
                } else if known.is_empty() {
                    "unknown parameter; this route takes none".to_owned()
                } else {
                    format!("unknown parameter; this route takes {}", known.join(", "))
                };
                return Err(invalid(&typed, &cause));
            };
            parameters.push((*name, decode(value).into()));
        }
        Ok(Self(parameters))
    }

    /// Whether the parameter is given.
    pub(crate) fn has(&self, name: &str) -> bool {
        self.values(name).next().is_some()
    }

    /// The bytes of a parameter that may be repeated.
    pub(crate) fn values<'a>(&'a self, name: &'a str) -> impl Iterator<Item = &'a Bytes> {
        self.0.iter().filter(move |it| it.0 == name).map(|it| &it.1)
    }

    /// The values of a parameter that may be repeated, or have a list with commas.
    pub(crate) fn list<T>(
        &self,
        name: &str,
        parse: impl Fn(&str) -> Result<T, String>,
    ) -> Result<Vec<T>, Status> {
        let elements = self
            .values(name)
            .flat_map(|it| it.split(|byte| *byte == b','));
        elements
            .map(|it| parsed(name, it, |text| parse(clean(text))))
            .collect()
    }

    /// The value of a parameter that may be given once.
    pub(crate) fn get<T>(
        &self,
        name: &str,
        parse: impl FnOnce(&str) -> Result<T, String>,
    ) -> Result<Option<T>, Status> {
        self.bytes(name)?
            .map(|it| parsed(name, &it, parse))
            .transpose()
    }

    /// The same, for a parameter that need not be text.
    pub(crate) fn bytes(&self, name: &str) -> Result<Option<Bytes>, Status> {
        let mut values = self.values(name);
        match (values.next(), values.next()) {
            (value, None) => Ok(value.cloned()),
            _ => Err(invalid(name, "give it only once")),
        }
    }

    /// A parameter that is true if it stands alone.
    pub(crate) fn flag(&self, name: &str) -> Result<bool, Status> {
        Ok(self.optional_flag(name)?.unwrap_or(false))
    }

    /// The same, for a parameter whose absence differs from false.
    pub(crate) fn optional_flag(&self, name: &str) -> Result<Option<bool>, Status> {
        self.get(name, |text| match word(text).as_str() {
            "" | "true" | "1" | "yes" | "on" => Ok(true),
            "false" | "0" | "no" | "off" => Ok(false),
            _ => Err("expected true or false".to_owned()),
        })
    }

    /// The CEL expression, or an empty text. An empty parameter is most likely an unset variable of a script.
    pub(crate) fn filter(&self) -> Result<String, Status> {
        let filter = self.get("filter", |text| match text.trim() {
            "" => Err("give an expression, or leave the parameter out".to_owned()),
            _ => Ok(text.to_owned()),
        });
        Ok(filter?.unwrap_or_default())
    }

    /// A parameter that is one of a few words.
    pub(crate) fn choice<T: Copy>(
        &self,
        name: &str,
        choices: &[(&str, T)],
    ) -> Result<Option<T>, Status> {
        self.get(name, |text| {
            let chosen = choices.iter().find(|it| it.0 == word(text));
            let words = || Vec::from_iter(choices.iter().map(|it| it.0)).join(" or ");
            chosen
                .map(|it| it.1)
                .ok_or_else(|| format!("expected {}", words()))
        })
    }

    /// Refuses two parameters that contradict each other.
    pub(crate) fn not_both(&self, first: &str, second: &str) -> Result<(), Status> {
        if self.has(first) && self.has(second) {
            return Err(invalid(
                first,
                &format!("it cannot be combined with {second}"),
            ));
        }
        Ok(())
    }
}

/// The error for a parameter, a header or a part of the path.
pub(crate) fn invalid(name: &str, cause: &str) -> Status {
    let name = String::from_iter(name.chars().take(NAME_CHARACTERS_MAX));
    refusal(
        ErrorReason::InvalidField,
        &format!("{name}: {cause}"),
        &[("fields", &name)],
    )
}

/// Parses a value; an error has its name.
pub(crate) fn parsed<T>(
    name: &str,
    value: &[u8],
    parse: impl FnOnce(&str) -> Result<T, String>,
) -> Result<T, Status> {
    let text = str::from_utf8(value).map_err(|_| invalid(name, "it must be UTF-8"))?;
    parse(text).map_err(|cause| invalid(name, &cause))
}

/// A number that is not negative.
pub(crate) fn count<T: TryFrom<i128>>(text: &str) -> Result<T, String> {
    match whole(text)? {
        ..0 => Err("it must not be negative".to_owned()),
        number => T::try_from(number).map_err(|_| "the number is too large".to_owned()),
    }
}

pub(crate) fn milliseconds<T: TryFrom<u128>>(text: &str) -> Result<T, String> {
    T::try_from(duration(text)?.as_millis()).map_err(|_| "the duration is too long".to_owned())
}

/// Parses a time. People type the `+` of its zone as it is, which in a URL means a space.
pub(crate) fn zoned<T>(text: &str, parse: impl Fn(&str) -> Result<T, String>) -> Result<T, String> {
    parse(text).or_else(|cause| {
        let restored = text
            .rsplit_once(' ')
            .map(|(time, zone)| format!("{time}+{zone}"));
        restored.and_then(|it| parse(&it).ok()).ok_or(cause)
    })
}

/// A start as the command line takes it.
pub(crate) fn start_or_age(text: &str, now_ms: i64) -> Result<StartPosition, String> {
    zoned(text, |it| start::start_or_age(it, now_ms))
}

//! The values of the file. Each is read by the parser of its flag, and written so that it reads the same again.

use std::{borrow::Cow, fmt, ops::RangeInclusive};

use kelda_proto::{
    limits::PARTITIONS_MAX,
    v1::{GroupMode, MissedTicks, StartPosition, ValidationMode},
};
use kelda_server::{
    config::{
        number::whole,
        text::{clean, list, word},
    },
    machine::topic_config::Kind,
};
use schemars::{JsonSchema, Schema, SchemaGenerator, json_schema};
use serde::{
    Deserialize, Deserializer, Serialize, Serializer,
    de::{self, DeserializeSeed, SeqAccess, Visitor},
};
use serde_json::{Value, json};

use crate::{
    client::nearest,
    commands::{options, schedule},
    parse::{duration, size, start},
};

/// Stands for no filter, and is no valid one.
pub(in crate::commands::apply) const NO_FILTER: &str = "none";

const MODES: [(&str, GroupMode); 3] = [
    ("log", GroupMode::Log),
    ("queue", GroupMode::Queue),
    ("queue-by-key", GroupMode::QueueByKey),
];
const VALIDATIONS: [(&str, ValidationMode); 2] = [
    ("enforce", ValidationMode::Enforce),
    ("count", ValidationMode::Count),
];

/// Defines a value by its parser, the form in which it is written, and its JSON Schema.
macro_rules! value {
    ($name:ident($inner:ty), $read:expr, $write:expr, $schema:tt) => {
        #[derive(Clone, Debug)]
        pub(in crate::commands::apply) struct $name(pub(in crate::commands::apply) $inner);

        impl<'de> Deserialize<'de> for $name {
            fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
                let read: fn(&str) -> Result<$inner, String> = $read;
                read(&String::deserialize(from)?)
                    .map(Self)
                    .map_err(de::Error::custom)
            }
        }

        impl Serialize for $name {
            fn serialize<S: Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
                let write: fn($inner) -> _ = $write;
                write(self.clone().0).serialize(to)
            }
        }

        impl JsonSchema for $name {
            fn schema_name() -> Cow<'static, str> {
                stringify!($name).into()
            }

            fn json_schema(_: &mut SchemaGenerator) -> Schema {
                json_schema!($schema)
            }
        }
    };
}

macro_rules! count {
    ($name:ident, $min:expr, $max:expr) => {
        value!(
            $name(i32),
            |it| within(whole(it)?, $min..=$max, |it| it.to_string()),
            |it| it,
            {"type": ["integer", "string"], "minimum": $min, "maximum": $max}
        );
    };
}

macro_rules! milliseconds {
    ($name:ident, $range:expr) => {
        value!(
            $name(i32),
            |it| within(options::milliseconds(it)?, $range, duration::human),
            |it| duration::human(it.into()),
            {"type": ["string", "integer"], "maximum": 0, "examples": ["30s", "5m"]}
        );
    };
}

count!(Partitions, 1, PARTITIONS_MAX as i64);
count!(Attempts, 1, 1_000_000);
count!(WindowRecords, 1, 100_000);
count!(Percent, 0, 100);
count!(Rank, -1000, 1000);
count!(Weight, 1, 1000);
milliseconds!(KeyInterval, 0..=86_400_000);
milliseconds!(Lease, 100..=43_200_000);
milliseconds!(Delay, 0..=i32::MAX.into());
value!(Replicas(i32), replicas, |it| it, {"enum": [1, 3, 5]});
value!(
    Age(i64),
    options::milliseconds,
    duration::human,
    {"type": ["string", "integer"], "maximum": 0, "examples": ["0s", "1h", "7d"]}
);
value!(Flag(bool), flag, |it| it, {"type": "boolean"});
value!(
    Mode(GroupMode),
    |it| choice(it, "group-mode-", &MODES),
    mode_name,
    {"enum": ["log", "queue", "queue-by-key", "queue_by_key"]}
);
value!(
    Validation(ValidationMode),
    |it| choice(it, "validation-mode-", &VALIDATIONS),
    |it| it.to_string(),
    {"enum": ["enforce", "count"]}
);
value!(
    Start(String),
    |it| start::start(it).map(|_| it.to_owned()),
    |it| it,
    {"type": ["string", "integer"], "examples": ["earliest", "latest", "1h"]}
);
value!(
    Filter(String),
    filter,
    |it| if it.is_empty() { NO_FILTER.to_owned() } else { it },
    {"type": ["string", "boolean"]}
);
value!(Period(i64), schedule::period, duration::human, {"type": "string", "examples": ["30s", "1h"]});
value!(Missed(MissedTicks), schedule::missed_ticks, schedule::missed_name, {"enum": ["latest", "all", "skip"]});
value!(Verbatim(String), |it| Ok(it.to_owned()), |it| it, {"type": ["string", "number", "boolean"]});
value!(Rate(String), |it| Ok(it.to_owned()), |it| it, {"type": ["string", "integer"]});
value!(Text(String), |it| name(it).map(str::to_owned), |it| it, {"type": ["string", "number"]});

/// The values of a topic's setting.
pub(in crate::commands::apply) struct OfKind(pub(in crate::commands::apply) Kind);

impl OfKind {
    fn read(&self, typed: &str) -> Result<i64, String> {
        let (min, max) = self.0.bounds();
        let within = |value, show| within(value, min..=max, show).map(i64::from);
        match self.0 {
            Kind::Switch => flag(typed).map(i64::from),
            Kind::Age | Kind::Period => options::milliseconds(typed),
            Kind::Window => within(options::milliseconds(typed)?, duration::human),
            Kind::AgeLimit => not_zero(duration::duration_or_forever(typed)?, "forever"),
            Kind::Size(_) => within(size::size(typed)?.into(), exact_size),
            Kind::SizeLimit => not_zero(size::size_or_unlimited(typed)?, "unlimited"),
        }
    }

    pub(in crate::commands::apply) fn text(&self, value: i64) -> String {
        match self.0 {
            Kind::Switch => (value != 0).to_string(),
            Kind::Age | Kind::Period | Kind::Window | Kind::AgeLimit => duration::human(value),
            Kind::Size(_) | Kind::SizeLimit => exact_size(value),
        }
    }

    pub(super) fn schema(&self) -> Value {
        let mut schema = match self.0 {
            Kind::Switch => return json!({"type": ["boolean", "null"]}),
            Kind::Age | Kind::Period => json!({"maximum": 0, "examples": ["0s", "1h", "7d"]}),
            Kind::Window => json!({"maximum": 0, "examples": ["30s", "5m"]}),
            Kind::AgeLimit => json!({"maximum": -1, "examples": ["12h", "7d", "forever"]}),
            Kind::Size(_) => json!({"examples": ["64KiB", "1MiB"]}),
            Kind::SizeLimit => json!({"examples": ["1GiB", "unlimited"]}),
        };
        schema["type"] = json!(["string", "integer", "null"]);
        schema
    }
}

impl<'de> DeserializeSeed<'de> for OfKind {
    type Value = i64;

    fn deserialize<D: Deserializer<'de>>(self, from: D) -> Result<i64, D::Error> {
        self.read(&String::deserialize(from)?)
            .map_err(de::Error::custom)
    }
}

impl Start {
    pub(super) fn position(&self) -> Option<StartPosition> {
        start::start(&self.0).ok()
    }
}

fn within(value: i128, range: RangeInclusive<i64>, show: fn(i64) -> String) -> Result<i32, String> {
    let value = i32::try_from(value).ok();
    let value = value.filter(|it| range.contains(&i64::from(*it)));
    let (min, max) = range.into_inner();
    value.ok_or_else(|| format!("must be from {} to {}", show(min), show(max)))
}

fn not_zero(value: i64, unlimited: &str) -> Result<i64, String> {
    match value {
        0 => Err(format!(
            "must be more than 0; for no limit, write {unlimited}"
        )),
        _ => Ok(value),
    }
}

fn replicas(typed: &str) -> Result<i32, String> {
    match whole(typed)? {
        count @ (1 | 3 | 5) => Ok(count as i32),
        _ => Err("must be 1, 3 or 5".to_owned()),
    }
}

fn flag(typed: &str) -> Result<bool, String> {
    match word(typed).as_str() {
        "true" | "yes" | "on" | "t" | "y" | "1" => Ok(true),
        "false" | "no" | "off" | "f" | "n" | "0" => Ok(false),
        _ => Err("must be true or false".to_owned()),
    }
}

/// `prefix` is that of the names in the contract.
fn choice<T: Copy>(typed: &str, prefix: &str, choices: &[(&str, T)]) -> Result<T, String> {
    let typed = word(typed);
    let typed = typed.strip_prefix(prefix).unwrap_or(&typed);
    let found = choices.iter().find(|it| it.0 == typed);
    found.map(|it| it.1).ok_or_else(|| {
        let names = Vec::from_iter(choices.iter().map(|it| it.0.to_owned()));
        let hint = nearest::among(typed, names.iter()).map(|it| format!("; did you mean {it}?"));
        let hint = hint.unwrap_or_default();
        format!("must be one of {}{hint}", names.join(", "))
    })
}

fn filter(typed: &str) -> Result<String, String> {
    match options::filter(typed) {
        Ok(text) if text.eq_ignore_ascii_case(NO_FILTER) => Ok(String::new()),
        read => read.map_err(|cause| format!("{cause}: for no filter, write {NO_FILTER}")),
    }
}

fn name(typed: &str) -> Result<&str, String> {
    Some(clean(typed))
        .filter(|it| !it.is_empty())
        .ok_or_else(|| "is blank: give a value, or remove it".to_owned())
}

pub(in crate::commands::apply) fn mode_name(mode: GroupMode) -> &'static str {
    let found = MODES.iter().find(|it| it.1 == mode);
    found.map_or("unknown", |it| it.0)
}

/// A size in the largest unit that loses no byte.
pub(in crate::commands::apply) fn exact_size(bytes: i64) -> String {
    if bytes < 0 {
        return "unlimited".to_owned();
    }
    let binary = [
        ("TiB", 1 << 40),
        ("GiB", 1 << 30),
        ("MiB", 1 << 20),
        ("KiB", 1 << 10),
    ];
    let decimal = [("TB", 4), ("GB", 3), ("MB", 2), ("KB", 1)];
    let units = decimal.map(|(unit, power)| (unit, 1000_i64.pow(power)));
    let whole = units
        .into_iter()
        .chain(binary)
        .filter(|it| bytes % it.1 == 0);
    let (unit, size) = whole.max_by_key(|it| it.1).unwrap_or(("B", 1));
    format!("{}{unit}", bytes / size)
}

/// One name, or a list.
#[derive(Clone, Debug, Default, Serialize)]
pub(in crate::commands::apply) struct Names(pub(in crate::commands::apply) Vec<String>);

impl<'de> Deserialize<'de> for Names {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        from.deserialize_any(Self::default())
    }
}

impl<'de> Visitor<'de> for Names {
    type Value = Self;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a name or a list of names")
    }

    fn visit_str<E: de::Error>(self, typed: &str) -> Result<Self, E> {
        let names = list(name(typed).map_err(E::custom)?);
        Ok(Self(names.into_iter().map(str::to_owned).collect()))
    }

    fn visit_seq<A: SeqAccess<'de>>(mut self, mut items: A) -> Result<Self, A::Error> {
        while let Some(Text(name)) = items.next_element()? {
            self.0.push(name);
        }
        Ok(self)
    }
}

impl JsonSchema for Names {
    fn schema_name() -> Cow<'static, str> {
        "Names".into()
    }

    /// An editor takes names such as `007` or `null` for other types.
    fn json_schema(_: &mut SchemaGenerator) -> Schema {
        json_schema!({
            "type": ["array", "string", "number", "boolean"],
            "items": {"type": ["string", "number", "boolean", "null"]}
        })
    }
}

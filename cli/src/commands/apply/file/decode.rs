//! Lets serde read a [`Node`]. Each error gets its line, and each unknown key a suggestion.

use std::{collections::HashMap, fmt::Display, vec};

use kelda_server::config::text::word;
use serde::{
    de::{
        self, DeserializeSeed, Deserializer, IntoDeserializer, MapAccess, Visitor,
        value::SeqDeserializer,
    },
    forward_to_deserialize_any,
};

use super::{
    Mistake,
    spec::ROOT,
    tree::{Content, Entry, Node},
};
use crate::client::nearest;

/// Keys are quoted up to this length, which is too short for a token.
const QUOTED_CHARS_MAX: usize = 40;
/// Words of other systems, and the keys that mean the same but look different.
const SYNONYMS: [(&str, &str); 11] = [
    ("acls", "grants"),
    ("file", "proto"),
    ("path", "proto"),
    ("permissions", "grants"),
    ("queues", "groups"),
    ("read", "consume"),
    ("replicas", "replication-factor"),
    ("start", "from"),
    ("type", "message"),
    ("visibility-timeout", "lease"),
    ("write", "produce"),
];

impl de::Error for Mistake {
    fn custom<T: Display>(cause: T) -> Self {
        Self {
            line: None,
            cause: cause.to_string(),
        }
    }
}

impl Node {
    fn mistake(&self, expected: &str) -> Mistake {
        let found = match &self.content {
            Content::Empty => "has no value: give one, or remove the key".to_owned(),
            Content::Text(text) if text.contains(':') => {
                format!(
                    "must be {expected}: put each key on its own line, and a space after its colon"
                )
            }
            Content::Text(_) => format!("must be {expected}, not one value"),
            Content::List(_) => format!("must be {expected}, not a list"),
            Content::Map(_) => format!("must be {expected}, not a map"),
        };
        de::Error::custom(found)
    }

    fn entries(&self, expected: &str) -> Result<&[Entry], Mistake> {
        match &self.content {
            Content::Map(entries) => Ok(entries),
            Content::Empty => Ok(&[]),
            Content::List(items) if items.is_empty() => Ok(&[]),
            Content::Text(text) if text.eq_ignore_ascii_case("null") => Ok(&[]),
            _ => Err(self.mistake(expected)),
        }
    }
}

impl<'de> Deserializer<'de> for &'de Node {
    type Error = Mistake;

    /// For one name or a list of names.
    fn deserialize_any<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Mistake> {
        match &self.content {
            Content::Text(text) => visitor.visit_str(text),
            Content::List(items) => {
                visitor.visit_seq(SeqDeserializer::new(items.iter().map(|it| &**it)))
            }
            _ => Err(self.mistake("a name or a list of names")),
        }
    }

    fn deserialize_string<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Mistake> {
        match &self.content {
            Content::Text(text) => visitor.visit_str(text),
            _ => Err(self.mistake("one value")),
        }
    }

    /// A key without a value is not absent: an unset variable of a template leaves it so.
    fn deserialize_option<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Mistake> {
        visitor.visit_some(self)
    }

    fn deserialize_map<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Mistake> {
        let entries = self.entries("a map with each name as a key, as in `NAME: {}`")?;
        let entries = Vec::from_iter(entries.iter().map(|it| (&*it.key, it)));
        visitor.visit_map(Entries::new(entries))
    }

    fn deserialize_struct<V: Visitor<'de>>(
        self,
        name: &'static str,
        keys: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, Mistake> {
        let (mut entries, mut lines) = (Vec::new(), HashMap::new());
        let given = self.entries("a map of keys and values").map_err(|it| {
            let keys = keys.join(", ");
            <Mistake as de::Error>::custom(format!(
                "{it}; check its indentation; its keys are {keys}"
            ))
        });
        for entry in given? {
            let typed = word(&entry.key);
            let Some(key) = keys.iter().find(|it| **it == typed) else {
                if name == ROOT && typed.starts_with("x-") {
                    continue;
                }
                return Err(Mistake::at(entry.line, unknown(&entry.key, keys)));
            };
            match lines.insert(key, entry.line) {
                None => entries.push((*key, entry)),
                Some(_) if entry.is_merged => {}
                Some(first) => return Err(Mistake::repeated(entry.line, first)),
            }
        }
        visitor.visit_map(Entries::new(entries))
    }

    forward_to_deserialize_any! {
        bool i8 i16 i32 i64 u8 u16 u32 u64 f32 f64 char str bytes byte_buf unit unit_struct newtype_struct seq tuple
        tuple_struct enum identifier ignored_any
    }
}

impl<'de> IntoDeserializer<'de, Mistake> for &'de Node {
    type Deserializer = Self;

    fn into_deserializer(self) -> Self {
        self
    }
}

struct Entries<'de> {
    rest: vec::IntoIter<(&'de str, &'de Entry)>,
    current: Option<&'de Entry>,
}

impl<'de> Entries<'de> {
    fn new(entries: Vec<(&'de str, &'de Entry)>) -> Self {
        Self {
            rest: entries.into_iter(),
            current: None,
        }
    }
}

impl<'de> MapAccess<'de> for Entries<'de> {
    type Error = Mistake;

    fn next_key_seed<K: DeserializeSeed<'de>>(
        &mut self,
        seed: K,
    ) -> Result<Option<K::Value>, Mistake> {
        let Some((key, entry)) = self.rest.next() else {
            return Ok(None);
        };
        self.current = Some(entry);
        seed.deserialize(key.into_deserializer()).map(Some)
    }

    fn next_value_seed<V: DeserializeSeed<'de>>(&mut self, seed: V) -> Result<V::Value, Mistake> {
        let entry = self.current.expect("serde asks for the key first");
        seed.deserialize(&*entry.value)
            .map_err(|mistake| match mistake.line {
                Some(_) => mistake,
                None => {
                    let cause = format!("{:.QUOTED_CHARS_MAX$}: {}", entry.key, mistake.cause);
                    Mistake::at(entry.line, cause)
                }
            })
    }
}

fn unknown(typed: &str, keys: &[&str]) -> String {
    let (plain, names) = (
        word(typed),
        Vec::from_iter(keys.iter().map(ToString::to_string)),
    );
    // Other systems have the same words in another order, as in max-attempts or retention.ms.
    let shared = |key: &&String| {
        let stems = key.split('-').map(|it| it.trim_end_matches('s'));
        let (found, missing): (Vec<_>, Vec<_>) = stems.partition(|it| plain.contains(it));
        (found.concat().len(), usize::MAX - missing.len())
    };
    let alike = names.iter().rev().max_by_key(shared);
    let alike = alike.filter(|it| shared(it).0 > "max".len());
    let synonym = SYNONYMS.iter().find(|it| plain == it.0);
    let synonym = synonym.and_then(|it| names.iter().find(|name| name.as_str() == it.1));
    let similar = nearest::among(&plain, names.iter()).or(alike);
    let advice = match synonym.or(similar) {
        Some(nearest) => format!("did you mean {nearest}?"),
        None if plain == "schemas" => {
            "each topic has its own, as in `schema: {proto: FILE, message: NAME}`".to_owned()
        }
        None => format!(
            "check its indentation; the keys here are {}",
            keys.join(", ")
        ),
    };
    format!("unknown key {typed:.QUOTED_CHARS_MAX$}: {advice}")
}

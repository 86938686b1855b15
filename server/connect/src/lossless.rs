//! Finds what prost-reflect's parser drops in silence: the first of two equal members, and stray bits at the end of base64.

use std::{collections::BTreeSet, fmt};

use prost_reflect::Kind;
use serde::de::{DeserializeSeed, Deserializer, Error, MapAccess, SeqAccess, Visitor};

/// Checks a value, or a list of values, of this kind. It keeps only the names of the objects that are open.
#[derive(Clone, Copy)]
pub(crate) struct Lossless<'a>(pub(crate) Option<&'a Kind>);

/// A field has two names, so its number identifies it.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
enum Member {
    Field(u32),
    Key(String),
}

impl Lossless<'_> {
    fn member(self, name: &str) -> (Member, Option<Kind>) {
        let key = || Member::Key(name.to_owned());
        match self.0.and_then(Kind::as_message) {
            Some(entry) if entry.is_map_entry() => {
                (key(), Some(entry.map_entry_value_field().kind()))
            }
            // The well-known types have forms of their own.
            Some(message) if message.package_name() != "google.protobuf" => message
                .get_field_by_json_name(name)
                .or_else(|| message.get_field_by_name(name))
                .map_or_else(
                    || (key(), None),
                    |it| (Member::Field(it.number()), Some(it.kind())),
                ),
            _ => (key(), None),
        }
    }
}

impl<'de> DeserializeSeed<'de> for Lossless<'_> {
    type Value = ();

    fn deserialize<D: Deserializer<'de>>(self, parser: D) -> Result<(), D::Error> {
        parser.deserialize_any(self)
    }
}

impl<'de> Visitor<'de> for Lossless<'_> {
    type Value = ();

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("JSON")
    }

    fn visit_map<A: MapAccess<'de>>(self, mut members: A) -> Result<(), A::Error> {
        let mut seen = BTreeSet::new();
        while let Some(name) = members.next_key::<String>()? {
            let (member, kind) = self.member(&name);
            if !seen.insert(member) {
                return Err(Error::custom(format!("'{name:.80}' is given twice")));
            }
            members.next_value_seed(Lossless(kind.as_ref()))?;
        }
        Ok(())
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut items: A) -> Result<(), A::Error> {
        while items.next_element_seed(self)?.is_some() {}
        Ok(())
    }

    fn visit_str<E: Error>(self, text: &str) -> Result<(), E> {
        if matches!(self.0, Some(Kind::Bytes)) && has_stray_bits(text) {
            return Err(E::custom("invalid base64: it ends with stray bits"));
        }
        Ok(())
    }

    fn visit_bool<E>(self, _: bool) -> Result<(), E> {
        Ok(())
    }

    fn visit_i64<E>(self, _: i64) -> Result<(), E> {
        Ok(())
    }

    fn visit_u64<E>(self, _: u64) -> Result<(), E> {
        Ok(())
    }

    fn visit_f64<E>(self, _: f64) -> Result<(), E> {
        Ok(())
    }

    fn visit_unit<E>(self) -> Result<(), E> {
        Ok(())
    }
}

/// In an incomplete group, the last 4 or 2 bits of the last character belong to no byte, and every encoder leaves them 0.
fn has_stray_bits(base64: &str) -> bool {
    let digits = base64.trim_end_matches('=').as_bytes();
    match (digits.len() % 4, digits.last()) {
        (2, Some(last)) => !b"AQgw".contains(last),
        (3, Some(last)) => !b"AEIMQUYcgkosw048".contains(last),
        _ => false,
    }
}

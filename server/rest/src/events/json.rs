//! Parses a CloudEvent in the JSON event format.

use std::fmt;

use base64::{
    Engine as _, alphabet,
    engine::{DecodePaddingMode, GeneralPurpose, GeneralPurposeConfig},
};
use bytes::Bytes;
use http::HeaderName;
use kelda_proto::{
    limits::{HEADER_KEY_BYTES_MAX, RECORD_HEADERS_MAX},
    v1::Header,
};
use serde::{
    Deserializer as _,
    de::{self, MapAccess, Visitor},
};
use serde_json::value::RawValue;

use super::{ATTRIBUTE_PREFIX, Named, REQUIRED};
use crate::{
    call::{BINARY_TYPES, is_type},
    lines::trimmed,
};

const BASE64: GeneralPurpose = GeneralPurpose::new(
    &alphabet::STANDARD,
    GeneralPurposeConfig::new().with_decode_padding_mode(DecodePaddingMode::Indifferent),
);

/// An event whose data is still JSON text.
#[derive(Default)]
pub(super) struct Event<'a> {
    /// All but `datacontenttype`, sorted by name.
    pub(super) attributes: Vec<Header>,
    content_type: Option<String>,
    data: Option<&'a RawValue>,
    data_base64: Option<&'a RawValue>,
    /// Why a member was left out.
    flaw: Option<String>,
}

/// The data of an event, as binary mode would carry it.
pub(super) struct Data {
    pub(super) bytes: Bytes,
    pub(super) content_type: Option<String>,
    /// Whether a typed topic reads it as ProtoJSON.
    pub(super) is_json: bool,
}

/// Collects the members of an event. However many it has, the required attributes and the named ones are among them.
struct Members<'a>(&'a Named);

impl<'a> Event<'a> {
    /// Fails for a value that is no event.
    pub(super) fn parse(json: &'a [u8], named: &Named) -> Result<Self, String> {
        let mut parser = serde_json::Deserializer::from_slice(trimmed(json));
        let event = parser.deserialize_map(Members(named));
        let mut event = event.map_err(|it| it.to_string())?;
        parser.end().map_err(|it| it.to_string())?;
        event.required("ce-specversion")?;
        event.attributes.sort_by(|a, b| a.key.cmp(&b.key));
        Ok(event)
    }

    /// Takes the member that has the header `key` in binary mode.
    fn take(&mut self, key: &str, value: &'a RawValue, is_needed: bool) -> Result<(), String> {
        let name = key.strip_prefix(ATTRIBUTE_PREFIX).unwrap_or(key);
        let is_twice = match name {
            "data" => self.data.replace(value).is_some(),
            _ if value.get() == "null" => false,
            "data_base64" => self.data_base64.replace(value).is_some(),
            "datacontenttype" => self.content_type.replace(text(value)?).is_some(),
            _ if self.attributes.len() >= RECORD_HEADERS_MAX && !is_needed => {
                return Err(format!("it has more than {RECORD_HEADERS_MAX} attributes"));
            }
            _ if key.len() > HEADER_KEY_BYTES_MAX => {
                let most = HEADER_KEY_BYTES_MAX - ATTRIBUTE_PREFIX.len();
                return Err(format!("an attribute's name has more than {most} bytes"));
            }
            _ if name.is_empty() || HeaderName::try_from(key).is_err() => {
                return Err(format!("{name:?} is not the name of an attribute"));
            }
            _ if self.attributes.iter().any(|it| it.key == key) => true,
            _ => {
                let (key, value) = (key.to_owned(), text(value)?.into());
                self.attributes.push(Header {
                    key,
                    value,
                    null_value: false,
                });
                false
            }
        };
        if is_twice {
            return Err(format!("it has {name} twice"));
        }
        Ok(())
    }

    /// The value of the attribute that has this header in binary mode.
    pub(super) fn required(&self, header: &str) -> Result<&Bytes, String> {
        let found = self.attributes.iter().find(|it| it.key == header);
        let value = found.map(|it| &it.value).filter(|it| !it.is_empty());
        let name = header.strip_prefix(ATTRIBUTE_PREFIX).unwrap_or(header);
        value.ok_or_else(|| format!("it has no attribute {name}"))
    }

    /// Fails for an event that is not valid, or that would lose an attribute. Unless it `keeps_null`, null stands for no data.
    pub(super) fn data(&self, keeps_null: bool) -> Result<Data, String> {
        if let Some(flaw) = &self.flaw {
            return Err(flaw.clone());
        }
        for header in REQUIRED {
            self.required(header)?;
        }
        let declared = self.content_type.as_deref();
        let declares_json = declared.is_some_and(is_json_type);
        let declares_binary =
            declared.is_some_and(|it| BINARY_TYPES.iter().any(|name| is_type(it.as_bytes(), name)));
        let mut content_type = self.content_type.clone();
        // Many encoders write null for a member that is not set.
        let is_null = self.data.is_some_and(|it| it.get() == "null");
        let (bytes, is_json) = match (self.data, self.data_base64) {
            (Some(_), Some(_)) if !is_null => {
                return Err("it has both data and data_base64".to_owned());
            }
            (_, Some(encoded)) => {
                let bytes = BASE64.decode(text(encoded)?);
                let bytes = bytes.map_err(|_| "its data_base64 is not base64")?;
                (bytes, declares_json)
            }
            (Some(data), None)
                if (keeps_null || !is_null) && (declares_json || declared.is_none()) =>
            {
                content_type.get_or_insert_with(|| "application/json".to_owned());
                (data.get().as_bytes().to_vec(), true)
            }
            (Some(data), None) if !is_null => (text(data)?.into_bytes(), !declares_binary),
            _ => (Vec::new(), !declares_binary),
        };
        Ok(Data {
            bytes: bytes.into(),
            content_type,
            is_json,
        })
    }
}

/// The content of a string. Any other value stays as it was written, so that no number is rounded.
fn text(value: &RawValue) -> Result<String, String> {
    if value.get().starts_with('"') {
        return serde_json::from_str(value.get()).map_err(|it| it.to_string());
    }
    Ok(value.get().to_owned())
}

fn is_json_type(content_type: &str) -> bool {
    let essence = content_type.split(';').next().unwrap_or_default();
    let essence = essence.trim().to_ascii_lowercase();
    essence.ends_with("/json") || essence.ends_with("+json")
}

impl<'de> Visitor<'de> for Members<'_> {
    type Value = Event<'de>;

    fn expecting(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("an object")
    }

    fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<Event<'de>, A::Error> {
        let mut event = Event::default();
        while let Some((name, value)) = map.next_entry::<String, &RawValue>()? {
            let mut key = format!("{ATTRIBUTE_PREFIX}{name}");
            key.make_ascii_lowercase();
            let mut named = self.0.key.iter().chain(&self.0.idempotency_key);
            let is_needed = REQUIRED.contains(&key.as_str()) || named.any(|it| it.as_str() == key);
            match event.take(&key, value, is_needed) {
                Err(cause) if is_needed => return Err(de::Error::custom(cause)),
                outcome => event.flaw = event.flaw.or(outcome.err()),
            }
        }
        Ok(event)
    }
}

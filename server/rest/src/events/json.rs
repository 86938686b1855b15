//! Parses a CloudEvent in the JSON event format.

use std::fmt;

use base64::{
    Engine as _, alphabet,
    engine::{DecodePaddingMode, GeneralPurpose, GeneralPurposeConfig},
};
use bytes::Bytes;
use http::HeaderName;
use kelda_proto::{limits::RECORD_HEADERS_MAX, v1::Header};
use serde::{
    Deserialize, Deserializer,
    de::{self, MapAccess, Visitor},
};
use serde_json::value::RawValue;

use super::ATTRIBUTE_PREFIX;
use crate::{
    call::{BINARY_TYPES, is_type},
    lines::trimmed,
};

const REQUIRED: [&str; 4] = ["ce-specversion", "ce-id", "ce-source", "ce-type"];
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
}

/// The data of an event, as binary mode would carry it.
pub(super) struct Data {
    pub(super) bytes: Bytes,
    pub(super) content_type: Option<String>,
    /// Whether a typed topic reads it as ProtoJSON.
    pub(super) is_json: bool,
}

/// Those of an object, with their names in lower case.
struct Members<'a>(Vec<(String, &'a RawValue)>);

impl<'a> Event<'a> {
    pub(super) fn parse(json: &'a [u8]) -> Result<Self, String> {
        let Members(mut members) =
            serde_json::from_slice(trimmed(json)).map_err(|it| it.to_string())?;
        members.sort_by(|a, b| a.0.cmp(&b.0));
        if let Some(twice) = members.windows(2).find(|it| it[0].0 == it[1].0) {
            return Err(format!("it has {} twice", twice[0].0));
        }
        let mut event = Self::default();
        for (name, value) in members {
            match &*name {
                "data" => event.data = Some(value),
                _ if value.get() == "null" => {}
                "data_base64" => event.data_base64 = Some(value),
                "datacontenttype" => event.content_type = Some(text(value)?),
                _ => {
                    let key = format!("{ATTRIBUTE_PREFIX}{name}");
                    if name.is_empty() || HeaderName::try_from(&key).is_err() {
                        return Err(format!("{name:?} is not the name of an attribute"));
                    }
                    let value = text(value)?.into();
                    event.attributes.push(Header { key, value });
                }
            }
        }
        Ok(event)
    }

    /// The value of the attribute that has this header in binary mode.
    pub(super) fn required(&self, header: &str) -> Result<&Bytes, String> {
        let found = self.attributes.iter().find(|it| it.key == header);
        let value = found.map(|it| &it.value).filter(|it| !it.is_empty());
        let name = header.strip_prefix(ATTRIBUTE_PREFIX).unwrap_or(header);
        value.ok_or_else(|| format!("it has no attribute {name}"))
    }

    /// Fails for an event that is not valid.
    pub(super) fn data(&self) -> Result<Data, String> {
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
            (Some(data), None) if declares_json || declared.is_none() => {
                content_type.get_or_insert_with(|| "application/json".to_owned());
                (data.get().as_bytes().to_vec(), true)
            }
            (Some(data), None) if !is_null => (text(data)?.into_bytes(), !declares_binary),
            _ => (Vec::new(), false),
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

impl<'de> Deserialize<'de> for Members<'de> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_map(Self(Vec::new()))
    }
}

impl<'de> Visitor<'de> for Members<'de> {
    type Value = Self;

    fn expecting(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("an object")
    }

    fn visit_map<A: MapAccess<'de>>(mut self, mut map: A) -> Result<Self, A::Error> {
        while let Some((mut name, value)) = map.next_entry::<String, &RawValue>()? {
            // The data is no header.
            if self.0.len() > RECORD_HEADERS_MAX {
                let cause = format!("it has more than {RECORD_HEADERS_MAX} attributes");
                return Err(de::Error::custom(cause));
            }
            name.make_ascii_lowercase();
            self.0.push((name, value));
        }
        Ok(self)
    }
}

//! Turns a record into the body and the headers of its requests.

use bytes::Bytes;
use clap::Args;
use http::{HeaderMap, HeaderName, HeaderValue, header::CONTENT_TYPE};
use kelda_proto::v1::LogRecord;
use kelda_rest::record::Decoded;
use prost_types::Timestamp;
use serde::de::IgnoredAny;
use sha2::{Digest as _, Sha256};

use super::{
    credentials::Credentials,
    headers::{self, percent_encoded},
};
use crate::{parse::format::Located, trace::TraceContext};

/// Encoded, a longer key would pass the 4 KiB that some servers allow for a header.
const KEY_BYTES_MAX: usize = 1024;
const JSON: &str = "application/json";

#[derive(Clone, Debug, Default, Args)]
#[command(next_help_heading = "Content of a request")]
pub(super) struct MessageOptions {
    /// Send CloudEvents in binary mode, with the record's headers ce-NAME as their attributes
    #[arg(long)]
    pub(super) cloudevents: bool,
    /// Send this header of each record that has it; may be repeated
    #[arg(long = "copy-header", value_name = "NAME", value_parser = headers::copied_name)]
    pub(super) copied: Vec<HeaderName>,
}

/// A record, with the facts about it that the broker has told.
pub(super) struct Source<'a> {
    pub(super) located: Located<'a>,
    pub(super) attempt: u32,
    /// When its topic was created.
    pub(super) created: Timestamp,
    pub(super) is_typed: bool,
    pub(super) decoded: Option<Decoded>,
}

/// The parts of a request that do not depend on its time.
pub(super) struct Message {
    id: String,
    headers: HeaderMap,
    pub(super) body: Bytes,
}

impl Message {
    /// Fails with the detail for a dead letter if the record cannot be sent unchanged.
    pub(super) fn new(source: &Source<'_>, options: &MessageOptions) -> Result<Self, String> {
        let (located, record) = (&source.located, source.located.record);
        let (id, mut headers) = (id(located, source.created), HeaderMap::new());
        let body = match &source.decoded {
            Some(Ok(json)) => Bytes::copy_from_slice(json.get().as_bytes()),
            Some(Err(cause)) => {
                return Err(format!(
                    "a value that has no JSON form (--raw sends it as it is stored): {cause}"
                ));
            }
            None => record.value.clone().unwrap_or_default(),
        };
        if let Some(trace) = TraceContext::of_records([record]) {
            for (name, value) in trace.headers() {
                headers.insert(name, value.parse().expect("it is printable ASCII"));
            }
        }
        for name in &options.copied {
            if let Some(value) = header(record, name.as_str()) {
                let value = headers::value(value);
                let value =
                    value.ok_or_else(|| format!("a header {name} that is not printable ASCII"))?;
                headers.insert(name, value);
            }
        }
        if record.value.is_some() {
            headers.insert(CONTENT_TYPE, content_type(source, &body));
        } else {
            headers.insert("record-tombstone", HeaderValue::from_static("true"));
        }
        if options.cloudevents {
            add_attributes(located, &id, &mut headers)?;
        }
        headers.insert("record-topic", percent_encoded(located.topic.as_bytes()));
        headers.insert("record-partition", located.partition.into());
        headers.insert("record-offset", located.offset.into());
        headers.insert("record-attempt", source.attempt.into());
        if let Some(key) = record.key.as_ref().filter(|it| it.len() <= KEY_BYTES_MAX) {
            headers.insert("record-key", percent_encoded(key));
        }
        Ok(Self { id, headers, body })
    }

    /// The headers of a request at this Unix time. Those of the operator replace those of the record.
    pub(super) fn headers(&self, credentials: &Credentials, timestamp: i64) -> HeaderMap {
        let mut headers = self.headers.clone();
        headers.extend(credentials.headers.clone());
        headers.insert("webhook-id", percent_encoded(self.id.as_bytes()));
        headers.insert("webhook-timestamp", timestamp.into());
        if let Some(signature) = credentials.signature(&self.id, timestamp, &self.body) {
            let signature = HeaderValue::try_from(signature).expect("it is base64");
            headers.insert("webhook-signature", signature);
        }
        headers
    }
}

/// Receivers drop a request whose id they know, so this rule must never change.
///
/// The topic's time of creation tells clusters and recreated topics apart, and survives a restore. A restore gives offsets out
/// again, so the record's own time and content count too.
fn id(located: &Located<'_>, created: Timestamp) -> String {
    let record = located.record;
    let mut digest = Sha256::new()
        .chain_update(created.seconds.to_be_bytes())
        .chain_update(created.nanos.to_be_bytes())
        .chain_update(located.partition.to_be_bytes())
        .chain_update(located.offset.to_be_bytes())
        .chain_update(record.timestamp_ms.unwrap_or_default().to_be_bytes());
    for part in [
        Some(located.topic.as_bytes()),
        record.key.as_deref(),
        record.value.as_deref(),
    ] {
        digest.update(part.map_or(u64::MAX, |it| it.len() as u64).to_be_bytes());
        digest.update(part.unwrap_or_default());
    }
    let digest = digest.finalize();
    let digits = digest.iter().take(16).map(|it| format!("{it:02x}"));
    format!("msg_{}", String::from_iter(digits))
}

/// The last header of this name, in any case.
fn header<'a>(record: &'a LogRecord, name: &str) -> Option<&'a [u8]> {
    let mut headers = record.headers.iter();
    let found = headers.rfind(|it| it.key.eq_ignore_ascii_case(name))?;
    Some(&found.value)
}

fn content_type(source: &Source<'_>, body: &[u8]) -> HeaderValue {
    // The stored header of a typed record tells how the value came in, and not how it goes out.
    if source.decoded.is_some() {
        return HeaderValue::from_static(JSON);
    }
    if source.is_typed {
        return HeaderValue::from_static("application/protobuf");
    }
    let stored = header(source.located.record, "content-type").and_then(headers::media_type);
    stored.unwrap_or_else(
        || match str::from_utf8(body).map(serde_json::from_str::<IgnoredAny>) {
            Ok(Ok(_)) => HeaderValue::from_static(JSON),
            _ => HeaderValue::from_static("application/octet-stream"),
        },
    )
}

/// Adds the record's attributes, and the required ones that it lacks.
fn add_attributes(located: &Located<'_>, id: &str, headers: &mut HeaderMap) -> Result<(), String> {
    let media_type = headers.get(CONTENT_TYPE).and_then(|it| it.to_str().ok());
    if media_type.is_some_and(|it| {
        it.to_ascii_lowercase()
            .starts_with("application/cloudevents")
    }) {
        // The value is a whole event in structured mode.
        return Ok(());
    }
    let source = format!("/topics/{}", located.topic);
    for (name, value) in [
        ("ce-specversion", "1.0"),
        ("ce-id", id),
        ("ce-source", &source),
        ("ce-type", "io.kelda.record"),
    ] {
        headers.insert(name, percent_encoded(value.as_bytes()));
    }
    for header in &located.record.headers {
        let key = header.key.to_ascii_lowercase();
        // The binding has Content-Type in its place.
        if !key.starts_with("ce-") || key == "ce-datacontenttype" {
            continue;
        }
        let name = HeaderName::from_bytes(key.as_bytes()).ok();
        let name = name.filter(|_| str::from_utf8(&header.value).is_ok());
        let name =
            name.ok_or_else(|| format!("a header {key:?} that is no attribute of a CloudEvent"))?;
        headers.insert(name, percent_encoded(&header.value));
    }
    Ok(())
}

//! The routes of `TableService`: `/topics/TOPIC/` with `keys`, `keys/KEY`, `revisions/KEY` and `watch`.
//!
//! `get` and `write` serve one key under its `conditions`. `entries` parses a list or a watch, `feed` makes its calls, and `body`
//! writes its text.

mod body;
mod conditions;
mod entries;
mod feed;
mod get;
mod write;

use bytes::Bytes;
use http::{Method, request::Parts};
use kelda_proto::v1::{ConsumedRecord, KeyEntry, LogRecord};
use percent_encoding::percent_decode_str;
use tonic::Status;

pub(crate) use self::{entries::Entries, get::GetKey, write::WriteKey};
use crate::{
    query::invalid,
    route::{Operation, READ_METHODS, Refused},
};

/// Has the revision of a key, as the libraries and the command line take it.
pub(crate) const REVISION_HEADER: &str = "kelda-revision";
/// Says when the time to live of a key ends.
pub(crate) const EXPIRY_HEADER: &str = "kelda-expire-time-ms";

const KEY_METHODS: &str = "GET, HEAD, PUT, DELETE, OPTIONS";

/// Parses a request whose path has `kind` after the topic. All after the next slash is the key.
pub(crate) fn parse(topic: &str, kind: &str, head: &Parts) -> Result<Operation, Refused> {
    let key = head.uri.path().splitn(5, '/').nth(4);
    let allowed = match (kind, key) {
        ("keys", Some(_)) => KEY_METHODS,
        ("keys" | "watch", None) | ("revisions", Some(_)) => READ_METHODS,
        _ => return Err(Refused::Path),
    };
    if !allowed.split(", ").any(|it| head.method == it) {
        return Err(Refused::Method { allowed });
    }
    let (query, headers) = (head.uri.query().unwrap_or_default(), &head.headers);
    let (topic, key) = (topic.to_owned(), key.map(decoded).transpose()?);
    Ok(match (&head.method, kind, key) {
        (&Method::OPTIONS, ..) => Operation::Options { allowed },
        (_, "watch", _) => Operation::Entries(Entries::watch(topic, query, headers)?),
        (_, _, None) => Operation::Entries(Entries::list(topic, query, headers)?),
        (_, "revisions", Some(key)) => {
            Operation::Entries(Entries::revisions(topic, key, query, headers)?)
        }
        (&Method::PUT, _, Some(key)) => {
            Operation::WriteKey(WriteKey::put(topic, key, query, headers)?)
        }
        (&Method::DELETE, _, Some(key)) => {
            Operation::WriteKey(WriteKey::delete(topic, key, query, headers)?)
        }
        (_, _, Some(key)) => Operation::GetKey(GetKey::parse(topic, key, query, headers)?),
    })
}

/// A stray `%` shows that the client does not encode its keys, so some of them would name other keys.
fn decoded(key: &str) -> Result<Bytes, Status> {
    let mut escapes = key.split('%').skip(1);
    if !escapes.all(|it| it.bytes().take_while(u8::is_ascii_hexdigit).count() >= 2) {
        return Err(invalid("key", "percent-encode it, and write % as %25"));
    }
    Ok(percent_decode_str(key).collect())
}

/// An entry in the form that the other routes decode and show.
fn record(entry: &KeyEntry) -> ConsumedRecord {
    ConsumedRecord {
        offset: entry.revision(),
        record: Some(LogRecord {
            key: Some(entry.key.clone()),
            value: entry.value.clone(),
            headers: entry.headers.clone(),
            timestamp_ms: Some(entry.timestamp_ms),
            ..LogRecord::default()
        }),
        ..ConsumedRecord::default()
    }
}

//! The routes that stream entries: the keys of a topic, the revisions of a key, and a watch.

use bytes::Bytes;
use http::{HeaderMap, Response};
use kelda_proto::v1::{
    ListKeyRevisionsRequest, ListKeysRequest, WatchKeysRequest, watch_keys_request::Keys,
};
use kelda_types::parse::text::clean;
use tonic::{Status, body::Body};

use super::{
    body,
    conditions::Conditions,
    feed::{Call, Feed},
};
use crate::{
    call::Caller,
    decoder::Decoder,
    output::Style,
    query::{Query, count, parsed},
};

const SHARED_PARAMETERS: &[&str] = &["from", "max", "format", "raw", "emit_defaults"];
const PAGE_ENTRIES_MAX: u64 = 1000;

/// A checked request for entries.
#[derive(Debug)]
pub(crate) struct Entries {
    call: Call,
    /// The broker's token of a page or a watch.
    position: Option<String>,
    entries_max: u64,
    style: Style,
    is_raw: bool,
    emits_defaults: bool,
}

impl Entries {
    pub(super) fn list(topic: String, query: &str, headers: &HeaderMap) -> Result<Self, Status> {
        let query = parse(query, &["prefix", "keys_only"])?;
        let request = ListKeysRequest {
            topic,
            prefix: query.bytes("prefix")?.unwrap_or_default(),
            keys_only: query.flag("keys_only")?,
            page_size: page_size(&query)?,
            ..ListKeysRequest::default()
        };
        Self::new(Call::List(request), &query, headers)
    }

    pub(super) fn revisions(
        topic: String,
        key: Bytes,
        query: &str,
        headers: &HeaderMap,
    ) -> Result<Self, Status> {
        let query = parse(query, &["after"])?;
        let request = ListKeyRevisionsRequest {
            topic,
            key: Some(key),
            after_revision: query.get("after", count)?,
            page_size: page_size(&query)?,
            ..ListKeyRevisionsRequest::default()
        };
        Self::new(Call::Revisions(request), &query, headers)
    }

    pub(super) fn watch(topic: String, query: &str, headers: &HeaderMap) -> Result<Self, Status> {
        let query = parse(query, &["key", "prefix", "changes_only"])?;
        query.not_both("key", "prefix")?;
        let (key, prefix) = (query.bytes("key")?, query.bytes("prefix")?);
        let request = WatchKeysRequest {
            topic,
            keys: key.map(Keys::Key).or(prefix.map(Keys::Prefix)),
            changes_only: query.flag("changes_only")?,
            ..WatchKeysRequest::default()
        };
        Self::new(Call::Watch(request), &query, headers)
    }

    fn new(call: Call, query: &Query, headers: &HeaderMap) -> Result<Self, Status> {
        Conditions::refuse(headers)?;
        // An `EventSource` reconnects to its first URL, so the header wins.
        let position = match headers.get("last-event-id").filter(|it| !it.is_empty()) {
            Some(id) => Some(parsed("Last-Event-ID", id.as_bytes(), position)?),
            None => query.get("from", position)?,
        };
        Ok(Self {
            call,
            position,
            entries_max: query.get("max", count)?.unwrap_or(u64::MAX),
            style: Style::parse(query, headers)?,
            is_raw: query.flag("raw")?,
            emits_defaults: query.flag("emit_defaults")?,
        })
    }

    /// Responds after the first page, so that an early error has its HTTP status.
    pub(crate) async fn run(self, caller: Caller) -> Result<Response<Body>, Status> {
        let decoder = (!self.is_raw).then(|| Decoder::new(caller.clone(), self.emits_defaults));
        let (mut feed, style) = (Feed::new(caller, self.call), self.style);
        match feed.page(self.position.as_deref()).await {
            Ok(page) => {
                let body = body::new(
                    feed,
                    page,
                    self.position,
                    style.format,
                    decoder,
                    self.entries_max,
                );
                Ok(style.response(body))
            }
            Err(status) => style.refuse(status, self.position.as_deref()),
        }
    }
}

fn parse(query: &str, own: &[&'static str]) -> Result<Query, Status> {
    Query::parse(query, &[own, SHARED_PARAMETERS].concat())
}

fn page_size(query: &Query) -> Result<i32, Status> {
    let wanted = query.get("max", count)?.unwrap_or(u64::MAX);
    Ok(wanted.clamp(1, PAGE_ENTRIES_MAX) as i32)
}

/// An event repeats the position, so it must have no line end.
fn position(text: &str) -> Result<String, String> {
    let text = clean(text);
    if text.is_empty() || text.contains(char::is_control) {
        return Err("expected the position of an earlier response".to_owned());
    }
    Ok(text.to_owned())
}

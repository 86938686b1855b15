//! The body of a list or a watch. Like that of a read, it takes a page only when the connection asks for bytes.

use std::ops::Not;

use bytes::Bytes;
use futures::{StreamExt as _, stream};
use http_body::Frame;
use http_body_util::StreamBody;
use kelda_proto::v1::KeyEntry;
use serde::Serialize;
use serde_json::json;
use tonic::{Status, body::Body};

use super::{
    conditions::Tag,
    feed::{Feed, Page},
    record,
};
use crate::{
    call::{decode, unexpected},
    decoder::Decoder,
    output::{ABORT_DELAY, CHUNK_BYTES, Format, Output},
    record::{Content, Decoded},
};

#[derive(Serialize)]
struct Shown<'a> {
    topic: &'a str,
    partition: i32,
    revision: i64,
    #[serde(skip_serializing_if = "Option::is_none")]
    etag: Option<String>,
    #[serde(flatten)]
    content: Content<'a>,
    #[serde(skip_serializing_if = "Option::is_none")]
    expire_time_ms: Option<i64>,
    #[serde(skip_serializing_if = "Not::not")]
    deleted: bool,
    #[serde(skip_serializing_if = "Not::not")]
    expired: bool,
}

struct Writing {
    feed: Feed,
    /// `None` once it is written.
    page: Option<Page>,
    /// Resumes after the last page that is written in full.
    position: Option<String>,
    output: Output,
    /// `None` if the client wants the values as they are stored.
    decoder: Option<Decoder>,
    entries_left: u64,
    is_current: bool,
    has_ended: bool,
    abort: Option<Status>,
}

/// `page` is the first one, which follows `position`.
pub(super) fn new(
    feed: Feed,
    page: Page,
    position: Option<String>,
    format: Format,
    decoder: Option<Decoder>,
    entries_max: u64,
) -> Body {
    let mut writing = Writing {
        feed,
        page: Some(page),
        position,
        output: Output::new(format),
        decoder,
        entries_left: entries_max,
        is_current: false,
        has_ended: false,
        abort: None,
    };
    // An entry without an id may clear the one with which an `EventSource` has reconnected.
    if format == Format::Events && writing.position.is_some() {
        writing.mark("position", &json!({}));
    }
    let chunks = stream::unfold(writing, |mut writing| async move {
        let chunk = writing.next_chunk().await?;
        Some((chunk.map(Frame::data), writing))
    });
    Body::new(StreamBody::new(chunks.fuse()))
}

impl Writing {
    async fn next_chunk(&mut self) -> Option<Result<Bytes, Status>> {
        while self.output.text.is_empty() && !self.has_ended {
            if let Err(status) = self.advance().await {
                self.has_ended = true;
                self.output.error(&status, self.position.as_deref());
                // Lines have no mark at their end, so a client that ignores the error would take them for complete.
                self.abort = (self.output.format == Format::Lines).then_some(status);
            }
        }
        if !self.output.text.is_empty() {
            return Some(Ok(self.output.take()));
        }
        let status = self.abort.take()?;
        tokio::time::sleep(ABORT_DELAY).await;
        Some(Err(status))
    }

    /// Writes a chunk of a page.
    async fn advance(&mut self) -> Result<(), Status> {
        if let Some(decoder) = &mut self.decoder {
            decoder.release();
        }
        let mut page = match (self.page.take(), &self.position) {
            (Some(page), _) => page,
            (None, Some(position)) => Box::pin(self.feed.later_page(position)).await?,
            (None, None) => return Err(unexpected()),
        };
        self.write_entries(&mut page).await?;
        if page.entries.as_slice().is_empty() {
            self.finish(page);
        } else {
            self.page = Some(page);
        }
        self.has_ended |= self.entries_left == 0;
        if self.has_ended && self.output.format == Format::Events {
            self.mark("end", &json!({}));
        }
        Ok(())
    }

    async fn write_entries(&mut self, page: &mut Page) -> Result<(), Status> {
        let wanted = self.entries_left.min(page.entries.len() as u64) as usize;
        if page.schema_version != 0
            && wanted > 0
            && let Some(decoder) = &mut self.decoder
        {
            let (topic, entries) = (self.feed.topic(), &page.entries.as_slice()[..wanted]);
            let shown = decoder.first_of(topic, entries, |it| Ok(record(&decode(it.clone())?)));
            let shown = Box::pin(shown).await?;
            for (_, decoded) in shown {
                self.write_entry(page, decoded.as_ref())?;
            }
            return Ok(());
        }
        for _ in 0..wanted {
            self.write_entry(page, None)?;
            if self.output.text.len() >= CHUNK_BYTES {
                break;
            }
        }
        Ok(())
    }

    /// Writes the next entry. The last one of a page has the position.
    fn write_entry(&mut self, page: &mut Page, decoded: Option<&Decoded>) -> Result<(), Status> {
        let entry: KeyEntry = decode(page.entries.next().ok_or_else(unexpected)?)?;
        let record = record(&entry).record.unwrap_or_default();
        let deleted = entry.value.is_none() && self.feed.is_watch();
        let shown = Shown {
            topic: self.feed.topic(),
            partition: entry.partition,
            revision: entry.revision(),
            etag: (!deleted).then(|| Tag::new(page.topic_id, entry.revision()).to_string()),
            content: Content::from(&record).decoded(decoded),
            expire_time_ms: entry.expire_time_ms,
            deleted,
            expired: entry.expired,
        };
        let is_last = page.entries.as_slice().is_empty();
        let position = page.position.as_deref().filter(|_| is_last);
        self.output.event(None, &shown, position);
        self.entries_left -= 1;
        Ok(())
    }

    /// Moves past a page whose entries are written.
    fn finish(&mut self, page: Page) {
        let has_moved = self.position != page.position;
        self.position = page.position;
        self.has_ended = self.position.is_none();
        if page.is_current && !self.is_current {
            self.is_current = true;
            self.mark("current", &json!({ "current": true }));
        } else if self.feed.is_watch() && self.output.text.is_empty() {
            if has_moved {
                self.mark("position", &json!({}));
            } else {
                self.output.heartbeat();
            }
        }
    }

    fn mark(&mut self, name: &str, fields: &impl Serialize) {
        self.output
            .event(Some(name), fields, self.position.as_deref());
    }
}

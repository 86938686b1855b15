//! The text of a streamed response: lines of JSON, or server-sent events.

use std::time::Duration;

use bytes::Bytes;
use http::{HeaderMap, HeaderValue, Response};
use http_body_util::Full;
use kelda_connect::error_json;
use serde::Serialize;
use serde_json::json;
use tonic::{Status, body::Body};

use crate::{
    call::{accepts, response, write_line},
    query::Query,
    status,
};

/// A chunk ends with the record that fills it. Small records are many times larger as JSON, so a message may make many chunks.
pub(crate) const CHUNK_BYTES: usize = 32 << 10;
/// An abort discards whatever the connection has not written yet, so the line with the error gets a head start.
pub(crate) const ABORT_DELAY: Duration = Duration::from_millis(250);

const FORMATS: [(&str, Format); 2] = [("json", Format::Lines), ("sse", Format::Events)];
const EVENT_STREAM: &str = "text/event-stream";
/// Python's `requests` reads text that names no charset as Latin-1.
const EVENT_STREAM_UTF8: &str = "text/event-stream; charset=utf-8";
/// An `EventSource` keeps its delay for all later reconnects, so a long one would outlast its cause.
const RETRY_SECONDS_MAX: u64 = 10;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Format {
    /// One JSON object a line.
    Lines,
    /// Server-sent events.
    Events,
}

/// The form in which a client asks for a stream.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Style {
    pub(crate) format: Format,
    content_type: &'static str,
    /// Whether the client asks as an `EventSource` does.
    is_event_source: bool,
}

/// Text that waits to be sent.
pub(crate) struct Output {
    pub(crate) format: Format,
    pub(crate) text: Vec<u8>,
}

#[derive(Serialize)]
struct Line<'a, T> {
    #[serde(flatten)]
    fields: &'a T,
    #[serde(skip_serializing_if = "Option::is_none")]
    position: Option<&'a str>,
}

impl Style {
    pub(crate) fn parse(query: &Query, headers: &HeaderMap) -> Result<Self, Status> {
        let wants_events = accepts(headers, EVENT_STREAM);
        let (format, content_type) = match (query.choice("format", &FORMATS)?, wants_events) {
            (Some(Format::Events), _) | (None, true) => (Format::Events, EVENT_STREAM_UTF8),
            // A browser would save the lines to a file instead of showing them.
            _ if accepts(headers, "text/html") => (Format::Lines, "text/plain; charset=utf-8"),
            _ => (Format::Lines, "application/x-ndjson"),
        };
        Ok(Self {
            format,
            content_type,
            is_event_source: format == Format::Events && wants_events,
        })
    }

    pub(crate) fn response(self, body: Body) -> Response<Body> {
        let mut response = response(self.content_type, body);
        // Otherwise nginx holds records back until its buffer is full.
        let headers = response.headers_mut();
        headers.insert("x-accel-buffering", HeaderValue::from_static("no"));
        response
    }

    /// For a stream that could not start. Any status but 200 closes an `EventSource` for good, so it gets an error that may pass
    /// as an event, and reconnects. The event repeats the client's position, which an event without one may clear.
    pub(crate) fn refuse(
        self,
        status: Status,
        position: Option<&str>,
    ) -> Result<Response<Body>, Status> {
        if !self.is_event_source || !status::is_passing(&status) {
            return Err(status);
        }
        let seconds = status::retry_seconds(&status).unwrap_or(1);
        let retry_ms = 1000 * seconds.clamp(1, RETRY_SECONDS_MAX);
        let mut output = Output::new(Format::Events);
        output.text.extend(format!("retry: {retry_ms}\n").bytes());
        output.error(&status, position);
        Ok(response(
            self.content_type,
            Body::new(Full::new(output.take())),
        ))
    }
}

impl Output {
    pub(crate) fn new(format: Format) -> Self {
        Self {
            format,
            text: Vec::new(),
        }
    }

    /// Takes the text without its spare capacity, which no budget would count.
    pub(crate) fn take(&mut self) -> Bytes {
        std::mem::take(&mut self.text).into_boxed_slice().into()
    }

    /// Keeps proxies from closing an idle stream.
    pub(crate) fn heartbeat(&mut self) {
        match self.format {
            Format::Events => self.text.extend(b":\n\n"),
            // JSON may begin with spaces, whereas an empty line breaks a loop that parses each line.
            Format::Lines => self.text.push(b' '),
        }
    }

    pub(crate) fn error(&mut self, status: &Status, position: Option<&str>) {
        self.event(
            Some("error"),
            &json!({ "error": error_json(status) }),
            position,
        );
    }

    pub(crate) fn event(
        &mut self,
        name: Option<&str>,
        fields: &impl Serialize,
        position: Option<&str>,
    ) {
        let line = Line { fields, position };
        if self.format == Format::Lines {
            return write_line(&mut self.text, &line);
        }
        for (label, value) in [("event: ", name), ("id: ", position)] {
            if let Some(value) = value {
                self.text.extend([label, value, "\n"].concat().bytes());
            }
        }
        self.text.extend(b"data: ");
        write_line(&mut self.text, &line);
        self.text.push(b'\n');
    }
}

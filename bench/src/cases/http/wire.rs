//! The bytes of an append and of its ack: HTTP/2 frames (RFC 9113) or HTTP/1.1.

use std::fmt;

use anyhow::{Result, bail};
use base64::{Engine as _, prelude::BASE64_STANDARD};
use prost::Message as _;
use serde_json::json;

use super::TOPIC;
use crate::{
    attacks::{
        framed,
        raw::{END_HEADERS, HEADERS, PREFACE, SETTINGS, frame},
    },
    grpc,
};

const DATA: u8 = 0;
const PING: u8 = 6;
const WINDOW_UPDATE: u8 = 8;
/// Flags.
const END_STREAM: u8 = 1;
const ACK: u8 = 1;
const FRAME_HEAD_BYTES: usize = 9;
/// `POST` and `http` in the static table of HPACK (RFC 7541).
const POST: [u8; 2] = [0x83, 0x86];
/// Path, authority and content type in the static table. The first request adds its values to the dynamic table, as a gRPC library does.
const FIELDS: [u8; 3] = [4, 1, 31];
/// The same three from the dynamic table.
const INDEXED: [u8; 3] = [0xc0, 0xbf, 0xbe];
const PRODUCE: &str = "/kelda.v1.ProduceService/Produce";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Protocol {
    Grpc,
    Http1(Body),
    Http2(Body),
}

/// The forms of a produce over HTTP.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Body {
    Json,
    Protobuf,
    Plain,
}

impl Protocol {
    fn is_http1(self) -> bool {
        matches!(self, Self::Http1(_))
    }

    /// The values of [`FIELDS`].
    fn fields(self) -> [String; 3] {
        let route = format!("/topics/{TOPIC}");
        let (path, content_type) = match self {
            Self::Http1(body) | Self::Http2(body) => match body {
                Body::Json => (PRODUCE, "application/json"),
                Body::Protobuf => (PRODUCE, "application/proto"),
                Body::Plain => (route.as_str(), "application/octet-stream"),
            },
            Self::Grpc => (PRODUCE, "application/grpc"),
        };
        [path, "localhost", content_type].map(str::to_owned)
    }
}

impl Body {
    fn name(self) -> &'static str {
        match self {
            Self::Json => "Connect with JSON",
            Self::Protobuf => "Connect with protobuf",
            Self::Plain => "plain route",
        }
    }
}

impl fmt::Display for Protocol {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Grpc => f.write_str("gRPC"),
            Self::Http1(body) => write!(f, "{}: HTTP/1.1", body.name()),
            Self::Http2(body) => write!(f, "{}: HTTP/2", body.name()),
        }
    }
}

/// One connection.
pub(super) struct Wire {
    protocol: Protocol,
    request: Vec<u8>,
    next_stream: u32,
    /// To be written.
    pub(super) unsent: Vec<u8>,
}

impl Wire {
    pub(super) fn new(protocol: Protocol, record_bytes: usize) -> Self {
        let value = "x".repeat(record_bytes);
        let append = grpc::append(TOPIC, vec![grpc::record(None, record_bytes)]);
        let encode = |body| match body {
            Body::Json => {
                let records = json!({"records": [{"value": BASE64_STANDARD.encode(&value)}]});
                let request = json!({"topic": TOPIC, "recordSet": records});
                request.to_string().into_bytes()
            }
            Body::Protobuf => append.encode_to_vec(),
            Body::Plain => value.as_bytes().to_vec(),
        };
        let (unsent, request) = match protocol {
            Protocol::Grpc => (http2_greeting(), framed(&append)),
            Protocol::Http2(body) => (http2_greeting(), encode(body)),
            Protocol::Http1(body) => {
                let ([path, host, content_type], body) = (protocol.fields(), encode(body));
                let head = format!(
                    "POST {path} HTTP/1.1\r\nhost: {host}\r\ncontent-type: {content_type}\r\ncontent-length: {}\r\n\r\n",
                    body.len()
                );
                (Vec::new(), [head.into_bytes(), body].concat())
            }
        };
        Self {
            protocol,
            request,
            next_stream: 1,
            unsent,
        }
    }

    /// Queues an append.
    pub(super) fn request(&mut self) {
        if self.protocol.is_http1() {
            return self.unsent.extend(&self.request);
        }
        let mut head = POST.to_vec();
        if self.next_stream == 1 {
            for (name, value) in FIELDS.into_iter().zip(self.protocol.fields()) {
                head.extend([0x40 | name, value.len() as u8]);
                head.extend(value.bytes());
            }
        } else {
            head.extend(INDEXED);
        }
        let (unsent, stream) = (&mut self.unsent, self.next_stream);
        frame(unsent, (HEADERS, END_HEADERS), stream, &head);
        frame(unsent, (DATA, END_STREAM), stream, &self.request);
        self.next_stream += 2;
    }

    /// Takes the whole frames or responses of `unread`, and counts the acks among them. Fails if an append was refused, except
    /// over HTTP.
    pub(super) fn acks(&mut self, unread: &mut Vec<u8>) -> Result<usize> {
        let (mut rest, mut acks) = (&unread[..], 0);
        while let Some(length) = self.length(rest) {
            let (next, behind) = rest.split_at(length);
            acks += usize::from(self.is_ack(next)?);
            rest = behind;
        }
        unread.drain(..unread.len() - rest.len());
        Ok(acks)
    }

    fn length(&self, bytes: &[u8]) -> Option<usize> {
        if self.protocol.is_http1() {
            return response_length(bytes);
        }
        let [high, middle, low] = *bytes.first_chunk()?;
        let length = FRAME_HEAD_BYTES + u32::from_be_bytes([0, high, middle, low]) as usize;
        (length <= bytes.len()).then_some(length)
    }

    fn is_ack(&mut self, next: &[u8]) -> Result<bool> {
        if self.protocol.is_http1() {
            return Ok(true);
        }
        let (head, payload) = next.split_at(FRAME_HEAD_BYTES);
        match (head[3], head[4]) {
            (DATA, _) => return Ok(!payload.is_empty()),
            // An error has no headers before its trailers, so they begin with `:status 200`.
            (HEADERS, flags) if flags & END_STREAM != 0 && payload.first() == Some(&0x88) => {
                bail!("Kelda refuses an append")
            }
            (SETTINGS, 0) => frame(&mut self.unsent, (SETTINGS, ACK), 0, &[]),
            (PING, 0) => frame(&mut self.unsent, (PING, ACK), 0, payload),
            (HEADERS | SETTINGS | WINDOW_UPDATE, _) => {}
            (kind, _) => bail!("Kelda sends a frame of type {kind}"),
        }
        Ok(false)
    }
}

fn http2_greeting() -> Vec<u8> {
    let mut greeting = PREFACE.to_vec();
    frame(&mut greeting, (SETTINGS, 0), 0, &[]);
    // Enough for all acks of a run.
    let window = (1_u32 << 30).to_be_bytes();
    frame(&mut greeting, (WINDOW_UPDATE, 0), 0, &window);
    greeting
}

/// The length of the first response of HTTP/1.1, once it is whole.
fn response_length(bytes: &[u8]) -> Option<usize> {
    let head = bytes.windows(4).position(|it| it == b"\r\n\r\n")? + 4;
    let mut lines = str::from_utf8(&bytes[..head]).ok()?.lines();
    let body = lines.find_map(|line| line.strip_prefix("content-length: "))?;
    let length = head + body.parse::<usize>().ok()?;
    (length <= bytes.len()).then_some(length)
}

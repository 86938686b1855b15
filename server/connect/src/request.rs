//! The three forms of a Connect request, and how each becomes an encoded message.

use base64::{Engine as _, engine::general_purpose::URL_SAFE_NO_PAD};
use bytes::Bytes;
use http::{HeaderMap, HeaderName, HeaderValue, Method, Request, Uri, header, request::Parts};
use kelda_proto::{limits::REQUEST_BYTES_MAX, v1::ErrorReason};
use percent_encoding::percent_decode_str;
use prost_reflect::MessageDescriptor;
use tonic::{Status, body::Body};

use crate::{
    Encoding, JSON_BYTES_MAX, Room,
    backend::{PREFIX_BYTES, announced},
    error::{internal, malformed, refusal},
    from_json,
    precheck::{Precheck, topic_in},
    read_body,
};

pub(crate) static STREAM_ENCODING: HeaderName = HeaderName::from_static("connect-content-encoding");
/// The flag of a compressed message in a stream.
pub(crate) const COMPRESSED: u8 = 1;
/// Health checks need no credentials, so they must stay cheap.
const HEALTH_BYTES_MAX: usize = 4 << 10;

/// How a request carries its message.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Form {
    /// In the query.
    Get,
    /// As its body.
    Unary,
    /// In an envelope.
    Stream,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Codec {
    Json,
    Proto,
}

/// The message of a request, still unread.
pub(crate) struct Unread {
    source: Source,
    encoding: Encoding,
}

enum Source {
    Query(Uri),
    Body(Body),
    Envelope(Body),
}

/// Whether a request has the form of a Connect call, whatever its path. No HTML form can send such a POST.
pub fn is_call<B>(request: &Request<B>) -> bool {
    match *request.method() {
        Method::GET => parameter(request.uri(), "encoding").is_some(),
        Method::POST => form_of(request).is_some(),
        _ => false,
    }
}

/// Of a GET or a POST.
pub(crate) fn form_of<B>(request: &Request<B>) -> Option<(Form, Codec)> {
    if request.method() == Method::GET {
        return match parameter(request.uri(), "encoding")? {
            "json" => Some((Form::Get, Codec::Json)),
            "proto" => Some((Form::Get, Codec::Proto)),
            _ => None,
        };
    }
    let given = request.headers().get(header::CONTENT_TYPE)?.to_str().ok()?;
    let given = given.split(';').next()?.trim();
    let forms = [Form::Unary, Form::Stream].into_iter();
    let mut known = forms.flat_map(|form| [(form, Codec::Json), (form, Codec::Proto)]);
    known.find(|&(form, codec)| given.eq_ignore_ascii_case(content_type(form, codec)))
}

pub(crate) fn content_type(form: Form, codec: Codec) -> &'static str {
    match (form, codec) {
        (Form::Stream, Codec::Json) => "application/connect+json",
        (Form::Stream, Codec::Proto) => "application/connect+proto",
        (_, Codec::Json) => "application/json",
        (_, Codec::Proto) => "application/proto",
    }
}

/// The value is still percent-encoded.
fn parameter<'a>(uri: &'a Uri, name: &str) -> Option<&'a str> {
    uri.query()?
        .split('&')
        .find_map(|pair| pair.strip_prefix(name)?.strip_prefix('='))
}

/// Replaces Connect's version and timeout with the headers of gRPC.
pub(crate) fn translate_head(head: &mut Parts) -> Result<(), Status> {
    let version = head.headers.remove("connect-protocol-version");
    if version.is_some_and(|it| it != "1")
        || parameter(&head.uri, "connect").is_some_and(|it| it != "v1")
    {
        return Err(malformed(
            "only version 1 of the Connect protocol is supported",
        ));
    }
    translate_timeout(&mut head.headers)
}

fn translate_timeout(headers: &mut HeaderMap) -> Result<(), Status> {
    let Some(value) = headers.remove("connect-timeout-ms") else {
        return Ok(());
    };
    let digits = value
        .to_str()
        .ok()
        .filter(|it| it.len() <= 10 && !it.starts_with('+'));
    let timeout = match digits.and_then(|it| it.parse::<u64>().ok()) {
        // gRPC has only eight digits.
        Some(ms @ ..100_000_000) => format!("{ms}m"),
        Some(ms) => format!("{}S", ms.div_ceil(1000)),
        None => {
            return Err(malformed(
                "the header Connect-Timeout-Ms must have one to ten digits",
            ));
        }
    };
    headers.insert(
        "grpc-timeout",
        HeaderValue::try_from(timeout).map_err(internal)?,
    );
    Ok(())
}

impl Unread {
    pub(crate) fn new(form: Form, head: &Parts, body: Body) -> Result<Self, Status> {
        let (source, encoding) = match form {
            Form::Get => {
                let name = parameter(&head.uri, "compression").unwrap_or_default();
                (
                    Source::Query(head.uri.clone()),
                    Encoding::named(name.as_bytes())?,
                )
            }
            Form::Unary => (Source::Body(body), Encoding::of(&head.headers)?),
            Form::Stream => (
                Source::Envelope(body),
                Encoding::in_header(&head.headers, &STREAM_ENCODING)?,
            ),
        };
        Ok(Self { source, encoding })
    }

    /// The message as protobuf. Its room is given back then: the gRPC service counts what it reads.
    pub(crate) async fn read(
        self,
        codec: Codec,
        descriptor: MessageDescriptor,
        room: Room,
        precheck: Option<Precheck>,
    ) -> Result<Bytes, Status> {
        let bytes_max = match codec {
            _ if descriptor.package_name() == "grpc.health.v1" => HEALTH_BYTES_MAX,
            Codec::Json => JSON_BYTES_MAX,
            Codec::Proto => REQUEST_BYTES_MAX,
        };
        let (message, mut room) = match self.source {
            Source::Query(uri) => {
                self.encoding
                    .decompress(in_query(&uri)?, bytes_max, room)
                    .await?
            }
            Source::Body(body) => read_body(body, self.encoding, bytes_max, room).await?,
            Source::Envelope(body) => {
                let (bytes, room) =
                    read_body(body, Encoding::Identity, PREFIX_BYTES + bytes_max, room).await?;
                let encoding = check_envelope(&bytes, self.encoding)?;
                encoding
                    .decompress(bytes.slice(PREFIX_BYTES..), bytes_max, room)
                    .await?
            }
        };
        if codec == Codec::Proto {
            return Ok(message);
        }
        if let Some(precheck) = precheck.filter(Precheck::is_set) {
            let (json, input) = (message.clone(), descriptor.clone());
            let topic;
            let find = move |room| Ok((topic_in(&json, input.full_name())?, room));
            (topic, room) = room.offload(message.len(), find).await?;
            if let Some(topic) = topic {
                precheck.run(&topic).await?;
            }
        }
        room.offload(message.len(), move |mut room| {
            from_json(&descriptor, &message, &mut room)
        })
        .await
    }
}

fn in_query(uri: &Uri) -> Result<Bytes, Status> {
    let message = parameter(uri, "message")
        .unwrap_or_default()
        .replace('+', " ");
    let mut message: Vec<u8> = percent_decode_str(&message).collect();
    if parameter(uri, "base64") == Some("1") {
        while message.pop_if(|it| *it == b'=').is_some() {}
        let invalid = |_| malformed("the parameter `message` is not URL-safe base64");
        message = URL_SAFE_NO_PAD.decode(&message).map_err(invalid)?;
    }
    Ok(message.into())
}

/// Returns the encoding of the one message in a body. The protocol prescribes the codes UNIMPLEMENTED and INTERNAL here.
fn check_envelope(body: &[u8], declared: Encoding) -> Result<Encoding, Status> {
    let surplus =
        announced(body).and_then(|length| (body.len() - PREFIX_BYTES).checked_sub(length));
    match (body.first(), surplus) {
        (Some(0), Some(0)) => Ok(Encoding::Identity),
        (Some(&COMPRESSED), Some(0)) if declared == Encoding::Identity => Err(internal(
            "the message is compressed, but Connect-Content-Encoding is missing",
        )),
        (Some(&COMPRESSED), Some(0)) => Ok(declared),
        (None, _) | (Some(&(0 | COMPRESSED)), Some(PREFIX_BYTES..)) => Err(refusal(
            ErrorReason::Unimplemented,
            "this method takes exactly one request message",
            &[],
        )),
        _ => Err(malformed(
            "the request of a stream must be one envelope: a byte of flags, the length in four bytes (big-endian), and the message",
        )),
    }
}

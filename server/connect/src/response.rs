//! Turns the response of a gRPC call into that of a Connect call.

use std::collections::BTreeMap;

use bytes::Bytes;
use futures::{StreamExt as _, stream};
use http::{HeaderMap, HeaderName, HeaderValue, Response, header};
use http_body::Frame;
use http_body_util::{Full, StreamBody};
use prost_reflect::MessageDescriptor;
use serde_json::json;
use tonic::{Status, body::Body};

use crate::{
    Encoding, Messages, Turns,
    backend::envelope,
    error_json, error_response,
    request::{COMPRESSED, Codec, Form, STREAM_ENCODING, content_type},
    to_json,
};

static STREAM_ACCEPT_ENCODING: HeaderName = HeaderName::from_static("connect-accept-encoding");
/// The flag of the last envelope of a stream, which has its status.
const END_OF_STREAM: u8 = 2;
/// Compressing less saves hardly a packet.
const COMPRESSED_BYTES_MIN: usize = 4 << 10;

/// Writes responses as one client wants them.
#[derive(Clone)]
pub(crate) struct Responder {
    form: Form,
    codec: Codec,
    accepted: Encoding,
    descriptor: MessageDescriptor,
    turns: Turns,
}

impl Responder {
    pub(crate) fn new(
        form: Form,
        codec: Codec,
        descriptor: MessageDescriptor,
        request: &HeaderMap,
        turns: Turns,
    ) -> Self {
        let accepted = match form {
            Form::Stream => Encoding::accepted(request, &STREAM_ACCEPT_ENCODING),
            Form::Get | Form::Unary => Encoding::accepted(request, &header::ACCEPT_ENCODING),
        };
        Self {
            form,
            codec,
            accepted,
            descriptor,
            turns,
        }
    }

    pub(crate) async fn respond(self, called: Result<Messages, Status>) -> Response<Body> {
        match (self.form, called) {
            (Form::Stream, Ok(messages)) => self.stream(messages),
            (Form::Stream, Err(status)) => {
                let end = end_of_stream(Some(&status), status.metadata().as_ref());
                self.response(Body::new(Full::new(end)), Encoding::Identity)
            }
            (_, Ok(messages)) => self.unary(messages).await,
            (_, Err(status)) => with_trailers(error_response(&status), status.metadata().as_ref()),
        }
    }

    /// Waits for the trailers, which decide the HTTP status.
    async fn unary(&self, mut messages: Messages) -> Response<Body> {
        let outcome = match self.next(&mut messages).await {
            Ok(first) => messages.only(first).await,
            Err(status) => Err(status),
        };
        let response = match outcome {
            Ok((message, encoding)) => self.response(Body::new(Full::new(message)), encoding),
            Err(status) => error_response(&status),
        };
        with_trailers(
            with_headers(response, &messages.headers),
            &messages.trailers,
        )
    }

    fn stream(self, messages: Messages) -> Response<Body> {
        let mut response = with_headers(
            self.response(Body::empty(), self.accepted),
            &messages.headers,
        );
        // Otherwise nginx holds messages back until its buffer is full.
        response
            .headers_mut()
            .insert("x-accel-buffering", HeaderValue::from_static("no"));
        let envelopes = stream::unfold(Some((self, messages)), |open| async move {
            let (responder, mut messages) = open?;
            Some(match responder.next(&mut messages).await {
                Ok(Some((message, encoding))) => {
                    let flags = if encoding == Encoding::Gzip {
                        COMPRESSED
                    } else {
                        0
                    };
                    (envelope(flags, &message), Some((responder, messages)))
                }
                end => (end_of_stream(end.err().as_ref(), &messages.trailers), None),
            })
        });
        let frames = envelopes.map(|it| Ok::<_, Status>(Frame::data(it))).fuse();
        response.map(|_| Body::new(StreamBody::new(frames)))
    }

    async fn next(&self, messages: &mut Messages) -> Result<Option<(Bytes, Encoding)>, Status> {
        let Some(message) = messages.next().await? else {
            return Ok(None);
        };
        if (self.codec, self.accepted) == (Codec::Proto, Encoding::Identity) {
            return Ok(Some((message, Encoding::Identity)));
        }
        let responder = self.clone();
        let bytes = message.len();
        let convert = move || responder.convert(message).map(Some);
        self.turns.offload(bytes, convert).await
    }

    fn convert(&self, mut message: Bytes) -> Result<(Bytes, Encoding), Status> {
        if self.codec == Codec::Json {
            message = to_json(&self.descriptor, message)?.into();
        }
        if self.accepted == Encoding::Gzip && message.len() >= COMPRESSED_BYTES_MIN {
            return Ok((Encoding::Gzip.compress(message)?, Encoding::Gzip));
        }
        Ok((message, Encoding::Identity))
    }

    fn response(&self, body: Body, encoding: Encoding) -> Response<Body> {
        let mut response = Response::new(body);
        let headers = response.headers_mut();
        headers.insert(
            header::CONTENT_TYPE,
            HeaderValue::from_static(content_type(self.form, self.codec)),
        );
        if encoding == Encoding::Gzip {
            let name = match self.form {
                Form::Stream => STREAM_ENCODING.clone(),
                Form::Get | Form::Unary => header::CONTENT_ENCODING,
            };
            headers.insert(name, HeaderValue::from_static("gzip"));
        }
        response
    }
}

/// The headers or trailers of the application, without those of gRPC and HTTP.
fn metadata(headers: &HeaderMap) -> impl Iterator<Item = (&HeaderName, &HeaderValue)> {
    headers.iter().filter(|(name, _)| {
        let name = name.as_str();
        !name.starts_with("grpc-")
            && !matches!(name, "content-type" | "content-length" | "date" | "trailer")
    })
}

fn with_headers(mut response: Response<Body>, headers: &HeaderMap) -> Response<Body> {
    for (name, value) in metadata(headers) {
        response.headers_mut().append(name, value.clone());
    }
    response
}

fn with_trailers(mut response: Response<Body>, trailers: &HeaderMap) -> Response<Body> {
    for (name, value) in metadata(trailers) {
        if let Ok(name) = HeaderName::try_from(format!("trailer-{name}")) {
            response.headers_mut().append(name, value.clone());
        }
    }
    response
}

fn end_of_stream(error: Option<&Status>, trailers: &HeaderMap) -> Bytes {
    let mut end = json!({});
    if let Some(status) = error {
        end["error"] = error_json(status);
    }
    let mut values = BTreeMap::<_, Vec<_>>::new();
    for (name, value) in metadata(trailers) {
        values
            .entry(name.as_str())
            .or_default()
            .push(String::from_utf8_lossy(value.as_bytes()));
    }
    if !values.is_empty() {
        end["metadata"] = json!(values);
    }
    envelope(END_OF_STREAM, end.to_string().as_bytes())
}

//! gRPC messages in the body of a call, where tonic would keep memory that no limit counts.
//!
//! tonic gives each stream one buffer for each direction, which stays as large as its largest message. Here each message has
//! a buffer of its own. tonic also decodes a single request before it waits for the end of the body: see [`Single`].

use std::{
    pin::Pin,
    sync::Arc,
    task::{Context, Poll, ready},
};

use bytes::{Buf as _, BufMut as _, Bytes};
use futures::{
    StreamExt as _, future,
    stream::{self, BoxStream},
};
use http::{HeaderMap, HeaderValue, Response, header::CONTENT_TYPE};
use http_body::Frame;
use http_body_util::{BodyExt as _, StreamBody};
use kelda_admission::{Received, reply::Reply, too_large, undecodable};
use kelda_connect::Gathered;
use kelda_proto::{codec::Guard, limits::REQUEST_BYTES_MAX, shape::Shape, v1::ErrorReason};
use tonic::{Status, body::Body, codec::Codec, server::Grpc};
use tower::service_fn;

use super::{measured::refusal, methods::Incoming, status::trailers, untyped::Untyped};

/// Bytes before each message: a flag and the length.
pub(super) const PREFIX_BYTES: usize = 5;
/// A message up to this size may be copied together with its prefix, and so before a quota has admitted it.
const SHORT_BYTES_MAX: usize = 4 << 10;

/// tonic's part of a call that a raw handler serves.
pub(super) fn grpc<C: Codec>(codec: C) -> Grpc<C> {
    Grpc::new(codec).max_decoding_message_size(REQUEST_BYTES_MAX)
}

/// Serves a stream in both directions. tonic checks the request's headers and makes those of the response; both bodies go past it.
/// The response begins at once: a client may wait for its headers before it says anything.
pub(super) async fn duplex(
    request: Incoming,
    shape: Shape,
    respond: impl FnOnce(tonic::Request<()>, Requests) -> BoxStream<'static, Result<Bytes, Status>>,
) -> Response<Body> {
    let (head, body) = request.into_parts();
    let mut accepted = None;
    let service = service_fn(|request: tonic::Request<_>| {
        accepted = Some(request.map(drop));
        future::ready(Ok(tonic::Response::new(stream::empty())))
    });
    let headers = http::Request::from_parts(head, Body::empty());
    let response = grpc(Untyped).streaming(service, headers).await;
    let Some(call) = accepted else {
        return response;
    };
    let room = body.received();
    let requests = Requests::new(Body::new(body)).counted(room, shape);
    response.map(|_| responses(respond(call, requests)))
}

/// The length that a message announces, after its prefix has come.
pub(super) fn length(begun: &[u8]) -> Option<usize> {
    Some(begun.get(1..PREFIX_BYTES)?.get_u32() as usize)
}

/// The messages that a client streams.
pub(super) struct Requests {
    body: Body,
    /// The part of the last frame that is not in `begun`.
    rest: Bytes,
    /// The next message with its prefix, as far as it has come.
    begun: Gathered,
    /// The room that a decoded message takes until the next one is asked for.
    counted: Option<(Arc<Received>, Shape)>,
}

impl Requests {
    pub(super) fn new(body: Body) -> Self {
        Self {
            body,
            rest: Bytes::new(),
            begun: Gathered::default(),
            counted: None,
        }
    }

    /// Makes [`Requests::message`] take room for messages of this shape. Their guard must keep them small.
    pub(super) fn counted(mut self, room: Arc<Received>, shape: Shape) -> Self {
        self.counted = Some((room, shape));
        self
    }

    /// The next message, or `None` after the last. Safe to cancel.
    pub(super) async fn message<M: Guard>(&mut self) -> Result<Option<M>, Status> {
        if let Some((room, _)) = &self.counted {
            room.release_decoded();
        }
        let Some(encoded) = self.encoded().await? else {
            return Ok(None);
        };
        M::guard(&encoded).map_err(|detail| undecodable(detail).into_status())?;
        if let Some((room, shape)) = &self.counted {
            let size = shape.measure(&encoded, usize::MAX).map_err(refusal)?;
            room.fit_decoded(size.bytes)?;
        }
        let decoded = M::decode(encoded).map(Some);
        decoded.map_err(|error| undecodable(&error.to_string()).into_status())
    }

    /// As [`Requests::message`], without decoding it.
    pub(super) async fn encoded(&mut self) -> Result<Option<Bytes>, Status> {
        let is_there = self.read_up_to(usize::MAX).await?;
        Ok(is_there.then(|| self.begun.take().slice(PREFIX_BYTES..)))
    }

    /// The length of the next message, which stays unread; `None` after the last. Safe to cancel.
    pub(super) async fn announced(&mut self) -> Result<Option<usize>, Status> {
        self.read_up_to(PREFIX_BYTES).await?;
        Ok(length(self.begun.front()))
    }

    /// Reads until the next message is whole or has `bytes` with its prefix. Answers whether there is one.
    async fn read_up_to(&mut self, bytes: usize) -> Result<bool, Status> {
        while let missing @ 1.. = self.missing()?
            && self.begun.len() < bytes
        {
            if self.rest.is_empty() {
                match self.body.frame().await {
                    Some(frame) => self.rest = frame?.into_data().unwrap_or_default(),
                    None if self.begun.is_empty() => return Ok(false),
                    None => return Err(undecodable("it ends in a message").into_status()),
                }
            }
            // A short message that has come whole gets its buffer once, and not first one for its prefix.
            let whole = length(&self.rest).map(|it| PREFIX_BYTES + it);
            let whole = whole
                .filter(|it| self.begun.is_empty() && *it <= self.rest.len().min(SHORT_BYTES_MAX));
            let missing = whole.unwrap_or(missing);
            let came = self.rest.split_to(missing.min(self.rest.len()));
            self.begun.extend(&came, self.begun.len() + missing);
        }
        Ok(true)
    }

    /// Bytes that the prefix lacks, and after that the message.
    fn missing(&self) -> Result<usize, Status> {
        if self.begun.front().first().is_some_and(|flag| *flag != 0) {
            return Err(undecodable("its compression flag is set").into_status());
        }
        let length = length(self.begun.front()).unwrap_or(0);
        if length > REQUEST_BYTES_MAX {
            return Err(too_large(Some(length), REQUEST_BYTES_MAX).into_status());
        }
        Ok(PREFIX_BYTES + length - self.begun.len())
    }
}

/// The body that streams `messages`, each with its prefix, and ends with the first error or with OK.
pub(super) fn responses(messages: BoxStream<'static, Result<Bytes, Status>>) -> Body {
    let frames = stream::unfold(Some(messages), |messages| async move {
        let mut messages = messages?;
        Some(match messages.next().await.transpose() {
            Ok(Some(message)) => (Frame::data(message), Some(messages)),
            end => (Frame::trailers(trailers(end.err())), None),
        })
    });
    Body::new(StreamBody::new(frames.map(Ok::<_, Status>).fuse()))
}

/// A message with its prefix, in a buffer of its own size.
pub(super) fn framed(message: &impl prost::Message) -> Bytes {
    let mut bytes = prefix(message.encoded_len());
    message.encode(&mut bytes).expect("a vector grows");
    bytes.into()
}

/// The same for encoded messages of one type, which a decoder merges into one.
pub(super) fn framed_parts(parts: &[Vec<u8>]) -> Bytes {
    let mut bytes = prefix(parts.iter().map(Vec::len).sum());
    for part in parts {
        bytes.extend_from_slice(part);
    }
    bytes.into()
}

/// A prefix, with room for its message.
fn prefix(length: usize) -> Vec<u8> {
    let mut bytes = Vec::with_capacity(PREFIX_BYTES + length);
    bytes.put_u8(0);
    bytes.put_u32(u32::try_from(length).expect("responses are far smaller than 4 GiB"));
    bytes
}

/// The response of a unary call. tonic would allocate 8 KiB for it.
pub(super) fn single_response(message: &impl prost::Message) -> Response<Body> {
    let frames = [
        Frame::data(framed(message)),
        Frame::trailers(trailers(None)),
    ];
    let mut response = Response::new(Body::new(StreamBody::new(stream::iter(
        frames.map(Ok::<_, Status>),
    ))));
    response
        .headers_mut()
        .insert(CONTENT_TYPE, HeaderValue::from_static("application/grpc"));
    response
}

/// The refusal of a call whose compression no translation has removed, as tonic makes it.
pub(super) fn refuse_compression(request: &HeaderMap) -> Option<Response<Body>> {
    let encoding = request
        .get("grpc-encoding")
        .filter(|it| *it != "identity")?;
    let encoding = String::from_utf8_lossy(encoding.as_bytes());
    let message = format!(
        "Content is compressed with `{encoding}` which isn't supported: send it without compression"
    );
    let mut response = Reply::new(ErrorReason::Unimplemented, message)
        .into_status()
        .into_http();
    response
        .headers_mut()
        .insert("grpc-accept-encoding", HeaderValue::from_static("identity"));
    Some(response)
}

/// The body of a call with a single request, whose last bytes come only after the client has ended it. Decoded, a request
/// can take sixty times its bytes, and a client could make it wait.
pub(super) struct Single<B> {
    /// `None` after its end.
    body: Option<B>,
    prefix: [u8; PREFIX_BYTES],
    seen: usize,
    last: Option<Bytes>,
}

impl<B> Single<B> {
    pub(super) fn new(body: B) -> Self {
        Self {
            body: Some(body),
            prefix: [0; PREFIX_BYTES],
            seen: 0,
            last: None,
        }
    }

    /// If the request is whole with these bytes, how many of them come after it.
    fn surplus(&mut self, data: &[u8]) -> Option<usize> {
        let unknown = self.prefix.iter_mut().skip(self.seen);
        unknown.zip(data).for_each(|(byte, came)| *byte = *came);
        self.seen += data.len();
        self.seen.checked_sub(PREFIX_BYTES + length(&self.prefix)?)
    }
}

impl<B: http_body::Body<Data = Bytes> + Unpin> http_body::Body for Single<B> {
    type Data = Bytes;
    type Error = B::Error;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, B::Error>>> {
        while let Some(body) = &mut self.body {
            match ready!(Pin::new(body).poll_frame(cx)?).map(Frame::into_data) {
                // Bytes after the request are ignored.
                Some(Ok(_)) if self.last.is_some() => {}
                Some(Ok(data)) => match self.surplus(&data) {
                    Some(surplus) => self.last = Some(data.slice(..data.len() - surplus)),
                    None => return Poll::Ready(Some(Ok(Frame::data(data)))),
                },
                Some(Err(_)) | None => self.body = None,
            }
        }
        Poll::Ready(self.last.take().map(|last| Ok(Frame::data(last))))
    }
}

#[cfg(test)]
mod tests {
    use futures::{FutureExt as _, executor::block_on};
    use kelda_proto::v1::ProduceRequest;
    use tonic::Code;

    use super::*;

    /// A request for the topic `ab`.
    const REQUEST: &[u8] = b"\0\0\0\0\x04\x0a\x02ab";

    /// A body with frames of this size.
    fn body(bytes: &[u8], size: usize, ends: bool) -> Body {
        let frames = bytes.chunks(size).map(Bytes::copy_from_slice);
        let frames: Vec<Result<_, Status>> = frames.map(Frame::data).map(Ok).collect();
        let end = stream::pending().take(usize::from(!ends));
        Body::new(StreamBody::new(stream::iter(frames).chain(end)))
    }

    #[test]
    fn a_stream_keeps_nothing_of_its_messages_however_they_are_cut() {
        let bytes = [REQUEST, &[0; PREFIX_BYTES], REQUEST].concat();
        for size in 1..=bytes.len() {
            let mut requests = Requests::new(body(&bytes, size, true));
            for topic in [Some("ab"), Some(""), Some("ab"), None] {
                let request: Option<ProduceRequest> = block_on(requests.message()).unwrap();
                assert_eq!(request.map(|it| it.topic).as_deref(), topic);
                assert_eq!(requests.begun.capacity(), 0);
            }
        }
    }

    #[test]
    fn a_message_that_is_cut_off_compressed_too_large_or_malformed_is_refused() {
        for (bytes, ends) in [
            (&REQUEST[..7], true),
            (b"\x01", false),
            (b"\0\x01\0\0\x01", false),
            (b"\0\0\0\0\x01\xff", false),
        ] {
            let mut requests = Requests::new(body(bytes, 2, ends));
            let refused = requests.message::<ProduceRequest>().now_or_never().unwrap();
            assert_eq!(refused.unwrap_err().code(), Code::InvalidArgument);
        }
    }

    #[test]
    fn only_a_call_with_compression_is_refused_and_told_what_to_send() {
        let mut headers = HeaderMap::new();
        assert!(refuse_compression(&headers).is_none());
        headers.insert("grpc-encoding", HeaderValue::from_static("identity"));
        assert!(refuse_compression(&headers).is_none());
        headers.insert("grpc-encoding", HeaderValue::from_static("gzip"));
        let refusal = refuse_compression(&headers).unwrap();
        assert_eq!(refusal.headers()["grpc-status"], "12");
        assert_eq!(refusal.headers()["grpc-accept-encoding"], "identity");
    }

    #[test]
    fn a_single_request_is_whole_only_after_its_client_has_ended_it() {
        let bytes = [REQUEST, b"more"].concat();
        for size in 1..=bytes.len() {
            for ends in [false, true] {
                let (mut single, mut came) = (Single::new(body(&bytes, size, ends)), Vec::new());
                while let Some(Some(frame)) = single.frame().now_or_never() {
                    came.extend(frame.unwrap().into_data().unwrap());
                }
                assert_eq!(came == REQUEST, ends, "{size}");
            }
        }
    }
}

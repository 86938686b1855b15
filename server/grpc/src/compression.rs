//! gRPC's own compression. It is a translation in front of the client stack (ADR 0045), so limits, quotas and budgets see plain
//! messages. A message is decompressed only when the stack reads it, which is after the caller is authenticated.

use std::{
    pin::Pin,
    sync::Arc,
    task::{Context, Poll, ready},
};

use bytes::Bytes;
use futures::{Stream, StreamExt as _, stream};
use http::{HeaderMap, HeaderName, HeaderValue, Request, Response};
use http_body::{Frame, SizeHint};
use http_body_util::{BodyExt as _, StreamBody};
use kelda_admission::{LateClient, stacks::ClientStack, undecodable};
use kelda_connect::{Encoding, Grpc, Room, Turns, read_body};
use tonic::{Status, body::Body};
use tower::{ServiceExt as _, service_fn, util::BoxCloneSyncService};

use super::{
    framing::{PREFIX_BYTES, length},
    web::room,
};

static ENCODING: HeaderName = HeaderName::from_static("grpc-encoding");
static ACCEPT_ENCODING: HeaderName = HeaderName::from_static("grpc-accept-encoding");
const SUPPORTED: HeaderValue = HeaderValue::from_static("gzip,zstd,identity");
/// The flag of a compressed message.
const COMPRESSED: u8 = 1;
/// A smaller response gains too little.
const COMPRESSED_BYTES_MIN: usize = 1 << 10;

/// Whether a call names an encoding. Some libraries name `identity` in every call.
pub(super) fn is_named(request: &HeaderMap) -> bool {
    request.get(&ENCODING).is_some_and(|it| it != "identity")
}

/// Serves the calls that name an encoding. `grpc` must be in `stack`.
pub(super) fn service(stack: &ClientStack, grpc: Grpc) -> Grpc {
    let shared = Arc::new(stack.clone());
    let calls = service_fn(move |request| {
        let (stack, grpc) = (Arc::clone(&shared), grpc.clone());
        async move { Ok(translate(stack, grpc, request).await) }
    });
    let counted = stack.translated_without_cors(calls);
    BoxCloneSyncService::new(counted.map_response(|it| it.map(Body::new)))
}

async fn translate(
    stack: Arc<ClientStack>,
    grpc: Grpc,
    mut request: Request<Body>,
) -> Response<Body> {
    let mut of_responses = None;
    // The stack refuses any other encoding.
    if let Some((name, encoding)) = encoding_of(request.headers()) {
        request.headers_mut().remove(&ENCODING);
        LateClient::offer(request.extensions_mut());
        let late = LateClient::of(request.extensions());
        if accepts(request.headers(), name) {
            of_responses = Some((name, encoding, room(&stack, late.clone()).turns()));
        }
        let bytes_max = stack.request_bytes_max(request.uri().path());
        let room = move || room(&stack, late.clone());
        request = request.map(|it| body(decompressed(it, encoding, bytes_max, room)));
    }
    let Ok(mut response) = grpc.oneshot(request).await;
    let headers = response.headers_mut();
    headers.insert(&ACCEPT_ENCODING, SUPPORTED);
    match of_responses {
        // A refusal has no body, and must end with its headers.
        Some((name, encoding, turns)) if !headers.contains_key(Status::GRPC_STATUS) => {
            headers.insert(&ENCODING, HeaderValue::from_static(name));
            response.map(|it| body(compressed(it, encoding, turns)))
        }
        _ => response,
    }
}

fn encoding_of(request: &HeaderMap) -> Option<(&'static str, Encoding)> {
    let named = request.get(&ENCODING)?;
    let known = [("gzip", Encoding::Gzip), ("zstd", Encoding::Zstd)];
    known.into_iter().find(|(name, _)| named == name)
}

/// Some libraries compress their requests, and yet fail at a compressed response.
fn accepts(request: &HeaderMap, name: &str) -> bool {
    let lists = request.get_all(&ACCEPT_ENCODING).iter();
    let mut names = lists.flat_map(|it| it.to_str().unwrap_or_default().split(','));
    names.any(|it| it.trim() == name)
}

fn body(frames: impl Stream<Item = Result<Frame<Bytes>, Status>> + Send + 'static) -> Body {
    Body::new(StreamBody::new(frames.fuse()))
}

fn prefix(flag: u8, message: &[u8]) -> Bytes {
    let length = u32::try_from(message.len()).expect("messages are far smaller than 4 GiB");
    [&[flag][..], &length.to_be_bytes()].concat().into()
}

/// The requests of a call. Plain ones pass as they come.
fn decompressed(
    body: Body,
    encoding: Encoding,
    bytes_max: usize,
    room: impl Fn() -> Room + Send + 'static,
) -> impl Stream<Item = Result<Frame<Bytes>, Status>> + Send {
    stream::try_unfold(
        (Messages::new(body), None, room),
        move |(mut messages, mut next, room)| async move {
            // The stack takes room for the message as it reads it, so the largest one would not fit beside its own.
            let data = if let Some((message, _taken)) = next.take() {
                message
            } else if let Some(data) = messages.data().await? {
                data
            } else {
                match messages.begin().await? {
                    None => return Ok(None),
                    Some([COMPRESSED, ..]) => {
                        let taken = room();
                        let read = read_body(&mut messages, encoding, bytes_max, taken);
                        let (message, mut taken) = read.await?;
                        messages.check_whole()?;
                        taken.fit(message.len())?;
                        let prefix = prefix(0, &message);
                        next = Some((message, taken));
                        prefix
                    }
                    Some(plain) => Bytes::copy_from_slice(&plain),
                }
            };
            Ok(Some((Frame::data(data), (messages, next, room))))
        },
    )
}

/// The responses of a call, and its trailers.
fn compressed(
    body: Body,
    encoding: Encoding,
    turns: Turns,
) -> impl Stream<Item = Result<Frame<Bytes>, Status>> + Send {
    stream::try_unfold(
        Some((Messages::new(body), turns)),
        move |state| async move {
            let Some((mut messages, turns)) = state else {
                return Ok(None);
            };
            if messages.begin().await?.is_none() {
                return Ok(messages.trailers.map(|it| (Frame::trailers(it), None)));
            }
            // The pieces keep their room until they are dropped.
            let (bytes, mut pieces) = (messages.missing, Vec::new());
            while let Some(piece) = messages.data().await? {
                pieces.push(piece);
            }
            messages.check_whole()?;
            let compress = move || {
                let plain = pieces.concat();
                let (flag, message) = match bytes {
                    ..COMPRESSED_BYTES_MIN => (0, plain.into()),
                    _ => (COMPRESSED, encoding.compress(plain.into())?),
                };
                Ok(Bytes::from([prefix(flag, &message), message].concat()))
            };
            let framed = turns.offload(bytes, compress).await?;
            Ok(Some((Frame::data(framed), Some((messages, turns)))))
        },
    )
}

/// Splits a body into its messages. As a body, it has the rest of the message that has begun.
struct Messages {
    /// `None` after its end.
    body: Option<Body>,
    /// The unread part of the last frame.
    rest: Bytes,
    missing: usize,
    trailers: Option<HeaderMap>,
}

impl Messages {
    fn new(body: Body) -> Self {
        Self {
            body: Some(body),
            rest: Bytes::new(),
            missing: 0,
            trailers: None,
        }
    }

    /// Reads the prefix of the next message; `None` after the last.
    async fn begin(&mut self) -> Result<Option<[u8; PREFIX_BYTES]>, Status> {
        self.check_whole()?;
        self.missing = PREFIX_BYTES;
        let mut prefix = [0; PREFIX_BYTES];
        while let Some(data) = self.data().await? {
            let end = PREFIX_BYTES - self.missing;
            prefix[end - data.len()..end].copy_from_slice(&data);
        }
        if self.missing == PREFIX_BYTES {
            return Ok(None);
        }
        self.check_whole()?;
        self.missing = length(&prefix).unwrap_or(0);
        Ok(Some(prefix))
    }

    async fn data(&mut self) -> Result<Option<Bytes>, Status> {
        let frame = self.frame().await.transpose()?;
        Ok(frame.and_then(|it| it.into_data().ok()))
    }

    fn check_whole(&self) -> Result<(), Status> {
        match self.missing {
            0 => Ok(()),
            _ => Err(undecodable("it ends in a message").into_status()),
        }
    }
}

impl http_body::Body for Messages {
    type Data = Bytes;
    type Error = Status;

    fn poll_frame(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Status>>> {
        let this = self.get_mut();
        while this.missing > 0 {
            if !this.rest.is_empty() {
                let data = this.rest.split_to(this.missing.min(this.rest.len()));
                this.missing -= data.len();
                return Poll::Ready(Some(Ok(Frame::data(data))));
            }
            let Some(body) = &mut this.body else { break };
            match ready!(Pin::new(body).poll_frame(cx)?).map(Frame::into_data) {
                Some(Ok(data)) => this.rest = data,
                Some(Err(end)) => (this.body, this.trailers) = (None, end.into_trailers().ok()),
                None => this.body = None,
            }
        }
        Poll::Ready(None)
    }

    fn size_hint(&self) -> SizeHint {
        SizeHint::with_exact(self.missing as u64)
    }
}

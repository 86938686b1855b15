//! Makes gRPC calls within the process, in the name of an HTTP request.

use std::{convert::Infallible, mem, sync::Arc};

use bytes::{Buf as _, BufMut as _, Bytes, BytesMut};
use futures::{TryFutureExt as _, stream};
use http::{
    Extensions, HeaderMap, HeaderName, HeaderValue, Method, Request, Response, Uri, Version,
    header, request::Parts,
};
use http_body::Frame;
use http_body_util::{BodyExt as _, StreamBody};
use tonic::{Status, body::Body};
use tower::{ServiceExt as _, util::BoxCloneSyncService};

use crate::{Room, error::internal};

/// Bytes before each message, in gRPC and in Connect's streams: flags and the length.
pub(crate) const PREFIX_BYTES: usize = 5;

/// They describe the bodies of the HTTP exchange, not those of the gRPC call.
static NOT_FORWARDED: [HeaderName; 5] = [
    header::CONTENT_LENGTH,
    header::CONTENT_ENCODING,
    header::ACCEPT_ENCODING,
    HeaderName::from_static("grpc-encoding"),
    HeaderName::from_static("grpc-accept-encoding"),
];

/// A gRPC service.
pub type Grpc = BoxCloneSyncService<Request<Body>, Response<Body>, Infallible>;

/// A gRPC service, and the memory budget of requests to it. Clones share both.
#[derive(Clone)]
pub struct Backend {
    grpc: Arc<Grpc>,
    budget: Arc<dyn Fn(&Extensions) -> Room + Send + Sync>,
}

/// Among the extensions of every request that a [`Backend`] makes.
#[derive(Clone, Copy, Debug)]
pub struct Translated;

/// The response of a call. Dropping it cancels the call.
#[derive(Debug)]
pub struct Messages {
    /// The headers of the response.
    pub headers: HeaderMap,
    /// Its trailers, once it has ended.
    pub trailers: HeaderMap,
    /// `None` after the end.
    body: Option<Body>,
    buffer: BytesMut,
}

impl Backend {
    /// A backend without a budget.
    pub fn new(grpc: Grpc) -> Self {
        Self {
            grpc: Arc::new(grpc),
            budget: Arc::new(|_| Room::default()),
        }
    }

    /// Counts requests in a budget, which tells clients apart by the extensions of their requests.
    #[must_use]
    pub fn with_budget(
        mut self,
        budget: impl Fn(&Extensions) -> Room + Send + Sync + 'static,
    ) -> Self {
        self.budget = Arc::new(budget);
        self
    }

    /// An empty share of the budget, for a request with these extensions.
    pub fn room(&self, extensions: &Extensions) -> Room {
        (self.budget)(extensions)
    }

    /// Calls the method at `path` with the headers and extensions of `head`. `message` is polled only when the service reads
    /// its request, so a body that is read there costs nothing if the service refuses the caller.
    ///
    /// # Errors
    /// The status of a call that fails before its first response, also because `message` does.
    pub async fn call(
        &self,
        head: Parts,
        path: &str,
        message: impl Future<Output = Result<Bytes, Status>> + Send + 'static,
    ) -> Result<Messages, Status> {
        let frame = message.map_ok(|message| Frame::data(envelope(0, &message)));
        let body = Body::new(StreamBody::new(stream::once(frame)));
        self.send(head, path, body).await
    }

    /// As [`Backend::call`], with a body of gRPC messages.
    pub(crate) async fn send(
        &self,
        head: Parts,
        path: &str,
        body: Body,
    ) -> Result<Messages, Status> {
        let request = Request::from_parts(grpc_head(head, path)?, body);
        let Ok(response) = Grpc::clone(&self.grpc).oneshot(request).await;
        Messages::new(response)
    }
}

fn grpc_head(mut head: Parts, path: &str) -> Result<Parts, Status> {
    if head.uri.path() != path || head.uri.query().is_some() {
        let mut uri = head.uri.into_parts();
        uri.path_and_query = Some(path.parse().map_err(internal)?);
        head.uri = Uri::from_parts(uri).map_err(internal)?;
    }
    (head.method, head.version) = (Method::POST, Version::HTTP_2);
    for name in &NOT_FORWARDED {
        head.headers.remove(name);
    }
    head.headers.insert(
        header::CONTENT_TYPE,
        HeaderValue::from_static("application/grpc"),
    );
    head.headers
        .insert(header::TE, HeaderValue::from_static("trailers"));
    head.extensions.insert(Translated);
    Ok(head)
}

impl Messages {
    fn new(response: Response<Body>) -> Result<Self, Status> {
        let (head, body) = response.into_parts();
        let mut messages = Self {
            headers: head.headers,
            trailers: HeaderMap::new(),
            body: Some(body),
            buffer: BytesMut::new(),
        };
        if messages.headers.contains_key(Status::GRPC_STATUS) {
            let trailers = mem::take(&mut messages.headers);
            messages.end(trailers)?;
        }
        Ok(messages)
    }

    /// The next message, or `None` if the call has ended well. Safe to cancel.
    ///
    /// The service counts a message in its budget until this is called again, so convert a large one before that.
    ///
    /// # Errors
    /// The status of the call.
    pub async fn next(&mut self) -> Result<Option<Bytes>, Status> {
        loop {
            if let Some(message) = self.take_message() {
                return Ok(Some(message));
            }
            let Some(body) = &mut self.body else {
                return Ok(None);
            };
            match body.frame().await.transpose()?.map(Frame::into_data) {
                // A copy: the service holds its trailers back until its own bytes are dropped.
                Some(Ok(data)) => self.buffer.extend_from_slice(&data),
                Some(Err(frame)) => self.end(frame.into_trailers().unwrap_or_default())?,
                None => self.end(HeaderMap::new())?,
            }
        }
    }

    /// The message of a unary call, once the call has ended well.
    ///
    /// # Errors
    /// The status of the call.
    pub async fn single(mut self) -> Result<Bytes, Status> {
        let message = self.next().await?;
        self.only(message).await
    }

    /// Waits for the end of a unary call, whose message has become `first`.
    pub(crate) async fn only<T>(&mut self, first: Option<T>) -> Result<T, Status> {
        let second = self.next().await?;
        let only = first.filter(|_| second.is_none());
        only.ok_or_else(|| internal("a unary call did not have exactly one response"))
    }

    fn take_message(&mut self) -> Option<Bytes> {
        let end = announced(&self.buffer)?.saturating_add(PREFIX_BYTES);
        if self.buffer.len() < end {
            self.buffer.reserve(end - self.buffer.len());
            return None;
        }
        // A quiet stream must not keep the memory of its largest message.
        let mut message = match self.buffer.len() == end {
            true => mem::take(&mut self.buffer),
            false => self.buffer.split_to(end),
        };
        message.advance(PREFIX_BYTES);
        Some(message.freeze())
    }

    fn end(&mut self, trailers: HeaderMap) -> Result<(), Status> {
        (self.body, self.trailers) = (None, trailers);
        // The status first: a deadline may pass in the middle of a message.
        if self
            .trailers
            .get(Status::GRPC_STATUS)
            .is_none_or(|code| code != "0")
        {
            let status = Status::from_header_map(&self.trailers);
            return Err(status.unwrap_or_else(|| internal("the response has no status")));
        }
        if !self.buffer.is_empty() {
            return Err(internal("the response ends in a message"));
        }
        Ok(())
    }
}

/// The length of the message whose prefix begins these bytes.
pub(crate) fn announced(bytes: &[u8]) -> Option<usize> {
    Some(bytes.get(1..PREFIX_BYTES)?.get_u32() as usize)
}

/// A message with its prefix.
pub(crate) fn envelope(flags: u8, message: &[u8]) -> Bytes {
    let mut bytes = Vec::with_capacity(PREFIX_BYTES + message.len());
    bytes.put_u8(flags);
    bytes.put_u32(u32::try_from(message.len()).expect("messages are far smaller than 4 GiB"));
    bytes.put_slice(message);
    bytes.into()
}

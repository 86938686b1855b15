//! An HTTP client. Each request has a connection of its own.

use std::net::SocketAddr;

use bytes::Bytes;
use http::{HeaderName, Request, Response, Version};
use http_body_util::{BodyExt as _, Full};
use hyper::{
    body::Incoming,
    client::conn::{http1, http2},
};
use hyper_util::rt::{TokioExecutor, TokioIo};
use serde_json::Value;
use support::{pages::Page, secure::Caller, wait::soon};
use tokio::{
    io::{AsyncRead, AsyncWrite},
    net::TcpStream,
};

/// A request, over HTTP/1.1 unless told otherwise.
#[derive(Clone)]
pub(crate) struct Http {
    address: SocketAddr,
    request: Request<Bytes>,
    caller: Option<Caller>,
}

/// A response that is still coming. Dropping it closes the connection.
pub(crate) struct Streaming {
    /// Its body has what came and was not taken yet.
    pub(crate) page: Page,
    body: Incoming,
}

trait Socket: AsyncRead + AsyncWrite + Send + Unpin {}

impl<T: AsyncRead + AsyncWrite + Send + Unpin> Socket for T {}

impl Http {
    pub(crate) fn new(address: SocketAddr, method: &str, path: &str) -> Self {
        let request = Request::builder()
            .method(method)
            .uri(path)
            .header("host", address.to_string());
        Self {
            address,
            request: request.body(Bytes::new()).expect("a request"),
            caller: None,
        }
    }

    pub(crate) fn get(address: SocketAddr, path: &str) -> Self {
        Self::new(address, "GET", path)
    }

    pub(crate) fn post(address: SocketAddr, path: &str, body: impl Into<Bytes>) -> Self {
        Self::new(address, "POST", path).body(body)
    }

    /// A unary Connect call of a method such as `TopicService/ListTopics`.
    pub(crate) fn rpc(address: SocketAddr, method: &str, message: &Value) -> Self {
        Self::post(address, &format!("/kelda.v1.{method}"), message.to_string())
            .header("content-type", "application/json")
    }

    /// Adds or replaces a header.
    pub(crate) fn header(mut self, name: &str, value: &str) -> Self {
        let name: HeaderName = name.parse().expect("a name");
        self.request
            .headers_mut()
            .insert(name, value.parse().expect("a value"));
        self
    }

    /// Adds a header once for each value.
    pub(crate) fn headers(mut self, name: &'static str, values: &[&str]) -> Self {
        for value in values {
            self.request
                .headers_mut()
                .append(name, value.parse().expect("a value"));
        }
        self
    }

    pub(crate) fn body(mut self, body: impl Into<Bytes>) -> Self {
        *self.request.body_mut() = body.into();
        self
    }

    /// With TLS, and with the caller's credentials.
    pub(crate) fn caller(mut self, caller: &Caller) -> Self {
        self.caller = Some(caller.clone());
        match &caller.authorization {
            Some(value) => self.header("authorization", value),
            None => self,
        }
    }

    pub(crate) fn http2(mut self) -> Self {
        let uri = format!("http://{}{}", self.address, self.request.uri());
        *self.request.uri_mut() = uri.parse().expect("an address");
        *self.request.version_mut() = Version::HTTP_2;
        self
    }

    /// Waits for the whole response.
    pub(crate) async fn send(self) -> Page {
        let mut response = self.open().await;
        while response.read().await.is_some() {}
        response.page
    }

    /// Waits for the headers of the response.
    pub(crate) async fn open(self) -> Streaming {
        let response = soon("a response", Box::pin(self.exchange())).await;
        let (head, body) = response.expect("a response").into_parts();
        let headers = head.headers.iter().map(|(name, value)| {
            (
                name.to_string(),
                String::from_utf8_lossy(value.as_bytes()).into_owned(),
            )
        });
        let page = Page {
            status: head.status.as_u16(),
            headers: headers.collect(),
            body: Vec::new(),
        };
        Streaming { page, body }
    }

    async fn exchange(self) -> anyhow::Result<Response<Incoming>> {
        let socket: Box<dyn Socket> = match &self.caller {
            Some(caller) => Box::new(caller.connect(self.address).await?),
            None => Box::new(TcpStream::connect(self.address).await?),
        };
        let (socket, request) = (TokioIo::new(socket), self.request.map(Full::new));
        if request.version() == Version::HTTP_2 {
            let (mut sender, connection) = http2::handshake(TokioExecutor::new(), socket).await?;
            tokio::spawn(connection);
            return Ok(sender.send_request(request).await?);
        }
        let (mut sender, connection) = http1::handshake(socket).await?;
        tokio::spawn(connection);
        Ok(sender.send_request(request).await?)
    }
}

impl Streaming {
    /// The next line without its line feed, or `None` at the end.
    pub(crate) async fn line(&mut self) -> Option<String> {
        loop {
            if let Some(end) = self.page.body.iter().position(|it| *it == b'\n') {
                let line = self.take(end + 1).await?;
                return Some(String::from_utf8_lossy(&line[..end]).into_owned());
            }
            self.read().await?;
        }
    }

    /// The next bytes, or `None` if there are fewer.
    pub(crate) async fn take(&mut self, count: usize) -> Option<Vec<u8>> {
        while self.page.body.len() < count {
            self.read().await?;
        }
        Some(self.page.body.drain(..count).collect())
    }

    async fn read(&mut self) -> Option<()> {
        let frame = soon("more of a response", self.body.frame()).await?;
        let data = frame.expect("the response does not break off").into_data();
        self.page.body.extend_from_slice(&data.unwrap_or_default());
        Some(())
    }
}

#[track_caller]
pub(crate) fn json(page: &Page) -> Value {
    match serde_json::from_slice(&page.body) {
        Ok(json) => json,
        Err(error) => panic!("{error}: {} {}", page.status, page.text()),
    }
}

/// The reason in the details of an error; empty if there is none.
#[track_caller]
pub(crate) fn reason(page: &Page) -> String {
    reason_in(&json(page)).to_owned()
}

pub(crate) fn reason_in(error: &Value) -> &str {
    let mut details = error["details"].as_array().into_iter().flatten();
    let info = details.find(|it| it["type"] == "google.rpc.ErrorInfo");
    info.and_then(|it| it["debug"]["reason"].as_str())
        .unwrap_or_default()
}

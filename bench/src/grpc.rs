//! gRPC calls on bare HTTP/2.

use std::net::SocketAddr;

use anyhow::{Context as _, Result, ensure};
use h2::{
    RecvStream, SendStream,
    client::{Builder, SendRequest},
};
use http::{HeaderMap, Request};
use kelda_proto::{payload, v1};
use prost::{
    Message,
    bytes::{Buf as _, Bytes, BytesMut},
};
use tokio::net::TcpStream;

use crate::attacks::framed;

pub(crate) const PRODUCE: &str = "ProduceService/Produce";
/// Flag and length in front of a message.
const PREFIX_BYTES: usize = 5;

/// A connection to a node. It carries at most 256 calls at a time.
#[derive(Clone)]
pub(crate) struct Connection(SendRequest<Bytes>);

/// A call that the node has begun to answer.
pub(crate) struct Call {
    requests: SendStream<Bytes>,
    responses: RecvStream,
    unread: BytesMut,
}

impl Connection {
    /// Connects with the windows of the Rust client.
    pub(crate) async fn open(address: SocketAddr) -> Result<Self> {
        let socket = TcpStream::connect(address).await?;
        socket.set_nodelay(true)?;
        let (calls, driver) = Builder::new()
            .initial_window_size(4 << 20)
            .initial_connection_window_size(16 << 20)
            .max_frame_size(256 << 10)
            // Until the node has told its limit. It refuses calls beyond that.
            .initial_max_send_streams(100)
            .handshake(socket)
            .await?;
        tokio::spawn(driver);
        Ok(Self(calls))
    }

    /// Calls `method`, such as "TopicService/GetTopic", which has one answer.
    pub(crate) async fn unary<R: Message + Default>(
        &self,
        method: &str,
        request: &impl Message,
    ) -> Result<R> {
        let mut call = self.begin(method, request, true).await?;
        let response = call.next().await?.context("the call has no answer")?;
        call.finish().await?;
        Ok(response)
    }

    /// Begins a call with its first request.
    pub(crate) async fn begin(
        &self,
        method: &str,
        request: &impl Message,
        is_last: bool,
    ) -> Result<Call> {
        let head = Request::post(format!("http://localhost/kelda.v1.{method}"))
            .header("content-type", "application/grpc")
            .header("te", "trailers")
            .body(())?;
        let mut calls = self.0.clone().ready().await?;
        let (response, mut requests) = calls.send_request(head, false)?;
        requests.send_data(framed(request).into(), is_last)?;
        let (head, responses) = response.await?.into_parts();
        check_status(&head.headers).with_context(|| method.to_owned())?;
        Ok(Call {
            requests,
            responses,
            unread: BytesMut::new(),
        })
    }
}

impl Call {
    /// Queues a request. If the call has ended, [`Call::next`] says why.
    pub(crate) fn send(&mut self, request: &impl Message) {
        let _ = self.requests.send_data(framed(request).into(), false);
    }

    /// The next answer; none after a good end. Safe to cancel.
    pub(crate) async fn next<R: Message + Default>(&mut self) -> Result<Option<R>> {
        loop {
            if let Some(mut length) = self.unread.get(1..PREFIX_BYTES) {
                let size = PREFIX_BYTES + length.get_u32() as usize;
                if self.unread.len() >= size {
                    let message = self.unread.split_to(size).freeze();
                    return Ok(Some(R::decode(message.slice(PREFIX_BYTES..))?));
                }
                self.unread.reserve(size - self.unread.len());
            }
            let Some(data) = self.responses.data().await.transpose()? else {
                check_status(&self.responses.trailers().await?.unwrap_or_default())?;
                return Ok(None);
            };
            self.responses.flow_control().release_capacity(data.len())?;
            self.unread.extend_from_slice(&data);
        }
    }

    /// Closes this side if it is open, and waits for a good end.
    pub(crate) async fn finish(mut self) -> Result<()> {
        let _ = self.requests.send_data(Bytes::new(), true);
        while self.next::<()>().await?.is_some() {}
        Ok(())
    }
}

/// The request that appends records to a topic.
pub(crate) fn append(topic: &str, records: Vec<v1::LogRecord>) -> v1::ProduceRequest {
    v1::ProduceRequest {
        topic: topic.to_owned(),
        payload: payload::records(records),
        ..Default::default()
    }
}

/// A record with a value of this size.
pub(crate) fn record(key: Option<String>, bytes: usize) -> v1::LogRecord {
    v1::LogRecord {
        key: key.map(Into::into),
        value: Some(vec![b'x'; bytes].into()),
        ..Default::default()
    }
}

fn check_status(headers: &HeaderMap) -> Result<()> {
    let text = |name: &str| headers.get(name).and_then(|value| value.to_str().ok());
    let code = text("grpc-status").unwrap_or("0");
    let message = text("grpc-message").unwrap_or_default();
    ensure!(
        code == "0",
        "gRPC code {code}: {}",
        message.replace("%20", " ")
    );
    Ok(())
}

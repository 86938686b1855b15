//! Enough of a Kafka client to find out what answers at an address.

use std::{error::Error, time::Duration};

use bytes::BytesMut;
use futures::future::join_all;
use kelda_client::Tls;
use kelda_kafka::{
    Limits, Request, RequestHeader, Response, decode_response, encode_request,
    messages::ApiVersionsRequest, take_frame,
};
use tokio::{
    io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _},
    time::timeout,
};

use super::{ClientOptions, tls};
use crate::{
    failure::{Exit, Failure},
    page,
};

const RESPONSE_BYTES_MAX: usize = 1 << 20;
/// How long a silent server may delay a failure that already has a message.
const HINT_TIMEOUT: Duration = Duration::from_millis(500);

trait Stream: AsyncRead + AsyncWrite + Unpin + Send {}

impl<T: AsyncRead + AsyncWrite + Unpin + Send> Stream for T {}

/// Its owner sets the timeout.
pub(crate) struct Connection(Box<dyn Stream>);

impl Connection {
    pub(crate) async fn open(address: &str, settings: Option<&Tls>) -> Result<Self, Failure> {
        let stream = page::connect(address).await?;
        Ok(match settings {
            Some(settings) => {
                let secured = Box::pin(tls::secure(stream, address, settings)).await?;
                Self(Box::new(secured))
            }
            None => Self(Box::new(stream)),
        })
    }

    /// Sends version 1 of a request, which Kelda has for all that are used here.
    pub(crate) async fn call(
        &mut self,
        request: Request,
    ) -> Result<Response, Box<dyn Error + Send + Sync>> {
        let header = RequestHeader {
            api: request.api(),
            version: 1,
            correlation_id: 1,
            client_id: Some("kelda".to_owned()),
        };
        let mut frame = encode_request(&header, &request)?;
        self.0.write_all_buf(&mut frame).await?;
        self.0.flush().await?;
        let mut received = BytesMut::new();
        while self.0.read_buf(&mut received).await? > 0 {
            if let Some(frame) = take_frame(&mut received, RESPONSE_BYTES_MAX)? {
                return Ok(decode_response(&header, &frame, Limits::default())?);
            }
        }
        Err("the connection was closed".into())
    }
}

impl ClientOptions {
    /// Replaces the failure to reach these servers if one of them is a Kafka port, which closes the connection without a message.
    pub(crate) async fn explain_kafka_port(&self, servers: &[String], failure: Failure) -> Failure {
        if failure.exit() != Exit::Unreachable {
            return failure;
        }
        let (settings, mut probes) = (self.target.security.tls.as_ref(), Vec::new());
        for server in servers {
            probes.push(timeout(self.timeout.min(HINT_TIMEOUT), async move {
                let mut connection = Connection::open(server, settings).await.ok()?;
                let answer = connection.call(ApiVersionsRequest::default().into()).await;
                answer.is_ok().then_some(server)
            }));
        }
        match join_all(probes).await.into_iter().find_map(|it| it.ok()?) {
            Some(server) => Failure::new(
                Exit::Unreachable,
                format!(
                    "{server} is a port for Kafka's clients: give --server the node's --port, which is 8080 by default"
                ),
            ),
            None => failure,
        }
    }
}

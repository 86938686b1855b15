//! Gets an HTTP page of a node: health, metrics, profiles.

use std::{fmt::Display, net::SocketAddr, time::Duration};

use bytes::Bytes;
use http::{Request, Response, header::HOST};
use http_body_util::{BodyExt as _, Empty, LengthLimitError, Limited};
use hyper_util::rt::TokioIo;
use kelda_server::types::Address;
use tokio::net::TcpStream;

use crate::failure::{Exit, Failure};

/// The metrics of 10,000 topics with the longest names take less than half of it.
const PAGE_BYTES_MAX: usize = 32 << 20;

/// The response of `server`, written as in `--server`, to a GET of `path`, whatever its status. The timeout covers
/// everything from the name lookup to the last byte.
pub(crate) async fn get(
    server: &str,
    path: &str,
    timeout: Duration,
) -> Result<Response<Bytes>, Failure> {
    tokio::time::timeout(timeout, Box::pin(exchange(server, path)))
        .await
        .map_err(|_| unreachable(server, format!("no answer within {timeout:?}")))?
}

async fn exchange(server: &str, path: &str) -> Result<Response<Bytes>, Failure> {
    let stream = TcpStream::connect(host_and_port(server)?.to_string())
        .await
        .map_err(|error| unreachable(server, error))?;
    // A node refuses names that are not in its --allowed-hosts, but never an address (without the scope of IPv6).
    let peer = stream.peer_addr().map_err(|it| unreachable(server, it))?;
    let request = Request::get(path)
        .header(HOST, SocketAddr::new(peer.ip(), peer.port()).to_string())
        .body(Empty::<Bytes>::new())
        .map_err(|error| Failure::failed(format!("cannot ask for {path}: {error}")))?;
    let (mut sender, connection) = hyper::client::conn::http1::handshake(TokioIo::new(stream))
        .await
        .map_err(|error| unreachable(server, error))?;
    let response = async move {
        let response = sender.send_request(request).await;
        let (head, body) = response.map_err(|it| unreachable(server, it))?.into_parts();
        match Limited::new(body, PAGE_BYTES_MAX).collect().await {
            Ok(body) => Ok(Response::from_parts(head, body.to_bytes())),
            Err(error) if error.is::<LengthLimitError>() => Err(Failure::failed(format!(
                "page {path} of {server} is larger than {} MiB",
                PAGE_BYTES_MAX >> 20
            ))),
            Err(error) => Err(unreachable(server, error)),
        }
    };
    // The connection ends with its sender, and its errors also reach the response.
    let (response, _) = tokio::join!(response, connection);
    response
}

/// An address of `--server` without the scheme that it may have.
pub(crate) fn host_and_port(server: &str) -> Result<Address, Failure> {
    let address = server.strip_prefix("http://").unwrap_or(server);
    address.trim_end_matches('/').parse().map_err(|_| {
        Failure::new(
            Exit::Usage,
            format!("--server has {server:?}: use host:port, such as 127.0.0.1:8080 or [::1]:8080"),
        )
    })
}

fn unreachable(server: &str, cause: impl Display) -> Failure {
    Failure::new(Exit::Unreachable, format!("cannot reach {server}: {cause}"))
}

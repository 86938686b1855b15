//! Gets an HTTP page of a node: health, metrics, profiles.

use std::{
    fmt::Display,
    net::{IpAddr, SocketAddr},
    time::Duration,
};

use bytes::Bytes;
use http::{
    Request, Response,
    header::{AUTHORIZATION, HOST},
};
use http_body_util::{BodyExt as _, Empty, LengthLimitError, Limited};
use hyper_util::rt::TokioIo;
use kelda_proto::v1::ErrorReason;
use kelda_server::types::Address;
use serde_json::Value;
use tokio::{
    io::{AsyncRead, AsyncWrite},
    net::TcpStream,
};

use crate::{
    client::{Security, tls, token, with_flags},
    failure::{Exit, Failure},
};

/// The metrics of 10,000 topics with the longest names take less than half of it.
const PAGE_BYTES_MAX: usize = 32 << 20;

/// The response of `server`, written as in `--server`, to a GET of `path`, whatever its status. The timeout covers
/// everything from the name lookup to the last byte.
pub(crate) async fn get(
    server: &str,
    path: &str,
    security: &Security,
    timeout: Duration,
) -> Result<Response<Bytes>, Failure> {
    tokio::time::timeout(timeout, Box::pin(ask(server, path, security)))
        .await
        .map_err(|_| unreachable(server, format!("no answer within {timeout:?}")))?
}

/// Why a node has refused a page.
pub(crate) fn refusal(response: &Response<Bytes>) -> Option<String> {
    let body: Value = serde_json::from_slice(response.body()).ok()?;
    let reason = body["reason"].as_str().and_then(ErrorReason::of_name);
    Some(with_flags(body["error"].as_str()?, reason))
}

pub(crate) async fn connect(server: &str) -> Result<TcpStream, Failure> {
    let stream = TcpStream::connect(host_and_port(server)?.to_string()).await;
    // A request would wait for the acknowledgement of the handshake's last message.
    stream
        .and_then(|it| it.set_nodelay(true).map(|()| it))
        .map_err(|error| unreachable(server, error))
}

async fn ask(server: &str, path: &str, security: &Security) -> Result<Response<Bytes>, Failure> {
    security.check_address(server)?;
    let mut request = Request::get(path);
    if let Some(token) = &security.token {
        request = request.header(AUTHORIZATION, format!("Bearer {}", token::text(token)?));
    }
    let stream = connect(server).await?;
    // A node refuses names that are not in its --allowed-hosts, but never an address (without the scope of IPv6).
    let peer = stream.peer_addr().map_err(|it| unreachable(server, it))?;
    let request = request
        .header(HOST, SocketAddr::new(peer.ip(), peer.port()).to_string())
        .body(Empty::new())
        .map_err(|error| Failure::failed(format!("cannot ask for {path}: {error}")))?;
    match &security.tls {
        Some(settings) => {
            Box::pin(exchange(
                server,
                Some(settings),
                tls::secure(stream, server, settings).await?,
                request,
            ))
            .await
        }
        None => exchange(server, None, stream, request).await,
    }
}

async fn exchange(
    server: &str,
    settings: Option<&kelda_client::Tls>,
    stream: impl AsyncRead + AsyncWrite + Unpin,
    request: Request<Empty<Bytes>>,
) -> Result<Response<Bytes>, Failure> {
    let path = request.uri().clone();
    let (mut sender, connection) = hyper::client::conn::http1::handshake(TokioIo::new(stream))
        .await
        .map_err(|error| unreachable(server, error))?;
    let response = async move {
        let response = sender.send_request(request).await;
        let (head, body) = response
            .map_err(|it| tls::explain(server, settings, &it))?
            .into_parts();
        match Limited::new(body, PAGE_BYTES_MAX).collect().await {
            Ok(body) => Ok(Response::from_parts(head, body.to_bytes())),
            Err(error) if error.is::<LengthLimitError>() => Err(Failure::failed(format!(
                "page {path} of {server} is larger than {} MiB",
                PAGE_BYTES_MAX >> 20
            ))),
            Err(error) => Err(unreachable(server, error)),
        }
    };
    // The connection ends with its sender. It keeps an error that comes before the request has gone out.
    match tokio::join!(response, connection) {
        (Err(failure), Err(error)) if failure.exit() == Exit::Unreachable => {
            Err(tls::explain(server, settings, &error))
        }
        (response, _) => response,
    }
}

/// An address of `--server` without the scheme that it may have.
pub(crate) fn host_and_port(server: &str) -> Result<Address, Failure> {
    let address = server
        .strip_prefix("http://")
        .or(server.strip_prefix("https://"))
        .unwrap_or(server);
    address.trim_end_matches('/').parse().map_err(|_| {
        Failure::new(
            Exit::Usage,
            format!("--server has {server:?}: use host:port, such as 127.0.0.1:8080 or [::1]:8080"),
        )
    })
}

/// The host of such an address, without the brackets and the scope of IPv6.
pub(crate) fn host(server: &str) -> Result<String, Failure> {
    let address = host_and_port(server)?.to_string();
    let (host, _port) = address.rsplit_once(':').unwrap_or_default();
    let host = host.trim_matches(['[', ']']);
    Ok(host
        .split_once('%')
        .map_or(host, |(ip, _scope)| ip)
        .to_owned())
}

/// Goes by the text alone, since a name may resolve differently the next time.
pub(crate) fn is_loopback(server: &str) -> bool {
    let is_loopback = |ip: IpAddr| ip.to_canonical().is_loopback();
    host(server)
        .is_ok_and(|it| it.eq_ignore_ascii_case("localhost") || it.parse().is_ok_and(is_loopback))
}

pub(crate) fn unreachable(server: &str, cause: impl Display) -> Failure {
    Failure::new(Exit::Unreachable, format!("cannot reach {server}: {cause}"))
}

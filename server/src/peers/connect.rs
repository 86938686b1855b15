//! Connections to other nodes.

use std::{io, time::Duration};

use http::Uri;
use hyper_util::rt::TokioIo;
use tokio::{
    net::{TcpStream, lookup_host},
    time::timeout,
};
use tonic::transport::Endpoint;
use tower::{service_fn, util::BoxService};

use crate::telemetry::{Counted, Traffic};

/// How long a connection may take.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(1);
/// How often a busy connection is checked, and how long the other side may take to answer.
const KEEPALIVE: Duration = Duration::from_secs(3);

/// Large windows and frames, as measured for clients. To be connected with a [`connector`].
pub(super) fn endpoint(address: &str) -> Result<Endpoint, String> {
    let endpoint = Endpoint::from_shared(format!("http://{address}"))
        .map_err(|_| format!("{address} is not an address"))?;
    Ok(endpoint
        .initial_stream_window_size(4 << 20)
        .initial_connection_window_size(16 << 20)
        .http2_keep_alive_interval(KEEPALIVE)
        .keep_alive_timeout(KEEPALIVE))
}

/// Opens connections that are counted. It has the timeout itself: that of an endpoint would not tell that nothing was sent.
pub(super) fn connector(
    traffic: Traffic,
) -> BoxService<Uri, TokioIo<Counted<TcpStream>>, io::Error> {
    BoxService::new(service_fn(move |uri: Uri| {
        let traffic = traffic.clone();
        async move {
            let address = uri.authority().map_or("", |it| it.as_str());
            let stream = connect(address).await?;
            stream.set_nodelay(true)?;
            Ok(TokioIo::new(traffic.count(stream)))
        }
    }))
}

/// The timeout is shared by the addresses of a name, so that a silent one does not hide the next. It does not count the
/// look-up, or a slow name server would keep nodes apart for good.
async fn connect(address: &str) -> io::Result<TcpStream> {
    let found: Vec<_> = lookup_host(address).await?.collect();
    let mut failure = io::Error::from(io::ErrorKind::AddrNotAvailable);
    for address in &found {
        let patience = CONNECT_TIMEOUT.div_f64(found.len() as f64);
        failure = match timeout(patience, TcpStream::connect(*address)).await {
            Ok(Ok(stream)) => return Ok(stream),
            Ok(Err(error)) => error,
            Err(elapsed) => elapsed.into(),
        };
    }
    Err(failure)
}

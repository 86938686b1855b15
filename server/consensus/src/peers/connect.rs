//! Connections to other nodes, with or without TLS.

use std::{error::Error, io, iter::successors, time::Duration};

use futures::future::BoxFuture;
use http::Uri;
use hyper_util::rt::TokioIo;
use kelda_admission::{KeyedStream, Keys, PROBE, PROOF_HEADER, Plain, PlainGuard};
use kelda_proto::internal::v1::{JoinRequest, peer_service_client::PeerServiceClient};
use kelda_telemetry::Traffic;
use kelda_tls::{Mode, ReadAhead};
use tokio::{
    net::{TcpStream, lookup_host},
    time::timeout,
};
use tonic::{Request, metadata::MetadataValue, transport::Endpoint};
use tower::{service_fn, util::BoxService};

/// How long a connection may take.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(1);
/// How long a TLS handshake may take, and a probe.
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(4);
/// How often a busy connection is checked, and how long the other side may take to answer.
const KEEPALIVE: Duration = Duration::from_secs(3);

/// The other node does not complete a TLS handshake.
#[derive(Debug, thiserror::Error)]
#[error(
    "the TLS handshake failed: check that the other node has the cluster key {fingerprint}, and a --peer-tls other than off ({cause})"
)]
pub(super) struct HandshakeFailed {
    fingerprint: String,
    cause: io::Error,
}

impl HandshakeFailed {
    /// Finds it among the causes of `error`.
    pub(super) fn within<'a>(error: &'a (dyn Error + 'static)) -> Option<&'a Self> {
        successors(Some(error), |&error| error.source())
            .find_map(|error| error.downcast_ref::<io::Error>()?.get_ref()?.downcast_ref())
    }
}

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
    keys: Keys,
    traffic: Traffic,
) -> BoxService<Uri, TokioIo<KeyedStream>, io::Error> {
    BoxService::new(service_fn(move |uri: Uri| {
        let (keys, traffic) = (keys.clone(), traffic.clone());
        async move {
            let address = uri.authority().map_or("", |it| it.as_str());
            open(address, &keys, &traffic).await.map(TokioIo::new)
        }
    }))
}

/// With `--peer-tls optional`, finds out whether a node lacks TLS or a key. Keep the result during the first call of a channel: that
/// call gets its proof before there is a connection.
pub async fn negotiate(address: &str, keys: &Keys) -> Option<PlainGuard> {
    if keys.tls() != Mode::Optional {
        return None;
    }
    let failure = open_tls(address, keys, &Traffic::default()).await.err()?;
    fall_back(address, keys, failure).await.ok()
}

async fn open(address: &str, keys: &Keys, traffic: &Traffic) -> io::Result<KeyedStream> {
    let plain = match keys.tls() {
        Mode::Off => None,
        Mode::Required => return open_tls(address, keys, traffic).await,
        Mode::Optional => match open_tls(address, keys, traffic).await {
            Ok(stream) => return Ok(stream),
            Err(failure) => Some(fall_back(address, keys, failure).await?),
        },
    };
    let stream = traffic.count(connect(address).await?);
    Ok(KeyedStream::new(stream, keys.primary(), plain))
}

async fn open_tls(address: &str, keys: &Keys, traffic: &Traffic) -> io::Result<KeyedStream> {
    let key = keys.primary();
    let key = key.ok_or_else(|| io::Error::other("TLS between nodes needs a cluster key"))?;
    let stream = ReadAhead::new(traffic.count(connect(address).await?));
    let stream = timeout(HANDSHAKE_TIMEOUT, Box::pin(key.as_ref().connect(stream))).await?;
    let stream = stream.map_err(|cause| {
        let fingerprint = key.key().fingerprint();
        io::Error::other(HandshakeFailed { fingerprint, cause })
    })?;
    Ok(KeyedStream::new(stream, Some(key), None))
}

/// Allows a plain connection only if the node itself says that it has no TLS: a handshake fails for other reasons too.
async fn fall_back(address: &str, keys: &Keys, failure: io::Error) -> io::Result<PlainGuard> {
    if HandshakeFailed::within(&failure).is_none() {
        return Err(failure);
    }
    match timeout(HANDSHAKE_TIMEOUT, probe(address)).await {
        Ok(Some(reason)) => Ok(keys.expect_plain(reason)),
        _ => Err(failure),
    }
}

/// Makes a plain call that every node refuses, and that carries no secret.
fn probe(address: &str) -> BoxFuture<'_, Option<Plain>> {
    Box::pin(async move {
        let plain = connector(Keys::default(), Traffic::default());
        let channel = endpoint(address).ok()?.connect_with_connector_lazy(plain);
        let mut request = Request::new(JoinRequest::default());
        let proof = MetadataValue::from_static(PROBE);
        request.metadata_mut().insert(PROOF_HEADER, proof);
        let refusal = PeerServiceClient::new(channel).join(request).await.err()?;
        Plain::of_refusal(refusal.message())
    })
}

/// The timeout is shared by the addresses of a name, so that a silent one does not hide the next. It does not count the
/// look-up, or a slow name server would keep nodes apart for good.
async fn connect(address: &str) -> io::Result<TcpStream> {
    let found: Vec<_> = lookup_host(address).await?.collect();
    let mut failure = io::Error::from(io::ErrorKind::AddrNotAvailable);
    for address in &found {
        let patience = CONNECT_TIMEOUT.div_f64(found.len() as f64);
        failure = match timeout(patience, TcpStream::connect(*address)).await {
            Ok(Ok(stream)) => return stream.set_nodelay(true).map(|()| stream),
            Ok(Err(error)) => error,
            Err(elapsed) => elapsed.into(),
        };
    }
    Err(failure)
}

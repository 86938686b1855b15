//! Takes connections and deals them out to the workers in turn.

use std::{convert::Infallible, future::poll_fn, io, net::SocketAddr, sync::Arc, task::Poll};

use kelda_telemetry::{Metrics, Plane, Shed, Traffic};
use socket2::SockRef;
use tokio::{
    net::{TcpListener, TcpStream},
    sync::mpsc,
};

use super::{
    StartError, Tls,
    connections::{Connection, Connections},
    hosted::Hosted,
    lobby::{ACCEPT_AGAIN, Lobby},
};

/// Why a port cannot be listened on.
#[derive(Debug, thiserror::Error)]
pub enum BindError {
    /// Somebody else has the port.
    #[error("port {} is in use: choose another with {flag}, or stop the process that uses it", address.port())]
    InUse {
        /// Where.
        address: SocketAddr,
        /// The flag that says so.
        flag: &'static str,
    },
    /// The address is not this machine's.
    #[error("{} is not an address of this machine: choose another with --address", .0.ip())]
    NotHere(SocketAddr),
    /// The port is reserved.
    #[error("port {} needs privileges: choose one above 1023 with {flag}", address.port())]
    NotAllowed {
        /// Where.
        address: SocketAddr,
        /// The flag that says so.
        flag: &'static str,
    },
    /// Something else.
    #[error("cannot listen on {address}, which --address and {flag} set: {source}")]
    Other {
        /// Where.
        address: SocketAddr,
        /// Why.
        source: io::Error,
        /// The flag that says so.
        flag: &'static str,
    },
}

/// A connection on its way to its worker, which puts it on its own runtime.
pub(super) struct Accepted {
    pub(super) stream: std::net::TcpStream,
    /// Position of its listener among those of the server.
    pub(super) port: usize,
    pub(super) connection: Arc<Connection>,
    pub(super) traffic: Traffic,
    pub(super) hosted: Option<Hosted>,
    pub(super) tls: Option<Tls>,
}

/// A port that is listened on. Taken before anything else is started, so that a port in use is found first.
#[derive(Debug)]
pub struct Listener {
    inner: std::net::TcpListener,
    address: SocketAddr,
    lobby: Lobby,
    pub(super) tls: Option<Tls>,
    /// Serves its connections in place of HTTP.
    pub(super) hosted: Option<Hosted>,
}

/// A [`Listener`] on the runtime that accepts.
pub(super) struct Port {
    listener: TcpListener,
    lobby: Lobby,
    tls: Option<Tls>,
    hosted: Option<Hosted>,
}

impl Listener {
    /// Listens on `address`, whose port `flag` is for; port 0 takes a free one.
    pub fn bind(address: SocketAddr, flag: &'static str) -> Result<Self, BindError> {
        let listen = || {
            let inner = std::net::TcpListener::bind(address)?;
            // The system lowers this to its own limit. With the 128 of std, clients that reconnect together wait for seconds.
            SockRef::from(&inner).listen(i32::MAX)?;
            inner.set_nonblocking(true)?;
            let address = inner.local_addr()?;
            Ok(Self {
                inner,
                address,
                lobby: Lobby::default(),
                tls: None,
                hosted: None,
            })
        };
        listen().map_err(|source: io::Error| match source.kind() {
            io::ErrorKind::AddrInUse => BindError::InUse { address, flag },
            io::ErrorKind::AddrNotAvailable => BindError::NotHere(address),
            io::ErrorKind::PermissionDenied => BindError::NotAllowed { address, flag },
            _ => BindError::Other {
                address,
                source,
                flag,
            },
        })
    }

    /// Sets how the port speaks TLS.
    #[must_use]
    pub fn with_tls(self, tls: Option<Tls>) -> Self {
        Self { tls, ..self }
    }

    /// Where it listens.
    pub fn address(&self) -> SocketAddr {
        self.address
    }

    /// Answers liveness probes while the result is polled, which must end when a server starts on this port.
    pub(super) fn answer_probes(
        &self,
    ) -> Result<impl Future<Output = Infallible> + use<>, StartError> {
        let listener = TcpListener::from_std(self.inner.try_clone()?)?;
        Ok(self.lobby.clone().run(listener))
    }

    /// Resets each new connection while the result is polled, which must end when a server starts on this port.
    pub fn close_connections(
        &self,
    ) -> Result<impl Future<Output = Infallible> + use<>, StartError> {
        let listener = TcpListener::from_std(self.inner.try_clone()?)?;
        Ok(async move {
            loop {
                match listener.accept().await {
                    Ok((stream, _)) => reset_when_dropped(&stream),
                    Err(_) => tokio::time::sleep(ACCEPT_AGAIN).await,
                }
            }
        })
    }

    /// Another handle of the same port and lobby.
    pub(super) fn try_clone(&self) -> io::Result<Self> {
        Ok(Self {
            inner: self.inner.try_clone()?,
            address: self.address,
            lobby: self.lobby.clone(),
            tls: self.tls.clone(),
            hosted: self.hosted.clone(),
        })
    }

    /// Puts it on the current runtime.
    pub(super) fn start(self) -> io::Result<Port> {
        Ok(Port {
            listener: TcpListener::from_std(self.inner)?,
            lobby: self.lobby,
            tls: self.tls,
            hosted: self.hosted,
        })
    }
}

/// Accepts until it is dropped. All ports share the permits; connections for which there is none are closed at once.
pub(super) async fn accept(
    ports: Vec<Port>,
    workers: Vec<mpsc::Sender<Accepted>>,
    mut connections: Connections,
    metrics: Arc<Metrics>,
    plane: Plane,
) {
    let mut first = 0;
    for worker in workers.iter().cycle() {
        let (port, (stream, address)) = next(&ports, first, &mut connections).await;
        // A flood at one port must not keep the others waiting.
        first = port + 1;
        if ports[port].hosted.is_some() {
            reset_when_dropped(&stream);
        }
        let connection = match connections.admit(address.ip()).await {
            Ok(connection) => connection,
            Err(_full) => {
                metrics.rpc().shed(Shed::Connection);
                continue;
            }
        };
        // Batches are written whole; waiting to fill a packet would only delay acks.
        let stream = stream.set_nodelay(true).and_then(|()| stream.into_std());
        match stream {
            Ok(stream) => {
                let traffic = metrics.traffic(plane);
                let accepted = Accepted {
                    stream,
                    port,
                    connection,
                    traffic,
                    tls: ports[port].tls.clone(),
                    hosted: ports[port].hosted.clone(),
                };
                // A worker that is gone is one that has stopped, and then this is about to be dropped.
                let _ = worker.send(accepted).await;
            }
            Err(error) => tracing::debug!(%error, "connection was lost while it was accepted"),
        }
    }
}

/// The next connection, however many fail, with the position of its port. Ports are asked from position `first` on.
async fn next(
    ports: &[Port],
    first: usize,
    connections: &mut Connections,
) -> (usize, (TcpStream, SocketAddr)) {
    loop {
        let accepting = poll_fn(|cx| {
            for port in (first..first + ports.len()).map(|port| port % ports.len()) {
                let Port {
                    listener, lobby, ..
                } = &ports[port];
                if let Some(early) = lobby.take() {
                    return Poll::Ready(Ok((port, early)));
                }
                if let Poll::Ready(accepted) = listener.poll_accept(cx) {
                    return Poll::Ready(accepted.map(|accepted| (port, accepted)));
                }
            }
            Poll::Pending
        });
        match accepting.await {
            Ok(accepted) => return accepted,
            Err(error) if concerns_one_connection(&error) => {}
            Err(error) => {
                // Out of file descriptors or memory: trying again at once would only burn a core.
                tracing::warn!(%error, "cannot accept connections at the moment");
                connections.close_idle(None);
                tokio::time::sleep(ACCEPT_AGAIN).await;
            }
        }
    }
}

/// Makes a connection end with a reset unless it is shut down. Some of Kafka's clients retry a reset, but take a clean close
/// before the first response for a wrong configuration.
fn reset_when_dropped(stream: &TcpStream) {
    // It fails only if the connection is lost already.
    let _ = stream.set_zero_linger();
}

fn concerns_one_connection(error: &io::Error) -> bool {
    matches!(
        error.kind(),
        io::ErrorKind::ConnectionAborted
            | io::ErrorKind::ConnectionReset
            | io::ErrorKind::ConnectionRefused
            | io::ErrorKind::Interrupted
    )
}

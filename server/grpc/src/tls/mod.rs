//! Opens a connection: tells TLS from plaintext by the first byte, shakes hands, and tells each request how it came.

mod plaintext;
mod turns;
mod warnings;

use std::{
    future::pending,
    io,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering::Relaxed},
    },
    time::Duration,
};

use http::Request;
pub(super) use kelda_admission::front_end::Stream;
use kelda_admission::{KeyedStream, Keys, LoadedKey};
use kelda_telemetry::{Counted, Instruments, clock::now_ms};
use kelda_tls::{Acceptor, ClientCertificate, Mode, ReadAhead, Refused, peer};
use tokio::time::{sleep, timeout};

use self::warnings::Warnings;
pub(super) use self::{plaintext::LacksTls, turns::Turns};
use super::{connections::Connection, socket::Socket};

/// The type of the record that a ClientHello comes in. No request of HTTP begins so.
const HANDSHAKE_RECORD: u8 = 22;
/// From the accept to the end of the handshake, however the bytes trickle.
const HANDSHAKE_WAIT: Duration = Duration::from_secs(10);
/// How long the calls of a revoked certificate may take to say why they end.
const REVOKED_WAIT: Duration = Duration::from_secs(2);
/// Encrypted bytes that may wait for the socket. With the 64 KiB of rustls, a batch of that size would take two writes.
const SEND_BUFFER_BYTES: usize = 136 << 10;

/// How a port speaks TLS. Clones share their counters.
#[derive(Clone, Debug)]
pub struct Tls {
    mode: Mode,
    side: Side,
    counts: Arc<Counts>,
}

/// How the requests of a connection come.
#[derive(Clone)]
pub(super) enum Transport {
    /// There is nothing to tell them.
    Unmarked,
    /// In plaintext, to a port for clients that has TLS.
    Plaintext(Tls),
    Certified(Arc<ClientCertificate>),
    /// From a node that has shown this key.
    Peer(LoadedKey),
}

#[derive(Clone, Debug)]
enum Side {
    Clients(Acceptor),
    Peers(Keys),
}

#[derive(Debug, Default)]
struct Counts {
    failed_handshakes: AtomicU64,
    plaintext_requests: AtomicU64,
    warnings: Warnings,
}

impl Tls {
    /// For the ports of clients.
    pub fn for_clients(mode: Mode, acceptor: Acceptor) -> Self {
        Self {
            mode,
            side: Side::Clients(acceptor),
            counts: Arc::default(),
        }
    }

    /// For the port of other nodes; nothing if they use no TLS.
    pub(super) fn for_peers(keys: &Keys) -> Option<Self> {
        (keys.tls() != Mode::Off).then(|| Self {
            mode: keys.tls(),
            side: Side::Peers(keys.clone()),
            counts: Arc::default(),
        })
    }

    /// Nothing if the connection is to be closed.
    pub(super) async fn open(
        &self,
        socket: Counted<Socket>,
        connection: &Connection,
        turns: &Turns,
    ) -> Option<(Box<dyn Stream>, Transport)> {
        let mut has_begun = false;
        let opening = async {
            if socket.get_ref().first_byte().await? != HANDSHAKE_RECORD {
                return self.without_tls(socket).await;
            }
            has_begun = true;
            turns
                .run(connection.client.site(), Box::pin(self.shake_hands(socket)))
                .await
        };
        let opened = timeout(HANDSHAKE_WAIT, opening).await;
        let opened = opened.unwrap_or_else(|late| Err(late.into()));
        // A load balancer that only connects is no failure.
        if let (Err(error), true) = (&opened, has_begun) {
            self.counts.failed_handshakes.fetch_add(1, Relaxed);
            let from = connection.client.site().map(tracing::field::display);
            tracing::debug!(%error, from, "a TLS handshake failed");
            if let Some(refused) = error.get_ref().and_then(|it| it.downcast_ref::<Refused>()) {
                self.counts.warnings.warn(refused, connection.client.ip());
            }
        }
        // A node that has shown the key must not make room for strangers, even before its first request.
        if let Ok((_, Transport::Peer(_))) = &opened {
            connection.used();
        }
        opened.ok()
    }

    async fn without_tls(
        &self,
        socket: Counted<Socket>,
    ) -> io::Result<(Box<dyn Stream>, Transport)> {
        let transport = match &self.side {
            Side::Clients(_) => Transport::Plaintext(self.clone()),
            Side::Peers(keys) if self.mode == Mode::Optional => {
                keys.wait_for_plain_member().await;
                Transport::Unmarked
            }
            Side::Peers(_) => return Err(io::ErrorKind::PermissionDenied.into()),
        };
        Ok((Box::new(socket), transport))
    }

    async fn shake_hands(
        &self,
        socket: Counted<Socket>,
    ) -> io::Result<(Box<dyn Stream>, Transport)> {
        let socket = ReadAhead::new(socket);
        match &self.side {
            Side::Peers(keys) => {
                let accepted = keys.watch().borrow().clone();
                let (mut stream, key) = peer::accept(socket, accepted).await?;
                stream.get_mut().1.set_buffer_limit(Some(SEND_BUFFER_BYTES));
                let stream = KeyedStream::new(stream, Some(key.clone()), None);
                Ok((Box::new(stream), Transport::Peer(key)))
            }
            Side::Clients(acceptor) => {
                let (mut stream, certificate) = acceptor.accept(socket).await?;
                stream.get_mut().1.set_buffer_limit(Some(SEND_BUFFER_BYTES));
                let transport = certificate
                    .map(Arc::new)
                    .map_or(Transport::Unmarked, Transport::Certified);
                Ok((Box::new(stream), transport))
            }
        }
    }

    pub(super) fn observe(&self, instruments: &Instruments) {
        let is_for_clients = matches!(self.side, Side::Clients(_));
        let plane = if is_for_clients { "client" } else { "peer" };
        let counts = Arc::clone(&self.counts);
        let help = "Number of TLS handshakes that failed or timed out.";
        instruments.observe_counters("kelda.tls.handshake_failures", help, move |series| {
            series.show(
                counts.failed_handshakes.load(Relaxed) as f64,
                &[("plane", plane)],
            );
        });
        if is_for_clients {
            let counts = Arc::clone(&self.counts);
            let help = "Number of requests without TLS, other than health checks.";
            instruments.observe_counters("kelda.tls.plaintext_requests", help, move |series| {
                series.show(counts.plaintext_requests.load(Relaxed) as f64, &[]);
            });
        }
    }
}

impl Transport {
    /// Once the client's certificate is revoked, asks its connection to go, and returns when that must be closed.
    pub(super) async fn revoked(&self, connection: &Connection) {
        let Self::Certified(certificate) = self else {
            return pending().await;
        };
        certificate.revoked().await;
        connection.leave.notify_one();
        sleep(REVOKED_WAIT).await;
    }

    pub(super) fn certificate(&self) -> Option<Arc<ClientCertificate>> {
        match self {
            Self::Certified(certificate) => Some(Arc::clone(certificate)),
            _ => None,
        }
    }

    pub(super) fn lacks_tls(&self) -> bool {
        matches!(self, Self::Plaintext(tls) if tls.mode == Mode::Required)
    }

    /// Counts a request in plaintext, and asks a connection with an outdated certificate to go.
    pub(super) fn note_request(&self, connection: &Connection) {
        match self {
            Self::Plaintext(tls) => _ = tls.counts.plaintext_requests.fetch_add(1, Relaxed),
            // Only a new connection can bring the renewed certificate. This request still gets its answer.
            Self::Certified(it) if it.expire_time_ms <= now_ms() || !it.is_trusted() => {
                connection.leave.notify_one();
            }
            _ => {}
        }
    }

    /// Puts what the layers must know among the extensions of a request.
    pub(super) fn mark<B>(&self, request: &mut Request<B>, connection: &Connection) {
        match self {
            Self::Plaintext(_) if !plaintext::is_probe(request.uri().path()) => {
                self.note_request(connection);
                if self.lacks_tls() {
                    request.extensions_mut().insert(LacksTls);
                }
            }
            Self::Certified(certificate) => {
                self.note_request(connection);
                request.extensions_mut().insert(Arc::clone(certificate));
            }
            Self::Peer(key) => {
                request.extensions_mut().insert(key.clone());
            }
            Self::Unmarked | Self::Plaintext(_) => {}
        }
    }
}

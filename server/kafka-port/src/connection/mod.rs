//! Serves one connection, in one task. `requests.rs` reads and starts its requests, and `outbox.rs` runs them and writes their
//! responses in order.
//!
//! Produces overlap, so that they share fsyncs. Any other request runs alone, after all earlier responses are written. So it sees
//! the effects of earlier requests, and a client that does not read holds at most one large response.

mod end;
mod frames;
mod outbox;
mod requests;

use std::{
    sync::{
        Arc, Mutex,
        atomic::{AtomicBool, Ordering::Relaxed},
    },
    time::Duration,
};

use kelda_admission::{
    Client,
    front_end::{Link, Stream},
};
use kelda_kafka::RequestHeader;
use kelda_types::lock::Locked as _;
use tokio::{
    io::{AsyncWriteExt as _, copy, sink, split},
    sync::mpsc,
    time::timeout,
};
use tokio_util::sync::CancellationToken;

use crate::{Connection, Failure, Port, sasl::Session};
use requests::Requests;

/// How long the node waits for a client to close its side.
const LINGER: Duration = Duration::from_secs(1);

/// The state that the requests of a connection share.
pub(crate) struct Shared {
    pub(crate) port: Arc<Port>,
    pub(crate) link: Arc<Link>,
    pub(crate) state: Arc<Connection>,
    /// That of the principal, once a request has shown it. Arriving frames count for it.
    pub(crate) client: Mutex<Arc<Client>>,
    /// Cancelled once no response can reach the client.
    pub(crate) gone: CancellationToken,
    closes_cleanly: AtomicBool,
}

impl Shared {
    pub(crate) fn client(&self) -> Arc<Client> {
        Arc::clone(&self.client.locked())
    }

    pub(crate) fn report(&self, header: Option<&RequestHeader>, failure: &Failure) {
        self.port
            .report_failure(header, &self.link.client, None, failure);
    }

    /// Notes that the client was served, or refused for its own mistake. Until then the connection ends with a reset, which clients
    /// retry. franz-go takes an early clean close for missing TLS or SASL, and fails its records.
    pub(crate) fn allow_clean_close(&self) {
        self.closes_cleanly.store(true, Relaxed);
    }

    /// Closes the connection without any further response.
    pub(crate) fn abandon(&self) {
        self.gone.cancel();
        self.link.leaving.cancel();
    }
}

pub(crate) async fn serve(port: Arc<Port>, stream: Box<dyn Stream>, link: Link) {
    let authenticator = port.broker.authenticator().cloned();
    let session = Session::new(
        authenticator,
        Arc::clone(&link.client),
        link.certificate.clone(),
    );
    let lapsed = session.ended();
    let shared = Arc::new(Shared {
        state: Arc::new(Connection::new(&port)),
        port,
        client: Mutex::new(Arc::clone(&link.client)),
        link: Arc::new(link),
        gone: CancellationToken::new(),
        closes_cleanly: AtomicBool::new(false),
    });
    let (mut reader, mut writer) = split(stream);
    let (started, pending) = mpsc::channel(requests::SLOTS);
    let requests = Requests::new(&shared, &mut reader, session, started);
    let serving = futures::future::join(requests.run(), outbox::run(&shared, &mut writer, pending));
    tokio::select! {
        biased;
        closing = lapsed => shared.report(None, &closing.failure),
        _ = serving => {}
    }
    if !shared.closes_cleanly.load(Relaxed) {
        return;
    }
    // Bytes that reach a closed socket reset the connection, and the client would lose the last responses.
    let lingering = async {
        writer.shutdown().await?;
        copy(&mut reader, &mut sink()).await
    };
    let _ = timeout(LINGER, lingering).await;
}

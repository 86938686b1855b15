//! The server's side of TLS with clients. Its certificate, CAs and revocations can be replaced while connections stay open.

use std::{
    io,
    sync::{Arc, Mutex},
    time::Duration,
};

use kelda_types::lock::Locked as _;
use rustls::{
    ServerConfig,
    server::{NoServerSessionStorage, WebPkiClientVerifier, danger::ClientCertVerifier},
    sign::SingleCertAndKey,
};
use tokio::{
    io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _, copy, sink},
    sync::watch,
    time::timeout,
};
use tokio_rustls::{TlsAcceptor, server::TlsStream};

use crate::{
    ClientAuthorities, ClientCertificate, Fault, Refused, Revocations, ServerCertificate,
    client_verifier::{ClientVerifier, noting},
    provider, tls_error,
};

/// How long and how much a refused client may still send.
const LINGER: Duration = Duration::from_secs(1);
const LINGER_BYTES: u64 = 64 << 10;

/// See the module. Clones share their state.
#[derive(Clone, Debug)]
pub struct Acceptor {
    current: Arc<Mutex<Current>>,
    authority_changes: watch::Sender<()>,
}

#[derive(Debug)]
struct Current {
    certificate: Arc<ServerCertificate>,
    authorities: Option<Arc<ClientAuthorities>>,
    revocations: Arc<Revocations>,
    config: Arc<ServerConfig>,
}

impl Acceptor {
    /// Without `authorities` it asks no client for a certificate.
    pub fn new(certificate: ServerCertificate, authorities: Option<ClientAuthorities>) -> Self {
        let current = Current::new(
            Arc::new(certificate),
            authorities.map(Arc::new),
            Arc::default(),
        );
        Self {
            current: Arc::new(Mutex::new(current)),
            authority_changes: watch::Sender::default(),
        }
    }

    /// Shakes hands. The caller sets the deadline. If either side refuses a certificate, the error wraps a [`Refused`].
    pub async fn accept<S: AsyncRead + AsyncWrite + Unpin>(
        &self,
        stream: S,
    ) -> io::Result<(TlsStream<S>, Option<ClientCertificate>)> {
        let changes = self.authority_changes();
        let config = Arc::clone(&self.current.locked().config);
        let handshake = TlsAcceptor::from(config).accept(stream).into_fallible();
        let stream = match noting(Box::pin(handshake)).await {
            (Ok(stream), _) => stream,
            (Err((error, stream)), noted) => {
                linger(stream).await;
                let refused = noted.map(|it| *it).or_else(|| self.refusal_of_own(&error));
                return Err(refused.map_or(error, io::Error::other));
            }
        };
        let client = stream.get_ref().1.peer_certificates().map(|chain| {
            ClientCertificate::new(chain, self.clone(), changes)
                .map_err(|_| io::Error::other(Refused::new(Fault::Malformed, chain, &[])))
        });
        Ok((stream, client.transpose()?))
    }

    fn refusal_of_own(&self, error: &io::Error) -> Option<Refused> {
        let rustls::Error::AlertReceived(alert) = tls_error(error)? else {
            return None;
        };
        Fault::of_alert(*alert)?;
        Some(Refused::new(
            Fault::NotAccepted,
            &self.certificate().key.cert,
            &[],
        ))
    }

    /// The certificate that new connections get.
    pub fn certificate(&self) -> Arc<ServerCertificate> {
        Arc::clone(&self.current.locked().certificate)
    }

    /// Replaces the certificate for new connections.
    pub fn set_certificate(&self, certificate: ServerCertificate) {
        let mut current = self.current.locked();
        *current = Current::new(
            Arc::new(certificate),
            current.authorities.clone(),
            Arc::clone(&current.revocations),
        );
    }

    /// The CAs that are trusted now.
    pub fn client_authorities(&self) -> Option<Arc<ClientAuthorities>> {
        self.current.locked().authorities.clone()
    }

    /// Replaces the CAs, also for [`ClientCertificate::is_trusted`] of open connections.
    pub fn set_client_authorities(&self, authorities: Option<ClientAuthorities>) {
        let mut current = self.current.locked();
        *current = Current::new(
            Arc::clone(&current.certificate),
            authorities.map(Arc::new),
            Arc::clone(&current.revocations),
        );
        self.authority_changes.send_replace(());
    }

    /// The certificates that are refused now.
    pub fn revocations(&self) -> Arc<Revocations> {
        Arc::clone(&self.current.locked().revocations)
    }

    /// Replaces the revocations, also for open connections.
    pub fn set_revocations(&self, revocations: Revocations) {
        let mut current = self.current.locked();
        *current = Current::new(
            Arc::clone(&current.certificate),
            current.authorities.clone(),
            Arc::new(revocations),
        );
        self.authority_changes.send_replace(());
    }

    pub(crate) fn authority_changes(&self) -> watch::Receiver<()> {
        self.authority_changes.subscribe()
    }
}

impl Current {
    fn new(
        certificate: Arc<ServerCertificate>,
        authorities: Option<Arc<ClientAuthorities>>,
        revocations: Arc<Revocations>,
    ) -> Self {
        let verifier: Arc<dyn ClientCertVerifier> = match &authorities {
            Some(authorities) => Arc::new(ClientVerifier {
                authorities: Arc::clone(authorities),
                revocations: Arc::clone(&revocations),
            }),
            None => WebPkiClientVerifier::no_client_auth(),
        };
        let mut config = ServerConfig::builder_with_provider(provider())
            .with_safe_default_protocol_versions()
            .expect("ring has cipher suites for TLS 1.2 and 1.3")
            .with_client_cert_verifier(verifier)
            .with_cert_resolver(Arc::new(SingleCertAndKey::from(Arc::clone(
                &certificate.key,
            ))));
        config.alpn_protocols = ["h2", "http/1.1", "http/1.0"].map(Vec::from).into();
        config.ignore_client_order = true;
        // A resumed session skips the check of the client's certificate, and connections live too long to gain by it.
        config.session_storage = Arc::new(NoServerSessionStorage {});
        config.send_tls13_tickets = 0;
        Self {
            certificate,
            authorities,
            revocations,
            config: Arc::new(config),
        }
    }
}

/// A client of TLS 1.3 sends its request before it hears that it was refused. A reset would hide the alert that says why.
async fn linger(mut stream: impl AsyncRead + AsyncWrite + Unpin) {
    let discarding = async {
        stream.shutdown().await?;
        copy(&mut stream.take(LINGER_BYTES), &mut sink()).await
    };
    // The connection is closed either way.
    let _ = timeout(LINGER, discarding).await;
}

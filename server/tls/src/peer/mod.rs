//! Mutual TLS 1.3 between nodes, with a CA and a certificate that each node derives from the cluster key.
//!
//! A connection belongs to one key. The caller names its fingerprint as the server name, and both sides then trust only the CA of
//! that key. Neither the clock nor a host name plays a part.

mod key;
#[cfg(test)]
mod tests;

use std::{error::Error, io, sync::Arc, time::Duration};

use rcgen::{
    BasicConstraints, CertificateParams, DnType, IsCa, Issuer, KeyPair, PKCS_ED25519, date_time_ymd,
};
use rustls::{
    ClientConfig, RootCertStore, ServerConfig,
    client::Resumption,
    pki_types::{PrivatePkcs8KeyDer, ServerName, UnixTime},
    server::{Acceptor, NoServerSessionStorage, WebPkiClientVerifier},
    time_provider::TimeProvider,
    version::TLS13,
};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio_rustls::{LazyConfigAcceptor, TlsConnector, client, server};

pub use key::Key;

use crate::{Fault, Refused, provider, tls_error};

/// Precedes the seed of an Ed25519 key in PKCS #8 (RFC 8410, section 7).
const PKCS8_PREFIX: &[u8] = b"\x30\x2e\x02\x01\x00\x30\x05\x06\x03\x2b\x65\x70\x04\x22\x04\x20";

/// Both sides of TLS for one cluster key.
pub struct Tls {
    name: ServerName<'static>,
    client: Arc<ClientConfig>,
    server: Arc<ServerConfig>,
}

/// A time at which the certificates are valid, so that a wrong clock cannot split a cluster.
#[derive(Debug)]
struct FixedTime;

impl TimeProvider for FixedTime {
    fn current_time(&self) -> Option<UnixTime> {
        Some(UnixTime::since_unix_epoch(Duration::from_secs(1 << 30)))
    }
}

impl Tls {
    /// Derives the certificates of `key`.
    pub fn new(key: &Key) -> Self {
        Self::derive(key, &server_name(key))
            .expect("any 32 bytes are an Ed25519 key, and all else is constant")
    }

    fn derive(key: &Key, name: &str) -> Result<Self, Box<dyn Error>> {
        let pkcs8 =
            |purpose| PrivatePkcs8KeyDer::from([PKCS8_PREFIX, &key.derive(purpose)].concat());
        let pair = |purpose| KeyPair::from_pkcs8_der_and_sign_algo(&pkcs8(purpose), &PKCS_ED25519);
        let mut authority = parameters("Kelda cluster", Vec::new())?;
        authority.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
        let signer = pair("authority")?;
        let mut roots = RootCertStore::empty();
        roots.add(authority.self_signed(&signer)?.into())?;
        let roots = Arc::new(roots);
        let node = parameters("Kelda node", vec![name.to_owned()])?
            .signed_by(&pair("node")?, &Issuer::new(authority, signer))?;

        let mut client = ClientConfig::builder_with_details(provider(), Arc::new(FixedTime))
            .with_protocol_versions(&[&TLS13])?
            .with_root_certificates(Arc::clone(&roots))
            .with_client_auth_cert(vec![node.der().clone()], pkcs8("node").into())?;
        let verifier = WebPkiClientVerifier::builder_with_provider(roots, provider()).build()?;
        let mut server = ServerConfig::builder_with_details(provider(), Arc::new(FixedTime))
            .with_protocol_versions(&[&TLS13])?
            .with_client_cert_verifier(verifier)
            .with_single_cert(vec![node.into()], pkcs8("node").into())?;
        // Connections live long, so resumption would save nothing.
        client.resumption = Resumption::disabled();
        server.session_storage = Arc::new(NoServerSessionStorage {});
        server.send_tls13_tickets = 0;
        Ok(Self {
            name: name.to_owned().try_into()?,
            client: Arc::new(client),
            server: Arc::new(server),
        })
    }

    /// The caller's handshake. It has no timeout.
    ///
    /// # Errors
    /// If the other side does not prove that it has this key.
    pub async fn connect<S>(&self, stream: S) -> io::Result<client::TlsStream<S>>
    where
        S: AsyncRead + AsyncWrite + Unpin,
    {
        let connector = TlsConnector::from(Arc::clone(&self.client));
        connector.connect(self.name.clone(), stream).await
    }
}

/// The handshake of the node that is called. Returns the one of `keys` that the caller has. It has no timeout.
///
/// # Errors
/// If the caller has none of them, the error wraps a [`Refused`]. Unless it knows a fingerprint, it is not even sent a certificate.
pub async fn accept<S, K>(
    stream: S,
    keys: impl IntoIterator<Item = K>,
) -> io::Result<(server::TlsStream<S>, K)>
where
    S: AsyncRead + AsyncWrite + Unpin,
    K: AsRef<Tls>,
{
    let start = LazyConfigAcceptor::new(Acceptor::default(), stream).await?;
    let is_named =
        |key: &K| start.client_hello().server_name() == Some(&key.as_ref().name.to_str());
    let key = keys.into_iter().find(is_named);
    let refused = || io::Error::other(Refused::from(Fault::ClusterKey));
    let key = key.ok_or_else(refused)?;
    let config = Arc::clone(&key.as_ref().server);
    let stream = start.into_stream(config).await;
    let stream = stream.map_err(|error| match tls_error(&error) {
        Some(rustls::Error::InvalidCertificate(_) | rustls::Error::NoCertificatesPresented) => {
            refused()
        }
        _ => error,
    })?;
    Ok((stream, key))
}

/// The server name by which a caller chooses `key`.
pub fn server_name(key: &Key) -> String {
    format!("{}.kelda.invalid", key.fingerprint())
}

fn parameters(subject: &str, names: Vec<String>) -> Result<CertificateParams, rcgen::Error> {
    let mut parameters = CertificateParams::new(names)?;
    parameters
        .distinguished_name
        .push(DnType::CommonName, subject);
    parameters.not_before = date_time_ymd(2000, 1, 1);
    parameters.not_after = date_time_ymd(9999, 1, 1);
    Ok(parameters)
}

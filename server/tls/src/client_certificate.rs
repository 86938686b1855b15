//! The certificates of clients, and the CAs that sign them.

use std::sync::{Arc, Mutex};

use kelda_types::lock::Locked as _;
use rustls::{
    RootCertStore,
    pki_types::{CertificateDer, UnixTime},
    server::{WebPkiClientVerifier, danger::ClientCertVerifier},
};
use tokio::sync::watch;

use crate::{Acceptor, CertificateInfo, Invalid, pem, provider};

/// The certificate that a client proved to be its own when it connected.
#[derive(Debug)]
pub struct ClientCertificate {
    /// See [`CertificateInfo::name`]. Empty if it has none.
    pub name: String,
    /// The organizations of its subject.
    pub organizations: Vec<String>,
    /// When it or an intermediate certificate expires.
    pub expire_time_ms: i64,
    chain: Vec<CertificateDer<'static>>,
    verify_time: UnixTime,
    acceptor: Acceptor,
    /// The verdict holds until the receiver sees a change.
    verdict: Mutex<(watch::Receiver<()>, bool)>,
}

/// The CAs whose certificates clients may show.
#[derive(Clone, Debug)]
pub struct ClientAuthorities {
    pub(crate) verifier: Arc<dyn ClientCertVerifier>,
    certificates: Vec<CertificateInfo>,
}

impl ClientCertificate {
    /// `changes` must be from before the handshake, so that it tells of a reload during it.
    pub(crate) fn new(
        chain: &[CertificateDer<'static>],
        acceptor: Acceptor,
        changes: watch::Receiver<()>,
    ) -> Result<Self, Invalid> {
        let (leaf, issuers) = chain.split_first().ok_or(Invalid::NoCertificate)?;
        let leaf = CertificateInfo::of_der(leaf)?;
        let verify_time = UnixTime::now();
        let now_ms = verify_time.as_secs().cast_signed() * 1000;
        let issuers = issuers.iter().flat_map(|it| CertificateInfo::of_der(it));
        // One that is not valid now was no part of the verified path.
        let ends = issuers
            .filter(|it| it.is_valid_at(now_ms))
            .map(|it| it.expire_time_ms);
        Ok(Self {
            name: leaf.name.unwrap_or_default(),
            organizations: leaf.organizations,
            expire_time_ms: ends.fold(leaf.expire_time_ms, i64::min),
            chain: chain.to_vec(),
            verify_time,
            acceptor,
            verdict: Mutex::new((changes, true)),
        })
    }

    /// Whether one of today's CAs has signed it, expired or not. It is verified again only after the CAs have changed.
    pub fn is_trusted(&self) -> bool {
        let mut verdict = self.verdict.locked();
        let (changes, is_trusted) = &mut *verdict;
        if changes.has_changed().unwrap_or(true) {
            changes.mark_unchanged();
            let (leaf, issuers) = (&self.chain[0], &self.chain[1..]);
            *is_trusted = self.acceptor.client_authorities().is_some_and(|it| {
                it.verifier
                    .verify_client_cert(leaf, issuers, self.verify_time)
                    .is_ok()
            });
        }
        *is_trusted
    }

    /// Tells when [`ClientCertificate::is_trusted`] may have changed.
    pub fn changes(&self) -> watch::Receiver<()> {
        self.acceptor.authority_changes()
    }
}

impl ClientAuthorities {
    /// Reads a bundle.
    pub fn from_pem(text: &str) -> Result<Self, Invalid> {
        let mut roots = RootCertStore::empty();
        for certificate in pem::certificates(text)? {
            roots.add(certificate).map_err(|_| Invalid::Certificate)?;
        }
        let verifier = WebPkiClientVerifier::builder_with_provider(Arc::new(roots), provider());
        // A client without a certificate may have a token.
        let verifier = verifier.allow_unauthenticated().build();
        Ok(Self {
            verifier: verifier.map_err(|_| Invalid::NoCertificate)?,
            certificates: CertificateInfo::of_pem(text)?,
        })
    }

    /// In the order of the bundle.
    pub fn certificates(&self) -> &[CertificateInfo] {
        &self.certificates
    }
}

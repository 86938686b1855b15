//! The certificates of clients, and the CAs that sign them.

use std::sync::{Arc, Mutex};

use kelda_types::lock::Locked as _;
use rustls::{
    Error, RootCertStore,
    pki_types::{CertificateDer, UnixTime},
    server::{
        WebPkiClientVerifier,
        danger::{ClientCertVerified, ClientCertVerifier},
    },
};
use tokio::sync::watch;
use x509_parser::parse_x509_certificate;

use crate::{Acceptor, CertificateInfo, Fault, Invalid, pem, provider, revocation};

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
    verdict: Mutex<(watch::Receiver<()>, Verdict)>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Verdict {
    Trusted,
    UnknownAuthority,
    Revoked,
}

/// The CAs whose certificates clients may show.
#[derive(Clone, Debug)]
pub struct ClientAuthorities {
    pub(crate) verifier: Arc<dyn ClientCertVerifier>,
    pub(crate) trusted: Vec<CertificateDer<'static>>,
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
            verdict: Mutex::new((changes, Verdict::Trusted)),
        })
    }

    /// Whether one of today's CAs has signed it and not revoked it, expired or not.
    pub fn is_trusted(&self) -> bool {
        self.verdict() == Verdict::Trusted
    }

    /// Whether today's revocation lists name it, or one of its issuers.
    pub fn is_revoked(&self) -> bool {
        self.verdict() == Verdict::Revoked
    }

    /// The serial number and the issuer of each certificate of its chain, to ask about its revocation after the connection has ended.
    pub fn ids(&self) -> Vec<String> {
        self.chain.iter().filter_map(revocation::id).collect()
    }

    /// Waits until it is revoked.
    pub async fn revoked(&self) {
        // It does not fail, since `acceptor` has a sender.
        let mut changes = self.acceptor.authority_changes();
        while !self.is_revoked() && changes.changed().await.is_ok() {}
    }

    /// It is verified again only after the CAs or the revocations have changed.
    fn verdict(&self) -> Verdict {
        let mut last = self.verdict.locked();
        let (changes, verdict) = &mut *last;
        if changes.has_changed().unwrap_or(true) {
            changes.mark_unchanged();
            let (leaf, issuers) = (&self.chain[0], &self.chain[1..]);
            let has_signed =
                |it: Arc<ClientAuthorities>| it.verify(leaf, issuers, self.verify_time).is_ok();
            *verdict = if self.acceptor.revocations().covers(leaf, issuers) {
                Verdict::Revoked
            } else if self.acceptor.client_authorities().is_some_and(has_signed) {
                Verdict::Trusted
            } else {
                Verdict::UnknownAuthority
            };
        }
        *verdict
    }
}

impl ClientAuthorities {
    /// Reads a bundle.
    pub fn from_pem(text: &str) -> Result<Self, Invalid> {
        let mut roots = RootCertStore::empty();
        let trusted = pem::client_certificates(text)?;
        for certificate in &trusted {
            roots
                .add(certificate.clone())
                .map_err(|_| Invalid::Certificate)?;
        }
        let verifier = WebPkiClientVerifier::builder_with_provider(Arc::new(roots), provider());
        // A client without a certificate may have a token.
        let verifier = verifier.allow_unauthenticated().build();
        Ok(Self {
            verifier: verifier.map_err(|_| Invalid::NoCertificate)?,
            certificates: trusted
                .iter()
                .map(|it| CertificateInfo::of_der(it))
                .collect::<Result<_, _>>()?,
            trusted,
        })
    }

    /// As rustls, but a client may also show one of the trusted certificates itself, which `openssl req -x509` marks as a CA.
    /// Its key could issue any name anyway.
    pub(crate) fn verify(
        &self,
        leaf: &CertificateDer<'_>,
        issuers: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<ClientCertVerified, Error> {
        match self.verifier.verify_client_cert(leaf, issuers, now) {
            // The dates are checked before the role, and the usage after it.
            Err(Error::InvalidCertificate(error))
                if Fault::of(&error) == Fault::AuthorityAsLeaf
                    && self.trusted.iter().any(|it| it[..] == leaf[..])
                    && is_for_clients(leaf) =>
            {
                Ok(ClientCertVerified::assertion())
            }
            verdict => verdict,
        }
    }

    /// In the order of the bundle.
    pub fn certificates(&self) -> &[CertificateInfo] {
        &self.certificates
    }
}

fn is_for_clients(der: &[u8]) -> bool {
    parse_x509_certificate(der).is_ok_and(|(_, it)| {
        let (usage, extended) = (it.key_usage(), it.extended_key_usage());
        usage.is_ok_and(|it| it.is_none_or(|it| it.value.digital_signature()))
            && extended.is_ok_and(|it| it.is_none_or(|it| it.value.client_auth))
    })
}

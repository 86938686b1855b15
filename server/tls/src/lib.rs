//! Certificates and TLS of the Kelda broker: rustls with ring. It reads no files; the node hands it their texts.
//!
//! Start at [`Acceptor`] for clients, at `peer` for other nodes, and at [`Authority`] for `kelda init`.

mod acceptor;
mod authority;
mod client_certificate;
mod client_verifier;
mod fault;
mod info;
mod invalid;
mod name;
pub mod peer;
pub mod pem;
// The library is published, and so cannot depend on this crate.
#[path = "../../../clients/rust/src/pki.rs"]
mod pki;
mod read_ahead;
mod refused;
mod revocation;
mod revoking;
mod server_certificate;
mod server_verifier;

use std::sync::Arc;

use rustls::{CipherSuite, crypto::CryptoProvider};

pub use self::{
    acceptor::Acceptor,
    authority::{AUTHORITY_LIFETIME, Authority, IssueError, Issued, SERVER_LIFETIME, Validity},
    client_certificate::{ClientAuthorities, ClientCertificate},
    fault::{Fault, tls_error},
    info::CertificateInfo,
    invalid::Invalid,
    read_ahead::ReadAhead,
    refused::Refused,
    revocation::Revocations,
    server_certificate::ServerCertificate,
    server_verifier::ServerVerifier,
};

/// Whether a port speaks TLS.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Mode {
    /// Plaintext only.
    #[default]
    Off,
    /// Both, told apart by the first byte.
    Optional,
    /// TLS only.
    Required,
}

/// ring, with AES-128 first: it is faster than AES-256, and as strong as the key exchange.
pub fn provider() -> Arc<CryptoProvider> {
    let first = [
        CipherSuite::TLS13_AES_128_GCM_SHA256,
        CipherSuite::TLS_ECDHE_ECDSA_WITH_AES_128_GCM_SHA256,
        CipherSuite::TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256,
    ];
    #[allow(deprecated, reason = "post-quantum key exchange needs aws-lc")]
    let mut provider = rustls::crypto::ring::default_provider();
    provider
        .cipher_suites
        .sort_by_key(|it| !first.contains(&it.suite()));
    Arc::new(provider)
}

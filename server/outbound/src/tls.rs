//! Which servers a connector trusts.

use std::sync::Arc;

use kelda_tls::ServerVerifier;
use rustls::{
    ClientConfig, ConfigBuilder, RootCertStore, WantsVerifier,
    client::{WantsClientCert, WebPkiServerVerifier},
    pki_types::CertificateDer,
};

/// The CAs of the system, or those of `SSL_CERT_FILE`. Blocks.
pub fn system_roots() -> RootCertStore {
    let mut roots = RootCertStore::empty();
    roots.add_parsable_certificates(rustls_native_certs::load_native_certs().certs);
    roots
}

/// Trusts `roots`, and `trusted` both as CAs and as self-signed servers. `None` if they have no usable certificate.
pub fn trusting(
    mut roots: RootCertStore,
    trusted: Vec<CertificateDer<'static>>,
) -> Option<ConfigBuilder<ClientConfig, WantsClientCert>> {
    roots.add_parsable_certificates(trusted.iter().cloned());
    let inner = WebPkiServerVerifier::builder_with_provider(roots.into(), kelda_tls::provider());
    let inner = inner.build().ok()?;
    let verifier = Arc::new(ServerVerifier { trusted, inner });
    Some(
        builder()
            .dangerous()
            .with_custom_certificate_verifier(verifier),
    )
}

/// Trusts only these CAs, which may be none.
pub(crate) fn of_roots(roots: RootCertStore) -> ClientConfig {
    builder()
        .with_root_certificates(roots)
        .with_no_client_auth()
}

fn builder() -> ConfigBuilder<ClientConfig, WantsVerifier> {
    ClientConfig::builder_with_provider(kelda_tls::provider())
        .with_safe_default_protocol_versions()
        .expect("ring supports the default versions")
}

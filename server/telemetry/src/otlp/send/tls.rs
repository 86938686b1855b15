//! TLS towards a collector. A file that cannot be used fails the export: there is no fallback to weaker settings.

use std::sync::Arc;

use hyper_rustls::ConfigBuilderExt as _;
use kelda_tls::{Invalid, ServerVerifier, pem};
use kelda_types::parse::text::decode;
use rustls::{ClientConfig, RootCertStore, client::WebPkiServerVerifier, crypto::ring};

use crate::otlp::collector::{Collector, PemFile, Protocol};

/// None of them repeats a value or the content of a file, since either may be a key.
#[derive(Debug, thiserror::Error)]
pub(super) enum Error {
    #[error("cannot read the file that {0} names: {1}")]
    Unreadable(String, std::io::Error),
    #[error("the file that {0} names is not a PEM file of that kind: {1}")]
    Malformed(String, Invalid),
    #[error(
        "this system has no CA certificates: install them, or set OTEL_EXPORTER_OTLP_CERTIFICATE"
    )]
    NoRoots,
    #[error(
        "set both OTEL_EXPORTER_OTLP_CLIENT_CERTIFICATE and OTEL_EXPORTER_OTLP_CLIENT_KEY, or neither"
    )]
    IncompleteIdentity,
    #[error("cannot use the certificates for the collector: {0}")]
    Unusable(#[from] rustls::Error),
}

/// Reads no file for a collector without TLS.
pub(super) fn config(collector: &Collector) -> Result<ClientConfig, Error> {
    #[expect(
        deprecated,
        reason = "ring lacks post-quantum algorithms, but is a much smaller build than aws-lc"
    )]
    let provider = Arc::new(ring::default_provider());
    let builder = ClientConfig::builder_with_provider(Arc::clone(&provider))
        .with_safe_default_protocol_versions()?;
    let mut roots = RootCertStore::empty();
    if collector.url.scheme_str() == Some("http") {
        return Ok(builder.with_root_certificates(roots).with_no_client_auth());
    }
    let builder = match &collector.certificate {
        Some(file) => {
            let trusted = read(file, pem::certificates)?;
            for certificate in &trusted {
                roots.add(certificate.clone())?;
            }
            let inner = WebPkiServerVerifier::builder_with_provider(Arc::new(roots), provider)
                .build()
                .map_err(|_| Error::Malformed(file.variable.clone(), Invalid::Certificate))?;
            builder
                .dangerous()
                .with_custom_certificate_verifier(Arc::new(ServerVerifier { trusted, inner }))
        }
        None => builder.with_native_roots().map_err(|_| Error::NoRoots)?,
    };
    let mut config = match (&collector.client_certificate, &collector.client_key) {
        (Some(chain), Some(key)) => {
            let mut chain = read(chain, pem::client_certificates)?;
            let key = read(key, |text| pem::key_of(&mut chain, text))?;
            builder.with_client_auth_cert(chain, key)?
        }
        (None, None) => builder.with_no_client_auth(),
        _ => return Err(Error::IncompleteIdentity),
    };
    if collector.protocol == Protocol::Grpc {
        config.alpn_protocols = vec![b"h2".to_vec()];
    }
    Ok(config)
}

fn read<T>(file: &PemFile, parse: impl FnOnce(&str) -> Result<T, Invalid>) -> Result<T, Error> {
    let unreadable = |error| Error::Unreadable(file.variable.clone(), error);
    let bytes = std::fs::read(&file.path).map_err(unreadable)?;
    if let Some(advice) = pem::keystore_advice(&bytes) {
        return Err(unreadable(std::io::Error::other(advice)));
    }
    parse(&decode(&bytes)).map_err(|error| Error::Malformed(file.variable.clone(), error))
}

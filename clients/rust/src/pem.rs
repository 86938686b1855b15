//! Reads the files of TLS, and writes the PEM that tonic takes.

use std::sync::Arc;

use rustls::{
    crypto::{CryptoProvider, ring},
    pki_types::{CertificateDer, PrivateKeyDer, pem::PemObject as _},
};
use tonic::transport::Identity;

use crate::error::Error;
use crate::pki::{self, Purpose};

/// The one that tonic takes for a connection.
pub(crate) fn provider() -> Arc<CryptoProvider> {
    let provider = CryptoProvider::get_default().cloned();
    #[allow(deprecated, reason = "tonic uses ring too")]
    provider.unwrap_or_else(|| Arc::new(ring::default_provider()))
}

/// None if the text is malformed.
pub(crate) fn certificates(text: &str, purpose: Purpose) -> Option<Vec<CertificateDer<'static>>> {
    let text = pki::tidy(&pki::relabel(text));
    let all: Result<Vec<_>, _> = CertificateDer::pem_slice_iter(text.as_bytes()).collect();
    let all = all.ok()?;
    Some(
        all.iter()
            .filter_map(|it| pki::trusted_for(it, purpose))
            .collect(),
    )
}

/// A client certificate. No error quotes the texts.
pub(crate) fn identity(chain: &str, key: &str) -> Result<Identity, Error> {
    let unusable = |cause: &str| Error::Credentials {
        detail: format!("the client certificate cannot be used: {cause}"),
    };
    if pki::is_encrypted(key) {
        return Err(unusable(pki::ENCRYPTED_KEY));
    }
    let damaged = || unusable("its PEM text is damaged or cut off: copy the files again");
    let mut chain = certificates(chain, pki::CLIENTS).ok_or_else(damaged)?;
    let key = PrivateKeyDer::from_pem_slice(pki::tidy(key).as_bytes()).map_err(|_| damaged())?;
    let key = pki::pair(&mut chain, &key, &provider()).map_err(|it| unusable(&it.to_string()))?;
    let label = match key {
        PrivateKeyDer::Sec1(_) => "EC PRIVATE KEY",
        _ => "PRIVATE KEY",
    };
    let chain: String = chain
        .iter()
        .map(|it| pki::section("CERTIFICATE", it))
        .collect();
    Ok(Identity::from_pem(
        chain,
        pki::section(label, key.secret_der()),
    ))
}

//! Verifies a node by the certificates in a CA file. The broker has the same rule, in a crate that is not published.
//!
//! `openssl req -x509` marks a self-signed certificate as a CA. Other clients accept a server with it if it is trusted, while
//! rustls never lets a CA serve.

use std::sync::Arc;

use rustls::{
    CertificateError, DigitallySignedStruct, Error, RootCertStore, SignatureScheme,
    client::{
        WebPkiServerVerifier,
        danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier},
        verify_server_name,
    },
    pki_types::{CertificateDer, ServerName, UnixTime},
    server::ParsedCertificate,
};

use crate::{pem, pki};

/// The verifier of rustls, but a server may also show one of the trusted certificates itself.
#[derive(Debug)]
pub(crate) struct ServerVerifier {
    trusted: Vec<CertificateDer<'static>>,
    inner: Arc<WebPkiServerVerifier>,
}

impl ServerVerifier {
    /// None if the text is malformed, or has no certificate.
    pub(crate) fn new(text: &str) -> Option<ServerVerifier> {
        let trusted = pem::certificates(text, pki::SERVERS)?;
        let mut roots = RootCertStore::empty();
        roots.add_parsable_certificates(trusted.iter().cloned());
        let inner = WebPkiServerVerifier::builder_with_provider(Arc::new(roots), pem::provider());
        Some(ServerVerifier {
            trusted,
            inner: inner.build().ok()?,
        })
    }
}

impl ServerCertVerifier for ServerVerifier {
    fn verify_server_cert(
        &self,
        own: &CertificateDer<'_>,
        chain: &[CertificateDer<'_>],
        name: &ServerName<'_>,
        ocsp: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        match self.inner.verify_server_cert(own, chain, name, ocsp, now) {
            // The dates are checked before the role, and have errors of their own.
            Err(Error::InvalidCertificate(CertificateError::Other(_)))
                if self.trusted.iter().any(|it| it[..] == own[..]) =>
            {
                verify_server_name(&ParsedCertificate::try_from(own)?, name)?;
                Ok(ServerCertVerified::assertion())
            }
            outcome => outcome,
        }
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        own: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.inner.verify_tls12_signature(message, own, signature)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        own: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.inner.verify_tls13_signature(message, own, signature)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.inner.supported_verify_schemes()
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use rcgen::{BasicConstraints, Certificate, CertificateParams, IsCa, KeyPair};

    use super::*;

    fn self_signed() -> Certificate {
        let mut params = CertificateParams::new(["node".to_owned()]).unwrap();
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        params.not_after = rcgen::date_time_ymd(2030, 1, 1);
        params.self_signed(&KeyPair::generate().unwrap()).unwrap()
    }

    #[test]
    fn a_self_signed_certificate_must_be_in_the_file_have_the_name_and_be_current() {
        let trusted = self_signed();
        let verifier = ServerVerifier::new(&trusted.pem()).unwrap();
        let accepts = |shown: &Certificate, name: &str, year: u64| {
            let now = UnixTime::since_unix_epoch(Duration::from_secs((year - 1970) * 365 * 86_400));
            let name = ServerName::try_from(name).unwrap();
            verifier
                .verify_server_cert(shown.der(), &[], &name, &[], now)
                .is_ok()
        };
        assert!(accepts(&trusted, "node", 2029));
        assert!(!accepts(&trusted, "node", 2031));
        assert!(!accepts(&trusted, "other", 2029));
        assert!(!accepts(&self_signed(), "node", 2029));
    }
}

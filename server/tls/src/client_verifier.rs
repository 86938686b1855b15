//! Verifies the certificate in a client's handshake, and notes why it refuses one.

use std::{cell::Cell, slice, sync::Arc};

use rustls::{
    CertificateError, DigitallySignedStruct, DistinguishedName, Error, SignatureScheme,
    client::danger::HandshakeSignatureValid,
    pki_types::{CertificateDer, UnixTime},
    server::danger::{ClientCertVerified, ClientCertVerifier},
};

use crate::{ClientAuthorities, Fault, Refused, Revocations};

tokio::task_local! {
    /// rustls drops the chain of a failed handshake, and one verifier serves all handshakes.
    static NOTED: Cell<Option<Box<Refused>>>;
}

/// Adds the check of revocations to those of the CAs.
#[derive(Debug)]
pub(crate) struct ClientVerifier {
    pub(crate) authorities: Arc<ClientAuthorities>,
    pub(crate) revocations: Arc<Revocations>,
}

/// Runs a handshake, and also returns the certificate that was refused in it.
pub(crate) async fn noting<F: Future>(handshake: F) -> (F::Output, Option<Box<Refused>>) {
    let run = async { (handshake.await, NOTED.with(Cell::take)) };
    NOTED.scope(Cell::new(None), run).await
}

impl ClientVerifier {
    fn note(&self, fault: Fault, chain: &[CertificateDer<'_>]) {
        let refused = Refused::new(fault, chain, &self.authorities.trusted);
        // It fails only if nobody asks for the note.
        let _ = NOTED.try_with(|it| it.set(Some(Box::new(refused))));
    }
}

impl ClientCertVerifier for ClientVerifier {
    fn client_auth_mandatory(&self) -> bool {
        self.authorities.verifier.client_auth_mandatory()
    }

    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        self.authorities.verifier.root_hint_subjects()
    }

    fn verify_client_cert(
        &self,
        leaf: &CertificateDer<'_>,
        issuers: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<ClientCertVerified, Error> {
        let mut verdict = self.authorities.verify(leaf, issuers, now);
        if verdict.is_ok() && self.revocations.covers(leaf, issuers) {
            verdict = Err(CertificateError::Revoked.into());
        }
        if let Err(Error::InvalidCertificate(error)) = &verdict {
            self.note(Fault::of(error), &[slice::from_ref(leaf), issuers].concat());
        }
        verdict
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.authorities
            .verifier
            .verify_tls12_signature(message, certificate, signed)
            .inspect_err(|_| self.note(Fault::Key, slice::from_ref(certificate)))
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.authorities
            .verifier
            .verify_tls13_signature(message, certificate, signed)
            .inspect_err(|_| self.note(Fault::Key, slice::from_ref(certificate)))
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.authorities.verifier.supported_verify_schemes()
    }
}

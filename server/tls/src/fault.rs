//! Why a certificate is refused, in plain words and with the cure.

use std::{error::Error as StdError, io, iter};

use rustls::{AlertDescription, CertificateError};

/// The contents of object identifiers.
pub(crate) const P521: &[u8] = b"\x2b\x81\x04\x00\x23";
const ECDSA_SHA512: &[u8] = b"\x2a\x86\x48\xce\x3d\x04\x03\x04";
const ECDSA_SHA1: &[u8] = b"\x2a\x86\x48\xce\x3d\x04\x01";
const RSA_SHA1: &[u8] = b"\x2a\x86\x48\x86\xf7\x0d\x01\x01\x05";
const RSA_MD5: &[u8] = b"\x2a\x86\x48\x86\xf7\x0d\x01\x01\x04";

/// Each message continues a sentence whose subject is the certificate.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, thiserror::Error)]
pub enum Fault {
    #[error(
        "is X.509 version 1, and version 3 is needed: issue it again with an extension, as with `openssl x509 -req -extfile FILE`"
    )]
    Version,
    #[error("has expired: issue a new one, or correct the clock")]
    Expired,
    #[error("is not valid yet: correct the clock of this machine, or of the one that issued it")]
    NotValidYet,
    #[error("was revoked, or one of its CAs was: get a new one")]
    Revoked,
    #[error(
        "is from an unknown CA, or an intermediate certificate is missing: add its CA to the trusted ones, or append the intermediates to the certificate's file"
    )]
    UnknownIssuer,
    #[error(
        "is self-signed and so from an unknown CA: add it to the trusted CAs, or use one that they have issued"
    )]
    UnknownRoot,
    #[error(
        "has a signature that the trusted CA of that name has not made: it is from an unknown CA with the same name, so use one that the trusted CA has issued"
    )]
    Signature,
    #[error(
        "has an extended key usage for another purpose: issue it with clientAuth for a client, or serverAuth for a server"
    )]
    Purpose,
    #[error(
        "is that of a CA (CA:TRUE), and is used as a leaf: issue one with basicConstraints=CA:FALSE, or, if it is self-signed, add it to the trusted CAs"
    )]
    AuthorityAsLeaf,
    #[error(
        "has an issuer that is no CA, or a longer chain than a CA's path length allows: get one from a CA that may issue it"
    )]
    Chain,
    #[error(
        "has a name that the name constraints of a CA do not allow: issue it with permitted names"
    )]
    NameConstraint,
    #[error(
        "is subject to name constraints on URIs, e-mail addresses or directory names, which are not supported: use a CA that constrains only DNS names and IP addresses"
    )]
    UnsupportedNameConstraint,
    #[error("depends on a P-521 key, which is not supported: use P-256, P-384, Ed25519 or RSA")]
    P521,
    #[error("depends on an RSA key that is too small: use 2048 bits or more")]
    SmallRsa,
    #[error(
        "has the signature algorithm ECDSA with SHA-512, which is not supported: sign it with SHA-256 or SHA-384, by a CA whose key is not P-521"
    )]
    EcdsaSha512,
    #[error(
        "has a signature algorithm with SHA-1 or MD5, which is not safe: sign it again with SHA-256"
    )]
    WeakHash,
    #[error(
        "depends on a key or signature algorithm that is not supported: use RSA with 2048 to 8192 bits, P-256, P-384 or Ed25519, and SHA-256"
    )]
    Algorithm,
    #[error(
        "has a critical extension that is not supported: issue it without that, or not as critical"
    )]
    CriticalExtension,
    #[error("is not valid for the host's name: add that to its subjectAltName")]
    Name,
    #[error("does not belong to the key that was used with it: replace both together")]
    Key,
    #[error(
        "is malformed, or breaks a rule of X.509: check it with `openssl verify -x509_strict`, and issue it again"
    )]
    Malformed,
    #[error(
        "is not accepted by the other side: give that the certificate of the CA, and check the names and the dates"
    )]
    NotAccepted,
    #[error(
        "is not that of a node with one of this node's cluster keys: give all nodes the same cluster.key, and let clients call the client port"
    )]
    ClusterKey,
}

impl Fault {
    /// The fault that a verifier has found.
    pub fn of(error: &CertificateError) -> Self {
        use CertificateError as Error;
        match error {
            Error::Expired | Error::ExpiredContext { .. } => Self::Expired,
            Error::NotValidYet | Error::NotValidYetContext { .. } => Self::NotValidYet,
            Error::Revoked => Self::Revoked,
            Error::UnknownIssuer => Self::UnknownIssuer,
            Error::BadSignature => Self::Signature,
            Error::InvalidPurpose | Error::InvalidPurposeContext { .. } => Self::Purpose,
            Error::NotValidForName | Error::NotValidForNameContext { .. } => Self::Name,
            Error::UnhandledCriticalExtension => Self::CriticalExtension,
            Error::UnsupportedSignatureAlgorithmContext {
                signature_algorithm_id: id,
                ..
            } => {
                // The identifier follows its tag and its length.
                let oid = id.get(1).and_then(|it| id.get(2..2 + usize::from(*it)));
                oid.and_then(Self::of_signature).unwrap_or(Self::Algorithm)
            }
            Error::UnsupportedSignatureAlgorithmForPublicKeyContext {
                public_key_algorithm_id: id,
                ..
            } => match id.ends_with(P521) {
                true => Self::P521,
                false => Self::Algorithm,
            },
            Error::Other(other) => match other.0.downcast_ref() {
                Some(webpki::Error::UnsupportedCertVersion) => Self::Version,
                Some(webpki::Error::CaUsedAsEndEntity) => Self::AuthorityAsLeaf,
                Some(webpki::Error::NameConstraintViolation) => Self::NameConstraint,
                Some(webpki::Error::UnsupportedCriticalExtension) => Self::CriticalExtension,
                Some(
                    webpki::Error::EndEntityUsedAsCa | webpki::Error::PathLenConstraintViolated,
                ) => Self::Chain,
                _ => Self::Malformed,
            },
            _ => Self::Malformed,
        }
    }

    /// The fault of the other side's certificate, if a connection has failed for that.
    pub fn within(error: &(dyn StdError + 'static)) -> Option<Self> {
        match tls_error(error)? {
            rustls::Error::InvalidCertificate(error) => Some(Self::of(error)),
            _ => None,
        }
    }

    /// The likeliest fault of a certificate that the other side has refused with this alert.
    pub fn of_alert(alert: AlertDescription) -> Option<Self> {
        Some(match alert {
            AlertDescription::CertificateExpired => Self::Expired,
            AlertDescription::CertificateRevoked => Self::Revoked,
            AlertDescription::UnknownCA => Self::UnknownIssuer,
            AlertDescription::UnsupportedCertificate => Self::Purpose,
            AlertDescription::DecryptError => Self::Signature,
            AlertDescription::BadCertificate | AlertDescription::CertificateUnknown => {
                Self::Malformed
            }
            _ => return None,
        })
    }

    pub(crate) fn of_signature(oid: &[u8]) -> Option<Self> {
        match oid {
            ECDSA_SHA512 => Some(Self::EcdsaSha512),
            ECDSA_SHA1 | RSA_SHA1 | RSA_MD5 => Some(Self::WeakHash),
            _ => None,
        }
    }
}

/// The error of rustls among the causes of `error`.
pub fn tls_error<'a>(error: &'a (dyn StdError + 'static)) -> Option<&'a rustls::Error> {
    // The `source` of an I/O error skips the error that it wraps.
    let mut causes = iter::successors(Some(error), |&it| match it.downcast_ref::<io::Error>() {
        Some(it) => it.get_ref().map(|it| it as &(dyn StdError + 'static)),
        None => it.source(),
    });
    causes.find_map(|it| it.downcast_ref())
}

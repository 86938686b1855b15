//! Why a certificate or a key cannot be used.

use crate::pki::{ENCRYPTED_KEY, MISMATCH, OLD_VERSION, UNSUPPORTED_KEY, Unusable};

/// Each message says what to do, and none quotes the file.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Invalid {
    /// A section does not end, or is not base64.
    #[error("the PEM text is damaged or cut off: copy the file again")]
    Pem,
    /// No section is a certificate.
    #[error("found no BEGIN CERTIFICATE: use PEM, and convert DER or PKCS #12 with openssl")]
    NoCertificate,
    /// No section is a private key.
    #[error("found no BEGIN PRIVATE KEY: use PEM, and convert DER or PKCS #12 with openssl")]
    NoKey,
    /// The key needs a passphrase.
    #[error("{ENCRYPTED_KEY}")]
    EncryptedKey,
    /// ring cannot sign with the key.
    #[error("{UNSUPPORTED_KEY}")]
    UnsupportedKey,
    /// A certificate cannot be parsed.
    #[error("a certificate is not valid X.509 version 3: issue it again, with a subjectAltName")]
    Certificate,
    /// The certificate of a key has an older version.
    #[error("{OLD_VERSION}")]
    Version,
    /// The trust settings of each section rule the purpose out.
    #[error(
        "each TRUSTED CERTIFICATE is marked as not for this use: remove the marks with `openssl x509 -in OLD -out NEW`, if they are wrong"
    )]
    Distrusted,
    /// No certificate has the public half of the key.
    #[error("{MISMATCH}")]
    Mismatch,
    /// The file is neither DER nor PEM with a revocation list.
    #[error("found no BEGIN X509 CRL: give a certificate revocation list, as PEM or DER")]
    NoRevocationList,
    /// A revocation list cannot be parsed.
    #[error("a revocation list is damaged or cut off: copy the file again")]
    RevocationList,
    /// A revocation list speaks for other CAs than its issuer.
    #[error("indirect revocation lists are not supported: use the list of each CA itself")]
    IndirectRevocationList,
    /// The signature of a revocation list is wrong.
    #[error(
        "a revocation list lacks a valid signature of the CA that it names: get a new list from that CA, with SHA-256"
    )]
    RevocationListSignature,
}

impl From<Unusable> for Invalid {
    fn from(unusable: Unusable) -> Self {
        match unusable {
            Unusable::Key => Self::UnsupportedKey,
            Unusable::Mismatch => Self::Mismatch,
            Unusable::Version => Self::Version,
        }
    }
}

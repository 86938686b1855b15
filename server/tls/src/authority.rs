//! Issues certificates with P-256 keys, which every TLS library takes.
//!
//! Python 3.13 demands key identifiers and the key usage of a CA. Go and Apple demand names in subjectAltName, and Apple
//! also an extended key usage and at most 825 days.

use std::{fmt, time::Duration};

use rcgen::{
    BasicConstraints, CertificateParams, DistinguishedName, DnType, ExtendedKeyUsagePurpose, IsCa,
    Issuer, KeyPair, KeyUsagePurpose, PKCS_ECDSA_P256_SHA256,
};
use rustls::pki_types::{CertificateDer, ServerName};
use time::OffsetDateTime;
use x509_parser::parse_x509_certificate;

use crate::{CertificateInfo, Invalid, pem, pki, provider};

/// Default lifetime of a CA.
pub const AUTHORITY_LIFETIME: Duration = Duration::from_secs(3650 * 86_400);
/// Default lifetime of a server's certificate.
pub const SERVER_LIFETIME: Duration = Duration::from_secs(820 * 86_400);
/// Certificates begin this much earlier, for machines whose clocks are behind.
const BACKDATE_MS: i64 = 3_600_000;
/// Longest common name and organization (RFC 5280).
const NAME_CHARS_MAX: usize = 64;
const ORGANIZATION: [u64; 4] = [2, 5, 4, 10];

/// A CA with its key.
pub struct Authority {
    pub(crate) issuer: Issuer<'static, KeyPair>,
    pub(crate) der: CertificateDer<'static>,
    pem: Issued,
    pub(crate) expire_time_ms: i64,
}

/// A certificate and its key, as PEM.
#[derive(Clone)]
pub struct Issued {
    /// The certificate.
    pub certificate: String,
    /// The private key, as PKCS #8.
    pub key: String,
}

/// When a certificate is valid. It never outlasts its CA.
#[derive(Clone, Copy, Debug)]
pub struct Validity {
    now_ms: i64,
    expire_time_ms: i64,
}

/// Why no certificate was issued.
#[derive(Debug, thiserror::Error)]
pub enum IssueError {
    /// The files of the CA.
    #[error(transparent)]
    Invalid(#[from] Invalid),
    /// The certificate may not sign others.
    #[error("the certificate is not that of a CA")]
    NoAuthority,
    /// The CA has expired.
    #[error("the CA has expired: make a new one")]
    Expired,
    /// A host of a server.
    #[error("{0:?} is neither a DNS name nor an IP address: leave out scheme and port")]
    Host(String),
    /// A name or an organization of a client.
    #[error("{0:?} does not fit a certificate: use 1 to 64 characters")]
    Name(String),
    /// rcgen keeps one value for each attribute, and an organization has two spellings.
    #[error("a certificate of this CA has at most two groups: use a token, or your own CA")]
    Organizations,
    /// X.509 ends with the year 9999.
    #[error("the lifetime is too long: choose a shorter one")]
    Lifetime,
    /// The library failed.
    #[error("cannot sign the certificate: {0}")]
    Signing(#[from] rcgen::Error),
}

impl Authority {
    /// Makes a CA that signs for servers and clients, and for no further CAs.
    pub fn generate(validity: Validity) -> Result<Self, IssueError> {
        let key = KeyPair::generate_for(&PKCS_ECDSA_P256_SHA256)?;
        // OpenSSL finds a CA by its name, so the old and the new one in a bundle must differ.
        let bytes = key.public_key_raw().iter().rev().take(4);
        let suffix = bytes.fold(0, |sum, byte| (sum << 8) | u32::from(*byte));
        let mut params = named(&format!("Kelda CA {suffix:08x}"), &[])?;
        params.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
        params.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
        validity.apply(&mut params)?;
        Self::load(&params.self_signed(&key)?.pem(), &key.serialize_pem())
    }

    /// Reads a CA. Of a bundle it takes the certificate that the key belongs to.
    pub fn load(certificate: &str, key: &str) -> Result<Self, IssueError> {
        let (private, mut bundle) = (pem::private_key(key)?, pem::certificates(certificate)?);
        let found = pki::find_certificate(&bundle, &private, &provider());
        let (at, private) = found.map_err(Invalid::from)?;
        let pair = KeyPair::try_from(&private).map_err(|_| Invalid::UnsupportedKey)?;
        let der = bundle.swap_remove(at);
        let (_, parsed) = parse_x509_certificate(&der).map_err(|_| Invalid::Certificate)?;
        if !parsed.is_ca() {
            return Err(IssueError::NoAuthority);
        }
        Ok(Self {
            expire_time_ms: CertificateInfo::of_der(&der)?.expire_time_ms,
            issuer: Issuer::from_ca_cert_der(&der, pair)?,
            der: der.clone(),
            pem: Issued {
                certificate: certificate.to_owned(),
                key: key.to_owned(),
            },
        })
    }

    /// Its own certificate and key.
    pub fn pem(&self) -> &Issued {
        &self.pem
    }

    /// Issues a certificate for DNS names, wildcards and IP addresses. No client can use it as its own.
    pub fn server(&self, hosts: &[String], validity: Validity) -> Result<Issued, IssueError> {
        let is_host =
            |host: &str| ServerName::try_from(host.strip_prefix("*.").unwrap_or(host)).is_ok();
        let wrong = hosts.iter().find(|host| !is_host(host));
        if wrong.is_some() || hosts.is_empty() {
            return Err(IssueError::Host(wrong.cloned().unwrap_or_default()));
        }
        let hosts = hosts.iter().map(|it| it.trim_end_matches('.').to_owned());
        let mut params = named("Kelda node", &[])?;
        params.subject_alt_names = CertificateParams::new(Vec::from_iter(hosts))?.subject_alt_names;
        params.extended_key_usages = vec![ExtendedKeyUsagePurpose::ServerAuth];
        self.sign(params, validity)
    }

    /// Issues a certificate for a client.
    pub fn client(
        &self,
        name: &str,
        organizations: &[String],
        validity: Validity,
    ) -> Result<Issued, IssueError> {
        let mut params = named(name, organizations)?;
        params.extended_key_usages = vec![ExtendedKeyUsagePurpose::ClientAuth];
        self.sign(params, validity)
    }

    fn sign(
        &self,
        mut params: CertificateParams,
        mut validity: Validity,
    ) -> Result<Issued, IssueError> {
        if self.expire_time_ms < validity.now_ms {
            return Err(IssueError::Expired);
        }
        // So the warnings of a certificate's expiry cover that of its CA too.
        validity.expire_time_ms = validity.expire_time_ms.min(self.expire_time_ms);
        validity.apply(&mut params)?;
        params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
        params.use_authority_key_identifier_extension = true;
        let key = KeyPair::generate_for(&PKCS_ECDSA_P256_SHA256)?;
        Ok(Issued {
            certificate: params.signed_by(&key, &self.issuer)?.pem(),
            key: key.serialize_pem(),
        })
    }
}

impl fmt::Debug for Issued {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Issued").finish_non_exhaustive()
    }
}

impl Validity {
    /// From an hour before `now_ms` until `lifetime` after it.
    pub fn new(now_ms: i64, lifetime: Duration) -> Self {
        let lifetime_ms = i64::try_from(lifetime.as_millis()).unwrap_or(i64::MAX);
        Self {
            now_ms,
            expire_time_ms: now_ms.saturating_add(lifetime_ms),
        }
    }

    fn apply(self, params: &mut CertificateParams) -> Result<(), IssueError> {
        params.not_before = time(self.now_ms - BACKDATE_MS)?;
        params.not_after = time(self.expire_time_ms)?;
        Ok(())
    }
}

pub(crate) fn time(ms: i64) -> Result<OffsetDateTime, IssueError> {
    OffsetDateTime::from_unix_timestamp(ms / 1000).map_err(|_| IssueError::Lifetime)
}

fn named(name: &str, organizations: &[String]) -> Result<CertificateParams, IssueError> {
    let types = [
        DnType::OrganizationName,
        DnType::CustomDnType(ORGANIZATION.to_vec()),
    ];
    if organizations.len() > types.len() {
        return Err(IssueError::Organizations);
    }
    let attributes = types
        .into_iter()
        .zip(organizations.iter().map(String::as_str));
    let mut params = CertificateParams::default();
    params.distinguished_name = DistinguishedName::new();
    for (attribute, value) in attributes.chain([(DnType::CommonName, name)]) {
        if !(1..=NAME_CHARS_MAX).contains(&value.chars().count()) {
            return Err(IssueError::Name(value.to_owned()));
        }
        params.distinguished_name.push(attribute, value);
    }
    Ok(params)
}

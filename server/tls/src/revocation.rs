//! The certificates that revocation lists (CRLs) name.
//!
//! rustls has a check of its own. But it refuses lists of version 1, which `openssl ca -gencrl` writes by default, it reads only the
//! first list of each CA, and it finds a wrong signature only at a handshake, where it then refuses every client of that CA.

use std::collections::{HashMap, HashSet};

use kelda_types::parse::text;
use rustls::pki_types::{CertificateDer, CertificateRevocationListDer};
use x509_parser::{
    certificate::X509Certificate, extensions::ParsedExtension, num_bigint::BigUint,
    parse_x509_certificate, parse_x509_crl, revocation_list::CertificateRevocationList,
    x509::ReasonCode,
};

use crate::{Invalid, name, pem, provider};

/// See the module. The default has none.
#[derive(Debug, Default)]
pub struct Revocations {
    /// By the name of their issuer.
    serials: HashMap<String, HashSet<BigUint>>,
    /// Trusted CAs that their own issuer has revoked. A client need not send those.
    revoked_authorities: HashSet<String>,
    next_update_ms: Option<i64>,
}

impl Revocations {
    /// Reads a file with one list as DER, or any number as PEM. A list must have the signature of a CA in `authorities`, if one has
    /// its issuer's name. Any other list may be that of an intermediate CA, which only clients have.
    pub fn parse(file: &[u8], authorities: &[CertificateDer<'_>]) -> Result<Self, Invalid> {
        let authorities = Vec::from_iter(authorities.iter().filter_map(parse_certificate));
        let mut this = Self::default();
        for der in lists(file)? {
            let list = parse_list(&der)?;
            let issuer = name::text(list.issuer());
            let namesakes = authorities
                .iter()
                .filter(|it| name::text(it.subject()) == issuer);
            if namesakes.clone().count() > 0 && !namesakes.clone().any(|it| has_signed(it, &list)) {
                return Err(Invalid::RevocationListSignature);
            }
            let revoked = list.iter_revoked_certificates().filter(|it| {
                it.reason_code()
                    .is_none_or(|(_, reason)| reason != ReasonCode::RemoveFromCRL)
            });
            let serials = this.serials.entry(issuer).or_default();
            serials.extend(revoked.map(|it| it.serial().clone()));
            let next_update_ms = list.next_update().map(|it| it.timestamp() * 1000);
            this.next_update_ms = next_update_ms.into_iter().chain(this.next_update_ms).min();
        }
        let (revoked, valid): (Vec<_>, Vec<_>) = authorities.iter().partition(|it| this.names(it));
        let revoked = revoked
            .into_iter()
            .filter(|old| valid.iter().all(|it| it.subject() != old.subject()));
        this.revoked_authorities = revoked.map(|it| name::text(it.subject())).collect();
        Ok(this)
    }

    /// Number of revoked certificates.
    pub fn count(&self) -> usize {
        self.serials.values().map(HashSet::len).sum()
    }

    /// When the first list is due to be replaced. It stays in force after that.
    pub fn next_update_ms(&self) -> Option<i64> {
        self.next_update_ms
    }

    /// Whether a certificate of a chain is revoked, or the CA at its end.
    pub fn covers(&self, leaf: &CertificateDer<'_>, issuers: &[CertificateDer<'_>]) -> bool {
        let mut chain = issuers.iter().chain([leaf]).filter_map(parse_certificate);
        !self.serials.is_empty()
            && chain.any(|it| {
                self.names(&it) || self.revoked_authorities.contains(&name::text(it.issuer()))
            })
    }

    /// As [`Revocations::covers`], for one of the [ids of a chain](crate::ClientCertificate::ids).
    pub fn covers_id(&self, id: &str) -> bool {
        let (serial, issuer) = id.split_once(' ').unwrap_or_default();
        let listed = self
            .serials
            .get(issuer)
            .zip(BigUint::parse_bytes(serial.as_bytes(), 16));
        listed.is_some_and(|(all, it)| all.contains(&it))
            || self.revoked_authorities.contains(issuer)
    }

    fn names(&self, certificate: &X509Certificate<'_>) -> bool {
        let serials = self.serials.get(&name::text(certificate.issuer()));
        serials.is_some_and(|it| it.contains(&certificate.serial))
    }
}

/// Schedules store it, so its form must not change.
pub(crate) fn id(der: &CertificateDer<'_>) -> Option<String> {
    parse_certificate(der).map(|it| format!("{:x} {}", it.serial, name::text(it.issuer())))
}

/// The lists of a file, at least one.
pub(crate) fn lists(file: &[u8]) -> Result<Vec<CertificateRevocationListDer<'static>>, Invalid> {
    match file {
        // A sequence of more than 127 bytes. No text begins so.
        [0x30, 0x81..=0x84, ..] => Ok(vec![file.to_vec().into()]),
        _ => pem::revocation_lists(&text::decode(file)),
    }
}

pub(crate) fn parse_list(der: &[u8]) -> Result<CertificateRevocationList<'_>, Invalid> {
    let Ok(([], list)) = parse_x509_crl(der) else {
        return Err(Invalid::RevocationList);
    };
    let is_indirect = list.extensions().iter().any(|it| {
        matches!(it.parsed_extension(), ParsedExtension::IssuingDistributionPoint(it) if it.indirect_crl)
    });
    if is_indirect {
        return Err(Invalid::IndirectRevocationList);
    }
    Ok(list)
}

fn parse_certificate<'a>(der: &'a CertificateDer<'_>) -> Option<X509Certificate<'a>> {
    Some(parse_x509_certificate(der).ok()?.1)
}

pub(crate) fn has_signed(
    authority: &X509Certificate<'_>,
    list: &CertificateRevocationList<'_>,
) -> bool {
    verifies(
        authority,
        list.tbs_cert_list.as_ref(),
        &list.signature_value.data,
    )
}

/// Whether the key of `signer` has made a signature, with any algorithm that a handshake accepts.
pub(crate) fn verifies(signer: &X509Certificate<'_>, message: &[u8], signature: &[u8]) -> bool {
    let key = &signer.public_key().subject_public_key.data;
    let algorithms = provider().signature_verification_algorithms.all;
    algorithms
        .iter()
        .any(|it| it.verify_signature(key, message, signature).is_ok())
}

//! Writes the revocation list of an [`Authority`].

use std::collections::BTreeMap;

use rcgen::{CertificateRevocationListParams, KeyIdMethod, RevokedCertParams};
use rustls::pki_types::CertificateDer;
use x509_parser::{
    certificate::X509Certificate, extensions::ParsedExtension, num_bigint::BigUint,
    parse_x509_certificate,
};

use crate::{
    Authority, Invalid, IssueError,
    authority::time,
    name, pem,
    revocation::{has_signed, lists, parse_list, verifies},
};

impl Authority {
    /// Whether it has issued this certificate, for a client.
    pub fn has_issued_client(&self, der: &CertificateDer<'_>) -> bool {
        let (Ok(own), Ok((_, it))) = (self.parsed(), parse_x509_certificate(der)) else {
            return false;
        };
        let usage = it.extended_key_usage();
        !it.is_ca()
            && usage.is_ok_and(|it| it.is_none_or(|it| it.value.client_auth))
            && verifies(&own, it.tbs_certificate.as_ref(), &it.signature_value.data)
    }

    /// Adds certificates of this CA to a file of revocation lists, and returns the new file as PEM. The lists of other CAs stay.
    pub fn revoke(
        &self,
        file: Option<&[u8]>,
        certificates: &[CertificateDer<'_>],
        now_ms: i64,
    ) -> Result<String, IssueError> {
        if self.expire_time_ms <= now_ms {
            return Err(IssueError::Expired);
        }
        let (own, now) = (self.parsed()?, time(now_ms)?);
        let (mut text, mut revoked, mut number) =
            (String::new(), BTreeMap::new(), BigUint::default());
        for der in file.map(lists).transpose()?.unwrap_or_default() {
            let list = parse_list(&der)?;
            if has_signed(&own, &list) {
                number = number.max(list.crl_number().cloned().unwrap_or_default());
                let entries = list.iter_revoked_certificates();
                revoked.extend(
                    entries.map(|it| (it.serial().clone(), it.revocation_date.to_datetime())),
                );
            } else if name::text(list.issuer()) == name::text(own.subject()) {
                return Err(Invalid::RevocationListSignature.into());
            } else {
                text += &pem::revocation_list_text(&der);
            }
        }
        for der in certificates {
            let (_, it) = parse_x509_certificate(der).map_err(|_| Invalid::Certificate)?;
            revoked.entry(it.serial.clone()).or_insert(now);
        }
        let entries = revoked
            .into_iter()
            .map(|(serial, revocation_time)| RevokedCertParams {
                serial_number: serial.to_bytes_be().into(),
                revocation_time,
                reason_code: None,
                invalidity_date: None,
            });
        let params = CertificateRevocationListParams {
            this_update: now,
            // Nobody has to renew it.
            next_update: time(self.expire_time_ms)?,
            crl_number: (number + 1_u8).to_bytes_be().into(),
            issuing_distribution_point: None,
            revoked_certs: entries.collect(),
            key_identifier_method: key_identifier(&own),
        };
        Ok(text + &pem::revocation_list_text(params.signed_by(&self.issuer)?.der()))
    }

    fn parsed(&self) -> Result<X509Certificate<'_>, Invalid> {
        let parsed = parse_x509_certificate(&self.der);
        Ok(parsed.map_err(|_| Invalid::Certificate)?.1)
    }
}

/// OpenSSL finds the CA of a list by it.
fn key_identifier(authority: &X509Certificate<'_>) -> KeyIdMethod {
    let mut extensions = authority.iter_extensions();
    let own = extensions.find_map(|it| match it.parsed_extension() {
        ParsedExtension::SubjectKeyIdentifier(id) => Some(id.0.to_vec()),
        _ => None,
    });
    own.map_or(KeyIdMethod::Sha256, KeyIdMethod::PreSpecified)
}

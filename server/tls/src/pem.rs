//! Reads PEM as people have it: pasted, indented, joined with `cat`, or with text between the sections.

use rustls::pki_types::{
    CertificateDer, CertificateRevocationListDer, PrivateKeyDer,
    pem::{Error, PemObject},
};

use crate::{
    Invalid,
    pki::{self, Purpose, tidy},
    provider,
};

/// All certificates of a text for servers or their CAs, at least one.
pub fn certificates(text: &str) -> Result<Vec<CertificateDer<'static>>, Invalid> {
    certificates_for(text, pki::SERVERS)
}

/// All certificates of a text for clients or their CAs, at least one.
pub fn client_certificates(text: &str) -> Result<Vec<CertificateDer<'static>>, Invalid> {
    certificates_for(text, pki::CLIENTS)
}

fn certificates_for(text: &str, purpose: Purpose) -> Result<Vec<CertificateDer<'static>>, Invalid> {
    let text = pki::relabel(text);
    let all: Vec<CertificateDer<'_>> =
        sections(&text, " CERTIFICATE-----", Invalid::NoCertificate)?;
    let trusted = Vec::from_iter(all.iter().filter_map(|it| pki::trusted_for(it, purpose)));
    (!trusted.is_empty())
        .then_some(trusted)
        .ok_or(Invalid::Distrusted)
}

/// The key of a text in the form that rustls takes. Puts its certificate first in `chain`.
pub fn key_of(
    chain: &mut [CertificateDer<'static>],
    text: &str,
) -> Result<PrivateKeyDer<'static>, Invalid> {
    Ok(pki::pair(chain, &private_key(text)?, &provider())?)
}

/// How to convert a file to PEM, if it is a keystore.
pub fn keystore_advice(file: &[u8]) -> Option<&'static str> {
    pki::keystore_advice(file)
}

/// All revocation lists of a text, at least one.
pub(crate) fn revocation_lists(
    text: &str,
) -> Result<Vec<CertificateRevocationListDer<'static>>, Invalid> {
    sections(text, " X509 CRL-----", Invalid::NoRevocationList)
}

pub(crate) fn revocation_list_text(der: &[u8]) -> String {
    pki::section("X509 CRL", der)
}

/// `label` ends the first and the last line of each section.
fn sections<T: PemObject>(text: &str, label: &str, none: Invalid) -> Result<Vec<T>, Invalid> {
    let text = tidy(text);
    let found: Result<Vec<_>, _> = T::pem_slice_iter(text.as_bytes()).collect();
    // The library's errors quote the text, which may have a key.
    let found = found.map_err(|_| Invalid::Pem)?;
    match found.len() {
        // The library skips a section that has lost its first or last line.
        count if 2 * count != text.matches(label).count() => Err(Invalid::Pem),
        0 => Err(none),
        _ => Ok(found),
    }
}

/// The first private key of a text, as PKCS #1, PKCS #8 or SEC1.
pub fn private_key(text: &str) -> Result<PrivateKeyDer<'static>, Invalid> {
    if pki::is_encrypted(text) {
        return Err(Invalid::EncryptedKey);
    }
    PrivateKeyDer::from_pem_slice(tidy(text).as_bytes()).map_err(|error| match error {
        Error::NoItemsFound => Invalid::NoKey,
        _ => Invalid::Pem,
    })
}

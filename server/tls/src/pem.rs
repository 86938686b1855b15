//! Reads PEM as people have it: pasted, indented, joined with `cat`, or with text between the sections.

use base64::{Engine as _, engine::general_purpose::STANDARD};
use rustls::pki_types::{
    CertificateDer, CertificateRevocationListDer, PrivateKeyDer,
    pem::{Error, PemObject},
};

use crate::Invalid;

/// All certificates of a text, at least one.
pub fn certificates(text: &str) -> Result<Vec<CertificateDer<'static>>, Invalid> {
    sections(text, " CERTIFICATE-----", Invalid::NoCertificate)
}

/// All revocation lists of a text, at least one.
pub(crate) fn revocation_lists(
    text: &str,
) -> Result<Vec<CertificateRevocationListDer<'static>>, Invalid> {
    sections(text, " X509 CRL-----", Invalid::NoRevocationList)
}

pub(crate) fn revocation_list_text(der: &[u8]) -> String {
    let lines: String = der
        .chunks(48)
        .map(|it| STANDARD.encode(it) + "\n")
        .collect();
    format!("-----BEGIN X509 CRL-----\n{lines}-----END X509 CRL-----\n")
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
    if text.contains("BEGIN ENCRYPTED PRIVATE KEY") || text.contains("4,ENCRYPTED") {
        return Err(Invalid::EncryptedKey);
    }
    PrivateKeyDer::from_pem_slice(tidy(text).as_bytes()).map_err(|error| match error {
        Error::NoItemsFound => Invalid::NoKey,
        _ => Invalid::Pem,
    })
}

fn tidy(text: &str) -> String {
    let text = text.replace('\u{feff}', "");
    // `cat` joins two lines if the first file does not end with a line feed.
    let text = text.replace("----------BEGIN", "-----\n-----BEGIN");
    let lines = text.split(['\r', '\n']).map(str::trim);
    let lines = lines.filter(|line| !line.starts_with('#'));
    lines.flat_map(|line| [line, "\n"]).collect()
}

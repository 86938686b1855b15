//! Turns keys and certificates as people have them into those that rustls takes.
//!
//! The broker includes this file too, so it imports nothing of its crate.

use base64::{Engine as _, engine::general_purpose::STANDARD};
use rustls::{
    crypto::CryptoProvider,
    pki_types::{CertificateDer, PrivateKeyDer},
};

const INTEGER: u8 = 0x02;
const OCTET_STRING: u8 = 0x04;
const SEQUENCE: u8 = 0x30;
const TAG_0: u8 = 0xa0;
const TAG_1: u8 = 0xa1;

/// The encoded object identifiers of P-256 and P-384, each with the bytes of its private keys.
const CURVES: [(&[u8], usize); 2] = [
    (b"\x06\x08\x2a\x86\x48\xce\x3d\x03\x01\x07", 32),
    (b"\x06\x05\x2b\x81\x04\x00\x22", 48),
];
const RSA_ALGORITHM: &[u8] = b"\x30\x0d\x06\x09\x2a\x86\x48\x86\xf7\x0d\x01\x01\x01\x05\x00";

/// The encoded object identifier of an extended key usage.
pub(crate) type Purpose = &'static [u8];
pub(crate) const SERVERS: Purpose = b"\x06\x08\x2b\x06\x01\x05\x05\x07\x03\x01";
pub(crate) const CLIENTS: Purpose = b"\x06\x08\x2b\x06\x01\x05\x05\x07\x03\x02";
const ANY_PURPOSE: Purpose = b"\x06\x04\x55\x1d\x25\x00";

pub(crate) const UNSUPPORTED_KEY: &str = "the key is not supported: use RSA with 2048 to 4096 bits, P-256, P-384 or Ed25519, and not P-521 or DSA";
pub(crate) const MISMATCH: &str =
    "the key does not belong to the certificate: replace both together";
pub(crate) const OLD_VERSION: &str = "the certificate is X.509 version 1, and version 3 is needed: issue it again with an extension, as with `openssl x509 -req -extfile FILE`";
pub(crate) const ENCRYPTED_KEY: &str =
    "the key is encrypted: remove its passphrase with `openssl pkey -in OLD -out NEW`";

/// Why a key and its certificates cannot be used.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum Unusable {
    #[error("{UNSUPPORTED_KEY}")]
    Key,
    #[error("{MISMATCH}")]
    Mismatch,
    #[error("{OLD_VERSION}")]
    Version,
}

/// One value of DER.
#[derive(Clone, Copy)]
struct Element<'a> {
    tag: u8,
    content: &'a [u8],
    whole: &'a [u8],
}

/// How to convert a file, if it is a keystore.
pub(crate) fn keystore_advice(file: &[u8]) -> Option<&'static str> {
    match file {
        [0xfe, 0xed, 0xfe, 0xed, ..] | [0xce, 0xce, 0xce, 0xce, ..] => Some(
            "it is a Java keystore, not PEM: convert it with `keytool -importkeystore -srckeystore FILE -destkeystore new.p12 -deststoretype PKCS12`, and then `openssl pkcs12 -in new.p12 -nodes -out new.pem`",
        ),
        // A sequence that begins with the version 3. Its length may be left open.
        [SEQUENCE, 0x80, INTEGER, 1, 3, ..]
        | [SEQUENCE, 0x82, _, _, INTEGER, 1, 3, ..]
        | [SEQUENCE, 0x83, _, _, _, INTEGER, 1, 3, ..] => Some(
            "it is a PKCS #12 keystore, not PEM: convert it with `openssl pkcs12 -in FILE -nodes -out new.pem`, and add -legacy if it is old",
        ),
        _ => None,
    }
}

/// Whether a PEM text has a key that needs a passphrase.
pub(crate) fn is_encrypted(text: &str) -> bool {
    text.contains("BEGIN ENCRYPTED PRIVATE KEY") || text.contains("4,ENCRYPTED")
}

/// PEM without the traces of pasting, indenting and joining.
pub(crate) fn tidy(text: &str) -> String {
    let text = text.replace('\u{feff}', "");
    // `cat` joins two lines if the first file does not end with a line feed.
    let text = text.replace("----------BEGIN", "-----\n-----BEGIN");
    let lines = text.split(['\r', '\n']).map(str::trim);
    let lines = lines.filter(|line| !line.starts_with('#'));
    lines.flat_map(|line| [line, "\n"]).collect()
}

/// Gives OpenSSL's other sections for a certificate the usual label. Each needs [`trusted_for`] then.
pub(crate) fn relabel(text: &str) -> String {
    text.replace(" TRUSTED CERTIFICATE-----", " CERTIFICATE-----")
        .replace(" X509 CERTIFICATE-----", " CERTIFICATE-----")
}

/// The certificate of a section, unless the trust settings that OpenSSL has put behind it rule the purpose out.
pub(crate) fn trusted_for(section: &[u8], purpose: Purpose) -> Option<CertificateDer<'static>> {
    let mut parts = elements(section);
    let (Some(certificate), Some(settings)) = (parts.next(), parts.next()) else {
        return Some(section.to_vec().into());
    };
    let names_purpose = |tag: u8| {
        let list = elements(settings.content).find(|it| it.tag == tag)?;
        Some(elements(list.content).any(|it| it.whole == purpose || it.whole == ANY_PURPOSE))
    };
    let (is_trusted, is_rejected) = (names_purpose(SEQUENCE), names_purpose(TAG_0));
    (is_trusted != Some(false) && is_rejected != Some(true))
        .then(|| certificate.whole.to_vec().into())
}

/// A section of PEM.
pub(crate) fn section(label: &str, der: &[u8]) -> String {
    let lines = der.chunks(48).map(|it| STANDARD.encode(it) + "\n");
    let lines: String = lines.collect();
    format!("-----BEGIN {label}-----\n{lines}-----END {label}-----\n")
}

/// Puts the certificate of a key first, and returns the key in a form that ring takes.
pub(crate) fn pair(
    chain: &mut [CertificateDer<'static>],
    key: &PrivateKeyDer<'_>,
    provider: &CryptoProvider,
) -> Result<PrivateKeyDer<'static>, Unusable> {
    let (leaf, key) = find_certificate(chain, key, provider)?;
    if fields(&chain[leaf]).next().is_none_or(|it| it.tag != TAG_0) {
        return Err(Unusable::Version);
    }
    chain[..=leaf].reverse();
    Ok(key)
}

/// The position of a key's certificate, and the key as PKCS #8.
///
/// Java leaves the public point out of an EC key, while ring demands it. So the point comes from the certificate, and ring
/// checks that it is the right one.
pub(crate) fn find_certificate(
    certificates: &[CertificateDer<'_>],
    key: &PrivateKeyDer<'_>,
    provider: &CryptoProvider,
) -> Result<(usize, PrivateKeyDer<'static>), Unusable> {
    let load = |key: &PrivateKeyDer<'_>| provider.key_provider.load_private_key(key.clone_key());
    let mut public_keys = certificates.iter().map(|it| public_key(it)).enumerate();
    let completed = public_keys.clone().find_map(|(at, public)| {
        let key = with_point(key, public?)?;
        load(&key).is_ok().then_some((at, key))
    });
    if let Some(found) = completed {
        return Ok(found);
    }
    let key = match key {
        PrivateKeyDer::Pkcs1(rsa) => pkcs8(RSA_ALGORITHM, rsa.secret_pkcs1_der()),
        _ => key.clone_key(),
    };
    let signer = load(&key).map_err(|_| match curve_bytes(key.secret_der()) {
        Some(_) => Unusable::Mismatch,
        None => Unusable::Key,
    })?;
    // The provider of another program may not tell the public half.
    let own = signer.public_key();
    let is_own = |it: Element<'_>| own.as_ref().is_none_or(|own| own[..] == *it.whole);
    let found = public_keys.find(|(_, public)| public.is_some_and(is_own));
    Ok((found.ok_or(Unusable::Mismatch)?.0, key))
}

/// An EC key with the curve and the point of a SubjectPublicKeyInfo (RFC 5915).
fn with_point(key: &PrivateKeyDer<'_>, public: Element<'_>) -> Option<PrivateKeyDer<'static>> {
    let sec1 = match key {
        PrivateKeyDer::Pkcs8(key) => members(key.secret_pkcs8_der()).nth(2)?.content,
        _ => key.secret_der(),
    };
    let scalar = members(sec1).nth(1).filter(|it| it.tag == OCTET_STRING)?;
    let mut parts = elements(public.content);
    let (algorithm, point) = (parts.next()?.whole, parts.next()?.whole);
    // Older releases of Java add or drop leading zeros.
    let digits = Vec::from_iter(scalar.content.iter().copied().skip_while(|it| *it == 0));
    let zeros = vec![0; curve_bytes(algorithm)?.checked_sub(digits.len())?];
    let scalar = encode(OCTET_STRING, &[&zeros, &digits]);
    let point = encode(TAG_1, &[point]);
    let sec1 = encode(SEQUENCE, &[&[INTEGER, 1, 1], &scalar, &point]);
    Some(pkcs8(algorithm, &sec1))
}

fn pkcs8(algorithm: &[u8], key: &[u8]) -> PrivateKeyDer<'static> {
    let key = encode(OCTET_STRING, &[key]);
    PrivateKeyDer::Pkcs8(encode(SEQUENCE, &[&[INTEGER, 1, 0], algorithm, &key]).into())
}

/// The size of a private key, if `der` names a supported curve.
fn curve_bytes(der: &[u8]) -> Option<usize> {
    let is_named = |curve: &[u8]| der.windows(curve.len()).any(|it| it == curve);
    CURVES.iter().find(|it| is_named(it.0)).map(|it| it.1)
}

/// It follows the serial number, the algorithm, the issuer, the validity and the subject.
fn public_key(certificate: &[u8]) -> Option<Element<'_>> {
    fields(certificate).filter(|it| it.tag != TAG_0).nth(5)
}

/// The signed fields of a certificate.
fn fields(certificate: &[u8]) -> impl Iterator<Item = Element<'_>> {
    elements(members(certificate).next().map_or(&[], |it| it.content))
}

/// The members of the sequence that `der` begins with.
fn members(der: &[u8]) -> impl Iterator<Item = Element<'_>> {
    elements(elements(der).next().map_or(&[], |it| it.content))
}

/// Consecutive values, up to the first that is malformed.
fn elements(mut der: &[u8]) -> impl Iterator<Item = Element<'_>> {
    std::iter::from_fn(move || {
        let (tag, start, length) = match *der {
            [tag, length @ 0..=0x7f, ..] => (tag, 2, u16::from(length)),
            [tag, 0x81, length, ..] => (tag, 3, u16::from(length)),
            [tag, 0x82, high, low, ..] => (tag, 4, u16::from_be_bytes([high, low])),
            _ => return None,
        };
        let (whole, rest) = der.split_at_checked(start + usize::from(length))?;
        der = rest;
        let content = &whole[start..];
        Some(Element {
            tag,
            content,
            whole,
        })
    })
}

fn encode(tag: u8, parts: &[&[u8]]) -> Vec<u8> {
    let content = parts.concat();
    let length = content.len().to_be_bytes().into_iter();
    let mut length = Vec::from_iter(length.skip_while(|it| *it == 0));
    match content.len() {
        0 => length.push(0),
        1..0x80 => {}
        _ => length.insert(0, 0x80 | length.len() as u8),
    }
    [&[tag][..], &length, &content].concat()
}

//! A refused certificate, with its names and its cause. A verifier often tells only the kind of the cause, so this looks for
//! it in the chain. Nothing here decides whether a certificate passes.

use std::fmt;

use rustls::pki_types::{CertificateDer, UnixTime};
use x509_parser::{
    certificate::X509Certificate, extensions::GeneralName, parse_x509_certificate,
    public_key::PublicKey, x509::X509Version,
};

use crate::{Fault, fault::P521, name};

/// Strangers choose the chain and its names.
const CHAIN_MAX: usize = 8;
const NAME_CHARS_MAX: usize = 200;

/// See the module. Its texts are short, and have no control characters.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Refused {
    /// Empty if no certificate was shown, or it cannot be read.
    pub subject: String,
    /// As `subject`.
    pub issuer: String,
    /// The serial number, in hexadecimal digits.
    pub serial: String,
    /// The cause.
    pub fault: Fault,
    /// The subject of the CA that has the fault, unless the certificate itself has it.
    authority: Option<String>,
}

impl Refused {
    /// Examines a chain that was refused for `fault`, with the CAs that were trusted, as far as these are known.
    pub fn new(fault: Fault, chain: &[CertificateDer<'_>], trusted: &[CertificateDer<'_>]) -> Self {
        let mut this = Self::from(fault);
        let mut path = Vec::from_iter(chain.first().and_then(|it| parse(it)));
        let Some(leaf) = path.first() else {
            return this;
        };
        this.subject = printable(&name::text(leaf.subject()));
        this.issuer = printable(&name::text(leaf.issuer()));
        this.serial = leaf
            .raw_serial()
            .iter()
            .take(20)
            .map(|it| format!("{it:02x}"))
            .collect();
        let sent = chain.iter().take(CHAIN_MAX).skip(1);
        while let Some(last) = path
            .last()
            .filter(|it| !is_self_signed(it) && path.len() < CHAIN_MAX)
        {
            let name = last.issuer().as_raw();
            // A bundle may be large, and this is cheaper than parsing all of it.
            let may_have_name =
                |der: &&CertificateDer<'_>| der.windows(name.len().max(1)).any(|it| it == name);
            let candidates = trusted.iter().chain(sent.clone()).filter(may_have_name);
            let mut candidates = candidates.filter_map(|it| parse(it));
            let Some(issuer) = candidates.find(|it| it.subject().as_raw() == name) else {
                break;
            };
            path.push(issuer);
        }
        let mut found = path.iter().enumerate();
        if let Some((at, fault)) =
            found.find_map(|(at, it)| Some((at, examine(fault, it, at == 0)?)))
        {
            this.fault = fault;
            this.authority = (at > 0).then(|| printable(&name::text(path[at].subject())));
        }
        this
    }

    /// The cause and its cure, as a sentence.
    pub fn cause(&self) -> String {
        match &self.authority {
            Some(authority) => format!("the certificate of its CA \"{authority}\" {}", self.fault),
            None => format!("the certificate {}", self.fault),
        }
    }
}

impl From<Fault> for Refused {
    fn from(fault: Fault) -> Self {
        Self {
            subject: String::new(),
            issuer: String::new(),
            serial: String::new(),
            fault,
            authority: None,
        }
    }
}

impl fmt::Display for Refused {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.cause())
    }
}

impl std::error::Error for Refused {}

/// The fault of one certificate of the path that would explain `reported`.
fn examine(reported: Fault, certificate: &X509Certificate<'_>, is_leaf: bool) -> Option<Fault> {
    let is_root = is_self_signed(certificate);
    match reported {
        Fault::Expired | Fault::NotValidYet => {
            let (now, validity) = (
                UnixTime::now().as_secs().cast_signed(),
                certificate.validity(),
            );
            let is_early = (now < validity.not_before.timestamp()).then_some(Fault::NotValidYet);
            is_early.or((now > validity.not_after.timestamp()).then_some(Fault::Expired))
        }
        Fault::UnknownIssuer => is_root.then_some(Fault::UnknownRoot),
        Fault::Key => of_key(certificate).filter(|_| is_leaf),
        Fault::Signature
        | Fault::Algorithm
        | Fault::P521
        | Fault::EcdsaSha512
        | Fault::WeakHash => {
            let signature =
                Fault::of_signature(certificate.signature_algorithm.algorithm.as_bytes());
            // Nobody verifies the signature of a root.
            of_key(certificate).or(signature.filter(|_| !is_root))
        }
        Fault::Version | Fault::Malformed if certificate.version() != X509Version::V3 => {
            (is_leaf || !is_root).then_some(Fault::Version)
        }
        Fault::Malformed if is_leaf && certificate.is_ca() => Some(Fault::AuthorityAsLeaf),
        Fault::NameConstraint | Fault::Malformed => {
            let constraints = certificate.name_constraints().ok()??.value;
            let subtrees = constraints
                .permitted_subtrees
                .iter()
                .chain(&constraints.excluded_subtrees);
            let is_supported = |it: &GeneralName<'_>| {
                matches!(it, GeneralName::DNSName(_) | GeneralName::IPAddress(_))
            };
            let mut bases = subtrees.flatten().map(|it| &it.base);
            (!bases.all(is_supported)).then_some(Fault::UnsupportedNameConstraint)
        }
        _ => None,
    }
}

/// Why the key of a certificate can verify no signature, for the keys that people commonly have.
pub(crate) fn of_key(certificate: &X509Certificate<'_>) -> Option<Fault> {
    let key = certificate.public_key();
    if let Ok(PublicKey::RSA(rsa)) = key.parsed() {
        let bytes = rsa.modulus.iter().skip_while(|it| **it == 0).count();
        return (bytes < 2048 / 8).then_some(Fault::SmallRsa);
    }
    let curve = key.algorithm.parameters.as_ref()?;
    (curve.data == P521).then_some(Fault::P521)
}

fn parse(der: &[u8]) -> Option<X509Certificate<'_>> {
    Some(parse_x509_certificate(der).ok()?.1)
}

fn is_self_signed(certificate: &X509Certificate<'_>) -> bool {
    certificate.subject().as_raw() == certificate.issuer().as_raw()
}

fn printable(name: &str) -> String {
    let letters = name.chars().flat_map(|it| match it {
        '\'' => vec![it],
        _ => it.escape_debug().collect(),
    });
    letters.take(NAME_CHARS_MAX).collect()
}

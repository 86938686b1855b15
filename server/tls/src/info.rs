//! What a certificate says of itself. Nothing here verifies it.

use std::net::IpAddr;

use x509_parser::{extensions::GeneralName, parse_x509_certificate};

use crate::{Fault, Invalid, name, pem, refused};

const WARNING_MS_MAX: i64 = 30 * 86_400_000;
/// cert-manager and ACME clients renew when a third is left, so a quarter means that they have failed.
const WARNING_PART: i64 = 4;

/// The names and the validity of a certificate.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CertificateInfo {
    /// The distinguished name, for people.
    pub subject: String,
    /// The serial number, in hexadecimal digits.
    pub serial: String,
    /// The name of a client: its SPIFFE ID, or else its common name, its first URI, or its first DNS name.
    pub name: Option<String>,
    /// The organizations of the subject.
    pub organizations: Vec<String>,
    /// DNS names in lower case, and IP addresses.
    pub hosts: Vec<String>,
    /// Why its key can verify no signature here.
    pub key_fault: Option<Fault>,
    /// Start of the validity.
    pub start_time_ms: i64,
    /// End of the validity.
    pub expire_time_ms: i64,
}

impl CertificateInfo {
    /// Reads one certificate.
    pub fn of_der(der: &[u8]) -> Result<Self, Invalid> {
        let (_, certificate) = parse_x509_certificate(der).map_err(|_| Invalid::Certificate)?;
        let names = certificate.subject_alternative_name();
        let names = names.map_err(|_| Invalid::Certificate)?;
        let names = names.map_or(&[][..], |it| &it.value.general_names);
        let (subject, validity) = (certificate.subject(), certificate.validity());
        // Directories put containers first, as in CN=Users,CN=alice.
        let common_name = subject.iter_common_name().last().and_then(name::value);
        Ok(Self {
            subject: name::text(subject),
            serial: certificate.serial.to_str_radix(16),
            name: client_name(names, common_name),
            organizations: subject
                .iter_organization()
                .filter_map(name::value)
                .collect(),
            hosts: names.iter().filter_map(host).collect(),
            key_fault: refused::of_key(&certificate),
            start_time_ms: validity.not_before.timestamp() * 1000,
            expire_time_ms: validity.not_after.timestamp() * 1000,
        })
    }

    /// Reads all certificates of a PEM text, at least one.
    pub fn of_pem(text: &str) -> Result<Vec<Self>, Invalid> {
        pem::certificates(text)?
            .iter()
            .map(|it| Self::of_der(it))
            .collect()
    }

    /// Whether less than 30 days and less than a quarter of its lifetime are left, or nothing.
    pub fn expires_soon(&self, now_ms: i64) -> bool {
        let lifetime_ms = self.expire_time_ms - self.start_time_ms;
        self.expire_time_ms - now_ms <= (lifetime_ms / WARNING_PART).clamp(0, WARNING_MS_MAX)
    }

    /// Whether it has begun and not expired.
    pub fn is_valid_at(&self, now_ms: i64) -> bool {
        (self.start_time_ms..=self.expire_time_ms).contains(&now_ms)
    }

    /// Whether it is for a host, given in lower case. A wildcard stands for one label.
    pub fn covers(&self, host: &str) -> bool {
        let parent = host.split_once('.').map(|(_, parent)| parent);
        self.hosts.iter().any(|own| match own.strip_prefix("*.") {
            Some(domain) => parent == Some(domain),
            None => own == host,
        })
    }
}

fn client_name(names: &[GeneralName<'_>], common_name: Option<String>) -> Option<String> {
    let uri = |prefix| {
        names.iter().find_map(|name| match name {
            GeneralName::URI(uri) if uri.starts_with(prefix) => Some((*uri).to_owned()),
            _ => None,
        })
    };
    let dns = names
        .iter()
        .find(|it| matches!(it, GeneralName::DNSName(_)));
    uri("spiffe://")
        .or(common_name.filter(|it| !it.is_empty()))
        .or_else(|| uri(""))
        .or_else(|| host(dns?))
}

fn host(name: &GeneralName<'_>) -> Option<String> {
    match *name {
        GeneralName::DNSName(name) => Some(name.to_ascii_lowercase()),
        GeneralName::IPAddress(bytes) => {
            let v4 = <[u8; 4]>::try_from(bytes).map(IpAddr::from);
            let ip = v4.or_else(|_| <[u8; 16]>::try_from(bytes).map(IpAddr::from));
            ip.ok().map(|it| it.to_string())
        }
        _ => None,
    }
}

//! The formats that protoc-gen-validate defines otherwise than protovalidate.

use std::net::IpAddr;

use super::{
    Alphabet, Named,
    network::{is_domain, parse},
};

#[rustfmt::skip]
pub(crate) const OF_STRINGS: &[Named] = &[
    (12, "email", "an email address", is_email),
    (13, "hostname", "a hostname", is_hostname),
    (14, "ip", "an IP address", |it| ip(it).is_some()),
    (15, "ipv4", "an IPv4 address", |it| ip(it).is_some_and(|it| it.to_canonical().is_ipv4())),
    (16, "ipv6", "an IPv6 address", |it| ip(it).is_some_and(|it| it.is_ipv6())),
    (21, "address", "a hostname or an IP address", |it| is_hostname(it) || ip(it).is_some()),
];

/// Its pattern has the range `+-.`, which includes the comma.
pub(crate) fn is_header_name(text: &[u8]) -> bool {
    static TOKEN: Alphabet = Alphabet::with(b"!#$%&'*+,-.^_`|~");
    let token = text.strip_prefix(b":").unwrap_or(text);
    !token.is_empty() && TOKEN.spells(token)
}

/// A mailbox of RFC 5322 without comments: it may have a display name, and a quoted local part.
fn is_email(text: &[u8]) -> bool {
    let text = text.trim_ascii();
    let address = match (text.strip_suffix(b">"), memchr::memrchr(b'<', text)) {
        (Some(rest), Some(at)) => &rest[at + 1..],
        _ => text,
    };
    let Some(at) = memchr::memrchr(b'@', address) else {
        return false;
    };
    let (local, domain) = (&address[..at], &address[at + 1..]);
    let is_local = match local {
        [b'"', quoted @ .., b'"'] => !quoted.is_empty() && is_quotable(quoted),
        _ => local.split(|it| *it == b'.').all(is_atom),
    };
    is_local
        && local.len() <= 64
        && address.len() <= 254
        && is_domain(domain)
        && super::is_one_line(text)
}

/// RFC 6532 allows any character beyond ASCII.
fn is_atom(text: &[u8]) -> bool {
    static ATOM: Alphabet = Alphabet::with(b"!#$%&'*+/=?^_`{|}~-");
    !text.is_empty() && text.split(|it| !it.is_ascii()).all(|it| ATOM.spells(it))
}

fn is_quotable(text: &[u8]) -> bool {
    let mut bytes = text.iter();
    while let Some(byte) = bytes.next() {
        if *byte == b'"' || (*byte == b'\\' && bytes.next().is_none()) {
            return false;
        }
    }
    true
}

/// The last label may be a number.
fn is_hostname(text: &[u8]) -> bool {
    text.len() <= 253 && is_domain(text.strip_suffix(b".").unwrap_or(text))
}

/// It has no zone.
fn ip(text: &[u8]) -> Option<IpAddr> {
    parse(text)
}

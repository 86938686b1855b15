//! The well-known formats of protovalidate, as standard rules and as functions of CEL. Each takes linear time.

mod network;
pub(crate) mod pgv;
mod uri;

use kelda_cel::{
    Extension,
    Parameter::{self, Bool, Int},
};

use self::{
    network::{is_email, is_host_and_port, is_hostname, is_ip, is_ip_prefix},
    uri::{is_uri, is_uri_reference},
};

pub(crate) type Format = fn(&[u8]) -> bool;
/// A format with its number in `validate.proto`, its id, and its name in messages.
pub(crate) type Named = (u32, &'static str, &'static str, Format);

#[rustfmt::skip]
pub(crate) const OF_STRINGS: &[Named] = &[
    (12, "email", "an email address", is_email),
    (13, "hostname", "a hostname", is_hostname),
    (14, "ip", "an IP address", |it| is_ip(it, 0)),
    (15, "ipv4", "an IPv4 address", |it| is_ip(it, 4)),
    (16, "ipv6", "an IPv6 address", |it| is_ip(it, 6)),
    (17, "uri", "a URI", is_uri),
    (18, "uri_ref", "a URI reference", is_uri_reference),
    (21, "address", "a hostname or an IP address", |it| is_hostname(it) || is_ip(it, 0)),
    (22, "uuid", "a UUID", is_uuid),
    (26, "ip_with_prefixlen", "an IP address with a prefix length", |it| is_ip_prefix(it, 0, false)),
    (27, "ipv4_with_prefixlen", "an IPv4 address with a prefix length", |it| is_ip_prefix(it, 4, false)),
    (28, "ipv6_with_prefixlen", "an IPv6 address with a prefix length", |it| is_ip_prefix(it, 6, false)),
    (29, "ip_prefix", "an IP prefix", |it| is_ip_prefix(it, 0, true)),
    (30, "ipv4_prefix", "an IPv4 prefix", |it| is_ip_prefix(it, 4, true)),
    (31, "ipv6_prefix", "an IPv6 prefix", |it| is_ip_prefix(it, 6, true)),
    (32, "host_and_port", "a host and a port", |it| is_host_and_port(it, true)),
    (33, "tuuid", "a UUID without dashes", |it| it.len() == 32 && hex_digits(it) == 32),
    (35, "ulid", "a ULID", is_ulid),
    (37, "protobuf_fqn", "a full protobuf name", is_full_name),
    (38, "protobuf_dot_fqn", "a full protobuf name after a dot", |it| it.strip_prefix(b".").is_some_and(is_full_name)),
];

#[rustfmt::skip]
pub(crate) const OF_BYTES: &[Named] = &[
    (10, "ip", "an IP address of 4 or 16 bytes", |it| matches!(it.len(), 4 | 16)),
    (11, "ipv4", "an IPv4 address of 4 bytes", |it| it.len() == 4),
    (12, "ipv6", "an IPv6 address of 16 bytes", |it| it.len() == 16),
    (15, "uuid", "a UUID of 16 bytes", |it| it.len() == 16),
];

#[rustfmt::skip]
pub(crate) const FUNCTIONS: &[Extension] = &[
    function("isEmail", &[], |it, _| is_email(it.as_bytes())),
    function("isHostname", &[], |it, _| is_hostname(it.as_bytes())),
    function("isUri", &[], |it, _| is_uri(it.as_bytes())),
    function("isUriRef", &[], |it, _| is_uri_reference(it.as_bytes())),
    function("isHostAndPort", &[Bool], |it, with| is_host_and_port(it.as_bytes(), with[0] != 0)),
    function("isIp", &[], |it, _| is_ip(it.as_bytes(), 0)),
    function("isIp", &[Int], |it, with| is_ip(it.as_bytes(), with[0])),
    function("isIpPrefix", &[], |it, _| is_ip_prefix(it.as_bytes(), 0, false)),
    function("isIpPrefix", &[Int], |it, with| is_ip_prefix(it.as_bytes(), with[0], false)),
    function("isIpPrefix", &[Bool], |it, with| is_ip_prefix(it.as_bytes(), 0, with[0] != 0)),
    function("isIpPrefix", &[Int, Bool], |it, with| is_ip_prefix(it.as_bytes(), with[0], with[1] != 0)),
];

/// A set of bytes that is tested with one load.
struct Alphabet([bool; 256]);

impl Alphabet {
    /// ASCII letters, digits and `others`.
    const fn with(others: &[u8]) -> Self {
        let mut members = [false; 256];
        let mut index = 0;
        while index < members.len() {
            members[index] |= (index as u8).is_ascii_alphanumeric();
            if index < others.len() {
                members[others[index] as usize] = true;
            }
            index += 1;
        }
        Self(members)
    }

    fn spells(&self, text: &[u8]) -> bool {
        text.iter().all(|byte| self.0[usize::from(*byte)])
    }
}

const fn function(
    name: &'static str,
    parameters: &'static [Parameter],
    test: fn(&str, &[i64]) -> bool,
) -> Extension {
    Extension {
        name,
        parameters,
        test,
    }
}

/// A token of RFC 9110, or a pseudo-header of HTTP/2.
pub(crate) fn is_header_name(text: &[u8]) -> bool {
    static TOKEN: Alphabet = Alphabet::with(b"!#$%&'*+-.^_`|~");
    let token = text.strip_prefix(b":").unwrap_or(text);
    !token.is_empty() && TOKEN.spells(token)
}

pub(crate) fn is_header_value(text: &[u8]) -> bool {
    text.iter().all(|it| *it == b'\t' || !it.is_ascii_control())
}

pub(crate) fn is_one_line(text: &[u8]) -> bool {
    memchr::memchr3(0, b'\r', b'\n', text).is_none()
}

fn is_uuid(text: &[u8]) -> bool {
    text.len() == 36 && [8, 13, 18, 23].iter().all(|it| text[*it] == b'-') && hex_digits(text) == 32
}

/// Counts in a short text without a branch, which the compiler vectorises.
#[inline(always)]
fn hex_digits(text: &[u8]) -> u8 {
    text.iter().map(|it| u8::from(it.is_ascii_hexdigit())).sum()
}

/// 128 bits in Crockford's base 32.
fn is_ulid(text: &[u8]) -> bool {
    let is_digit =
        |it: &u8| it.is_ascii_alphanumeric() && !b"ILOU".contains(&it.to_ascii_uppercase());
    text.len() == 26 && text[0] <= b'7' && text.iter().all(is_digit)
}

fn is_full_name(text: &[u8]) -> bool {
    static IDENTIFIER: Alphabet = Alphabet::with(b"_");
    let mut parts = text.split(|it| *it == b'.');
    parts.all(|part| part.first().is_some_and(|it| !it.is_ascii_digit()) && IDENTIFIER.spells(part))
}

/// The text before the first `separator`, and the text after it if there is one.
fn cut(text: &[u8], separator: u8) -> (&[u8], Option<&[u8]>) {
    match text.iter().position(|it| *it == separator) {
        Some(at) => (&text[..at], Some(&text[at + 1..])),
        None => (text, None),
    }
}

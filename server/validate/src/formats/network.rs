//! Host names, email addresses and IP addresses. An IP version of 0 means either.

use std::{
    net::{IpAddr, Ipv4Addr, Ipv6Addr},
    str::FromStr,
};

use super::{Alphabet, cut};

/// As the HTML standard defines it: no quoted local part, and no address literal.
pub(super) fn is_email(text: &[u8]) -> bool {
    static LOCAL: Alphabet = Alphabet::with(b".!#$%&'*+/=?^_`{|}~-");
    let (local, domain) = cut(text, b'@');
    !local.is_empty() && LOCAL.spells(local) && domain.is_some_and(is_domain)
}

/// The last label is not a number, which tells a name from an IPv4 address.
pub(super) fn is_hostname(text: &[u8]) -> bool {
    let name = text.strip_suffix(b".").unwrap_or(text);
    let mut last_label = name.iter().rev().take_while(|it| **it != b'.');
    name.len() <= 253 && is_domain(name) && !last_label.all(u8::is_ascii_digit)
}

pub(super) fn is_domain(text: &[u8]) -> bool {
    static LABEL: Alphabet = Alphabet::with(b"-");
    text.split(|it| *it == b'.').all(|label| {
        label.len() <= 63 && !matches!(label, [] | [b'-', ..] | [.., b'-']) && LABEL.spells(label)
    })
}

pub(super) fn is_ip(text: &[u8], version: i64) -> bool {
    match version {
        0 => is_ip(text, 4) || is_ip(text, 6),
        4 => parse::<Ipv4Addr>(text).is_some(),
        6 => {
            let (address, zone) = cut(text, b'%');
            parse::<Ipv6Addr>(address).is_some() && zone.is_none_or(|it| !it.is_empty())
        }
        _ => false,
    }
}

/// With `is_strict`, the bits after the prefix must be zero.
pub(super) fn is_ip_prefix(text: &[u8], version: i64, is_strict: bool) -> bool {
    let (address, length) = cut(text, b'/');
    let (width, zeros) = match (parse(address), version) {
        (Some(IpAddr::V4(it)), 0 | 4) => (32, it.to_bits().trailing_zeros()),
        (Some(IpAddr::V6(it)), 0 | 6) => (128, it.to_bits().trailing_zeros()),
        _ => return false,
    };
    let length = length.and_then(decimal).map(u32::from);
    length.is_some_and(|it| it <= width && (!is_strict || it + zeros >= width))
}

pub(super) fn is_host_and_port(text: &[u8], needs_port: bool) -> bool {
    let is_host = |host: &[u8]| match host {
        [b'[', address @ .., b']'] => is_ip(address, 6),
        _ => is_hostname(host) || is_ip(host, 4),
    };
    let colon = memchr::memrchr(b':', text);
    colon.is_some_and(|at| is_host(&text[..at]) && decimal(&text[at + 1..]).is_some())
        || (!needs_port && is_host(text))
}

/// A number without a sign or leading zeros.
fn decimal(text: &[u8]) -> Option<u16> {
    parse(text).filter(|_| matches!(text, [b'0'] | [b'1'..=b'9', ..]))
}

pub(super) fn parse<T: FromStr>(text: &[u8]) -> Option<T> {
    str::from_utf8(text).ok()?.parse().ok()
}

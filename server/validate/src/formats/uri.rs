//! URIs of RFC 3986, with the zones of RFC 6874.

use super::{Alphabet, cut, network::is_ip};

static SCHEME: Alphabet = Alphabet::with(b"+-.");
static ZONE: Alphabet = Alphabet::with(b"-._~%");
static AUTHORITY: Alphabet = Alphabet::with(b"-._~%!$&'()*+,;=:");
/// For paths, queries and fragments.
static PATH: Alphabet = Alphabet::with(b"-._~%!$&'()*+,;=:@/?");

pub(super) fn is_uri(text: &[u8]) -> bool {
    let (scheme, rest) = cut(text, b':');
    scheme.first().is_some_and(u8::is_ascii_alphabetic)
        && SCHEME.spells(scheme)
        && rest.is_some_and(is_after_scheme)
}

pub(super) fn is_uri_reference(text: &[u8]) -> bool {
    if first_segment(text).0.contains(&b':') {
        is_uri(text)
    } else {
        is_after_scheme(text)
    }
}

fn is_after_scheme(text: &[u8]) -> bool {
    let (authority, rest) = text
        .strip_prefix(b"//")
        .map_or((&[][..], text), first_segment);
    let (path, fragment) = cut(rest, b'#');
    memchr::memchr_iter(b'%', text).all(|at| escaped(&text[at + 1..]).is_some())
        && is_authority(authority)
        && PATH.spells(path)
        && PATH.spells(fragment.unwrap_or_default())
}

fn first_segment(text: &[u8]) -> (&[u8], &[u8]) {
    text.split_at(memchr::memchr3(b'/', b'?', b'#', text).unwrap_or(text.len()))
}

fn is_authority(text: &[u8]) -> bool {
    let (user, address) = match cut(text, b'@') {
        (user, Some(address)) => (user, address),
        (address, None) => (&[][..], address),
    };
    let port_digits = address
        .iter()
        .rev()
        .take_while(|it| it.is_ascii_digit())
        .count();
    let host = address[..address.len() - port_digits]
        .strip_suffix(b":")
        .unwrap_or(address);
    let is_host = match host {
        [b'[', literal @ .., b']'] => is_literal(literal),
        _ => AUTHORITY.spells(host) && !host.contains(&b':'),
    };
    is_host && AUTHORITY.spells(user) && (!host.contains(&b'%') || decodes_to_utf8(host))
}

fn is_literal(text: &[u8]) -> bool {
    match cut(text, b'%') {
        ([b'v', future @ ..], None) => {
            let (version, address) = cut(future, b'.');
            !version.is_empty()
                && version.iter().all(u8::is_ascii_hexdigit)
                && address.is_some_and(|it| !it.is_empty() && AUTHORITY.spells(it))
        }
        (address, None) => is_ip(address, 6),
        (address, Some([b'2', b'5', zone @ ..])) => {
            is_ip(address, 6) && !zone.is_empty() && ZONE.spells(zone)
        }
        _ => false,
    }
}

/// The byte that the two digits at the start stand for, and the text after them.
fn escaped(text: &[u8]) -> Option<(u8, &[u8])> {
    let ([high, low], rest) = text.split_first_chunk::<2>()?;
    let digit = |it: u8| char::from(it).to_digit(16);
    Some(((digit(*high)? * 16 + digit(*low)?) as u8, rest))
}

fn decodes_to_utf8(host: &[u8]) -> bool {
    let mut decoded = Vec::new();
    for (byte, rest) in host.split(|it| *it == b'%').skip(1).filter_map(escaped) {
        decoded.push(byte);
        decoded.extend_from_slice(rest);
    }
    str::from_utf8(&decoded).is_ok()
}

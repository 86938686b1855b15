//! Reads secrets, and the parts of a response. A fuzz target includes this file, so it uses nothing else of this crate.

use std::time::{Duration, SystemTime};

use base64::{Engine as _, engine::general_purpose::STANDARD_NO_PAD};

/// The start of a secret of Standard Webhooks.
pub(crate) const SECRET_PREFIX: &str = "whsec_";
/// Longest wait that a receiver can ask for.
pub(crate) const RETRY_AFTER_MAX: Duration = Duration::from_secs(60 * 60);
/// The broker keeps no more of a detail.
pub(crate) const DETAIL_BYTES_MAX: usize = 256;
/// The standard asks for 24, but some receivers hand out shorter keys.
const KEY_BYTES_MIN: usize = 16;
/// Each adds a signature to every request.
const SECRETS_MAX: usize = 8;

/// The keys of secrets that are separated by spaces or lines. No error quotes the text.
pub(crate) fn keys(text: &str) -> Result<Vec<Vec<u8>>, String> {
    let secrets = Vec::from_iter(text.split_whitespace().take(SECRETS_MAX + 1));
    if !(1..=SECRETS_MAX).contains(&secrets.len()) {
        return Err(format!(
            "expected 1 to {SECRETS_MAX} secrets, one on each line"
        ));
    }
    let key = |(number, secret): (usize, &str)| {
        let encoded = secret.strip_prefix(SECRET_PREFIX);
        match encoded.and_then(|it| STANDARD_NO_PAD.decode(it.trim_end_matches('=')).ok()) {
            Some(key) if key.len() >= KEY_BYTES_MIN => Ok(key),
            _ => Err(format!(
                "secret {number} is not {SECRET_PREFIX} followed by {KEY_BYTES_MIN} or more bytes in base64: make one with kelda secrets webhook FILE"
            )),
        }
    };
    (1..).zip(secrets).map(key).collect()
}

/// The wait that `Retry-After` asks for. A date counts from the response's `Date`, since the two clocks may differ.
pub(crate) fn retry_after(value: &str, date: Option<&str>, now: SystemTime) -> Option<Duration> {
    let value = value.trim();
    let wait = if !value.is_empty() && value.bytes().all(|it| it.is_ascii_digit()) {
        Duration::from_secs(value.parse().unwrap_or(u64::MAX))
    } else {
        let sent = date.and_then(|it| httpdate::parse_http_date(it).ok());
        let until = httpdate::parse_http_date(value).ok()?;
        until
            .duration_since(sent.unwrap_or(now))
            .unwrap_or_default()
    };
    Some(wait.min(RETRY_AFTER_MAX))
}

/// The start of a receiver's text as one harmless line, without the `hidden` texts: error pages often quote the request.
pub(crate) fn detail(text: &str, hidden: &[String]) -> String {
    let mut text = text.to_owned();
    for secret in hidden {
        text = text.replace(secret, "***");
    }
    let mut line = String::new();
    let words = text.split(is_invisible).filter(|it| !it.is_empty());
    for c in words.flat_map(|word| word.chars().chain([' '])) {
        if line.len() + c.len_utf8() > DETAIL_BYTES_MAX {
            break;
        }
        line.push(c);
    }
    line.trim_end().to_owned()
}

/// Spaces, control characters, and marks that change the direction of text.
fn is_invisible(c: char) -> bool {
    c.is_whitespace()
        || c.is_control()
        || matches!(c, '\u{61c}' | '\u{200b}'..='\u{200f}' | '\u{202a}'..='\u{202e}' | '\u{2066}'..='\u{2069}' | '\u{feff}')
}

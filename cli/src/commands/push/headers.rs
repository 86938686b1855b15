//! Which headers may be set from outside, and how a record's bytes become the value of one.

use http::{HeaderName, HeaderValue};

/// Most headers in a file.
pub(super) const COUNT_MAX: usize = 64;
/// A longer content type is no real one, and servers refuse the request or close the connection.
const MEDIA_TYPE_BYTES_MAX: usize = 1024;
/// These route or frame a request.
const RESERVED: [&str; 10] = [
    "connection",
    "content-length",
    "expect",
    "host",
    "keep-alive",
    "proxy-connection",
    "te",
    "trailer",
    "transfer-encoding",
    "upgrade",
];
/// The worker's own headers.
const RESERVED_PREFIXES: [&str; 2] = ["webhook-", "record-"];

/// Reads the name of a header that the operator sets.
pub(super) fn name(text: &str) -> Result<HeaderName, String> {
    let name = HeaderName::from_bytes(text.as_bytes())
        .map_err(|_| "the name of a header has a character that HTTP does not allow")?;
    let is_reserved = RESERVED.contains(&name.as_str())
        || RESERVED_PREFIXES
            .iter()
            .any(|it| name.as_str().starts_with(it));
    if is_reserved {
        return Err(format!(
            "the header {name} belongs to the worker: leave it out"
        ));
    }
    Ok(name)
}

/// Reads the name of a header whose value comes from each record.
pub(super) fn copied_name(text: &str) -> Result<HeaderName, String> {
    if text.contains('*') {
        return Err("name each header, or give --cloudevents for ce-*".to_owned());
    }
    let name = name(text)?;
    // Proxies route by these, and receivers trust them.
    let is_trusted = ["forwarded", "x-forwarded-", "x-real-ip"];
    if is_credential(&name) || is_trusted.iter().any(|it| name.as_str().starts_with(it)) {
        return Err(format!(
            "no record may set the header {name}: give it with --header-file"
        ));
    }
    Ok(name)
}

pub(super) fn is_credential(name: &HeaderName) -> bool {
    matches!(
        name.as_str(),
        "authorization" | "proxy-authorization" | "cookie"
    )
}

/// The bytes as they are, if they are printable ASCII.
pub(super) fn value(bytes: &[u8]) -> Option<HeaderValue> {
    let is_plain = bytes.iter().all(|it| (b' '..=b'~').contains(it));
    HeaderValue::from_bytes(bytes).ok().filter(|_| is_plain)
}

/// Any bytes, encoded as the HTTP binding of CloudEvents says.
pub(super) fn percent_encoded(bytes: &[u8]) -> HeaderValue {
    let mut text = String::with_capacity(bytes.len());
    for &byte in bytes {
        if byte.is_ascii_graphic() && !matches!(byte, b'"' | b'%') {
            text.push(byte.into());
        } else {
            text.push_str(&format!("%{byte:02X}"));
        }
    }
    HeaderValue::try_from(text).expect("it is printable ASCII")
}

/// The bytes, if they begin with `type/subtype` and are a short, plain value.
pub(super) fn media_type(bytes: &[u8]) -> Option<HeaderValue> {
    let value = value(bytes).filter(|it| it.len() <= MEDIA_TYPE_BYTES_MAX)?;
    let essence = value.to_str().ok()?.split(';').next()?;
    let (kind, subtype) = essence.trim().split_once('/')?;
    let is_token = |text: &str| HeaderName::from_bytes(text.as_bytes()).is_ok();
    (is_token(kind) && is_token(subtype)).then_some(value)
}

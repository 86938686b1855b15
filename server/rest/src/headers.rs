//! The key and the headers of a record, from the query and the headers of its request.

use bytes::Bytes;
use http::{HeaderMap, HeaderName, HeaderValue, header};
use kelda_proto::{limits::RECORD_HEADERS_MAX, v1::Header};
use tonic::Status;

use crate::{
    call::is_type,
    events::ATTRIBUTE_PREFIX,
    query::{Query, invalid},
};

pub(crate) const KEY_HEADER: &str = "kelda-key";
const HEADER_PREFIX: &str = "kelda-header-";
/// Every reader of the topic would see them.
const SECRET_HEADERS: [&str; 3] = ["authorization", "proxy-authorization", "cookie"];
/// Senders and proxies have their own headers for credentials. A prefix skips names with one of these parts.
const SECRET_PARTS: [&str; 17] = [
    "-access-key",
    "-api-key",
    "-auth-",
    "-functions-key",
    "-sas-key",
    "-subscription-key",
    "apikey",
    "authentication",
    "authorization",
    "cookie",
    "credential",
    "jwt",
    "oidc",
    "passw",
    "secret",
    "session",
    "token",
];
/// They describe the transfer, and would be wrong for the stored value. `Content-Type` has its own rule.
const TRANSFER_HEADERS: [&str; 10] = [
    "connection",
    "content-encoding",
    "content-length",
    "content-type",
    "expect",
    "keep-alive",
    "te",
    "trailer",
    "transfer-encoding",
    "upgrade",
];

/// An element of `copy_header`.
enum Copied {
    Name(HeaderName),
    Prefix(String),
}

/// `named` is the value of the header that `key_header` names.
pub(crate) fn key(
    query: &Query,
    headers: &HeaderMap,
    named: Option<&HeaderValue>,
) -> Result<Option<Bytes>, Status> {
    let of_headers = headers.get_all(KEY_HEADER).iter().chain(named);
    let of_headers = of_headers.map(|it| Bytes::copy_from_slice(it.as_bytes()));
    let mut keys = query.values("key").cloned().chain(of_headers);
    match (keys.next(), keys.next()) {
        (key, None) => Ok(key),
        _ => Err(second_key()),
    }
}

pub(crate) fn second_key() -> Status {
    let cause = "a record has one key: give one of key, key_header and Kelda-Key, once";
    invalid("key", cause)
}

/// Their order is part of the fingerprint of an idempotency key, so it must not change between releases.
pub(crate) fn record_headers(query: &Query, headers: &HeaderMap) -> Result<Vec<Header>, Status> {
    let mut pairs = Vec::new();
    for pair in query.values("header") {
        let mut halves = pair.splitn(2, |byte| *byte == b'=');
        match (halves.next().map(str::from_utf8), halves.next()) {
            (Some(Ok(key)), Some(value)) if !key.is_empty() => pairs.push((key, value)),
            _ => return Err(invalid("header", "expected name=value")),
        }
    }
    let copied = query.list("copy_header", Copied::parse)?;
    for (name, value) in headers {
        let key = match name.as_str().strip_prefix(HEADER_PREFIX) {
            Some(key) if !key.is_empty() => key,
            _ if copied.iter().any(|it| it.covers(name, value)) => name.as_str(),
            _ if name.as_str().starts_with("kelda-") && name != KEY_HEADER => {
                return Err(invalid(
                    name.as_str(),
                    "unknown header; use Kelda-Key or Kelda-Header-NAME",
                ));
            }
            _ => continue,
        };
        pairs.push((key, value.as_bytes()));
    }
    // curl calls every body a form unless it is told otherwise.
    if let Some(content_type) = headers.get(header::CONTENT_TYPE)
        && !is_type(content_type.as_bytes(), "application/x-www-form-urlencoded")
        && !pairs
            .iter()
            .any(|it| it.0.eq_ignore_ascii_case("content-type"))
    {
        pairs.push(("content-type", content_type.as_bytes()));
    }
    check_count(pairs.len())?;
    let owned = pairs.into_iter().map(|(key, value)| Header {
        key: key.to_owned(),
        value: Bytes::copy_from_slice(value),
        null_value: false,
    });
    Ok(owned.collect())
}

/// The broker checks this too, but the headers are held outside the budgets while the body comes.
pub(crate) fn check_count(count: usize) -> Result<(), Status> {
    if count > RECORD_HEADERS_MAX {
        let cause = format!("a record has at most {RECORD_HEADERS_MAX} headers");
        return Err(invalid("header", &cause));
    }
    Ok(())
}

/// The name of a request header that may be stored.
pub(crate) fn public_name(text: &str) -> Result<HeaderName, String> {
    let name = HeaderName::try_from(text).map_err(|_| "expected the name of an HTTP header")?;
    if SECRET_HEADERS.contains(&name.as_str()) {
        return Err(format!("{name} holds credentials, which are never stored"));
    }
    Ok(name)
}

impl Copied {
    fn parse(text: &str) -> Result<Self, String> {
        let prefix = text.strip_suffix('*');
        if prefix.unwrap_or(text).contains('*') {
            return Err("a * stands only at the end of a prefix, as in x-github-*".to_owned());
        }
        let prefix = match prefix {
            None => return public_name(text).map(Self::Name),
            Some("") => String::new(),
            Some(prefix) => public_name(prefix)?.as_str().to_owned(),
        };
        if prefix.starts_with("kelda-") {
            return Err(format!(
                "{prefix}* would copy nothing: Kelda-Header-NAME is stored without copy_header"
            ));
        }
        if may_be_secret(&prefix) {
            return Err(format!(
                "{prefix}* would copy nothing, since such headers may hold credentials: name each header"
            ));
        }
        Ok(Self::Prefix(prefix))
    }

    fn covers(&self, name: &HeaderName, value: &HeaderValue) -> bool {
        match self {
            Self::Name(copied) => copied == name,
            Self::Prefix(prefix) => {
                let name = name.as_str();
                name.starts_with(prefix)
                    && !name.starts_with("kelda-")
                    && !TRANSFER_HEADERS.contains(&name)
                    && !may_be_secret(name)
                    && !is_key_or_certificate(name)
                    // Proxies pass the first URL on in a header.
                    && !contains(value.as_bytes(), b"access_token=")
            }
        }
    }
}

fn may_be_secret(name: &str) -> bool {
    let words = format!("-{}-", name.replace('_', "-"));
    !name.starts_with(ATTRIBUTE_PREFIX) && SECRET_PARTS.iter().any(|it| words.contains(it))
}

fn is_key_or_certificate(name: &str) -> bool {
    let words = format!("-{}", name.replace('_', "-"));
    let is_key = words.ends_with("-key") && !words.ends_with("-idempotency-key");
    !name.starts_with(ATTRIBUTE_PREFIX) && (is_key || words.ends_with("-cert"))
}

fn contains(text: &[u8], part: &[u8]) -> bool {
    let mut windows = text.windows(part.len());
    windows.any(|it| it.eq_ignore_ascii_case(part))
}

//! Builds and signs requests.

use std::mem;

use bytes::Bytes;
use http::{Method, Request, header};
use object_store::{aws::AwsAuthorizer, client::HttpRequestBody};
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use ring::digest::{SHA256, digest};

use super::fault::{Fault, Kind};

/// The characters that a signature takes as encoded.
const RESERVED: &AsciiSet = &NON_ALPHANUMERIC
    .remove(b'-')
    .remove(b'.')
    .remove(b'_')
    .remove(b'~');
const RESERVED_IN_PATH: &AsciiSet = &RESERVED.remove(b'/');

pub(super) fn request(method: Method, url: &str, body: Bytes) -> Result<Request<Bytes>, Fault> {
    let agent = concat!("kelda/", env!("CARGO_PKG_VERSION"));
    let mut builder = Request::builder()
        .uri(url)
        .header(header::USER_AGENT, agent);
    // S3 demands it even of an empty upload.
    if method == Method::PUT || method == Method::POST {
        builder = builder.header(header::CONTENT_LENGTH, body.len());
    }
    let built = builder.method(method).body(body);
    built.map_err(|error| Fault::new(Kind::Unsent, error))
}

/// Adds the signature of a request whose body has this digest.
pub(super) fn sign(
    request: &mut Request<Bytes>,
    authorizer: &AwsAuthorizer<'_>,
    sha256: &[u8],
) -> Result<(), Fault> {
    let mut head = request.clone().map(|_| HttpRequestBody::empty());
    let signed = authorizer.try_authorize(&mut head, Some(sha256));
    *request.headers_mut() = mem::take(head.headers_mut());
    signed.map_err(|error| Fault::new(Kind::Unsent, error))
}

pub(super) fn sha256(body: &[u8]) -> Vec<u8> {
    digest(&SHA256, body).as_ref().to_vec()
}

pub(super) fn path(key: &str) -> String {
    utf8_percent_encode(key, RESERVED_IN_PATH).to_string()
}

/// A query, or the body of a form.
pub(super) fn form(fields: &[(&str, &str)]) -> String {
    let pairs = fields
        .iter()
        .map(|(name, value)| format!("{name}={}", utf8_percent_encode(value, RESERVED)));
    Vec::from_iter(pairs).join("&")
}

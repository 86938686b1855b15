//! The console's files and the OpenAPI document. They are the same on every node, so they need no credentials. Their responses
//! borrow static bytes, so they need neither a permit nor room: a busy node still shows its console.

use std::{future::ready, sync::LazyLock};

use axum::response::IntoResponse as _;
use bytes::Bytes;
use crc_fast::{CrcAlgorithm, checksum};
use http::{HeaderValue, Method, Request, Response, StatusCode, header};
use http_body_util::Full;
use kelda_connect::{error_response, offload};
use tonic::body::Body;

use super::{Responding, descriptors};
use crate::http::read_only;

/// The console's files by name. `index.html` is served at `/`, the others below `/console/`.
pub type ConsoleFiles = &'static [(&'static str, &'static [u8])];

const INDEX: &str = "index.html";
const OPENAPI_PATH: &str = "/openapi.json";
const HEADERS: [(&str, &str); 5] = [
    (
        "content-security-policy",
        "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; connect-src 'self'; \
         base-uri 'none'; form-action 'none'; frame-ancestors 'none'; require-trusted-types-for 'script'",
    ),
    ("x-content-type-options", "nosniff"),
    ("referrer-policy", "same-origin"),
    ("cross-origin-resource-policy", "same-origin"),
    // Browsers ask each time, so that they never mix the modules of two versions.
    ("cache-control", "no-cache"),
];

static OPENAPI: LazyLock<String> = LazyLock::new(descriptors::openapi);

/// See the module.
pub(crate) struct Files {
    console: ConsoleFiles,
}

impl Files {
    pub(super) fn new(console: ConsoleFiles) -> Self {
        Self { console }
    }

    pub(crate) fn has(&self, path: &str) -> bool {
        path == OPENAPI_PATH || self.of_console(path).is_some()
    }

    /// Serves a path that it has.
    pub(crate) fn call(&self, request: Request<Body>) -> Responding {
        let request = request.map(drop);
        if let Some((name, bytes)) = self.of_console(request.uri().path()) {
            return Box::pin(ready(Ok(respond(&request, name, bytes))));
        }
        Box::pin(async move {
            // The first request generates it.
            let document = move || Ok(respond(&request, OPENAPI_PATH, OPENAPI.as_bytes()));
            let response = offload(kelda_proto::DESCRIPTORS.len(), document).await;
            Ok(response.unwrap_or_else(|status| error_response(&status)))
        })
    }

    fn of_console(&self, path: &str) -> Option<(&'static str, &'static [u8])> {
        let wanted = match path {
            "/" => INDEX,
            // Its relative addresses would be wrong there.
            _ => path.strip_prefix("/console/").filter(|it| *it != INDEX)?,
        };
        self.console
            .iter()
            .copied()
            .find(|(name, _)| *name == wanted)
    }
}

fn respond(request: &Request<()>, name: &str, bytes: &'static [u8]) -> Response<Body> {
    if !matches!(*request.method(), Method::GET | Method::HEAD) {
        return ([(header::ALLOW, "GET,HEAD")], read_only())
            .into_response()
            .map(Body::new);
    }
    let tag = format!(
        "\"{:x}-{:x}\"",
        bytes.len(),
        checksum(CrcAlgorithm::Crc32Iscsi, bytes)
    );
    let mut response = Response::new(Body::empty());
    // It may be a list, and a proxy that compresses makes the tag weak, or appends its coding as in `-gzip`.
    let cached = request
        .headers()
        .get(header::IF_NONE_MATCH)
        .and_then(|it| it.to_str().ok());
    if cached.is_some_and(|it| {
        it.contains(&tag) || it.contains(&format!("{}-", tag.trim_end_matches('"')))
    }) {
        *response.status_mut() = StatusCode::NOT_MODIFIED;
    } else if request.method() == Method::HEAD {
        response
            .headers_mut()
            .insert(header::CONTENT_LENGTH, bytes.len().into());
    } else {
        *response.body_mut() = Body::new(Full::new(Bytes::from_static(bytes)));
    }
    let headers = response.headers_mut();
    headers.insert(header::ETAG, tag.try_into().expect("digits fit a header"));
    headers.insert(
        header::CONTENT_TYPE,
        HeaderValue::from_static(media_type(name)),
    );
    for (name, value) in HEADERS {
        headers.insert(name, HeaderValue::from_static(value));
    }
    response
}

fn media_type(name: &str) -> &'static str {
    match name.rsplit('.').next() {
        Some("html") => "text/html; charset=utf-8",
        Some("js") => "text/javascript; charset=utf-8",
        Some("css") => "text/css; charset=utf-8",
        Some("svg") => "image/svg+xml",
        Some("json") => "application/json",
        _ => "application/octet-stream",
    }
}

//! The headers that let a page of another origin read an answer.

use std::time::Duration;

use http::{HeaderName, Method};
use tower_http::cors::{self, CorsLayer};

use crate::BrowserConfig;

/// Headers that a script in a browser may read besides those that it may always read.
const EXPOSED_HEADERS: [HeaderName; 3] = [
    HeaderName::from_static("grpc-status"),
    HeaderName::from_static("grpc-message"),
    HeaderName::from_static("grpc-status-details-bin"),
];

/// Tells browsers which origins may read answers. Those that may not are refused before, see [`BrowserConfig`].
pub fn cors(browsers: &BrowserConfig) -> CorsLayer {
    CorsLayer::new()
        .allow_origin(browsers.allowed_origins.clone())
        .allow_methods([Method::POST, Method::GET, Method::PUT, Method::DELETE])
        // To a browser, `*` covers every header but `authorization`.
        .allow_headers(cors::AllowHeaders::mirror_request())
        .expose_headers(EXPOSED_HEADERS)
        .max_age(Duration::from_secs(3600))
}

//! What a request speaks, by its content type. Others than these are no gRPC calls, whatever they hold: a page may send most
//! of them anywhere without being asked.

use http::{HeaderMap, header};

/// A protocol in which methods are called.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Protocol {
    /// gRPC, over HTTP/2 only.
    Grpc,
    /// gRPC-Web, for browsers.
    GrpcWeb,
}

impl Protocol {
    /// The protocol of a request with these headers, if it is a call.
    pub fn of(headers: &HeaderMap) -> Option<Self> {
        match headers.get(header::CONTENT_TYPE)?.as_bytes() {
            b"application/grpc" | b"application/grpc+proto" => Some(Self::Grpc),
            b"application/grpc-web"
            | b"application/grpc-web+proto"
            | b"application/grpc-web-text"
            | b"application/grpc-web-text+proto" => Some(Self::GrpcWeb),
            _ => None,
        }
    }
}

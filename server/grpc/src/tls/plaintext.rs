//! What a client without TLS may do at a port that requires it: ask whether the node is well.

use http::{Request, Response, header};
use kelda_admission::reply::Reply;
use kelda_proto::v1::ErrorReason;
use tonic::body::Body;

use crate::{Protocol, http::forbidden};

const ADVICE: &str = "this node requires TLS: connect with TLS (https://), and trust the CA of its certificate, such as ca.crt of `kelda init`";

/// Marks a request that came without the TLS that it needs.
#[derive(Clone, Copy, Debug)]
pub(crate) struct LacksTls;

impl LacksTls {
    /// The refusal of a request that has the mark.
    pub(crate) fn refusal<B>(request: &Request<B>) -> Option<Response<Body>> {
        request.extensions().get::<Self>()?;
        let (reason, headers) = (ErrorReason::TlsRequired, request.headers());
        if Protocol::of(headers).is_none() {
            return Some(forbidden(reason, ADVICE).map(Body::new));
        }
        // A status in the headers is gRPC-Web too, but for the content type.
        let mut response = Reply::new(reason, ADVICE).into_response();
        if let Some(content_type) = headers.get(header::CONTENT_TYPE) {
            response
                .headers_mut()
                .insert(header::CONTENT_TYPE, content_type.clone());
        }
        Some(response)
    }
}

/// The gRPC probes of Kubernetes, and many load balancers, cannot speak TLS.
pub(super) fn is_probe(path: &str) -> bool {
    matches!(path, "/health" | "/health/live" | "/health/ready")
        || path.starts_with("/grpc.health.v1.Health/")
}

//! The failures that proxies cause, in words that name their settings.

use h2::Reason;
use http::{Response, StatusCode};
use tonic::body::Body;
use tonic::{Code, Status};

const SIZE_ADVICE: &str =
    "raise the proxy's limit, such as client_max_body_size of nginx, or send less at a time";
const NO_HTTP2: &str = "the server does not speak HTTP/2: a proxy must pass gRPC on, as nginx does with http2 and grpc_pass";
/// The detail of an `Error::Disconnected`. A node ends its streams with a status instead.
pub(crate) const RESET: &str = "the stream was reset, probably by a proxy: check client_max_body_size and grpc_read_timeout of nginx, or `timeout client` and `timeout server` of HAProxy";

/// Gives the refusal of a proxy its gRPC code. tonic would take the error page for a damaged message.
pub(super) fn as_grpc(response: Response<Body>) -> Response<Body> {
    let status = response.status();
    if status == StatusCode::OK || response.headers().contains_key(Status::GRPC_STATUS) {
        return response;
    }
    let routing = "a proxy must pass gRPC on, as nginx does with grpc_pass";
    let access = "check the credentials, and the proxy's rules for access";
    let (code, advice) = match status {
        // No other header of this library can be large.
        StatusCode::REQUEST_HEADER_FIELDS_TOO_LARGE => {
            let message = "the token is too large for the server or a proxy (HTTP status 431): let its issuer send fewer groups or claims";
            return Status::unauthenticated(message).into_http();
        }
        StatusCode::BAD_REQUEST => (Code::Internal, routing),
        StatusCode::UNAUTHORIZED => (Code::Unauthenticated, access),
        StatusCode::FORBIDDEN => (Code::PermissionDenied, access),
        StatusCode::NOT_FOUND => (Code::Unimplemented, routing),
        // tonic has this code for a message that is too large.
        StatusCode::PAYLOAD_TOO_LARGE => (Code::OutOfRange, SIZE_ADVICE),
        StatusCode::TOO_MANY_REQUESTS => (
            Code::Unavailable,
            "raise the proxy's limit, such as limit_req of nginx",
        ),
        StatusCode::BAD_GATEWAY | StatusCode::SERVICE_UNAVAILABLE => (
            Code::Unavailable,
            "check that the proxy reaches a node at the address in grpc_pass of nginx, or in `server` of HAProxy",
        ),
        StatusCode::REQUEST_TIMEOUT | StatusCode::GATEWAY_TIMEOUT => (
            Code::Unavailable,
            "raise the proxy's timeouts, such as client_body_timeout and grpc_read_timeout of nginx, or `timeout client` and `timeout server` of HAProxy",
        ),
        _ => (Code::Unknown, routing),
    };
    let message = format!("the server or a proxy answered with HTTP status {status}: {advice}");
    Status::new(code, message).into_http()
}

/// The refusal of a batch that no stream has carried to its end.
pub(crate) fn too_large(bytes: usize) -> Status {
    Status::out_of_range(format!(
        "a proxy resets each stream that carries this batch of {bytes} bytes: {SIZE_ADVICE}"
    ))
}

/// Better words for the innermost cause of a failure, if a proxy is its likely source.
pub(crate) fn explain(cause: &(dyn std::error::Error + 'static)) -> Option<&'static str> {
    let Some(error) = cause.downcast_ref::<h2::Error>() else {
        // TLS has not agreed on HTTP/2. tonic hides the type of the first error.
        let text = cause.to_string();
        let texts = ["HTTP/2 was not negotiated", "NoApplicationProtocol"];
        return texts.iter().any(|it| text.contains(it)).then_some(NO_HTTP2);
    };
    match error.reason()? {
        // The first letters of an HTTP/1 response read as the length of a huge frame.
        Reason::FRAME_SIZE_ERROR if error.is_library() => Some(NO_HTTP2),
        Reason::INTERNAL_ERROR | Reason::PROTOCOL_ERROR | Reason::CANCEL
            if error.is_reset() && error.is_remote() =>
        {
            Some(RESET)
        }
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Error;

    fn error_of(status: u16) -> Option<Error> {
        let page = Response::builder().status(status).body(Body::empty());
        let response = as_grpc(page.expect("valid"));
        Status::from_header_map(response.headers()).map(Error::from)
    }

    #[test]
    fn the_error_page_of_a_proxy_gets_its_code() {
        let code = |status| error_of(status).map(|it| it.code());
        assert_eq!(code(200), None);
        assert_eq!(code(401), Some(Code::Unauthenticated));
        assert_eq!(code(403), Some(Code::PermissionDenied));
        assert_eq!(code(502), Some(Code::Unavailable));
    }

    #[test]
    fn the_error_page_of_a_proxy_names_its_setting() {
        for (status, setting, is_retryable) in [
            (413, "client_max_body_size", false),
            (500, "grpc_pass", true),
            (502, "grpc_pass", true),
            (504, "grpc_read_timeout", true),
        ] {
            let error = error_of(status).expect("it is a refusal");
            let text = error.to_string();
            assert!(text.contains("proxy") && text.contains(setting), "{text}");
            assert_eq!(error.retryable(), is_retryable, "{text}");
        }
    }
}

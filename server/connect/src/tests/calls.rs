//! Responses that a broker rarely gives, from a scripted gRPC service.

use bytes::Bytes;
use futures::stream;
use http::{HeaderMap, Request, Response, response::Parts};
use http_body::Frame;
use http_body_util::{BodyExt as _, Full, StreamBody};
use tonic::{Code, body::Body};
use tower::service_fn;

use super::*;
use crate::{Backend, Connect, Grpc, backend::envelope, error_json};

const EMPTY: &[u8] = &[0; 5];

/// Calls a service that sends `data` byte by byte and ends with `code`. Its header `timeout` shows the timeout that it got.
async fn call(request: Request<Body>, data: &'static [u8], code: Option<u16>) -> (Parts, Bytes) {
    let service = service_fn(move |request: Request<Body>| async move {
        let (head, body) = request.into_parts();
        if let Err(status) = body.collect().await {
            return Ok(status.into_http());
        }
        let mut frames: Vec<_> = data
            .chunks(1)
            .map(|it| Frame::data(Bytes::from_static(it)))
            .collect();
        if let Some(code) = code {
            let mut trailers = HeaderMap::new();
            trailers.insert("grpc-status", code.into());
            trailers.insert("late", 1.into());
            frames.push(Frame::trailers(trailers));
        }
        let frames = stream::iter(frames.into_iter().map(Ok::<_, Status>));
        let response = Response::builder().header("timeout", &head.headers["grpc-timeout"]);
        Ok(response.body(Body::new(StreamBody::new(frames))).unwrap())
    });
    let connect = Connect::new(Backend::new(Grpc::new(service)), &POOL);
    let (head, body) = connect.serve(request).await.into_parts();
    (head, body.collect().await.unwrap().to_bytes())
}

fn request(method: &str, subtype: &str, timeout: &str, body: &'static [u8]) -> Request<Body> {
    Request::post(format!("/kelda.v1.ConsumeService/{method}"))
        .header("content-type", format!("application/{subtype}"))
        .header("connect-timeout-ms", timeout)
        .body(Body::new(Full::new(Bytes::from_static(body))))
        .unwrap()
}

#[tokio::test]
async fn a_unary_call_succeeds_only_with_one_message_and_ok() {
    for (data, code, status) in [
        (EMPTY, Some(0), 200),
        (EMPTY, Some(14), 503),
        (EMPTY, None, 500),
        (&[], Some(0), 500),
        (&[0; 10], Some(0), 500),
        (&[0; 7], Some(0), 500),
        (&[0; 3], Some(4), 504),
    ] {
        let (head, _) = call(request("Fetch", "json", "1", b""), data, code).await;
        assert_eq!(head.status, status, "{data:?} {code:?}");
    }
}

#[tokio::test]
async fn timeouts_headers_and_trailers_pass() {
    for (given, passed) in [
        ("99999999", "99999999m"),
        ("100000000", "100000S"),
        ("9999999999", "10000000S"),
    ] {
        let (head, _) = call(request("Fetch", "proto", given, b""), EMPTY, Some(0)).await;
        assert_eq!(head.headers["timeout"], passed);
        assert_eq!(head.headers["trailer-late"], "1");
        assert_eq!(head.headers.len(), 3, "{head:?}");
    }
    for given in ["", "-1", "+1", "1s", "10000000000"] {
        let (head, _) = call(request("Fetch", "proto", given, b""), EMPTY, Some(0)).await;
        assert_eq!(head.status, 400, "{given}");
    }
}

#[tokio::test]
async fn a_stream_that_fails_in_a_message_ends_with_a_whole_envelope() {
    let (head, body) = call(
        request("Consume", "connect+json", "1", EMPTY),
        &[0; 12],
        Some(4),
    )
    .await;
    assert_eq!(head.headers["timeout"], "1m");
    let end = br#"{"error":{"code":"deadline_exceeded"},"metadata":{"late":["1"]}}"#;
    assert_eq!(
        body,
        [envelope(0, b"{}"), envelope(0, b"{}"), envelope(2, end)].concat()
    );
}

#[tokio::test]
async fn the_request_of_a_stream_is_exactly_one_envelope() {
    for (sent, code) in [
        (&b""[..], "unimplemented"),
        (&[0; 10], "unimplemented"),
        (&[1, 0, 0, 0, 0], "internal"),
        (&[2, 0, 0, 0, 0], "invalid_argument"),
        (&[0, 255, 255, 255, 255], "invalid_argument"),
        (&[0; 4], "invalid_argument"),
        (&[0; 6], "invalid_argument"),
        (br#"{"topic":"t"}"#, "invalid_argument"),
    ] {
        let (_, body) = call(request("Consume", "connect+json", "1", sent), &[], Some(0)).await;
        let end: serde_json::Value = serde_json::from_slice(&body[5..]).unwrap();
        assert_eq!(end["error"]["code"], code, "{sent:?}");
    }
}

#[test]
fn each_code_has_the_name_and_the_status_of_the_protocol() {
    let statuses = [
        499, 500, 400, 504, 404, 409, 403, 429, 400, 409, 400, 501, 500, 503, 500, 401,
    ];
    for (code, expected) in (1..).map(Code::from_i32).zip(statuses) {
        let status = Status::new(code, "");
        let name = error_json(&status)["code"]
            .as_str()
            .unwrap()
            .replace('_', "");
        assert_eq!(
            name,
            format!("{code:?}")
                .to_lowercase()
                .replace("cancelled", "canceled")
        );
        assert_eq!(status_of::<()>(Err(status)), expected, "{code:?}");
    }
}

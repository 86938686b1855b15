//! Requests of the Connect protocol and of the plain routes. Each becomes one valid gRPC request, or is refused as the client's fault.

use std::{
    convert::Infallible,
    sync::{Arc, LazyLock},
};

use bytes::{Buf as _, Bytes};
use http::{Request, Response, StatusCode};
use http_body_util::{BodyExt as _, Full};
use kelda_connect::{Backend, Connect, Grpc};
use prost_reflect::{DescriptorPool, DynamicMessage};
use tonic::{Status, body::Body};

use super::edit::Edit;

/// Method and URL, headers, an empty line, and the body.
const SAMPLES: [&str; 17] = [
    concat!(
        "POST /topics/typed?key_header=ce-id&idempotency_header=ce-id\ncontent-type: application/cloudevents-batch+json\n\n",
        r#"[{"specversion":"1.0","id":"1","source":"/","type":"t","n":7,"data":{}},{"specversion":"1.0","id":"2","source":"/","type":"t"}]"#
    ),
    concat!(
        "POST /topics/t?unwrap\ncontent-type: application/cloudevents+json\n\n",
        r#"{"specversion":"1.0","id":"\u00e4","source":"/","type":"t","datacontenttype":"a/b","data":null,"data_base64":"YQ=="}"#
    ),
    "POST /topics/t?copy_header=x-*&key_header=ce-id\nce-specversion: 1.0\nce-id: \"a\\\"%C3%A4\"\nx-a: b\nidempotency-key: k\n\na",
    "POST /topics/t\ncontent-encoding: identity, Deflate\n\n\x4b\x04\x00",
    "OPTIONS /topics/t?access_token=a+b\nwebhook-request-origin: events.example",
    "POST /topics/typed?key=%ff&header=a=b&delay=1h30m&timestamp=1769860800.5&copy_header=c\nc: d\nkelda-header-e: f\n\n{}\n{\"a\":1}",
    "GET /topics/t?from=2026-01-31T12:00:00+01:00&partition=0,1&max=1.5k&follow\naccept: text/event-stream",
    "GET /topics/t?last=1&filter=true&raw\nlast-event-id: 7:0=1,2147483647=9223372036854775807",
    "GET /topics/t/0/1",
    "POST /groups/g/receive?topic=t&wait=1s&from=-9223372036854775807ms&mode=queue\n\n{}",
    "POST /groups/g/nack?receipt=t:0:9223372036854775806:1&reason=%C3%A4&delay=0",
    concat!(
        "POST /kelda.v1.ProduceService/Produce\ncontent-type: application/json\n\n",
        r#"{"topic":"\u00e4","acks":"ACKS_QUORUM","recordSet":{"records":[{"value":"YQ==","ttlMs":"1","headers":[{"key":"a"}]}]}}"#
    ),
    concat!(
        "POST /kelda.v1.TopicService/UpdateTopic\ncontent-type: application/json; charset=utf-8\nconnect-timeout-ms: 9999999999\n\n",
        r#"{"name":"t","config":{"retention_ms":-1},"updateMask":"retentionMs","topicId":null}"#
    ),
    "POST /kelda.v1.ConsumeService/Consume\ncontent-type: application/connect+json\n\n\0\0\0\0\x0d{\"topic\":\"t\"}",
    "POST /kelda.v1.ConsumeService/Consume\ncontent-type: application/connect+proto\n\n\0\0\0\0\x03\x0a\x01t",
    "GET /kelda.v1.StatsService/GetClusterStats?connect=v1&encoding=json&message=%7B%7D",
    "GET /kelda.v1.StatsService/GetClusterStats?encoding=json&base64=1&compression=gzip&message=H4sIAAAAAAAAA6uuBQBDv6ajAgAAAA",
];
/// The message with which every call ends that has passed the translation.
const TRANSLATED: &str = "the request has arrived";

static POOL: LazyLock<DescriptorPool> =
    LazyLock::new(|| DescriptorPool::decode(kelda_proto::DESCRIPTORS).expect("the protos compile"));
static CONNECT: LazyLock<Connect> = LazyLock::new(|| Connect::new(backend(), &POOL));

/// Marks a request whose message the client has encoded. The translation passes that on unread.
#[derive(Clone)]
struct Binary;

/// An edit of one sample.
pub fn http_requests(input: &[u8]) {
    let Some((kind, edit)) = Edit::of(input) else {
        return;
    };
    let sample = SAMPLES[kind % SAMPLES.len()].as_bytes();
    let edited = edit.bytes(sample);
    let Some(request) = request(&edited) else {
        return assert_ne!(edited, sample);
    };
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_time()
        .build();
    runtime.expect("a runtime starts").block_on(async {
        let response = if kelda_rest::serves(request.uri().path()) {
            let type_of = Arc::new(|topic: &str| (topic == "typed").then(|| "M".to_owned()));
            kelda_rest::serve(backend(), type_of, request, 1_769_860_800_000).await
        } else {
            CONNECT.serve(request).await
        };
        let (head, body) = response.into_parts();
        let body = body.collect().await.expect("an error is whole").to_bytes();
        let text = String::from_utf8_lossy(&body);
        assert_ne!(head.status, StatusCode::INTERNAL_SERVER_ERROR, "{text}");
        assert!(
            text.len() < 16 << 10,
            "an error repeats little of its request"
        );
        assert!(edited != sample || text.contains(TRANSLATED), "{text}");
    });
}

fn request(bytes: &[u8]) -> Option<Request<Body>> {
    let end = bytes.windows(2).position(|it| it == b"\n\n");
    let (head, body) = end.map_or((bytes, &[][..]), |end| (&bytes[..end], &bytes[end + 2..]));
    let head = String::from_utf8_lossy(head);
    let mut lines = head.lines();
    let (method, url) = lines.next()?.split_once(" /")?;
    let mut request = Request::builder().method(method).uri(format!("/{url}"));
    for (name, value) in lines.filter_map(|it| it.split_once(": ")) {
        request = request.header(name, value);
    }
    if head.to_lowercase().contains("proto") {
        request = request.extension(Binary);
    }
    request
        .body(Body::new(Full::new(Bytes::copy_from_slice(body))))
        .ok()
}

fn backend() -> Backend {
    Backend::new(Grpc::new(tower::service_fn(inspect)))
}

async fn inspect(request: Request<Body>) -> Result<Response<Body>, Infallible> {
    let (head, body) = request.into_parts();
    let mut message = match body.collect().await {
        Ok(body) => body.to_bytes(),
        Err(status) => return Ok(status.into_http()),
    };
    assert_eq!(message.get_u8(), 0);
    assert_eq!(message.get_u32() as usize, message.len());
    let (service, name) = head.uri.path()[1..]
        .split_once('/')
        .expect("a path of gRPC");
    let service = POOL.get_service_by_name(service).expect("a known service");
    let method = service.methods().find(|it| it.name() == name);
    let decoded = DynamicMessage::decode(method.expect("a known method").input(), message);
    assert!(decoded.is_ok() || head.extensions.get::<Binary>().is_some());
    Ok(Status::aborted(TRANSLATED).into_http())
}

//! What odd requests are answered: HTTP where somebody speaks no gRPC, and for the rest a status with a reason of the contract.

use kelda_proto::{
    payload,
    v1::{FetchRequest, GetTopicRequest, ListTopicsRequest, ProduceRequest},
};
use prost::{Message, bytes::Bytes};
use tonic::{Code, Status};
use tonic_types::StatusExt as _;

use support::{TestNode, pages::exchange, record, wait::soon};

const GRPC: &str = "application/grpc";
const GET_TOPIC: &str = "/kelda.v1.TopicService/GetTopic";
const LIST_TOPICS: &str = "/kelda.v1.TopicService/ListTopics";
const PRODUCE: &str = "/kelda.v1.ProduceService/Produce";
const FETCH: &str = "/kelda.v1.ConsumeService/Fetch";

/// Sends one request over HTTP/2 and answers its HTTP status, and that of gRPC if there is one.
async fn ask(
    node: &TestNode,
    method: &str,
    path: &str,
    headers: &[(&str, &str)],
    message: &[u8],
) -> (u16, Option<Status>) {
    let stream = tokio::net::TcpStream::connect(node.node.address())
        .await
        .expect("connected");
    let (sender, connection) = h2::client::handshake(stream)
        .await
        .expect("it speaks HTTP/2");
    tokio::spawn(connection);
    let mut sender = sender.ready().await.expect("it is open");
    // Clients put all kinds of names there.
    let mut request = http::Request::builder()
        .method(method)
        .uri(format!("http://kelda.example{path}"));
    for (name, value) in headers {
        request = request.header(*name, *value);
    }
    let request = request.body(()).expect("a request");
    let (response, mut stream) = sender.send_request(request, false).expect("sent");
    let length = u32::try_from(message.len()).expect("short").to_be_bytes();
    // It may be refused before all of it is sent.
    let _ = stream.send_data(Bytes::from([&[0][..], &length, message].concat()), true);
    soon("an answer", async {
        let response = response.await.expect("a response");
        let http = response.status().as_u16();
        if let Some(status) = Status::from_header_map(response.headers()) {
            return (http, Some(status));
        }
        let mut body = response.into_body();
        while let Some(data) = body.data().await {
            let _ = body
                .flow_control()
                .release_capacity(data.expect("data").len());
        }
        let trailers = body.trailers().await.expect("they come");
        (
            http,
            trailers.and_then(|trailers| Status::from_header_map(&trailers)),
        )
    })
    .await
}

#[tokio::test]
async fn what_is_no_call_is_refused_by_http() {
    let node = TestNode::ephemeral().await;
    let get = GetTopicRequest {
        name: "a".to_owned(),
        topic_id: None,
    }
    .encode_to_vec();
    for (method, content_type, expected) in [
        ("POST", "application/xml", 415),
        ("POST", "application/grpcfoo", 415),
        ("POST", "application/grpc-webfoo", 415),
        ("POST", "application/grpc+json", 415),
        ("POST", "text/plain", 415),
        ("GET", GRPC, 405),
        ("GET", "application/grpc-web", 405),
        ("GET", "text/html", 405),
        ("PUT", GRPC, 405),
    ] {
        let headers = [("content-type", content_type)];
        let (http, status) = ask(&node, method, GET_TOPIC, &headers, &get).await;
        assert!(status.is_none(), "{method} {content_type}: {status:?}");
        assert_eq!(http, expected, "{method} {content_type}");
    }
    let request = format!(
        "POST {GET_TOPIC} HTTP/1.1\r\nhost: localhost\r\nconnection: close\r\n\
         content-type: {GRPC}\r\ncontent-length: 5\r\n\r\n\0\0\0\0\0"
    );
    let page = exchange(node.node.address(), request.as_bytes()).await;
    assert_eq!(page.status, 426);
    assert!(page.text().contains("HTTP/2"), "{}", page.text());
}

/// Calls that are refused: path, message, code and reason.
#[allow(clippy::too_many_lines, reason = "a table")]
fn refused() -> Vec<(&'static str, Vec<u8>, Code, &'static str)> {
    let get = |name: &str| {
        let name = name.to_owned();
        GetTopicRequest {
            name,
            topic_id: None,
        }
        .encode_to_vec()
    };
    let produce = |topic: &str| {
        let request = ProduceRequest {
            topic: topic.to_owned(),
            payload: payload::records(vec![record("x")]),
            ..Default::default()
        };
        request.encode_to_vec()
    };
    let fetch = FetchRequest::default().encode_to_vec();
    // A name, but none that was given as a token.
    let list = ListTopicsRequest {
        page_token: "orders".to_owned(),
        ..Default::default()
    };
    let (unimplemented, invalid) = (Code::Unimplemented, Code::InvalidArgument);
    let (no_field, no_name) = ("INVALID_FIELD", "INVALID_TOPIC_NAME");
    let of_nodes = "/kelda.internal.v1.PeerService/Join";
    vec![
        (
            "/kelda.v1.TopicService/No",
            get("a"),
            unimplemented,
            "UNIMPLEMENTED",
        ),
        ("/kelda.v1.No/No", get("a"), unimplemented, "UNIMPLEMENTED"),
        (of_nodes, get("a"), unimplemented, "UNIMPLEMENTED"),
        (GET_TOPIC, get("a"), Code::NotFound, "UNKNOWN_TOPIC"),
        (GET_TOPIC, get(""), invalid, no_field),
        (PRODUCE, produce(""), invalid, no_field),
        (FETCH, fetch, invalid, no_field),
        (GET_TOPIC, get("a b"), invalid, no_name),
        (PRODUCE, produce("a b"), invalid, no_name),
        // All services take as much as GetStatus says.
        (GET_TOPIC, get(&"x".repeat(5 << 20)), invalid, no_name),
        (
            GET_TOPIC,
            get(&"x".repeat(17 << 20)),
            invalid,
            "BATCH_TOO_LARGE",
        ),
        (LIST_TOPICS, list.encode_to_vec(), invalid, no_field),
        (GET_TOPIC, vec![0xff; 9], invalid, "MALFORMED_RECORDS"),
    ]
}

#[tokio::test]
async fn every_refused_call_has_the_reason_that_the_contract_gives_it() {
    let node = TestNode::ephemeral().await;
    node.create_topic("orders", 1).await;
    let check = async |path, message: &[u8], encoding, code, reason| {
        let headers = [
            ("content-type", GRPC),
            ("te", "trailers"),
            ("grpc-encoding", encoding),
        ];
        let (http, status) = ask(&node, "POST", path, &headers, message).await;
        let what = format!("{path}, {} bytes, {encoding}: {status:?}", message.len());
        let status = status.expect("it is refused by gRPC");
        let found = status.get_details_error_info().map(|info| info.reason);
        let found = (http, status.code(), found.as_deref());
        assert_eq!(found, (200, code, Some(reason)), "{what}");
    };
    for (path, message, code, reason) in refused() {
        check(path, &message, "identity", code, reason).await;
    }
    for encoding in ["br", "snappy"] {
        let code = Code::Unimplemented;
        check(GET_TOPIC, &[], encoding, code, "UNIMPLEMENTED").await;
    }
}

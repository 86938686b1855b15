//! A request costs nothing before its permission is checked, and takes room for all that it becomes.

use std::net::SocketAddr;

use kelda_proto::{
    payload,
    v1::{self, LogRecord},
};
use kelda_server::config::Config;
use prost::Message as _;
use support::{TestNode, config, pages::Page, secure::SecureNode, wait::eventually};
use tokio::io::AsyncWriteExt as _;

use crate::web::client::{Http, reason};

const PRODUCE: &str = "/kelda.v1.ProduceService/Produce";
const TRANSACT: &str = "/kelda.v1.TransactionService/Transact";
const ADD_JOB: &str = "/kelda.v1.JobService/AddJob";
/// The topic `t`, and a record that no decoder accepts.
const UNDECODABLE: &[u8] = b"\x0a\x01t\x1a\x03\x0a\x01\xff";

fn post(at: SocketAddr, path: &str, content_type: &str, body: &[u8]) -> Http {
    Http::post(at, path, body.to_vec()).header("content-type", content_type)
}

fn web(at: SocketAddr, path: &str, message: &[u8]) -> Http {
    let length = u32::try_from(message.len()).expect("short").to_be_bytes();
    let body = [&[0][..], &length, message].concat();
    post(at, path, "application/grpc-web+proto", &body)
}

/// The code of a gRPC-Web call that has failed at once.
fn code(page: &Page) -> Option<&str> {
    page.header("grpc-status")
}

#[tokio::test]
async fn the_permission_is_checked_before_records_are_decoded() {
    let node = SecureNode::start_with(|config| config.legacy_port = Some(0)).await;
    node.create_topic("t", 1).await;
    let (at, legacy) = (node.address(), node.node.server().legacy_address().unwrap());
    let nobody = node.secrets.bearer(&node.token("nobody", Vec::new()).await);
    let json = br#"{"recordSet": {"records": [1]}, "topic": "t"}"#;
    let appends = br#"{"appends": [{"records": [1], "topic": "t"}, {}]}"#;
    let job = br#"{"record": 1, "topic": "t"}"#;
    for (caller, status, grpc) in [(nobody, 403, "7"), (node.secrets.admin(), 400, "3")] {
        for request in [
            post(at, PRODUCE, "application/proto", UNDECODABLE),
            post(at, PRODUCE, "application/json", json),
            post(at, TRANSACT, "application/json", appends),
            post(at, ADD_JOB, "application/json", job),
            Http::post(at, "/topics/t", "no gzip").header("content-encoding", "gzip"),
        ] {
            let page = request.caller(&caller).send().await;
            assert_eq!(page.status, status, "{}", page.text());
        }
        for request in [
            web(at, PRODUCE, UNDECODABLE),
            web(at, TRANSACT, b"\x0a\x06\x0a\x01t\x1a\x01\xff"),
            web(at, ADD_JOB, b"\x0a\x01t\x22\x01\xff"),
            web(legacy, PRODUCE, b"\x0a\x01t\x1a\x01\xff"),
        ] {
            assert_eq!(code(&request.caller(&caller).send().await), Some(grpc));
        }
    }
}

#[tokio::test]
async fn a_stream_decodes_no_records_before_its_hello() {
    let node = TestNode::ephemeral().await;
    let append = [b"\x12\x05", &UNDECODABLE[3..]].concat();
    let path = "/kelda.v1.ProduceService/ProduceStream";
    let page = web(node.node.address(), path, &append).send().await;
    let said = String::from_utf8_lossy(&page.body);
    assert!(said.contains("first%20message"), "{said}");
}

#[tokio::test]
async fn the_items_of_any_request_must_fit_into_the_budget() {
    let node = TestNode::start(Config {
        receive_bytes: 34 << 20,
        ..config(None)
    })
    .await;
    node.create_topic("t", 4).await;
    let send = async |path, message: Vec<u8>| {
        let request = post(node.node.address(), path, "application/proto", &message);
        request.send().await
    };
    let produce = |count| v1::ProduceRequest {
        topic: "t".to_owned(),
        payload: payload::records(vec![LogRecord::default(); count]),
        ..Default::default()
    };
    let trim = v1::DeleteRecordsRequest {
        topic: "t".to_owned(),
        partitions: vec![Default::default(); 200_000],
        ..Default::default()
    };
    for page in [
        send(PRODUCE, produce(200_000).encode_to_vec()).await,
        send("/kelda.v1.TopicService/DeleteRecords", trim.encode_to_vec()).await,
    ] {
        assert_eq!(reason(&page), "BATCH_TOO_LARGE");
        assert!(page.text().contains("--receive-bytes"), "{}", page.text());
    }
    assert_eq!(
        send(PRODUCE, produce(65_536).encode_to_vec()).await.status,
        200
    );
    let unknown_fields = b"\x78\0".repeat((1 << 20) + 1);
    let page = send("/kelda.v1.TopicService/GetTopic", unknown_fields).await;
    assert_eq!(reason(&page), "MALFORMED_RECORDS");
}

#[tokio::test]
async fn an_ordinary_produce_passes_although_a_small_budget_cannot_hold_it() {
    let node = TestNode::start(Config {
        receive_bytes: 34 << 20,
        ..config(None)
    })
    .await;
    node.create_topic("t", 16).await;
    let header = v1::Header {
        key: "h".to_owned(),
        value: vec![0; 50].into(),
        null_value: false,
    };
    let records = (0..2200).map(|key: u32| LogRecord {
        key: Some(key.to_string().into()),
        headers: vec![header.clone(); 60],
        ..Default::default()
    });
    let request = v1::ProduceRequest {
        topic: "t".to_owned(),
        payload: payload::records(records.collect()),
        ..Default::default()
    };
    let body = request.encode_to_vec();
    let request = post(node.node.address(), PRODUCE, "application/proto", &body);
    let page = request.send().await;
    assert_eq!(page.status, 200, "{}", page.text());
}

#[tokio::test]
async fn a_tenant_that_fills_the_budget_leaves_room_to_another_at_its_address() {
    let node = SecureNode::start_with(|config| config.receive_bytes = 34 << 20).await;
    node.create_topic("t", 1).await;
    let (at, token) = (node.address(), node.token("greedy", Vec::new()).await);
    let head = format!(
        "POST {PRODUCE} HTTP/1.1\r\nhost: localhost\r\nauthorization: Bearer {token}\r\n\
        content-type: application/proto\r\ncontent-length: 9000000\r\n\r\n"
    );
    let begun = [head.as_bytes(), &vec![0; 512 << 10]].concat();
    let mut unfinished = Vec::new();
    for _ in 0..58 {
        let mut socket = node.secrets.anonymous().connect(at).await.unwrap();
        socket.write_all(&begun).await.unwrap();
        socket.flush().await.unwrap();
        unfinished.push(socket);
    }
    eventually("only the reserve is left", async || {
        let used = node.metric(r#"kelda_budget_used_bytes{budget="receive"}"#);
        (used.await > Some(30.1e6)).then_some(())
    })
    .await;
    let request = Http::post(at, "/topics/t", vec![0; 1_000_000]);
    let page = request.caller(&node.secrets.admin()).send().await;
    assert!((200..300).contains(&page.status), "{}", page.text());
}

#[tokio::test]
async fn a_large_health_check_is_refused() {
    let node = TestNode::ephemeral().await;
    for method in ["Check", "Watch", "List"] {
        let path = format!("/grpc.health.v1.Health/{method}");
        let request = web(node.node.address(), &path, &b"\x78\0".repeat(3000));
        assert_eq!(code(&request.open().await.page), Some("3"), "{method}");
    }
}

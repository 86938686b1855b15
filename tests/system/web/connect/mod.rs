//! The Connect protocol on the client port, and what guards it.

mod files;
mod layers;
mod origins;
mod streams;
mod unary;

use std::{io::Read as _, net::SocketAddr};

use base64::{Engine as _, engine::general_purpose::STANDARD};
use flate2::{
    Compression,
    read::{GzDecoder, GzEncoder},
};
use kelda_proto::v1;
use kelda_server::config::Config;
use prost::Message as _;
use serde_json::{Value, json};
use support::{TestNode, config, pages::Page, wait::eventually};

use crate::web::client::{Http, Streaming, json, reason, reason_in};

const CONSUME: &str = "ConsumeService/Consume";
const FETCH: &str = "ConsumeService/Fetch";
const PRODUCE: &str = "ProduceService/Produce";

/// A node with the topic `t`.
async fn start(config: Config) -> (TestNode, SocketAddr) {
    let node = TestNode::start(config).await;
    node.create_topic("t", 1).await;
    let address = node.node.address();
    (node, address)
}

fn record(value: impl AsRef<[u8]>) -> Value {
    json!({"topic": "t", "recordSet": {"records": [{"value": STANDARD.encode(value)}]}})
}

fn from_start() -> Value {
    json!({"topic": "t", "start": {"offset": 0}})
}

fn stream(address: SocketAddr, method: &str, message: &Value) -> Http {
    let body = envelope(0, message.to_string().as_bytes());
    Http::rpc(address, method, message)
        .header("content-type", "application/connect+json")
        .body(body)
}

fn follow(address: SocketAddr) -> Http {
    stream(
        address,
        CONSUME,
        &json!({"topic": "t", "start": {"offset": 0}, "follow": true}),
    )
}

fn envelope(flags: u8, message: &[u8]) -> Vec<u8> {
    let length = u32::try_from(message.len()).expect("short");
    [&[flags][..], &length.to_be_bytes(), message].concat()
}

/// The flags and the message of the next envelope.
async fn next(response: &mut Streaming) -> (u8, Vec<u8>) {
    let prefix = response.take(5).await.expect("an envelope");
    let length = u32::from_be_bytes(prefix[1..].try_into().expect("four bytes"));
    (
        prefix[0],
        response.take(length as usize).await.expect("a message"),
    )
}

/// The last envelope.
async fn end(mut response: Streaming) -> Value {
    assert_eq!(response.page.status, 200);
    loop {
        if let (2, end) = next(&mut response).await {
            assert_eq!(response.take(1).await, None);
            return serde_json::from_slice(&end).expect("JSON");
        }
    }
}

fn gzip(bytes: &[u8]) -> Vec<u8> {
    let mut compressed = Vec::new();
    GzEncoder::new(bytes, Compression::fast())
        .read_to_end(&mut compressed)
        .expect("compressed");
    compressed
}

fn gunzip(compressed: &[u8]) -> Vec<u8> {
    let mut bytes = Vec::new();
    GzDecoder::new(compressed)
        .read_to_end(&mut bytes)
        .expect("gzip");
    bytes
}

#[track_caller]
fn assert_error(page: &Page, status: u16, expected: &str) {
    assert_eq!(
        (page.status, &*reason(page)),
        (status, expected),
        "{}",
        page.text()
    );
    assert_eq!(page.header("content-type"), Some("application/json"));
}

async fn until_metric(node: &TestNode, series: &str, holds: fn(f64) -> bool) {
    eventually(series, || async {
        node.metric(series).await.filter(|it| holds(*it))
    })
    .await;
}

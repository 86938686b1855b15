//! The routes of `docs/use/http.md`.

mod events;
mod guards;
mod produce;
mod queue;
mod read;
mod statuses;
mod typed;

use std::net::SocketAddr;

use serde_json::Value;
use support::{
    TestNode,
    pages::Page,
    wait::{eventually, soon},
};
use tokio::{
    io::{AsyncReadExt as _, AsyncWriteExt as _},
    net::TcpStream,
};

use crate::web::client::{Http, json, reason};

/// A node with the topic `t`.
async fn node(partitions: i32) -> (TestNode, SocketAddr) {
    let node = TestNode::ephemeral().await;
    node.create_topic("t", partitions).await;
    let address = node.node.address();
    (node, address)
}

async fn ok(request: Http) -> Value {
    let page = request.send().await;
    assert_eq!(page.status, 200, "{}", page.text());
    json(&page)
}

async fn refused(request: Http, status: u16, expected: &str) -> Page {
    let page = request.send().await;
    assert_eq!(page.status, status, "{}", page.text());
    assert_eq!(reason(&page), expected);
    page
}

/// The lines of a read of `t`.
async fn lines(address: SocketAddr, query: &str) -> Vec<Value> {
    let page = Http::get(address, &format!("/topics/t?{query}"))
        .send()
        .await;
    assert_eq!(page.status, 200, "{query}: {}", page.text());
    page.text().lines().map(parse).collect()
}

fn parse(line: &str) -> Value {
    serde_json::from_str(line).expect("a line is JSON")
}

fn text(value: &Value) -> &str {
    value.as_str().expect("a string")
}

/// Sends the head of a request, for tests of what HTTP libraries hide.
async fn begin(address: SocketAddr, request: &str, headers: &str) -> TcpStream {
    let mut stream = TcpStream::connect(address).await.expect("connected");
    let head =
        format!("{request} HTTP/1.1\r\nhost: localhost\r\nconnection: close\r\n{headers}\r\n");
    stream.write_all(head.as_bytes()).await.expect("sent");
    stream
}

/// Reads the head of a response, and checks its status.
async fn expect_head(stream: &mut TcpStream, status: &str) {
    let mut head = String::new();
    while !head.ends_with("\r\n\r\n") {
        head.push(
            soon("a response", stream.read_u8())
                .await
                .expect("a byte")
                .into(),
        );
    }
    assert_eq!(head.split(' ').nth(1), Some(status), "{head}");
}

async fn until_metric(node: &TestNode, series: &str, holds: fn(f64) -> bool) {
    eventually(series, || async {
        node.metric(series).await.filter(|it| holds(*it))
    })
    .await;
}

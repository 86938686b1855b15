//! Permissions, origins and budgets hold for the routes.

use std::net::SocketAddr;

use base64::{Engine as _, prelude::BASE64_STANDARD};
use kelda_server::config::Config;
use kelda_types::access::{Operation, Permission, Resource};
use support::{TestNode, secure::SecureNode};
use tokio::{io::AsyncWriteExt as _, net::TcpStream};

use super::{begin, node, ok, refused, until_metric};
use crate::web::client::Http;

const ROUTES: [(&str, &str); 6] = [
    ("POST", "/topics/t"),
    ("GET", "/topics/t"),
    ("GET", "/topics/t?last=1&format=sse"),
    ("GET", "/topics/t/0/0"),
    ("POST", "/groups/g/receive?topic=t"),
    ("POST", "/groups/g/ack?receipt=t:0:0:1"),
];

async fn http2(address: SocketAddr) -> h2::client::SendRequest<bytes::Bytes> {
    let stream = TcpStream::connect(address).await.expect("connected");
    let (client, connection) = h2::client::handshake(stream).await.expect("HTTP/2");
    tokio::spawn(connection);
    client
}

#[tokio::test]
async fn every_route_needs_its_permission_and_a_webhook_may_use_basic() {
    let node = SecureNode::start().await;
    node.create_topic("t", 1).await;
    let (at, anonymous) = (node.address(), node.secrets.anonymous());
    let may = |operation| vec![(&Permission::new(operation, Resource::Topic("t"))).into()];
    let writer = node.token("writer", may(Operation::Produce)).await;
    let reader = node.token("reader", may(Operation::Consume)).await;
    let basic = format!("Basic {}", BASE64_STANDARD.encode(format!("hook:{writer}")));
    ok(Http::post(at, "/topics/t", "a")
        .caller(&anonymous)
        .header("authorization", &basic))
    .await;
    for (index, (method, path)) in ROUTES.into_iter().enumerate() {
        let request = || Http::new(at, method, path);
        let page = request().caller(&anonymous).send().await;
        let asks_for_basic = page.headers.iter().any(|it| it.1.starts_with("Basic "));
        assert_eq!((page.status, asks_for_basic), (401, index == 0), "{path}");
        for (token, is_allowed) in [(&writer, index == 0), (&reader, method == "GET")] {
            let page = request().caller(&node.secrets.bearer(token)).send().await;
            assert_eq!(page.status, if is_allowed { 200 } else { 403 }, "{path}");
        }
    }
}

#[tokio::test]
async fn a_foreign_page_can_do_nothing_unless_its_origin_is_allowed() {
    let friend = "https://friend.example";
    let node = TestNode::start(Config {
        allowed_origins: vec![friend.to_owned()],
        ..support::config(None)
    })
    .await;
    node.create_topic("t", 1).await;
    let at = node.node.address();
    for (method, path) in ROUTES {
        for (name, value) in [
            ("origin", "https://other.example"),
            ("origin", "null"),
            ("host", "other.example"),
            ("sec-fetch-site", "cross-site"),
            ("sec-fetch-site", "same-site"),
        ] {
            let form = Http::new(at, method, path).header("content-type", "text/plain");
            let page = refused(form.header(name, value), 403, "ORIGIN_NOT_ALLOWED").await;
            assert_eq!(page.header("access-control-allow-origin"), None);
        }
    }
    let foreign =
        |method| Http::new(at, method, "/topics/t").header("sec-fetch-site", "cross-site");
    refused(
        foreign("POST").header("sec-fetch-dest", "document"),
        403,
        "ORIGIN_NOT_ALLOWED",
    )
    .await;
    assert_eq!(
        ok(foreign("POST").header("origin", friend)).await["offset"],
        0
    );
    let page = foreign("GET").header("origin", friend).send().await;
    assert_eq!(page.header("access-control-allow-origin"), Some(friend));
    assert!(
        page.header("access-control-expose-headers")
            .unwrap()
            .contains("kelda-position")
    );
    let link = foreign("GET").header("sec-fetch-dest", "document");
    let page = link.header("accept", "text/html").send().await;
    assert_eq!(
        (page.status, page.header("content-type")),
        (200, Some("text/plain; charset=utf-8"))
    );
}

#[tokio::test]
async fn half_a_body_counts_in_the_budget_and_is_never_stored() {
    const USED: &str = "kelda_budget_used_bytes{budget=\"receive\"}";
    let (node, at) = node(1).await;
    let mut stream = begin(at, "POST /topics/t", "content-length: 1000000\r\n").await;
    stream.write_all(&vec![0; 500_000]).await.unwrap();
    until_metric(&node, USED, |it| it > 400_000.0).await;
    drop(stream);
    until_metric(&node, USED, |it| it == 0.0).await;
    // hyper reports a reset with NO_ERROR as the end of the body.
    for reason in [h2::Reason::CANCEL, h2::Reason::NO_ERROR] {
        let mut client = http2(at).await;
        let request = http::Request::post(format!("http://{at}/topics/t")).body(());
        let (_response, mut body) = client.send_request(request.unwrap(), false).unwrap();
        body.send_data(vec![0; 10_000].into(), false).unwrap();
        until_metric(&node, USED, |it| it > 0.0).await;
        body.send_reset(reason);
        until_metric(&node, USED, |it| it == 0.0).await;
    }
    assert_eq!(node.produce_values("t", &["first"]).await, 0);
}

#[tokio::test]
async fn a_client_that_does_not_read_holds_little_and_is_counted() {
    const USED: &str = "kelda_budget_used_bytes{budget=\"answer\"}";
    let (node, at) = node(1).await;
    let value = "x".repeat(50_000);
    for _ in 0..5 {
        node.produce_values("t", &[&*value; 20]).await;
    }
    // The window of HTTP/2 stops the node after 64 KiB, whatever the buffers of the sockets hold.
    let mut client = http2(at).await;
    let request = http::Request::get(format!("http://{at}/topics/t")).body(());
    let response = client.send_request(request.unwrap(), true).unwrap().0;
    let response = response.await.unwrap();
    // A read that went on regardless would be far ahead by the time that a second one has ended.
    assert!(node.get("/topics/t").await.body.len() > 5_000_000);
    let read = node.metric("kelda_fetch_records_total").await.unwrap();
    assert!(read < 150.0, "{read}");
    until_metric(&node, USED, |it| (50_000.0..2e6).contains(&it)).await;
    drop(response);
    until_metric(&node, USED, |it| it == 0.0).await;
}

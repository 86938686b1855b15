//! What a browser sends for pages of others, byte by byte: none of it may change or read anything.

use kelda_proto::{
    internal::v1::{CatalogNode, JoinRequest},
    v1::{CreateTopicRequest, ListNodesRequest, ListTopicsRequest},
};
use kelda_server::config::Config;
use prost::Message;

use support::{
    TestNode,
    cluster::Ports,
    config,
    pages::{Page, exchange},
};

const CREATE: &str = "/kelda.v1.TopicService/CreateTopic";
const WEB: &str = "application/grpc-web+proto";

/// One HTTP/1.1 request with these headers.
async fn send(node: &TestNode, line: &str, headers: &str, message: &[u8]) -> Page {
    let length = u32::try_from(message.len()).expect("short").to_be_bytes();
    let body = [&[0][..], &length, message].concat();
    let head = format!(
        "{line} HTTP/1.1\r\nconnection: close\r\n{headers}content-length: {}\r\n\r\n",
        body.len()
    );
    exchange(node.node.address(), &[head.as_bytes(), &body].concat()).await
}

fn create(name: &str) -> Vec<u8> {
    let name = name.to_owned();
    let request = CreateTopicRequest {
        name,
        ..Default::default()
    };
    request.encode_to_vec()
}

#[tokio::test]
async fn a_page_of_another_origin_changes_nothing() {
    let node = TestNode::ephemeral().await;
    let ours = &*node.node.address().to_string();
    let (strange, evil) = ("evil.example:8080", "https://evil.example");
    for (host, origin, content_type, status) in [
        (ours, evil, WEB, 403),
        // Another port, and a page from a file.
        (ours, "http://127.0.0.1:1", WEB, 403),
        (ours, "null", WEB, 403),
        // Its name was made to point here.
        (strange, "http://evil.example:8080", WEB, 403),
        (ours, evil, "application/grpc", 426),
        // Browsers send these without asking first.
        (ours, evil, "text/plain", 415),
        (ours, evil, "text/plain;application/grpc-web", 415),
    ] {
        let from = format!("host: {host}\r\norigin: {origin}\r\n");
        let call = format!("{from}content-type: {content_type}\r\n");
        let asked = format!("{from}access-control-request-method: POST\r\n");
        for (method, headers, status) in [("POST", call, status), ("OPTIONS", asked, 403)] {
            let line = format!("{method} {CREATE}");
            let page = send(&node, &line, &headers, &create("evil")).await;
            assert_eq!(page.status, status, "{line}, {headers}: {}", page.text());
            assert!(page.text().contains("\"error\""), "{}", page.text());
            assert_eq!(page.header("access-control-allow-origin"), None);
        }
    }
    let listed = node
        .topics()
        .list_topics(ListTopicsRequest::default())
        .await;
    let topics = listed.expect("listed").into_inner().topics;
    assert!(topics.is_empty(), "nothing must be created: {topics:?}");
}

#[tokio::test]
async fn no_page_is_shown_by_a_name_that_is_not_the_nodes() {
    let node = TestNode::ephemeral().await;
    for path in [
        "/health",
        "/cluster/status",
        "/metrics",
        "/admin/assignment-plan",
    ] {
        let line = format!("GET {path}");
        let page = send(&node, &line, "host: evil.example\r\n", &[]).await;
        assert_eq!(page.status, 403, "{path}");
        assert!(page.text().contains("--allowed-hosts"), "{}", page.text());
        let page = send(&node, &line, "host: node1:8080\r\n", &[]).await;
        assert_eq!(page.status, 200, "{path}: {}", page.text());
    }
}

#[tokio::test]
async fn pages_of_the_node_and_of_allowed_origins_can_use_it() {
    let console = "https://console.example";
    let node = TestNode::start(Config {
        allowed_origins: vec![console.to_owned()],
        ..config(None)
    })
    .await;
    let ours = node.node.address().to_string();
    for (name, origin) in [("console", console), ("own", &*format!("http://{ours}"))] {
        let headers = format!("host: {ours}\r\norigin: {origin}\r\ncontent-type: {WEB}\r\n");
        let page = send(&node, &format!("POST {CREATE}"), &headers, &create(name)).await;
        let text = page.text();
        assert!(text.contains("grpc-status:0"), "{name}: {text}");
    }
    let headers = format!("host: {ours}\r\norigin: {console}\r\n");
    let page = send(&node, "GET /cluster/status", &headers, &[]).await;
    let allowed = page.header("access-control-allow-origin");
    assert_eq!((page.status, allowed), (200, Some(console)));
}

#[tokio::test]
async fn a_page_cannot_make_a_node_join() {
    let ports = Ports::cluster();
    let node = TestNode::start(Config {
        cluster_port: ports.cluster.expect("it is for a cluster"),
        ..config(None)
    })
    .await;
    let join = JoinRequest {
        node: Some(CatalogNode {
            name: "evil".to_owned(),
            address: "evil.example:1".to_owned(),
            peer_address: "evil.example:2".to_owned(),
            version: "1".to_owned(),
            ..Default::default()
        }),
        ..Default::default()
    };
    let message = join.encode_to_vec();
    let length = u32::try_from(message.len()).expect("short").to_be_bytes();
    let body = [&[0][..], &length, &message].concat();
    let peers = node
        .node
        .peer_server()
        .expect("it has a port for nodes")
        .address();
    for content_type in ["text/plain", WEB, "application/grpc"] {
        let head = format!(
            "POST /kelda.internal.v1.PeerService/Join HTTP/1.1\r\nhost: {peers}\r\nconnection: close\r\n\
             content-type: {content_type}\r\ncontent-length: {}\r\n\r\n",
            body.len()
        );
        let page = exchange(peers, &[head.as_bytes(), &body].concat()).await;
        assert!(
            (400..500).contains(&page.status),
            "{content_type}: {page:?}"
        );
    }
    let nodes = node.cluster().list_nodes(ListNodesRequest {}).await;
    assert_eq!(nodes.expect("listed").into_inner().nodes.len(), 1);
}

//! The HTTP routes for records need the grants of the calls that they stand for.

use serde_json::Value;
use support::secure::SecureNode;

use super::calls::{fill, token};

/// Status and body. Without grants, it sends no credentials.
async fn request(node: &SecureNode, line: &str, grants: Option<&str>) -> (u16, String) {
    let header = match grants {
        Some(grants) => format!("authorization: Bearer {}\r\n", token(node, grants).await),
        None => String::new(),
    };
    let head = format!(
        "{line} HTTP/1.1\r\nhost: localhost\r\nconnection: close\r\ncontent-length: 0\r\n{header}\r\n"
    );
    let caller = node.secrets.anonymous();
    let page = Box::pin(caller.exchange(node.address(), head.as_bytes())).await;
    (page.status, page.text())
}

/// Asserts that a route needs each of these grants and no other, and returns its body.
async fn needs(node: &SecureNode, line: &str, grants: &str) -> String {
    assert_eq!(request(node, line, None).await.0, 401, "{line}");
    for grant in grants.split(", ") {
        let weaker = format!("describe {}", grant.split_once(' ').unwrap().1);
        let (status, body) = request(node, line, Some(&grants.replace(grant, &weaker))).await;
        assert_eq!(status, 403, "{line} without {grant}: {body}");
    }
    let (status, body) = request(node, line, Some(grants)).await;
    assert_eq!(status, 200, "{line}: {body}");
    body
}

#[tokio::test]
async fn each_route_needs_the_grants_of_its_call() {
    let node = SecureNode::start_with(|config| config.auth_failures_per_minute = 0).await;
    fill(&node, &["orders"]).await;
    let worker = "consume group mail, consume topic orders";
    for line in [
        "GET /topics/orders",
        "GET /topics/orders?last=1",
        "GET /topics/orders/0/0",
    ] {
        needs(&node, line, "consume topic orders").await;
    }
    for action in ["ack", "nack", "extend", "release", "reject"] {
        needs(
            &node,
            "POST /topics/orders?tombstone",
            "produce topic orders",
        )
        .await;
        let leased = needs(
            &node,
            "POST /groups/mail/receive?topic=orders&wait=30s",
            worker,
        )
        .await;
        let leased: Value = serde_json::from_str(&leased).unwrap();
        let receipt = leased["records"][0]["receipt"].as_str().unwrap();
        needs(
            &node,
            &format!("POST /groups/mail/{action}?receipt={receipt}"),
            worker,
        )
        .await;
    }
}

#[tokio::test]
async fn a_browser_may_neither_keep_nor_run_the_response_to_a_get_or_a_head() {
    let node = SecureNode::start().await;
    fill(&node, &["orders"]).await;
    let (caller, token) = (node.secrets.anonymous(), &node.secrets.admin_token);
    for verb in ["GET", "HEAD"] {
        for path in ["/topics/orders", "/topics/orders/0/0"] {
            let head = format!(
                "{verb} {path} HTTP/1.1\r\nhost: localhost\r\nconnection: close\r\nauthorization: Bearer {token}\r\n\r\n"
            );
            let page = Box::pin(caller.exchange(node.address(), head.as_bytes())).await;
            let headers = ["cache-control", "x-content-type-options"].map(|it| page.header(it));
            assert_eq!(
                (page.status, headers),
                (200, [Some("no-store"), Some("nosniff")]),
                "{verb} {path}"
            );
        }
    }
}

//! Grants, origins and bad input.

use kelda_proto::v1::PutKeyRequest;
use kelda_server::config::Config;
use kelda_types::access::{Operation, Permission, Resource};
use serde_json::json;
use support::{TestNode, secure::SecureNode, wait::eventually};
use tokio::{io::AsyncWriteExt as _, net::TcpStream};
use tonic_types::StatusExt as _;

use super::{Table, client::Http, etag, expect, refused};
use crate::tables::fixtures::{TOPIC, create, indexed, tables};

#[tokio::test]
async fn reading_and_writing_each_need_only_their_own_grant() {
    let node = SecureNode::start().await;
    let at = node.address();
    let topic = json!({"name": "t", "partitionCount": 1, "config": {"keyIndex": true}});
    expect(
        Http::rpc(at, "TopicService/CreateTopic", &topic).caller(&node.secrets.admin()),
        200,
    )
    .await;
    let caller = async |name, operation, topic| {
        let grant = Permission::new(operation, Resource::Topic(topic));
        node.secrets
            .bearer(&node.token(name, vec![(&grant).into()]).await)
    };
    let writer = caller("writer", Operation::Produce, "t").await;
    let reader = caller("reader", Operation::Consume, "t").await;
    let neighbour = caller("neighbour", Operation::Consume, "other").await;
    for (method, path) in [
        ("PUT", "keys/k"),
        ("GET", "keys/k"),
        ("GET", "keys"),
        ("GET", "revisions/k"),
        ("GET", "watch?key=k&max=1"),
        ("DELETE", "keys/other"),
    ] {
        let by = |caller| Http::new(at, method, &format!("/topics/t/{path}")).caller(caller);
        let (allowed, other) = if method == "GET" {
            (&reader, &writer)
        } else {
            (&writer, &reader)
        };
        expect(by(other), 403).await;
        expect(by(&neighbour), 403).await;
        expect(by(allowed), 200).await;
    }
    let put = |tags: &str| Http::new(at, "PUT", "/topics/t/keys/k").header("if-match", tags);
    expect(put("9").caller(&node.secrets.anonymous()), 401).await;
    let tag = etag(&expect(put("9").caller(&writer), 412).await);
    expect(put(&format!("9, {tag}")).caller(&writer), 200).await;
}

#[tokio::test]
async fn the_grant_is_checked_before_a_put_is_decoded() {
    let node = SecureNode::start().await;
    let grant = Permission::new(Operation::Produce, Resource::Topic("other"));
    let token = node.token("neighbour", vec![(&grant).into()]).await;
    let packed = Http::new(node.address(), "PUT", "/topics/t/keys/k").body("no gzip");
    let packed = packed.header("content-encoding", "gzip");
    expect(packed.caller(&node.secrets.bearer(&token)), 403).await;
    // Both have a malformed header.
    for (content_type, body) in [
        ("application/proto", &b"\x0a\x01t\x22\x01\xff"[..]),
        ("application/json", br#"{"topic": "t", "headers": [1]}"#),
    ] {
        for (caller, status) in [
            (node.secrets.bearer(&token), 403),
            (node.secrets.admin(), 400),
        ] {
            let put = Http::post(node.address(), "/kelda.v1.TableService/PutKey", body);
            expect(
                put.header("content-type", content_type).caller(&caller),
                status,
            )
            .await;
        }
    }
}

#[tokio::test]
async fn the_conversion_of_json_needs_room_in_the_receive_budget() {
    let config = Config {
        receive_bytes: 34 << 20,
        ..support::config(None)
    };
    let table = Table {
        node: TestNode::start(config).await,
    };
    create(&table.node.channel, 1, indexed()).await;
    table.add_schema().await;
    // An unfinished request leaves room for the value, but not for its converted form.
    let mut other = TcpStream::connect(table.node.node.address()).await.unwrap();
    let head = "POST /kelda.v1.TableService/PutKey HTTP/1.1\r\nhost: localhost\r\n\
        content-type: application/proto\r\ncontent-length: 13000001\r\n\r\n";
    other.write_all(head.as_bytes()).await.unwrap();
    other.write_all(&vec![0; 13_000_000]).await.unwrap();
    let refusal = async |json_value| {
        let put = PutKeyRequest {
            topic: TOPIC.into(),
            key: Some("k".into()),
            value: vec![b'x'; 3 << 20].into(),
            json_value,
            ..Default::default()
        };
        let status = tables(&table.node.channel).put_key(put).await.unwrap_err();
        status.get_details_error_info().unwrap().reason
    };
    eventually("the room is refused", async || {
        (refusal(true).await == "OVERLOADED").then_some(())
    })
    .await;
    assert_ne!(refusal(false).await, "OVERLOADED");
}

#[tokio::test]
async fn only_a_page_of_an_allowed_origin_may_write_and_see_the_tag() {
    let friend = "https://friend.example";
    let config = Config {
        allowed_origins: vec![friend.to_owned()],
        ..support::config(None)
    };
    let table = Table {
        node: TestNode::start(config).await,
    };
    create(&table.node.channel, 1, indexed()).await;
    let from = |origin, method| table.request(method, "/keys/k").header("origin", origin);
    for method in ["PUT", "DELETE"] {
        refused(
            from("https://other.example", method),
            403,
            "ORIGIN_NOT_ALLOWED",
        )
        .await;
        let preflight = from(friend, "OPTIONS")
            .header("access-control-request-method", method)
            .header("access-control-request-headers", "if-match");
        let page = expect(preflight, 200).await;
        assert!(
            page.header("access-control-allow-methods")
                .unwrap()
                .contains(method)
        );
        assert_eq!(
            page.header("access-control-allow-headers"),
            Some("if-match")
        );
        let page = expect(from(friend, method), 200).await;
        assert!(
            page.header("access-control-expose-headers")
                .unwrap()
                .contains("etag")
        );
    }
}

#[tokio::test]
async fn a_bad_request_names_its_cause_and_stores_nothing() {
    let table = Table::start().await;
    let put = || table.put("/keys/k", "x");
    for (request, status, cause) in [
        (table.put("/keys/100%", "x"), 400, "%25"),
        (table.put("/keys/k?ttl=30", "x"), 400, "ttl"),
        (table.put("/keys/k?ttl=0s", "x"), 400, "ttl"),
        (
            table.put("/keys/k?if_revision=3", "x"),
            400,
            "unknown parameter",
        ),
        (
            put().header("content-range", "bytes 0-0/9"),
            400,
            "Content-Range",
        ),
        (put().header("kelda-key", "other"), 400, "Kelda-Key"),
        (put().header("idempotency-key", ""), 400, "idempotency"),
        (put().header("if-match", &"1,".repeat(65)), 400, "64"),
        (put().body(vec![0; 2 << 20]), 413, "bytes"),
        (
            table.request("DELETE", "/keys/k?if_revision=3"),
            400,
            "takes none",
        ),
        (
            table.request("DELETE", "/keys/k").body("if_revision=3"),
            400,
            "no body",
        ),
        (table.request("DELETE", "/keys"), 405, "GET"),
        (table.request("POST", "/keys/k"), 405, "PUT"),
        (table.get("/keys").header("if-match", "0"), 400, "If-Match"),
        (table.get("/keys?from=x"), 400, "token"),
        (table.get("/watch?from=x"), 400, "token"),
        (table.get("/watch?from=a%0Ab"), 400, "from"),
        (table.get("/watch?key=a&prefix=a"), 400, "prefix"),
        (table.get("/revisions"), 404, "revisions/KEY"),
    ] {
        let text = expect(request, status).await.text();
        assert!(text.contains(cause), "{cause}: {text}");
    }
    assert!(table.lines("").await.is_empty());
}

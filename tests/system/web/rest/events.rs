//! CloudEvents, and the handshake of their senders.

use std::net::SocketAddr;

use base64::{Engine as _, prelude::BASE64_STANDARD};
use kelda_types::access::{Operation, Permission, Resource};
use prost::Message as _;
use serde_json::{Value, json};
use support::secure::SecureNode;

use super::{lines, node, ok, refused, text};
use crate::web::client::{Http, reason};

const ONE: &str = "Application/CloudEvents+JSON; charset=utf-8";
const BATCH: &str = "application/cloudevents-batch+json";
const ATTRIBUTES: &str = "ce-source=/s ce-specversion=1.0 ce-type=t";

/// An event with these further members.
fn event(id: &str, members: &str) -> String {
    format!(r#"{{"specversion":"1.0","type":"t","source":"/s","id":"{id}"{members}}}"#)
}

fn post(at: SocketAddr, query: &str, content_type: &str, body: &str) -> Http {
    Http::post(at, &format!("/topics/t?{query}"), body.to_owned())
        .header("content-type", content_type)
}

fn binary(at: SocketAddr, query: &str, id: &str, body: &str) -> Http {
    post(at, query, "application/json", body)
        .header("CE-Type", "t")
        .header("ce-specversion", "1.0")
        .header("ce-source", "%2Fs")
        .header("ce-id", id)
}

fn headers(line: &Value) -> String {
    let headers = line["headers"].as_array().into_iter().flatten();
    Vec::from_iter(headers.map(|it| format!("{}={}", text(&it["key"]), text(&it["value"]))))
        .join(" ")
}

async fn set_schema(at: SocketAddr, fields: &str) {
    let source = format!("syntax = 'proto3'; message M {{ {fields} }}");
    let file = protox::file::File::from_source("m.proto", &source).expect("it parses");
    let file = vec![file.into()];
    let set = BASE64_STANDARD.encode(prost_types::FileDescriptorSet { file }.encode_to_vec());
    let request = json!({"topic": "t", "schema": {"descriptorSet": set, "messageName": "M"}});
    ok(Http::rpc(at, "SchemaService/UpdateSchema", &request)).await;
}

#[tokio::test]
async fn the_attributes_become_headers_and_the_body_stays_as_it_is() {
    let (_node, at) = node(1).await;
    let whole = event("a b", r#","Big":9007199254740993,"subject":null,"data":1"#);
    let batch = format!("[{whole}]");
    let query = "key_header=ce-id";
    ok(binary(at, query, "a%20b", "1").header("origin", "events.example")).await;
    ok(post(at, query, ONE, &whole)).await;
    ok(post(at, "", BATCH, &batch)).await;
    ok(post(at, "", ONE, "no event")).await;
    let found = lines(at, "").await;
    let found = found
        .iter()
        .map(|it| (it["key"].as_str(), text(&it["value"]), headers(it)));
    let typed = |before: &str, name: &str| format!("{before}content-type={name}");
    let of_event = format!("ce-id=a b {ATTRIBUTES} ");
    let extended = format!("ce-big=9007199254740993 {of_event}");
    assert_eq!(
        Vec::from_iter(found),
        [
            (Some("a b"), "1", typed(&of_event, "application/json")),
            (Some("a b"), &*whole, typed(&extended, ONE)),
            (None, &*batch, typed("", BATCH)),
            (None, "no event", typed("", ONE)),
        ]
    );
}

#[tokio::test]
async fn unwrapped_events_are_stored_as_in_binary_mode() {
    let (_node, at) = node(1).await;
    let events = [
        (
            r#","data":{"n": 1.10}"#,
            r#"{"n": 1.10}"#,
            "application/json",
        ),
        (
            r#","data":"a","datacontenttype":"x/y+JSON""#,
            r#""a""#,
            "x/y+JSON",
        ),
        (
            r#","data":"a\n","datacontenttype":"text/xml""#,
            "a\n",
            "text/xml",
        ),
        (r#","data":null,"data_base64":"YQ==""#, "a", ""),
        ("", "", ""),
    ];
    let batch = format!("[{}]", events.map(|it| event("1", it.0)).join(","));
    for is_duplicate in [false, true] {
        let ack = ok(post(at, "unwrap&idempotency_header=ce-id", BATCH, &batch)).await;
        assert_eq!(
            json!([ack["count"], ack["duplicate"]]),
            json!([5, is_duplicate])
        );
    }
    assert_eq!(ok(post(at, "unwrap", BATCH, "[ ]")).await["count"], 0);
    for wrong in [
        event("", ""),
        event("1", r#","ID":"2""#),
        event("1", r#","a b":1"#),
        event("1", r#","data":1,"data_base64":"""#),
        event("1", r#","data_base64":"?""#),
        "7".to_owned(),
    ] {
        let batch = format!("[{},{wrong}]", event("1", ""));
        refused(post(at, "unwrap", BATCH, &batch), 400, "MALFORMED_REQUEST").await;
    }
    let other = post(at, "unwrap", "application/cloudevents+avro", "");
    let page = refused(other, 415, "MALFORMED_REQUEST").await;
    assert!(page.header("accept").unwrap().contains(BATCH));
    let found = lines(at, "").await;
    assert_eq!(found.len(), events.len());
    for (line, (_, value, content_type)) in found.iter().zip(events) {
        let expected = format!("ce-id=1 {ATTRIBUTES} content-type={content_type}");
        assert_eq!(line["value"], value);
        assert_eq!(headers(line), expected.trim_end_matches(" content-type="));
    }
}

#[tokio::test]
async fn a_typed_topic_takes_the_data_unless_its_type_is_that_of_an_event() {
    let (_node, at) = node(1).await;
    set_schema(at, "int32 n = 1;").await;
    let (with_json, with_bytes) = (
        event("1", r#","data":{"n":1}"#),
        event("1", r#","data_base64":"CAE=""#),
    );
    ok(binary(at, "", "1", r#"{"n":1}"#)).await;
    ok(post(at, "", ONE, &with_bytes)).await;
    ok(post(
        at,
        "",
        BATCH,
        &format!("[{with_json},{}]", event("1", "")),
    ))
    .await;
    let mixed = format!("[{with_json},{with_bytes}]");
    refused(post(at, "", BATCH, &mixed), 400, "MALFORMED_REQUEST").await;
    let invalid = event("1", r#","data":{"n":"x"}"#);
    refused(post(at, "", ONE, &invalid), 400, "INVALID_RECORD").await;
    let fields = "int32 n = 1; string specversion = 2; string type = 3; string source = 4; string id = 5; M data = 6;";
    set_schema(at, fields).await;
    ok(post(at, "", ONE, &with_json)).await;
    let found = lines(at, "").await;
    let values = Vec::from_iter(found.iter().map(|it| &it["value"]));
    assert_eq!(
        json!(values),
        json!([{"n": 1}, {"n": 1}, {"n": 1}, {}, super::parse(&with_json)])
    );
    for line in &found {
        assert_eq!(headers(line), format!("ce-id=1 {ATTRIBUTES}"));
    }
}

#[tokio::test]
async fn the_type_of_an_event_may_spell_its_version_as_protobuf_does() {
    let (_node, at) = node(1).await;
    let fields = "string spec_version = 1; string type = 2; string source = 3; string id = 4;";
    set_schema(at, fields).await;
    let whole = event("1", "").replace("specversion", "specVersion");
    ok(post(at, "", ONE, &whole)).await;
    assert_eq!(lines(at, "").await[0]["value"], super::parse(&whole));
}

#[tokio::test]
async fn the_type_of_an_event_needs_no_version_if_unknown_fields_are_allowed() {
    let (_node, at) = node(1).await;
    let fields = "string id = 1; string type = 2; string source = 3; M data = 4;";
    set_schema(at, fields).await;
    let allow = json!({"topic": "t", "config": {"allowUnknownFields": true}});
    ok(Http::rpc(at, "SchemaService/UpdateSchema", &allow)).await;
    ok(post(at, "", ONE, &event("1", r#","data":{"id":"2"}"#))).await;
    let expected = json!({"id": "1", "type": "t", "source": "/s", "data": {"id": "2"}});
    assert_eq!(lines(at, "").await[0]["value"], expected);
}

#[tokio::test]
async fn a_whole_event_is_stored_with_the_headers_that_fit() {
    let (_node, at) = node(1).await;
    let extensions = |count| String::from_iter((0..count).map(|it| format!(r#""a{it}":1,"#)));
    let large = "x".repeat(600_000);
    for (members, header_count) in [
        (format!(r#""{}":1,"a b":1,"#, "a".repeat(253)), 6),
        (extensions(60), 64),
        (extensions(70), 64),
        (format!(r#""a":"{large}","#), 6),
    ] {
        let whole = event("1", r#","subject":"k""#).replacen('{', &format!("{{{members}"), 1);
        ok(post(at, "key_header=ce-subject", ONE, &whole)).await;
        let line = &lines(at, "last=1").await[0];
        assert!(line["value"] == whole && line["key"] == "k");
        assert_eq!(line["headers"].as_array().unwrap().len(), header_count);
        let kept = headers(line).replace("ce-subject=k ", "");
        assert!(kept.contains(&format!("ce-id=1 {ATTRIBUTES}")), "{kept}");
    }
    // Here the headers are all that is left of the attributes.
    let many = event("1", &format!(r#",{}"data":1"#, extensions(70)));
    refused(post(at, "unwrap", ONE, &many), 400, "MALFORMED_REQUEST").await;
    let long = format!("ce-{}", "a".repeat(253));
    let request = binary(at, "", "1", "1").header(&long, "1");
    refused(request, 400, "INVALID_FIELD").await;
    let other = post(at, "", "application/cloudevents+avro", "1").header("ce-id", "1");
    ok(other.header(&long, "1")).await;
    let kept = headers(&lines(at, "last=1").await[0]);
    assert_eq!(kept, "ce-id=1 content-type=application/cloudevents+avro");
}

#[tokio::test]
async fn the_headers_of_a_whole_event_yield_to_the_limits_of_its_topic() {
    let whole = event("1", &format!(r#","a":"{}""#, "x".repeat(1500)));
    for config in [
        json!({"recordBytesMax": 2048}),
        json!({"batchBytesMax": 4096}),
    ] {
        let node = support::TestNode::ephemeral().await;
        let at = node.node.address();
        let topic = json!({"name": "t", "partitionCount": 1, "config": config});
        ok(Http::rpc(at, "TopicService/CreateTopic", &topic)).await;
        set_schema(at, "string specversion = 1; string type = 2; string source = 3; string id = 4; string a = 5;").await;
        let batch = format!("[{whole},{whole}]");
        for is_duplicate in [false, true] {
            let ack = ok(post(at, "idempotency_header=ce-id", BATCH, &batch)).await;
            assert_eq!(ack["duplicate"], is_duplicate);
        }
        let found = Vec::from_iter(lines(at, "").await.iter().map(headers));
        assert_eq!(found, vec![format!("ce-id=1 {ATTRIBUTES}"); 2]);
        let larger = whole.replace('x', "xxx");
        assert_eq!(post(at, "", ONE, &larger).send().await.status, 413);
    }
}

#[tokio::test]
async fn a_typed_topic_takes_a_message_that_is_no_event_and_an_event_without_data() {
    let (_node, at) = node(1).await;
    set_schema(at, "int32 n = 1;").await;
    for content_type in [ONE, "application/cloudevents"] {
        ok(post(at, "", content_type, r#"{"n":1}"#)).await;
    }
    let demanded = post(at, "unwrap", ONE, r#"{"n":1}"#);
    refused(demanded, 400, "MALFORMED_REQUEST").await;
    ok(post(at, "", ONE, &event("1", ""))).await;
    let null = event("1", r#","data":null,"datacontenttype":"application/json""#);
    ok(post(at, "", ONE, &null)).await;
    ok(binary(at, "", "1", "")).await;
    let found = lines(at, "").await;
    let values = Vec::from_iter(found.iter().map(|it| &it["value"]));
    assert_eq!(json!(values), json!([{"n": 1}, {"n": 1}, {}, {}, {}]));
    for line in &found[2..] {
        assert_eq!(headers(line), format!("ce-id=1 {ATTRIBUTES}"));
    }
}

#[tokio::test]
async fn an_empty_batch_gets_the_error_of_its_topic() {
    let (_node, at) = node(1).await;
    for topic in ["none", "a%20b"] {
        let send = |batch: &str| {
            let request = Http::post(at, &format!("/topics/{topic}?unwrap"), batch.to_owned());
            request.header("content-type", BATCH).send()
        };
        let (empty, full) = (send("[]").await, send(&event("1", "")).await);
        assert!(matches!(empty.status, 400 | 404), "{}", empty.text());
        assert_eq!(reason(&empty), reason(&full));
    }
}

#[tokio::test]
async fn an_id_is_the_same_idempotency_key_in_both_modes() {
    let (_node, at) = node(1).await;
    let query = "unwrap&idempotency_header=ce-id";
    ok(binary(at, query, "a%20%C3%A4%25/", "1")).await;
    let whole = event("a ä%/", r#","data":1"#);
    assert_eq!(ok(post(at, query, ONE, &whole)).await["duplicate"], true);
    // Release 0.3 made this record of the event below.
    ok(post(at, "", "application/json", "1").header("idempotency-key", "b%20c")).await;
    assert_eq!(ok(binary(at, query, "b%20c", "1")).await["duplicate"], true);
    ok(post(at, query, ONE, &event(&"ä".repeat(100), ""))).await;
    assert_eq!(lines(at, "").await.len(), 3);
}

#[tokio::test]
async fn a_repeat_of_an_event_that_was_stored_without_attributes_is_recognised() {
    let (_node, at) = node(1).await;
    // Release 0.3 made this record of the event below.
    ok(post(at, "", "application/json", "1").header("idempotency-key", "a")).await;
    let query = "idempotency_header=ce-id";
    assert_eq!(ok(binary(at, query, "a", "1")).await["duplicate"], true);
    refused(binary(at, query, "a", "2"), 422, "IDEMPOTENCY_KEY_REUSED").await;
    ok(binary(at, query, "b", "1")).await;
    let other = binary(at, query, "b", "1").header("ce-subject", "other");
    refused(other, 422, "IDEMPOTENCY_KEY_REUSED").await;
    assert_eq!(lines(at, "").await.len(), 2);
}

#[tokio::test]
async fn the_handshake_agrees_only_for_a_producer_or_an_allowed_sender() {
    let node = SecureNode::start_with(|config| {
        config.allowed_origins = vec!["https://friend.example".to_owned()];
    })
    .await;
    node.create_topic("t", 1).await;
    let (at, anonymous) = (node.address(), node.secrets.anonymous());
    let may = |operation, topic| (&Permission::new(operation, Resource::Topic(topic))).into();
    let grants = vec![
        may(Operation::Produce, "t"),
        may(Operation::Produce, "none"),
    ];
    let writer = format!("access_token={}", node.token("writer", grants).await);
    let reader = node
        .token("reader", vec![may(Operation::Consume, "t")])
        .await;
    for (path, sender, status) in [
        (format!("t?{writer}"), "other.example", 200),
        (format!("t?{writer}&kye=a"), "other.example", 400),
        (format!("none?{writer}"), "other.example", 404),
        (format!("t?access_token={reader}"), "friend.example", 403),
        (format!("none?access_token={reader}"), "other.example", 403),
        ("t".to_owned(), "other.example", 401),
        ("t".to_owned(), "Friend.example", 200),
        ("none".to_owned(), "friend.example", 200),
    ] {
        let request = Http::new(at, "OPTIONS", &format!("/topics/{path}")).caller(&anonymous);
        let page = request
            .header("webhook-request-origin", sender)
            .send()
            .await;
        let consent = ["webhook-allowed-origin", "webhook-allowed-rate"].map(|it| page.header(it));
        let expected = [sender, "*"].map(|it| (status == 200).then_some(it));
        assert_eq!(
            (page.status, consent),
            (status, expected),
            "{}",
            page.text()
        );
    }
    let page = binary(at, &writer, "1", "1")
        .caller(&anonymous)
        .send()
        .await;
    assert_eq!(
        (page.status, page.header("cache-control")),
        (200, Some("private"))
    );
    // The empty batch would be fine, and the other one is not.
    for batch in ["[]", "[7]"] {
        let request = post(at, &format!("unwrap&access_token={reader}"), BATCH, batch);
        refused(request.caller(&anonymous), 403, "PERMISSION_DENIED").await;
    }
}

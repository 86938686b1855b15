//! The routes on typed topics, and with filters.

use std::net::SocketAddr;

use base64::{Engine as _, prelude::BASE64_STANDARD};
use kelda_server::config::Config;
use kelda_types::access::{Operation, Permission, Resource};
use prost::Message as _;
use serde_json::{Value, json};
use support::{TestNode, secure::SecureNode, wait::eventually};

use super::{lines, node, ok, parse, refused, text, until_metric};
use crate::web::client::{Http, json};

/// Gives a topic a schema with one number, and parts of the same type.
fn set_schema(at: SocketAddr, topic: &str, field: &str) -> Http {
    let source =
        format!("syntax = 'proto3'; message M {{ int32 {field} = 1; repeated M parts = 2; }}");
    let file = protox::file::File::from_source("m.proto", &source).expect("it parses");
    let set = prost_types::FileDescriptorSet {
        file: vec![file.into()],
    };
    let schema =
        json!({"descriptorSet": BASE64_STANDARD.encode(set.encode_to_vec()), "messageName": "M"});
    Http::rpc(
        at,
        "SchemaService/UpdateSchema",
        &json!({"topic": topic, "schema": schema}),
    )
}

fn post(at: SocketAddr, content_type: &str, body: &str) -> Http {
    Http::post(at, "/topics/t", body.to_owned()).header("content-type", content_type)
}

fn values(lines: &[Value]) -> Value {
    lines.iter().map(|it| it["value"].clone()).collect()
}

#[tokio::test]
async fn json_goes_in_and_out_and_older_records_are_marked() {
    let (node, at) = node(1).await;
    ok(post(at, "application/x-ndjson", "{}\n{}")).await;
    let mut stream = Http::get(at, "/topics/t?follow").open().await;
    assert_eq!(parse(&stream.line().await.unwrap())["value"], "{}\n{}");
    assert!(
        !node
            .get("/metrics")
            .await
            .text()
            .lines()
            .any(|it| it.contains("DecodeValues") && !it.ends_with(" 0"))
    );
    ok(set_schema(at, "t", "n")).await;

    ok(post(at, "application/x-www-form-urlencoded", r#"{"n":1}"#)).await;
    let two = ok(post(
        at,
        "application/json; charset=utf-8",
        "\u{feff}{\"n\":2}\r\n{}\r\n",
    ))
    .await;
    assert_eq!((&two["offset"], &two["count"]), (&json!(2), &json!(2)));
    ok(Http::post(at, "/topics/t?tombstone", "")).await;
    ok(post(at, "Application/X-Protobuf; proto=M", "\x08\x03")).await;
    let bad = json(
        &refused(
            post(at, "text/plain", "{}\n{\"n\":\"x\"}"),
            400,
            "INVALID_RECORD",
        )
        .await,
    );
    let details = bad["details"].to_string();
    assert!(
        details.contains(r#""record_index":"1""#) && details.contains(r#""field":"n""#),
        "{bad}"
    );

    assert_eq!(
        parse(&stream.line().await.unwrap())["value"],
        json!({"n": 1})
    );
    let all = lines(at, "").await;
    assert_eq!(
        values(&all),
        json!([null, {"n": 1}, {"n": 2}, {}, null, {"n": 3}])
    );
    assert_eq!(all[0]["value_base64"], "e30Ke30=");
    assert!(all[0]["value_error"].is_string() && all[4]["value_error"].is_null());
    assert!(all[2]["headers"].is_null());
    assert_eq!(lines(at, "max=2").await, all[..2]);
    assert_eq!(values(&lines(at, "raw&last=1").await), json!(["\x08\x03"]));
    for (path, accept, body, content_type) in [
        ("1", "*/*", "{\"n\":1}\n", "application/json"),
        ("1?raw", "*/*", "\x08\x01", "application/octet-stream"),
        (
            "1",
            "application/protobuf",
            "\x08\x01",
            "application/octet-stream",
        ),
        ("0", "*/*", "{}\n{}", "application/octet-stream"),
    ] {
        let page = Http::get(at, &format!("/topics/t/0/{path}"))
            .header("accept", accept)
            .send()
            .await;
        assert_eq!(
            (&*page.text(), page.header("content-type")),
            (body, Some(content_type))
        );
        assert_eq!(page.header("kelda-value-error").is_some(), path == "0");
    }
}

#[tokio::test]
async fn an_idempotency_key_compares_the_json_without_its_layout() {
    let (_node, at) = node(1).await;
    ok(set_schema(at, "t", "n")).await;
    let keyed = |body: &str| post(at, "application/json", body).header("idempotency-key", "k");
    for (body, is_duplicate) in [(r#"{"n":7}"#, false), (r#"{ "n": 7 }"#, true)] {
        assert_eq!(ok(keyed(body)).await["duplicate"], is_duplicate);
    }
    refused(keyed(r#"{ "n": "7" }"#), 422, "IDEMPOTENCY_KEY_REUSED").await;
}

#[tokio::test]
async fn a_filter_moves_the_position_past_what_it_leaves_out() {
    let (_node, at) = node(1).await;
    ok(set_schema(at, "t", "n")).await;
    let messages = Vec::from_iter((1..=2500).map(|n| json!({"n": n})));
    ok(post(
        at,
        "application/x-ndjson",
        &String::from_iter(messages.iter().map(Value::to_string)),
    ))
    .await;
    assert_eq!(values(&lines(at, "").await), json!(messages));
    for (query, expected, end) in [
        ("filter=value.n==7", json!([{"n": 7}, null]), "=2500"),
        ("filter=value.n==7&max=1", json!([{"n": 7}]), "=7"),
        ("filter=value.n==7&last=9", json!([null]), "=2500"),
        ("filter=value.n==2500", json!([{"n": 2500}]), "=2500"),
    ] {
        let found = lines(at, query).await;
        assert_eq!(values(&found), expected, "{query}");
        assert!(
            text(&found.last().unwrap()["position"]).ends_with(end),
            "{query}"
        );
    }
    refused(
        Http::get(at, "/topics/t?filter=value.m==7"),
        400,
        "INVALID_FILTER",
    )
    .await;
    let failed = Http::get(at, "/topics/t?filter=6/(9-value.n)==2&format=sse")
        .send()
        .await;
    assert!(failed.text().contains("FILTER_FAILED"), "{}", failed.text());
    // The last match is at offset 5, and the failure at 8.
    assert!(failed.text().ends_with(":0=8\"}\n\n"), "{}", failed.text());
}

#[tokio::test]
async fn decoding_counts_as_a_request_only_if_the_client_calls_it() {
    let (node, at) = node(1).await;
    ok(set_schema(at, "t", "n")).await;
    ok(post(at, "application/json", r#"[{"n":1}, {"n":2}]"#)).await;
    let key =
        json!({"scope": "QUOTA_SCOPE_ADDRESS", "name": "127.0.0.1", "kind": "QUOTA_KIND_REQUESTS"});
    let quota = json!({"quota": {"key": key, "perSecond": 1}});
    ok(Http::rpc(at, "ClusterService/SetQuota", &quota)).await;
    eventually("the quota is used up", || async {
        let call = Http::rpc(at, "SchemaService/DecodeValues", &json!({"topic": "t"}));
        (call.send().await.status == 429).then_some(())
    })
    .await;
    assert_eq!(values(&lines(at, "").await), json!([{"n": 1}, {"n": 2}]));
    let refusals = r#"kelda_rpc_duration_seconds_count{rpc_method="kelda.v1.SchemaService/DecodeValues",rpc_response_status_code="RESOURCE_EXHAUSTED"}"#;
    until_metric(&node, refusals, |it| (1.0..2.0).contains(&it)).await;
}

#[tokio::test]
async fn a_receive_releases_the_records_whose_json_has_no_room() {
    let (_node, at) = node(1).await;
    ok(set_schema(at, "t", &"n".repeat(400))).await;
    // Each has 2.9 MB of JSON.
    let value = "\x12\x02\x08\x01".repeat(7000);
    for _ in 0..7 {
        ok(post(at, "application/protobuf", &value)).await;
    }
    let mut offsets = Vec::new();
    while offsets.len() < 7 {
        let path = "/groups/g/receive?topic=t&max=7&wait=30s&lease=10m";
        let received = ok(Http::post(at, path, "")).await;
        let records = received["records"].as_array().unwrap();
        assert!((1..7).contains(&records.len()), "{}", records.len());
        for record in records {
            assert!(record["value"].is_object() && record["attempt"] == 1);
            offsets.push(record["offset"].as_i64().unwrap());
        }
    }
    assert_eq!(offsets, Vec::from_iter(0..7));
}

#[tokio::test]
async fn a_queue_with_a_filter_gives_json_even_with_one_permit_for_calls() {
    let node = TestNode::start(Config {
        calls_max: 1,
        ..support::config(None)
    })
    .await;
    let at = node.node.address();
    let alone = async |request| {
        until_metric(&node, "kelda_rpc_in_flight", |it| it == 0.0).await;
        ok(request).await
    };
    node.create_topic("t", 1).await;
    alone(set_schema(at, "t", "n")).await;
    alone(post(
        at,
        "application/json",
        r#"{"n":1}{"n":2}{"n":3}{"n":4}"#,
    ))
    .await;
    for (query, expected) in [
        ("max=2", json!([{"n": 2}, {"n": 3}])),
        ("raw", json!(["\x08\x04"])),
    ] {
        let path = format!("/groups/g/receive?topic=t&filter=value.n!=1&wait=30s&{query}");
        let received = alone(Http::post(at, &path, "")).await;
        assert_eq!(values(received["records"].as_array().unwrap()), expected);
    }
}

#[tokio::test]
async fn dead_letters_have_the_types_of_the_topics_that_the_caller_may_see() {
    let node = SecureNode::start().await;
    let (at, admin) = (node.address(), node.secrets.admin());
    for topic in ["a", "b", "g.dlq"] {
        node.create_topic(topic, 1).await;
    }
    for topic in ["a", "b"] {
        ok(set_schema(at, topic, topic).caller(&admin)).await;
    }
    for source in ["a", "gone", "b", "a"] {
        let path =
            format!("/topics/g.dlq?header=kelda-dlq-topic=b&header=kelda-dlq-topic={source}");
        ok(Http::post(at, &path, "\x08\x01").caller(&admin)).await;
    }
    let grants =
        ["g.dlq", "a"].map(|it| (&Permission::new(Operation::Consume, Resource::Topic(it))).into());
    let reader = node
        .secrets
        .bearer(&node.token("reader", Vec::from(grants)).await);
    for (caller, third, status) in [
        (&admin, json!({"b": 1}), 413),
        (&reader, json!("\x08\x01"), 403),
    ] {
        let page = Http::get(at, "/topics/g.dlq").caller(caller).send().await;
        let found = Vec::from_iter(page.text().lines().map(parse));
        assert_eq!(
            values(&found),
            json!([{"a": 1}, "\x08\x01", third, {"a": 1}])
        );
        // Only a typed topic refuses this, which a stranger must not learn.
        let many = Http::post(at, "/topics/b", "{}".repeat(10_001));
        assert_eq!(many.caller(caller).send().await.status, status);
    }
}

#[tokio::test]
async fn unknown_members_pass_if_allowed_and_default_values_are_shown_on_request() {
    let (_node, at) = node(1).await;
    ok(set_schema(at, "t", "n")).await;
    let wider = || post(at, "application/json", r#"{"parts":[{"n":1,"new":[]}]}"#);
    refused(wider(), 400, "INVALID_RECORD").await;
    let allow = json!({"topic": "t", "config": {"allowUnknownFields": true}});
    ok(Http::rpc(at, "SchemaService/UpdateSchema", &allow)).await;
    ok(wider()).await;
    assert_eq!(values(&lines(at, "").await), json!([{"parts": [{"n": 1}]}]));

    let whole = json!({"n": 0, "parts": [{"n": 1, "parts": []}]});
    assert_eq!(lines(at, "emit_defaults").await[0]["value"], whole);
    assert_eq!(
        ok(Http::get(at, "/topics/t/0/0?emit_defaults")).await,
        whole
    );
    let receive = "/groups/g/receive?topic=t&from=earliest&wait=20s&emit_defaults";
    assert_eq!(
        ok(Http::post(at, receive, "")).await["records"][0]["value"],
        whole
    );
}

#[tokio::test]
async fn a_value_in_another_encoding_is_refused_with_that_cause() {
    let (_node, at) = node(1).await;
    ok(set_schema(at, "t", "n")).await;
    let (form, binary) = ("application/x-www-form-urlencoded", "application/protobuf");
    for (content_type, body, cause) in [
        (form, "\x08\x03", "Content-Type: application/protobuf"),
        (binary, "[{}]", "Content-Type: application/json"),
        (form, "\0\0\0\0\x01\0\x08\x03", "schema registry"),
        (binary, "\0\0\0\0\x01\0\x08\x03", "schema registry"),
    ] {
        let page = refused(post(at, content_type, body), 400, "INVALID_RECORD").await;
        assert!(page.text().contains(cause), "{}", page.text());
    }
}

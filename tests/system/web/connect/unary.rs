//! Unary calls.

use base64::engine::general_purpose::{STANDARD_NO_PAD, URL_SAFE};
use kelda_connect::{JSON_BYTES_MAX, JSON_ELEMENTS_MAX};
use kelda_proto::limits::{RECORD_BYTES_MAX, REQUEST_BYTES_MAX};

use super::*;

#[tokio::test]
async fn a_produce_is_acknowledged_in_both_codecs_over_both_versions() {
    let (node, at) = start(config(None)).await;
    let mut hasty = record("json");
    hasty["acks"] = "ACKS_NONE".into();
    let text =
        Http::rpc(at, PRODUCE, &hasty).header("content-type", "Application/JSON; charset=utf-8");
    for (offset, request) in [("0", text.clone()), ("1", text.clone().http2())] {
        let response = json(&request.send().await);
        assert_eq!(
            response["partitions"][0]["baseOffset"], offset,
            "{response}"
        );
        assert_eq!(response["acks"], "ACKS_QUORUM");
    }
    let message = v1::ProduceRequest {
        topic: "t".to_owned(),
        acks: v1::Acks::None.into(),
        payload: kelda_proto::payload::records(vec![support::record("proto")]),
        ..Default::default()
    };
    let binary = text
        .header("content-type", "application/proto")
        .body(message.encode_to_vec());
    for (offset, request) in [(2, binary.clone()), (3, binary.http2())] {
        let page = request.send().await;
        assert_eq!(page.header("content-type"), Some("application/proto"));
        let response = v1::ProduceResponse::decode(&*page.body).unwrap();
        assert_eq!(response.partitions[0].base_offset, Some(offset));
    }
    assert_eq!(
        node.values("t", 0, 0).await,
        ["json", "json", "proto", "proto"]
    );
    let calls = r#"kelda_rpc_duration_seconds_count{rpc_method="kelda.v1.ProduceService/Produce",rpc_response_status_code="OK"}"#;
    until_metric(&node, calls, |it| it == 4.0).await;
}

#[tokio::test]
async fn the_largest_record_passes_also_with_gzip() {
    let (_node, at) = start(config(None)).await;
    // Its tag and its length count too.
    let value = vec![0xfb; RECORD_BYTES_MAX - 4];
    let message = record(&value);
    let plain = Http::rpc(at, PRODUCE, &message);
    let compressed = plain
        .clone()
        .header("content-encoding", "gzip")
        .body(gzip(message.to_string().as_bytes()));
    for (offset, produce) in [plain, compressed].into_iter().enumerate() {
        let page = produce.send().await;
        assert_eq!(page.status, 200, "{}", page.text());
        let get = Http::rpc(
            at,
            "ConsumeService/GetRecord",
            &json!({"topic": "t", "offset": offset}),
        );
        let page = get.clone().send().await;
        assert!(json(&page)["record"]["record"]["value"] == STANDARD.encode(&value));
        let small = get.header("accept-encoding", "gzip").http2().send().await;
        assert_eq!(small.header("content-encoding"), Some("gzip"));
        assert!(gunzip(&small.body) == page.body);
    }
}

#[tokio::test]
async fn a_bad_request_gets_its_status_and_its_reason() {
    let (node, at) = start(config(None)).await;
    let produce = || Http::rpc(at, PRODUCE, &record("a"));
    let binary = || produce().header("content-type", "application/proto");
    let zipped = || produce().header("content-encoding", "gzip");
    let large = vec![b' '; JSON_BYTES_MAX + 1];
    let health = Http::post(at, "/grpc.health.v1.Health/Check", "{}")
        .header("content-type", "application/json");
    assert_eq!(json(&health.clone().send().await)["status"], "SERVING");
    for (request, status, reason) in [
        (produce().body("{"), 400, "MALFORMED_REQUEST"),
        (
            produce().body("[".repeat(1 << 20)),
            400,
            "MALFORMED_REQUEST",
        ),
        (
            produce().header("connect-protocol-version", "2"),
            400,
            "MALFORMED_REQUEST",
        ),
        (zipped(), 400, "MALFORMED_REQUEST"),
        (binary().body(vec![0xff]), 400, "MALFORMED_RECORDS"),
        (
            produce().header("content-encoding", "br"),
            501,
            "UNIMPLEMENTED",
        ),
        (
            produce().body("{},".repeat(JSON_ELEMENTS_MAX)),
            413,
            "BATCH_TOO_LARGE",
        ),
        (zipped().body(gzip(&large)), 413, "BATCH_TOO_LARGE"),
        (produce().body(large), 413, "BATCH_TOO_LARGE"),
        (health.body(vec![b' '; 5000]), 413, "BATCH_TOO_LARGE"),
        (
            binary().body(vec![0; REQUEST_BYTES_MAX + 1]),
            413,
            "BATCH_TOO_LARGE",
        ),
        (
            Http::rpc(at, PRODUCE, &record(vec![0; RECORD_BYTES_MAX - 3])),
            413,
            "RECORD_TOO_LARGE",
        ),
    ] {
        assert_error(&request.send().await, status, reason);
    }
    assert!(node.values("t", 0, 0).await.is_empty());

    let page = Http::rpc(at, "TopicService/GetTopic", &json!({"name": "u"}))
        .send()
        .await;
    assert_error(&page, 404, "UNKNOWN_TOPIC");
    let detail = &json(&page)["details"][0];
    assert_eq!(detail["debug"]["metadata"]["topic"], "u");
    let encoded = STANDARD_NO_PAD
        .decode(detail["value"].as_str().unwrap())
        .unwrap();
    assert_eq!(
        tonic_types::pb::ErrorInfo::decode(&*encoded)
            .unwrap()
            .reason,
        "UNKNOWN_TOPIC"
    );
}

#[tokio::test]
async fn a_request_that_is_no_call_is_told_what_to_send() {
    let (node, at) = start(Config {
        legacy_port: Some(0),
        ..config(None)
    })
    .await;
    let legacy = node.node.server().legacy_address().unwrap();
    let form = "application/x-www-form-urlencoded";
    let delete =
        "/kelda.v1.TopicService/DeleteTopic?encoding=json&message=%7B%22name%22:%22t%22%7D";
    let join = Http::post(at, "/kelda.internal.v1.PeerService/Join", "{}");
    for (request, status, advice) in [
        (
            Http::rpc(at, FETCH, &from_start()).header("content-type", form),
            415,
            "application/json",
        ),
        (
            Http::rpc(at, CONSUME, &from_start()),
            415,
            "application/connect+json",
        ),
        (stream(at, FETCH, &from_start()), 415, "application/json"),
        (
            Http::rpc(legacy, FETCH, &from_start()),
            415,
            "application/grpc",
        ),
        (Http::get(at, delete), 405, "POST"),
        (
            Http::rpc(at, "TopicService/Nothing", &json!({})),
            404,
            "/openapi.json",
        ),
        (
            join.header("content-type", "application/json"),
            404,
            "no such method",
        ),
    ] {
        let page = request.send().await;
        assert_eq!(page.status, status, "{}", page.text());
        assert!(
            json(&page)["error"].as_str().unwrap().contains(advice),
            "{}",
            page.text()
        );
    }
}

#[tokio::test]
async fn a_method_without_side_effects_takes_get() {
    let (_node, at) = start(config(None)).await;
    let get = |query: &str| {
        Http::get(at, &format!("/kelda.v1.StatsService/GetTopicStats?{query}")).send()
    };
    let page = get("connect=v1&encoding=json&message=%7B%22topics%22:+%5B%22t%22%5D%7D").await;
    assert_eq!(json(&page)["topics"][0]["topic"], "t");
    assert_eq!(page.header("cache-control"), Some("no-store"));
    assert_eq!(
        page.header("cross-origin-resource-policy"),
        Some("same-origin")
    );
    let compressed = URL_SAFE.encode(gzip(b"\n\x01t"));
    for message in [
        "CgF0CgF1CgJ2dg%3D%3D",
        &format!("{compressed}&compression=gzip"),
    ] {
        let page = get(&format!("encoding=proto&base64=1&message={message}")).await;
        assert_eq!(
            v1::GetTopicStatsResponse::decode(&*page.body)
                .unwrap()
                .topics[0]
                .topic,
            "t"
        );
    }
    for query in [
        "encoding=proto&base64=1&message=!",
        "encoding=json&connect=v2",
    ] {
        assert_error(&get(query).await, 400, "MALFORMED_REQUEST");
    }
    assert_eq!(get("encoding=xml").await.status, 415);
}

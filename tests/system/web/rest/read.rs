//! Reading: starts, positions, gaps and errors.

use kelda_proto::v1;
use serde_json::{Value, json};
use support::{TestNode, wait::soon};
use tokio::io::AsyncReadExt as _;

use super::{begin, expect_head, lines, node, ok, parse, refused, text, until_metric};
use crate::web::client::Http;

/// Such as `0/1 1/0`, sorted, since partitions take turns in any order.
fn places(lines: &[Value]) -> String {
    let mut places = Vec::from_iter(
        lines
            .iter()
            .map(|it| format!("{}/{}", it["partition"], it["offset"])),
    );
    places.sort();
    places.join(" ")
}

async fn delete_topic(node: &TestNode) {
    let request = v1::DeleteTopicRequest {
        name: "t".to_owned(),
        ..Default::default()
    };
    node.topics().delete_topic(request).await.expect("deleted");
}

#[tokio::test]
async fn a_read_starts_anywhere_and_resumes_after_any_line() {
    let (node, at) = node(3).await;
    node.produce_at("t", 0, &[1000, 2000, 3000]).await;
    ok(Http::post(at, "/topics/t?partition=1", "now")).await;
    for (query, expected) in [
        ("", "0/0 0/1 0/2 1/0"),
        ("from=latest", ""),
        ("from=2&partition=0", "0/2"),
        ("from=1970-01-01T01:00:02+01:00", "0/1 0/2 1/0"),
        ("from=1h", "1/0"),
        ("last=2", "0/1 0/2 1/0"),
        ("last=1&partition=0,2,0", "0/2"),
        ("last=0", ""),
        ("partition=0&max=2&follow", "0/0 0/1"),
        ("max=0&follow", ""),
    ] {
        assert_eq!(places(&lines(at, query).await), expected, "{query}");
    }
    for filter in ["", "partition=0"] {
        let all = lines(at, filter).await;
        for (index, line) in all.iter().enumerate() {
            let rest = lines(at, &format!("from={}&{filter}", text(&line["position"]))).await;
            assert_eq!(places(&rest), places(&all[index + 1..]));
        }
    }
    let head = Http::new(at, "HEAD", "/topics/t?from=latest&follow")
        .http2()
        .send()
        .await;
    assert_eq!(head.header("content-type"), Some("application/x-ndjson"));
    let position = head.header("kelda-position").unwrap();
    assert!(position.ends_with(":0=3,1=1,2=0"), "{position}");

    delete_topic(&node).await;
    refused(Http::get(at, "/topics/t?format=sse"), 404, "UNKNOWN_TOPIC").await;
    node.create_topic("t", 3).await;
    let page = node.get(&format!("/topics/t?from={position}")).await;
    assert_eq!(crate::web::client::reason(&page), "TOPIC_REPLACED");
}

#[tokio::test]
async fn a_batch_of_many_chunks_comes_whole_and_in_order() {
    let (node, at) = node(1).await;
    node.produce_values("t", &vec!["0123456789"; 6000]).await;
    let lines = lines(at, "from=7").await;
    assert!(
        lines
            .iter()
            .map(|it| it["offset"].as_i64().unwrap())
            .eq(7..6000)
    );
}

#[tokio::test]
async fn a_follower_gets_new_records_and_partitions_and_leaves_no_stream_behind() {
    let (node, at) = node(1).await;
    node.produce_values("t", &["a", "b"]).await;
    let mut stream = Http::get(at, "/topics/t?last=1&follow").open().await;
    assert_eq!(stream.page.header("x-accel-buffering"), Some("no"));
    let first = parse(&stream.line().await.unwrap());
    assert_eq!(first["value"], "b");
    ok(Http::rpc(
        at,
        "TopicService/AddPartitions",
        &json!({"name": "t", "partitionCount": 2}),
    ))
    .await;
    ok(Http::post(at, "/topics/t?partition=1", "c")).await;
    let second = parse(&stream.line().await.unwrap());
    assert!(text(&second["position"]).ends_with(":0=2,1=1"), "{second}");
    assert_eq!(
        lines(at, &format!("from={}", text(&first["position"]))).await,
        [second]
    );
    until_metric(&node, "kelda_rpc_in_flight", |it| it == 1.0).await;
    drop(stream);
    until_metric(&node, "kelda_rpc_in_flight", |it| it == 0.0).await;
}

#[tokio::test]
async fn events_resume_at_their_last_id_and_no_gap_is_silent() {
    let (node, at) = node(1).await;
    node.produce_values("t", &["a", "b", "c\r\n\nid: 0"]).await;
    let first = &lines(at, "max=1").await[0];
    let position = text(&first["position"]);
    let trim = json!({"topic": "t", "partitions": [{"beforeOffset": 2}]});
    ok(Http::rpc(at, "TopicService/DeleteRecords", &trim)).await;
    refused(
        Http::get(at, "/topics/t?from=1"),
        400,
        "OFFSET_OUT_OF_RANGE",
    )
    .await;
    assert_eq!(places(&lines(at, "last=2").await), "0/2");
    let skipped = lines(at, "from=1&on_out_of_range=earliest").await;
    let gap =
        json!({"topic": "t", "partition": 0, "from_offset": 1, "to_offset": 2, "damaged": false});
    assert_eq!(skipped[0]["gap"], gap);
    assert_eq!(
        lines(at, "from=1&on_out_of_range=latest").await[0]["gap"]["to_offset"],
        3
    );

    for start in ["from=latest", "last=0"] {
        let request = Http::get(at, &format!("/topics/t?{start}&on_out_of_range=earliest"));
        let request = request.header("accept", "*/*;q=0.1, text/event-stream");
        let page = request.header("last-event-id", position).send().await;
        assert_eq!(
            page.header("content-type"),
            Some("text/event-stream; charset=utf-8")
        );
        let body = page.text();
        let events = body.strip_suffix("\n\n").unwrap().split("\n\n");
        let (heads, data): (Vec<_>, Vec<_>) =
            events.filter_map(|it| it.split_once("\ndata: ")).unzip();
        let id = position.strip_suffix('1').unwrap();
        let expected = [
            ("event: position\n", 1),
            ("event: gap\n", 2),
            ("", 3),
            ("event: end\n", 3),
        ];
        assert_eq!(
            heads,
            expected.map(|(name, offset)| format!("{name}id: {id}{offset}"))
        );
        assert_eq!(skipped, [parse(data[1]), parse(data[2])]);
    }
}

#[tokio::test]
async fn a_stream_that_fails_says_why_and_lines_do_not_end_well() {
    let (node, at) = node(1).await;
    let mut lines = begin(at, "GET /topics/t?follow", "").await;
    let mut events = begin(at, "GET /topics/t?follow&format=sse", "").await;
    expect_head(&mut lines, "200").await;
    expect_head(&mut events, "200").await;
    delete_topic(&node).await;
    for (mut stream, is_events) in [(lines, false), (events, true)] {
        let mut rest = String::new();
        soon("the end", stream.read_to_string(&mut rest))
            .await
            .unwrap();
        let line = rest[rest.find(r#"{"error":"#).unwrap()..].lines().next();
        let line = parse(line.unwrap());
        assert!(
            line["error"]["details"][0]["debug"]["reason"].is_string(),
            "{rest}"
        );
        assert!(text(&line["position"]).ends_with(":0=0"));
        assert_eq!(rest.contains("event: error\n"), is_events);
        assert_eq!(rest.ends_with("\r\n0\r\n\r\n"), is_events, "{rest}");
        assert!(!rest.contains("event: end"));
    }
}

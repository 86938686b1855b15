//! Keys and values of every kind.

use base64::{Engine as _, prelude::BASE64_STANDARD};
use prost::Message as _;
use serde_json::json;

use super::{Table, client::json, etag, expect, refused};
use crate::tables::fixtures::{TOPIC, compact, compacted, indexed, keyed, produce};

impl Table {
    pub(super) async fn add_schema(&self) {
        let source = "syntax = 'proto3'; message M { int32 n = 1; }";
        let file = vec![
            protox::file::File::from_source("m.proto", source)
                .unwrap()
                .into(),
        ];
        let set = BASE64_STANDARD.encode(prost_types::FileDescriptorSet { file }.encode_to_vec());
        let update = json!({"topic": TOPIC, "schema": {"descriptorSet": set, "messageName": "M"}});
        expect(self.rpc("SchemaService/UpdateSchema", &update), 200).await;
    }
}

#[tokio::test]
async fn the_rest_of_the_path_is_the_key() {
    let table = Table::with(3, indexed()).await;
    let keys: [(&str, &[u8]); 6] = [
        ("", b""),
        ("a", b"a"),
        ("a/", b"a/"),
        ("a//b%2Fc/d/e", b"a//b/c/d/e"),
        ("a+b%20%2541%3F", b"a+b %41?"),
        ("%FF%00%0A", b"\xff\0\n"),
    ];
    for (written, key) in keys {
        let path = format!("/keys/{written}");
        expect(table.put(&path, written).header("if-none-match", "*"), 201).await;
        assert_eq!(expect(table.get(&path), 200).await.text(), written);
        let request = json!({"topic": TOPIC, "key": BASE64_STANDARD.encode(key)});
        let found = json(&expect(table.rpc("TableService/GetKey", &request), 200).await);
        assert_eq!(found["entry"]["value"], BASE64_STANDARD.encode(written));
    }
    assert_eq!(
        table.column("/keys?prefix=%FF", "key_base64").await,
        json!(["/wAK"])
    );
}

#[tokio::test]
async fn a_value_comes_back_as_text_and_head_has_its_headers() {
    let table = Table::start().await;
    let put = table.put("/keys/k?ttl=1h&header=by=ada", "<b>");
    let put = expect(put.header("content-type", "text/html"), 200).await;
    let listed = table.lines("/keys").await.remove(0);
    assert_eq!(listed["headers"][0], json!({"key": "by", "value": "ada"}));
    assert_eq!(listed["etag"].to_string(), etag(&put));
    for (method, body) in [("GET", "<b>"), ("HEAD", "")] {
        let page = expect(table.request(method, "/keys/k").http2(), 200).await;
        assert_eq!((&*page.text(), etag(&page)), (body, etag(&put)));
        for (name, value) in [
            ("content-type", "text/plain; charset=utf-8"),
            ("content-length", "3"),
            ("kelda-revision", "0"),
            (
                "kelda-expire-time-ms",
                &listed["expire_time_ms"].to_string(),
            ),
        ] {
            assert_eq!(page.header(name), Some(value), "{method} {name}");
        }
    }
}

#[tokio::test]
async fn a_typed_topic_takes_and_returns_json() {
    let table = Table::start().await;
    table.add_schema().await;
    for (path, value, content_type) in [
        ("/keys/a", "\u{feff}{\"n\": 1}\r\n", "application/json"),
        ("/keys/b", "\x08\x02", "application/protobuf"),
        ("/keys/c", "{}", "text/plain"),
    ] {
        expect(
            table.put(path, value).header("content-type", content_type),
            200,
        )
        .await;
    }
    for value in [r#"{"n":"x"}"#, "{}\n{}"] {
        refused(table.put("/keys/a", value), 400, "INVALID_RECORD").await;
    }
    assert_eq!(
        json(&expect(table.get("/keys/a"), 200).await),
        json!({"n": 1})
    );
    assert_eq!(expect(table.get("/keys/a?raw"), 200).await.body, [8, 1]);
    assert_eq!(table.column("/revisions/a", "headers").await, json!([]));
    for (path, values) in [
        ("/keys?emit_defaults", json!([{"n": 1}, {"n": 2}, {"n": 0}])),
        ("/keys?keys_only", json!([null, null, null])),
        ("/watch?max=2", json!([{"n": 1}, {"n": 2}])),
        ("/revisions/b?raw", json!(["\x08\x02"])),
    ] {
        assert_eq!(table.column(path, "value").await, values, "{path}");
    }
}

#[tokio::test]
async fn a_read_passes_holes_without_a_gap() {
    let table = Table::with(1, compacted()).await;
    let records = ["a", "b", "a", "a", "c", "a"].map(|it| keyed(it, Some("x")));
    produce(&table.node.channel, records).await.unwrap();
    compact(&table.node.channel).await;
    let lines = table.lines("?on_out_of_range=earliest").await;
    assert_eq!(
        Vec::from_iter(lines.iter().map(|it| it["offset"].clone())),
        [1, 4, 5]
    );
    let resumed = format!("?from={}", lines[0]["position"].as_str().unwrap());
    for query in [&resumed, "?from=3", "?last=3", "?filter=offset%3E1"] {
        assert_eq!(
            table.column(query, "offset").await,
            json!([4, 5]),
            "{query}"
        );
    }
    expect(table.get("/0/4"), 200).await;
    refused(table.get("/0/2"), 404, "RECORD_COMPACTED").await;
    refused(table.request("POST", ""), 400, "KEY_REQUIRED").await;
    for path in ["/keys", "/keys/a", "/revisions/a", "/watch"] {
        refused(table.get(path), 400, "KEY_INDEX_DISABLED").await;
    }
}

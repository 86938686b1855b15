//! Writing a record, and getting its value back.

use std::io::Write as _;

use flate2::{Compression, write::GzEncoder};
use serde_json::json;
use support::pages::exchange_on;

use super::{begin, expect_head, lines, node, ok, refused};
use crate::web::client::Http;

const FORM: &str = "application/x-www-form-urlencoded";

#[tokio::test]
async fn a_body_comes_back_unchanged_and_never_as_a_type_that_a_browser_runs() {
    let (node, at) = node(1).await;
    let plain = "text/plain; charset=utf-8";
    let largest = vec![1; (1 << 20) - 100];
    let bodies: [(&[u8], _, _); 6] = [
        (b"\xef\xbb\xbfa=1&b=%20+\r\n\ndata: x", FORM, plain),
        (b"", FORM, plain),
        (
            b"[9007199254740993, 1.10]",
            "Application/JSON; charset=utf-8",
            "application/json",
        ),
        (b"<script>1</script>", "text/html", plain),
        (b"\xff\xfe", "application/proto", "application/octet-stream"),
        (&largest, FORM, plain),
    ];
    for (offset, (body, sent, served)) in bodies.into_iter().enumerate() {
        let request = Http::post(at, "/topics/t/", body.to_vec()).header("content-type", sent);
        let ack = ok(if offset % 2 == 0 {
            request
        } else {
            request.http2()
        })
        .await;
        assert_eq!(
            ack,
            json!({"topic": "t", "partition": 0, "offset": offset, "duplicate": false})
        );
        let page = node.get(&format!("/topics/t/0/{offset}")).await;
        assert!(page.status == 200 && page.body == body, "{offset}");
        assert_eq!(page.header("content-type"), Some(served));
        assert_eq!(page.header("x-content-type-options"), Some("nosniff"));
        assert!(
            page.header("content-security-policy")
                .unwrap()
                .contains("sandbox")
        );
        let line = &lines(at, "last=1").await[0];
        assert!(
            line["value"].as_str() == str::from_utf8(body).ok(),
            "{offset}"
        );
        assert_eq!(
            line["value_base64"].as_str(),
            (offset == 4).then_some("//4=")
        );
        assert_eq!(
            line["headers"][0]["value"].as_str(),
            (sent != FORM).then_some(sent)
        );
    }
    refused(
        Http::post(at, "/topics/t?tombstone", "x"),
        400,
        "INVALID_FIELD",
    )
    .await;
    refused(Http::get(at, "/topics/t/0/6"), 404, "OFFSET_OUT_OF_RANGE").await;
    ok(Http::post(at, "/topics/t?tombstone", "")).await;
    assert_eq!(node.get("/topics/t/0/6").await.status, 204);
    let head = Http::new(at, "HEAD", "/topics/t/0/4").send().await;
    assert_eq!(head.header("content-length"), Some("2"));
    refused(Http::post(at, "/topics/none", "x"), 404, "UNKNOWN_TOPIC").await;
}

#[tokio::test]
async fn key_and_headers_come_from_the_url_or_from_request_headers() {
    let (_node, at) = node(1).await;
    let url =
        "/topics/t?key=%C3%A4+%2B&header=A=1=2&header=Content-Type=x&copy_header=X-Event,absent";
    let request = Http::post(at, url, "")
        .header("Kelda-Header-B", "3")
        .header("x-event", "push");
    ok(request.header("x-other", "no").header("content-type", "y")).await;
    ok(Http::post(at, "/topics/t", "").header("Kelda-Key", "k")).await;
    ok(Http::post(at, "/topics/t?key_header=X-Shop", "").header("x-shop", "s")).await;
    for url in ["/topics/t?key=", "/topics/t", "/topics/t?key=%ff"] {
        ok(Http::post(at, url, "")).await;
    }
    let lines = lines(at, "").await;
    let keys = Vec::from_iter(lines.iter().map(|it| &it["key"]));
    assert_eq!(json!(keys), json!(["ä +", "k", "s", "", null, null]));
    assert_eq!(lines[5]["key_base64"], "/w==");
    let headers = [
        ("A", "1=2"),
        ("Content-Type", "x"),
        ("b", "3"),
        ("x-event", "push"),
    ];
    let headers = headers.map(|(key, value)| json!({"key": key, "value": value}));
    assert_eq!(lines[0]["headers"], json!(headers));
}

#[tokio::test]
async fn a_body_may_wait_for_continue_come_in_chunks_or_be_compressed_within_the_limit() {
    let (node, at) = node(1).await;
    let mut stream = begin(
        at,
        "POST /topics/t",
        "expect: 100-continue\r\ntransfer-encoding: chunked\r\n",
    )
    .await;
    expect_head(&mut stream, "100").await;
    let page = exchange_on(stream, b"1\r\na\r\n2\r\nbc\r\n0\r\n\r\n").await;
    assert_eq!(page.status, 200);
    expect_head(&mut begin(at, "POST /topics/t", "").await, "200").await;
    let too_large = "expect: 100-continue\r\ncontent-length: 1048577\r\n";
    expect_head(&mut begin(at, "POST /topics/t", too_large).await, "413").await;
    for (bytes, status) in [(3, 200), (2 << 20, 413)] {
        let mut gzip = GzEncoder::new(Vec::new(), Compression::fast());
        gzip.write_all(&vec![b'z'; bytes]).unwrap();
        let request = Http::post(at, "/topics/t", gzip.finish().unwrap());
        assert_eq!(
            request
                .header("content-encoding", "gzip")
                .send()
                .await
                .status,
            status
        );
    }
    assert_eq!(node.values("t", 0, 0).await, ["abc", "", "zzz"]);
}

#[tokio::test]
async fn a_repeat_with_an_idempotency_key_stores_nothing() {
    let (_node, at) = node(4).await;
    let post = |body| Http::post(at, "/topics/t?delay=1m", body).header("Idempotency-Key", "k");
    let mut expected = ok(post("a")).await;
    expected["duplicate"] = true.into();
    assert_eq!(ok(post("a")).await, expected);
    let webhook = Http::post(at, "/topics/t?idempotency_header=X-Id&delay=1m", "a");
    assert_eq!(ok(webhook.header("x-id", "k")).await, expected);
    refused(post("b"), 422, "IDEMPOTENCY_KEY_REUSED").await;
    assert_eq!(lines(at, "").await.len(), 1);
}

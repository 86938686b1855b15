//! `ETag`, `If-Match` and `If-None-Match`.

use serde_json::json;

use super::{Table, client::json, etag, expect, refused};
use crate::tables::fixtures::{TOPIC, create, indexed};

const KEY: &str = "/keys/k";

/// The headers, and the statuses of a GET and of a write if the key is present. `TAG` and `REV` stand for its state.
const CASES: &[(&str, u16, u16)] = &[
    ("if-match: TAG", 200, 200),
    ("if-match: REV", 200, 200),
    ("if-match: \"REV\"", 200, 200),
    ("if-match: *", 200, 200),
    ("if-match: \"a,b\", 9999,, TAG", 200, 200),
    ("if-match: \"9999:REV\"|if-match: TAG", 200, 200),
    ("if-match: 9999", 412, 412),
    ("if-match: \"9999:REV\"", 412, 412),
    ("if-match: \"0:REV\"", 412, 412),
    ("if-match: \"other\"", 412, 412),
    // As proxies that compress have changed them.
    ("if-match: W/TAG", 200, 200),
    ("if-match: \"REV-gzip\"", 200, 200),
    ("if-match: W/\"REV-br\"", 200, 200),
    ("if-match: W/\"9999-gzip\"", 412, 412),
    ("if-match: \"REV-other\"", 412, 412),
    ("if-none-match: \"REV-gzip\"", 304, 412),
    ("if-none-match: *", 304, 412),
    ("if-none-match: 9999, W/TAG", 304, 412),
    ("if-none-match: \"9999:REV\"", 200, 200),
    ("if-match: *|if-none-match: 9999", 200, 200),
    ("if-match: REV|if-none-match: TAG", 304, 412),
    ("if-match: 9999|if-none-match: TAG", 412, 412),
    ("if-match: ", 400, 400),
    ("if-match: null", 400, 400),
    ("if-match: -1", 400, 400),
    ("if-match: *, TAG", 400, 400),
    ("if-none-match: \"*\"", 400, 400),
    ("if-none-match: \"REV", 400, 400),
    (
        "if-unmodified-since: Sat, 31 Jan 2026 12:00:00 GMT",
        400,
        400,
    ),
];

#[tokio::test]
async fn each_condition_on_a_present_key_is_honoured_or_refused() {
    let table = Table::start().await;
    for &(headers, read, write) in CASES {
        for (method, status) in [("GET", read), ("PUT", write), ("DELETE", write)] {
            let before = expect(table.put(KEY, "old"), 200).await;
            let (tag, revision) = (etag(&before), json(&before)["revision"].to_string());
            let mut request =
                table
                    .request(method, KEY)
                    .body(if method == "PUT" { "new" } else { "" });
            for (name, value) in headers.split('|').map(|it| it.split_once(": ").unwrap()) {
                request = request.headers(
                    name,
                    &[&value.replace("TAG", &tag).replace("REV", &revision)],
                );
            }
            let page = request.send().await;
            assert_eq!(page.status, status, "{method} {headers}: {}", page.text());
            if matches!(status, 304 | 412) {
                assert_eq!(etag(&page), tag, "{method} {headers}");
            }
            let after = table.get(KEY).send().await;
            match (method, status) {
                ("PUT", 200) => assert_eq!((etag(&after), &*after.text()), (etag(&page), "new")),
                ("DELETE", 200) => assert_eq!(after.status, 404),
                _ => assert_eq!(etag(&after), tag, "{method} {headers}"),
            }
        }
    }
}

#[tokio::test]
async fn an_absent_key_matches_nothing() {
    let table = Table::start().await;
    for value in ["*", "0"] {
        for (method, status) in [("GET", 404), ("PUT", 412), ("DELETE", 412)] {
            let page = expect(table.request(method, KEY).header("if-match", value), status).await;
            assert_eq!(page.header("etag"), None);
        }
        expect(
            table.request("DELETE", KEY).header("if-none-match", value),
            204,
        )
        .await;
    }
    let created = expect(table.put(KEY, "a").header("if-none-match", "*"), 201).await;
    assert_eq!(json(&created)["revision"], 0);
}

#[tokio::test]
async fn the_tag_of_a_replaced_topic_does_not_match() {
    let table = Table::start().await;
    let old = etag(&expect(table.put(KEY, "a"), 200).await);
    expect(
        table.rpc("TopicService/DeleteTopic", &json!({"name": TOPIC})),
        200,
    )
    .await;
    create(&table.node.channel, 1, indexed()).await;
    let new = etag(&expect(table.put(KEY, "b"), 200).await);
    for method in ["GET", "PUT", "DELETE"] {
        let request = table.request(method, KEY).header("if-match", &old);
        assert_eq!(etag(&refused(request, 412, "REVISION_MISMATCH").await), new);
    }
    let page = expect(table.get(KEY).header("if-none-match", &old), 200).await;
    assert_eq!(page.text(), "b");
}

#[tokio::test]
async fn a_repeat_with_an_idempotency_key_succeeds_although_its_condition_has_passed() {
    let table = Table::start().await;
    expect(table.put(KEY, "a"), 200).await;
    for (method, tags, revision) in [("PUT", "7, 0", 1), ("DELETE", "1", 2)] {
        for is_repeat in [false, true] {
            let request = table.request(method, KEY).header("if-match", tags);
            let page = expect(request.header("idempotency-key", method), 200).await;
            let expected = json!({"topic": TOPIC, "partition": 0, "revision": revision, "duplicate": is_repeat});
            assert_eq!(json(&page), expected);
        }
    }
    let other = table.put(KEY, "other").header("idempotency-key", "PUT");
    refused(other, 422, "IDEMPOTENCY_KEY_REUSED").await;
}

#[tokio::test]
async fn the_repeat_of_a_refused_write_stays_refused_when_its_condition_holds() {
    let table = Table::start().await;
    expect(table.put(KEY, "holder"), 200).await;
    let put = |key| {
        table
            .put(KEY, "next")
            .header("if-none-match", "*")
            .header("idempotency-key", key)
    };
    let first = expect(put("first"), 412).await;
    expect(table.request("DELETE", KEY), 200).await;
    let repeat = expect(put("first"), 412).await;
    assert!(repeat.text().contains("final"));
    assert_eq!(etag(&repeat), etag(&first));
    expect(put("second"), 201).await;
}

#[tokio::test]
async fn concurrent_writers_lose_no_update() {
    let table = Table::start().await;
    expect(table.put(KEY, "0"), 200).await;
    let raise = async || loop {
        let page = expect(table.get(KEY), 200).await;
        let next = page.text().parse::<u32>().unwrap() + 1;
        let put = table
            .put(KEY, &next.to_string())
            .header("if-match", &etag(&page));
        match put.send().await.status {
            200 => break,
            status => assert_eq!(status, 412),
        }
    };
    futures::future::join_all((0..10).map(|_| raise())).await;
    assert_eq!(expect(table.get(KEY), 200).await.text(), "10");
}

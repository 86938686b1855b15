//! Workers that lease and settle.

use std::net::SocketAddr;

use serde_json::{Value, json};
use support::{cluster::Cluster, wait::eventually};

use super::{node, ok, refused, text};
use crate::web::client::{Http, json};

/// The next record of the queue `g`.
async fn receive(at: SocketAddr) -> Value {
    eventually("a record", || async {
        let page = Http::post(at, "/groups/g/receive?topic=t&lease=10m", "")
            .send()
            .await;
        json(&page)["records"].get(0).cloned()
    })
    .await
}

fn settle(at: SocketAddr, call: &str, record: &Value) -> Http {
    Http::post(
        at,
        &format!("/groups/g/{call}&receipt={}", text(&record["receipt"])),
        "",
    )
}

#[tokio::test]
async fn a_record_is_extended_released_nacked_and_rejected() {
    let (node, at) = node(1).await;
    node.produce_values("t", &["job"]).await;
    let mut record = receive(at).await;
    assert!(record["lease_left_ms"].as_i64().unwrap() > 30_000);
    assert_eq!(
        ok(settle(at, "extend?lease=1h", &record)).await["accepted"],
        1
    );
    for (call, expected) in [
        ("release?", json!([1, "released"])),
        ("nack?delay=0", json!([2, "nacked"])),
    ] {
        ok(settle(at, call, &record)).await;
        let again = receive(at).await;
        assert_eq!(json!([again["attempt"], again["last_cause"]]), expected);
        refused(settle(at, "extend?", &record), 400, "LEASE_LOST").await;
        record = again;
    }
    refused(
        settle(at, "reject?", &record).body("reason=x"),
        400,
        "MALFORMED_REQUEST",
    )
    .await;
    ok(settle(at, "reject?reason=no+stock", &record).body("{}")).await;
    eventually("the dead letter", || async {
        let page = Http::rpc(at, "GroupService/ListDeadLetters", &json!({"group": "g"}))
            .send()
            .await;
        page.text().contains("no stock").then_some(())
    })
    .await;
    let empty = ok(Http::post(at, "/groups/g/receive?wait=0", "")).await;
    assert_eq!(empty, json!({"records": [], "gaps": [], "throttles": []}));
}

#[tokio::test]
async fn a_settlement_that_is_refused_in_part_is_an_error_that_names_the_receipts() {
    let (node, at) = node(1).await;
    node.produce_values("t", &["job"]).await;
    let record = receive(at).await;
    let error = json(
        &refused(
            settle(at, "ack?receipt=t:0:9:1", &record),
            400,
            "LEASE_LOST",
        )
        .await,
    );
    assert_eq!(
        json!([error["accepted"], error["refused"]]),
        json!([1, ["t:0:9:1"]])
    );
    assert_eq!(ok(settle(at, "ack?", &record)).await["accepted"], 0);
}

#[tokio::test]
async fn each_call_may_go_to_another_node() {
    let cluster = Cluster::start(3).await;
    cluster.create_topic("t", 1, 3).await;
    let nodes = cluster.addresses();
    for (turn, value) in ["a", "b", "c"].into_iter().enumerate() {
        let at = |step: usize| nodes[(turn + step) % 3];
        retried(|| Http::post(at(0), "/topics/t", value).header("idempotency-key", value)).await;
        let record = receive(at(1)).await;
        assert_eq!(record["value"], value);
        retried(|| settle(at(2), "ack?", &record)).await;
        assert_eq!(
            retried(|| Http::get(at(2), "/topics/t?last=1")).await["value"],
            value
        );
    }
}

/// Leaders of a new cluster may still move.
async fn retried(request: impl Fn() -> Http) -> Value {
    eventually("a response", || async {
        let page = request().send().await;
        assert!(matches!(page.status, 200 | 503), "{}", page.text());
        (page.status == 200).then(|| json(&page))
    })
    .await
}

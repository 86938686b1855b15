//! A backup has the idempotency window of a topic, and none of its keys.

use futures::future::try_join_all;
use kelda_proto::{
    CLAIMS_TOPIC, payload,
    v1::{ProduceRequest, produce_service_client::ProduceServiceClient},
};
use serde_json::json;
use support::{
    cluster::{Cluster, channel},
    record,
    wait::eventually,
};

use super::operator::Operator;

#[tokio::test]
async fn the_window_is_restored_and_the_topic_of_claims_is_left_out() {
    let operator = Operator::of(Cluster::single().await);
    operator.script(
        "until kelda topic create hooks --partitions 2 --idempotency-window 6h; do sleep 0.05; done
        echo old | kelda produce hooks -p 1",
    );
    let service = ProduceServiceClient::new(channel(operator.cluster[0].address()));
    let produce = async |key: u32| {
        let request = ProduceRequest {
            topic: "hooks".to_owned(),
            partition: Some(0),
            payload: payload::records(vec![record("hook")]),
            idempotency_key: key.to_string(),
            ..Default::default()
        };
        service.clone().produce(request).await
    };
    for keys in [0..100, 100..200, 200..210] {
        try_join_all(keys.map(&produce)).await.unwrap();
    }
    eventually("the claims are diverted", async || {
        let log = operator.cluster[0].log();
        log.contains("from now on").then_some(())
    })
    .await;
    assert!(operator.ok("topic list --prefix __").contains(CLAIMS_TOPIC));
    operator.ok(&format!("topic describe {CLAIMS_TOPIC}"));
    operator.script("echo mine >input");
    for (line, words) in [
        ("topic create NAME", "name"),
        ("topic delete NAME", "the broker's own"),
        ("produce NAME --file input", "the broker's own"),
    ] {
        operator.says(&line.replace("NAME", CLAIMS_TOPIC), 1, words);
    }

    assert_eq!(operator.json("backup create b")["topics"], json!(["hooks"]));
    operator.ok("topic delete hooks");
    operator.ok("backup restore b");
    let config = &operator.json("topic describe hooks")["config"];
    assert_eq!(config["idempotency_window_ms"], 21_600_000);
    assert_eq!(operator.records("hooks").len(), 211);
}

#[tokio::test]
async fn a_topic_of_a_user_is_restored_although_its_name_is_close_to_that_of_the_claims() {
    let operator = Operator::of(Cluster::single().await);
    operator.script(
        "kelda topic create __idempotency_claims
        echo mine | kelda produce __idempotency_claims
        kelda backup create b
        kelda topic delete __idempotency_claims
        kelda backup restore b",
    );
    assert_eq!(operator.ok("consume __idempotency_claims"), "mine\n");
}

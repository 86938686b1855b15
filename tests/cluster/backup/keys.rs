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
    eventually("the topic of claims exists", async || {
        let topics = operator.ok("topic list");
        topics.contains(CLAIMS_TOPIC).then_some(())
    })
    .await;
    operator.says(
        &format!("topic create {CLAIMS_TOPIC}"),
        1,
        "the broker's own",
    );

    assert_eq!(operator.json("backup create b")["topics"], json!(["hooks"]));
    operator.ok("topic delete hooks");
    operator.ok("backup restore b");
    let config = &operator.json("topic describe hooks")["config"];
    assert_eq!(config["idempotency_window_ms"], 21_600_000);
    assert_eq!(operator.records("hooks").len(), 211);

    // A user's topic of 0.3 may have the name.
    operator.script(&format!("echo mine | kelda produce {CLAIMS_TOPIC} -p 0"));
    let topics = &operator.json("backup create c")["topics"];
    assert_eq!(topics, &json!([CLAIMS_TOPIC, "hooks"]));
    operator.ok(&format!("topic delete {CLAIMS_TOPIC}"));
    operator.ok(&format!("backup restore c --topic {CLAIMS_TOPIC}"));
}

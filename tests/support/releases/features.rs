//! The archives with tables, jobs, transactions, a tier and Kafka's clients. They open only at the time of their recording.

use kelda_proto::v1::{
    TransactAppend, TransactRequest, TransactResponse,
    transaction_service_client::TransactionServiceClient,
};

use super::{KafkaClients, ask, run_with};
use crate::{
    cluster::{Node, channel},
    wait::eventually,
};

/// Appends to two topics, with an idempotency key.
pub async fn transact_once(node: &Node) -> TransactResponse {
    let append = |topic: &str| TransactAppend {
        topic: topic.to_owned(),
        records: vec![crate::record("once")],
        ..Default::default()
    };
    let request = TransactRequest {
        appends: vec![append("bills"), append("tasks")],
        idempotency_key: "once".to_owned(),
        ..Default::default()
    };
    let service = TransactionServiceClient::new(channel(node.address()));
    let commit = async || service.clone().transact(request.clone()).await.ok();
    eventually("the transaction commits", commit)
        .await
        .into_inner()
}

/// Continues the work that was under way when the nodes ended. The recorded answers are those after it.
pub async fn resume(node: &Node, clients: &KafkaClients) {
    assert!(transact_once(node).await.duplicate);
    clients.resume(node).await;

    // The retention of this topic marks it as unfinished, so it gets the default. Any other would keep its longer one.
    let file = b"topics: {half-made: {keep-until-settled: true}}";
    run_with(node, "apply -f -", file).expect("it is applied");

    let ticks = || {
        let jobs = ask(node, "consume ticks").expect("the topic is read");
        Vec::from_iter(jobs.iter().filter_map(|it| it["timestamp_ms"].as_i64()))
    };
    let before = ticks().len();
    let more = async || Some(ticks()).filter(|it| it.len() > before);
    let times = eventually("the schedule goes on", more).await;
    let is_steady = times.windows(2).all(|it| it[1] - it[0] == 2_000);
    assert!(is_steady, "a tick is lost or doubled: {times:?}");
}

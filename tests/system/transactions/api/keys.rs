//! Idempotency keys.

use futures::future::try_join_all;
use kelda_proto::v1::{self, ErrorReason};
use support::{
    TestNode,
    cluster::{Cluster, channel},
    config,
    pages::exchange,
    wait::eventually,
};

use super::{if_end, keyed, node, offsets, refused};
use crate::transactions::fixtures::{append, appending, transact};

#[tokio::test]
async fn concurrent_repeats_commit_once_and_only_a_commit_uses_up_the_key() {
    let node = node().await;
    let send = |end, value| {
        transact(
            &node.channel,
            keyed("k", if_end("a", end, appending([append("a", 0, &[value])]))),
        )
    };
    refused(
        send(1, "x").await,
        ErrorReason::ExpectedOffsetMismatch,
        "conditions[0]",
    );
    let responses = try_join_all((0..8).map(|_| send(0, "x"))).await.unwrap();
    assert_eq!(responses.iter().filter(|it| !it.duplicate).count(), 1);
    assert!(responses.iter().all(|it| offsets(it) == [0]));
    for (end, value) in [(0, "y"), (1, "x")] {
        refused(
            send(end, value).await,
            ErrorReason::IdempotencyKeyReused,
            "",
        );
    }
    assert_eq!(node.values("a", 0, 0).await, ["x"]);
}

#[tokio::test]
async fn a_late_attempt_of_a_refused_transaction_does_not_commit_even_after_a_crash() {
    let mut cluster = Cluster::single().await;
    cluster.create_topic("a", 1, 1).await;
    let send = async |channel, key| {
        let request = keyed(key, if_end("a", 1, appending([append("a", 0, &["x"])])));
        eventually("the outcome is known", async || {
            match transact(channel, request.clone()).await {
                Err(status) if status.code() == tonic::Code::Unavailable => None,
                outcome => Some(outcome),
            }
        })
        .await
    };
    let (node, reason) = (
        &channel(cluster[0].address()),
        ErrorReason::ExpectedOffsetMismatch,
    );
    refused(send(node, "k").await, reason, "conditions[0]");
    transact(node, appending([append("a", 0, &["first"])]))
        .await
        .unwrap();
    cluster[0].kill();
    cluster[0].start();
    cluster.ready().await;
    refused(send(node, "k").await, reason, "conditions[0]");
    assert_eq!(offsets(&send(node, "new").await.unwrap()), [1]);
}

#[tokio::test]
async fn a_repeat_tells_the_outcome_after_a_restart_and_when_its_topic_is_gone() {
    let directory = tempfile::tempdir().unwrap();
    let node = TestNode::start(config(Some(directory.path()))).await;
    node.create_topic("a", 1).await;
    let request = keyed("k", appending([append("a", 0, &["x"])]));
    let first = transact(&node.channel, request.clone()).await.unwrap();
    let node = node.restart(config(Some(directory.path()))).await;
    let second = transact(&node.channel, request.clone()).await.unwrap();
    assert!(second.duplicate);
    assert_eq!(
        (offsets(&second), &second.transaction_id),
        (vec![0], &first.transaction_id)
    );
    let delete = v1::DeleteTopicRequest {
        name: "a".to_owned(),
        topic_id: None,
    };
    node.topics().delete_topic(delete).await.unwrap();
    assert_eq!(
        transact(&node.channel, request.clone()).await.unwrap(),
        second
    );
    refused(
        transact(&node.channel, keyed("new", request)).await,
        ErrorReason::UnknownTopic,
        "appends[0]",
    );
}

#[tokio::test]
async fn over_http_the_key_may_be_a_header() {
    let node = node().await;
    let body = r#"{"appends": [{"topic": "a", "partition": 0, "records": [{"value": "eA=="}]}]}"#;
    for (key, status) in [("k", 200), ("k", 200), ("", 400)] {
        let request = format!(
            "POST /kelda.v1.TransactionService/Transact HTTP/1.1\r\nhost: localhost\r\nconnection: close\r\n\
             content-type: application/json\r\nidempotency-key: {key}\r\ncontent-length: {}\r\n\r\n{body}",
            body.len()
        );
        let page = exchange(node.node.address(), request.as_bytes()).await;
        assert_eq!(page.status, status, "{}", page.text());
    }
    assert_eq!(node.values("a", 0, 0).await, ["x"]);
}

#[tokio::test]
async fn every_node_tells_the_same_outcome_also_after_the_loss_of_a_home() {
    let mut cluster = Cluster::start(3).await;
    cluster.create_topic("a", 1, 3).await;
    let channels: Vec<_> = cluster.addresses().into_iter().map(channel).collect();
    let request = |end: i64| {
        keyed(
            &end.to_string(),
            if_end("a", end, appending([append("a", 0, &["x"])])),
        )
    };
    let outcome = async |at: usize, end| {
        eventually("the outcome is known", async || {
            match transact(&channels[at], request(end)).await {
                Err(status) if status.code() == tonic::Code::Unavailable => None,
                outcome => Some(outcome),
            }
        })
        .await
    };
    for at in 0..3 {
        refused(
            outcome(at, 99).await,
            ErrorReason::ExpectedOffsetMismatch,
            "conditions[0]",
        );
    }
    for end in 0..24 {
        assert_eq!(offsets(&outcome(0, end).await.unwrap()), [end]);
    }
    cluster[0].kill();
    for end in 0..24 {
        let repeat = outcome(1, end).await.unwrap();
        assert_eq!((repeat.duplicate, offsets(&repeat)), (true, vec![end]));
    }
}

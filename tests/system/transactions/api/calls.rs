//! Results, refusals and limits.

use kelda_proto::{
    TRANSACTIONS_TOPIC,
    v1::{self, ErrorReason, transaction_service_client::TransactionServiceClient},
};
use support::record;
use tonic_types::StatusExt as _;

use super::{if_end, keyed, node, offsets, refused};
use crate::transactions::fixtures::{append, appending, transact};

/// Records that go where their keys say. Each has its index as key and value.
fn spread(topic: &str, count: i32) -> v1::TransactAppend {
    let records = (0..count).map(|it| v1::LogRecord {
        key: Some(it.to_string().into()),
        ..record(&it.to_string())
    });
    v1::TransactAppend {
        partition: None,
        records: records.collect(),
        ..append(topic, 0, &[])
    }
}

#[tokio::test]
async fn each_append_hears_where_its_records_are() {
    let node = node().await;
    node.produce_values("a", &["before"]).await;
    let request = appending([
        append("a", 0, &["x", "y"]),
        spread("b", 20),
        append("a", 0, &["z"]),
    ]);
    let response = transact(&node.channel, request).await.unwrap();
    assert_eq!(offsets(&response), [1, 0, 0, 3]);
    assert_eq!(node.values("a", 0, 1).await, ["x", "y", "z"]);
    for ack in &response.appends[1].partitions {
        let indexes: Vec<_> = ack.record_indexes.iter().map(i32::to_string).collect();
        assert_eq!(node.values("b", ack.partition, 0).await, indexes);
    }
    assert_eq!(
        node.metric("kelda_transactions_committed_total").await,
        Some(1.0)
    );
    let mut service = TransactionServiceClient::new(node.channel.clone());
    let listed = service
        .list_transactions(v1::ListTransactionsRequest::default())
        .await;
    let listed = listed.unwrap().into_inner();
    assert_eq!(
        (listed.total_count, listed.unavailable_partitions),
        (0, vec![])
    );
    for transaction_id in [response.transaction_id, "99-1-1".to_owned(), String::new()] {
        let aborted = service.abort_transaction(v1::AbortTransactionRequest { transaction_id });
        refused(aborted.await, ErrorReason::UnknownTransaction, "");
    }
}

#[tokio::test]
async fn a_refusal_names_its_item_and_takes_no_offsets() {
    let node = node().await;
    let good = || append("a", 0, &["x"]);
    let outdated = transact(&node.channel, if_end("b", 7, appending([good()]))).await;
    refused(
        outdated,
        ErrorReason::ExpectedOffsetMismatch,
        "conditions[0]",
    );
    for (bad, reason) in [
        (append("gone", 0, &["x"]), ErrorReason::UnknownTopic),
        (append("b", 2, &["x"]), ErrorReason::UnknownPartition),
        (
            append("b", 0, &[&"x".repeat(1 << 20)]),
            ErrorReason::RecordTooLarge,
        ),
        (
            append(TRANSACTIONS_TOPIC, 0, &["x"]),
            ErrorReason::InvalidField,
        ),
        (
            v1::TransactAppend {
                topic_id: Some(99),
                ..good()
            },
            ErrorReason::TopicReplaced,
        ),
    ] {
        refused(
            transact(&node.channel, appending([good(), bad])).await,
            reason,
            "appends[1]",
        );
    }
    let empty = transact(&node.channel, appending([good(), append("b", 0, &[])])).await;
    let details = refused(empty, ErrorReason::InvalidField, "appends[1]").get_details_bad_request();
    assert_eq!(
        details.unwrap().field_violations[0].field,
        "appends[1].records"
    );
    assert_eq!(node.produce_values("a", &["first"]).await, 0);
}

#[tokio::test]
async fn a_transaction_may_reach_its_limits_but_not_pass_them() {
    let node = node().await;
    node.create_topic("wide", 257).await;
    let many = |count| appending(vec![append("a", 0, &["x"]); count]);
    let wide = |count| appending((0..count).map(|it| append("wide", it, &["x"])));
    let acking = |groups: i32, ranges| {
        let ack = |it: i32| v1::TransactAck {
            group: it.to_string(),
            ranges: vec![v1::OffsetRange::default(); ranges],
            ..Default::default()
        };
        v1::TransactRequest {
            acks: (0..groups).map(ack).collect(),
            ..Default::default()
        }
    };
    let scattered = keyed("k", appending(vec![spread("wide", 110); 1024]));
    for request in [
        scattered,
        many(1025),
        wide(257),
        acking(17, 1),
        acking(1, 20_001),
    ] {
        refused(
            transact(&node.channel, request).await,
            ErrorReason::TransactionTooLarge,
            "",
        );
    }
    for request in [many(0), keyed(&"k".repeat(256), many(1))] {
        refused(
            transact(&node.channel, request).await,
            ErrorReason::InvalidField,
            "",
        );
    }
    let large = appending(vec![append("b", 0, &[&"x".repeat(1_048_000)]); 16]);
    for (request, last) in [(many(1024), 1023), (wide(256), 0), (large, 15)] {
        let response = transact(&node.channel, request).await.unwrap();
        assert_eq!(offsets(&response).last(), Some(&last));
    }
    assert_eq!(node.values("b", 0, 0).await.len(), 16);
}

#[tokio::test]
async fn the_topic_of_the_homes_is_not_listed_and_cannot_be_deleted() {
    let node = node().await;
    transact(&node.channel, appending([append("a", 0, &["x"])]))
        .await
        .unwrap();
    for (prefix, names) in [("", &["a", "b"][..]), ("__t", &[TRANSACTIONS_TOPIC])] {
        let request = v1::ListTopicsRequest {
            prefix: prefix.to_owned(),
            ..Default::default()
        };
        let listed = node
            .topics()
            .list_topics(request)
            .await
            .unwrap()
            .into_inner();
        assert!(listed.topics.iter().map(|it| &it.name).eq(names));
    }
    let request = v1::DeleteTopicRequest {
        name: TRANSACTIONS_TOPIC.to_owned(),
        topic_id: None,
    };
    refused(
        node.topics().delete_topic(request).await,
        ErrorReason::InvalidField,
        "",
    );
}

#[tokio::test]
async fn a_node_without_the_topic_of_the_homes_calls_it_unknown_so_that_its_creator_asks_again() {
    let request = v1::GetTopicRequest {
        name: TRANSACTIONS_TOPIC.to_owned(),
        topic_id: None,
    };
    let node = support::TestNode::ephemeral().await;
    let status = node.topics().get_topic(request).await.unwrap_err();
    support::assert_refused(&status, tonic::Code::NotFound, ErrorReason::UnknownTopic);
}

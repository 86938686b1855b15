//! Commits, aborts and fencing.

use kelda_proto::v1::{self, transaction_service_client::TransactionServiceClient};
use support::{
    cluster::Cluster,
    kafka::{addresses, cluster},
};

use super::*;
use crate::transactions::fixtures::run;

#[tokio::test]
async fn records_appear_at_the_commit_and_aborted_ones_take_no_offsets() {
    let (node, mut writer) = start().await;
    assert_eq!(writer.end(COMMIT).await, Code::INVALID_TXN_STATE);
    assert_eq!(writer.write(0, "aborted").await, 0);
    assert_eq!(writer.end(ABORT).await, Code::NONE);
    assert_eq!(writer.end(ABORT).await, Code::NONE);
    assert_eq!(writer.end(COMMIT).await, Code::INVALID_TXN_STATE);

    assert_eq!(writer.write(0, "a").await, 0);
    assert_eq!(writer.write(0, "b").await, 1);
    assert_eq!(writer.write(1, "c").await, 0);
    writer.kafka.produce(TOPIC, 0, batch(&["plain"])).await;
    writer.sequences[0] -= 1;
    assert_eq!(writer.produce(0, "b").await, Ok(1));
    assert_eq!(writer.values(0).await, ["plain"]);
    assert_eq!(writer.values(1).await, NOTHING);

    assert_eq!(writer.end(COMMIT).await, Code::NONE);
    assert_eq!(writer.end(COMMIT).await, Code::NONE);
    assert_eq!(writer.end(ABORT).await, Code::INVALID_TXN_STATE);
    assert_eq!(writer.values(0).await, ["plain", "a", "b"]);
    assert_eq!(node.values(TOPIC, 1, 0).await, ["c"]);
}

/// KafkaJS gives the sequence of a failed batch to the first one of its next transaction.
#[tokio::test]
async fn the_sequence_of_an_aborted_batch_gets_no_ack_even_if_the_log_takes_nothing() {
    let directory = tempfile::tempdir().unwrap();
    let config = |free_floor_bytes| kelda_server::config::Config {
        kafka_port: Some(0),
        free_floor_bytes,
        ..support::config(Some(directory.path()))
    };
    let node = TestNode::start(config(support::config(None).free_floor_bytes)).await;
    node.create_topic(TOPIC, 1).await;
    let mut writer = Writer::start(Kafka::to(&node).await).await;
    writer.write(0, "aborted").await;
    assert_eq!(writer.end(ABORT).await, Code::NONE);
    writer.sequences[0] -= 1;
    assert_eq!(writer.add(&[0]).await, [Code::NONE]);
    let produced = writer.produce(0, "next").await;
    assert_eq!(produced, Err(Code::OUT_OF_ORDER_SEQUENCE_NUMBER));

    let node = node.restart(config(1 << 60)).await;
    writer.kafka = Kafka::to(&node).await;
    let produced = writer.produce(0, "next").await;
    assert_eq!(produced, Err(Code::KAFKA_STORAGE_ERROR));
}

#[tokio::test]
async fn no_aborted_sequence_gets_an_ack_after_a_later_batch_has_overtaken_it() {
    let (_node, mut writer) = start().await;
    for _ in 0..=kelda_proto::limits::SESSION_RECENT_MAX {
        writer.write(0, "aborted").await;
    }
    assert_eq!(writer.end(ABORT).await, Code::NONE);
    let last_aborted = writer.sequences[0] - 1;
    writer.write(0, "later").await;
    for sequence in [last_aborted, 0] {
        writer.sequences[0] = sequence;
        let produced = writer.produce(0, "overtaken").await;
        assert_eq!(produced, Err(Code::OUT_OF_ORDER_SEQUENCE_NUMBER));
    }
}

#[tokio::test]
async fn only_added_partitions_take_records_and_they_need_not_get_any() {
    let (node, mut writer) = start().await;
    let refused = [
        Code::OPERATION_NOT_ATTEMPTED,
        Code::UNKNOWN_TOPIC_OR_PARTITION,
    ];
    assert_eq!(writer.add(&[0, 2]).await, refused);
    assert_eq!(writer.add(&[1]).await, [Code::NONE]);
    assert_eq!(writer.produce(0, "a").await, Err(Code::INVALID_TXN_STATE));
    assert_eq!(writer.stage_as("", -1, 1).await, Code::INVALID_TXN_STATE);
    assert_eq!(writer.add_group().await, Code::NONE);
    assert_eq!(writer.end(COMMIT).await, Code::NONE);

    writer.write(0, "old").await;
    let delete = DeleteTopicsRequest {
        topic_names: vec![TOPIC.to_owned()],
        timeout_ms: 30_000,
    };
    writer.kafka.call(delete).await;
    node.create_topic(TOPIC, 2).await;
    assert_eq!(writer.produce(0, "new").await, Err(Code::INVALID_TXN_STATE));
    assert_eq!(writer.end(ABORT).await, Code::NONE);
    assert_eq!(writer.values(0).await, NOTHING);
}

#[tokio::test]
async fn a_new_producer_aborts_and_fences_the_old_one() {
    let (node, mut old) = start().await;
    old.write(0, "zombie").await;
    old.stage(1).await;
    let mut new = Writer::start(Kafka::to(&node).await).await;
    assert_eq!((new.id, new.epoch), (old.id, old.epoch + 1));
    new.write(1, "a").await;
    assert_eq!(old.produce(0, "b").await, Err(Code::INVALID_PRODUCER_EPOCH));
    assert_eq!(old.stage_as("", -1, 2).await, Code::INVALID_PRODUCER_EPOCH);
    assert_eq!(old.add(&[1]).await, [Code::PRODUCER_FENCED]);
    assert_eq!(old.end(COMMIT).await, Code::PRODUCER_FENCED);
    assert_eq!(old.init(1000).await, Code::PRODUCER_FENCED);
    new.write(0, "c").await;
    assert_eq!(new.end(COMMIT).await, Code::NONE);
    assert_eq!(new.values(0).await, ["c"]);
    assert_eq!(new.offset(false).await, Ok(-1));

    let mut repeat = new.over(Kafka::to(&node).await);
    assert_eq!(new.init(900_001).await, Code::INVALID_TRANSACTION_TIMEOUT);
    for writer in [&mut new, &mut repeat] {
        assert_eq!((writer.init(900_000).await, writer.epoch), (Code::NONE, 2));
    }
}

#[tokio::test]
async fn after_an_operators_abort_the_producer_cannot_commit_the_rest() {
    let (node, mut writer) = start().await;
    let mut service = TransactionServiceClient::new(node.channel.clone());
    writer.write(0, "first half").await;
    writer.stage(1).await;
    let listed = service.list_transactions(v1::ListTransactionsRequest::default());
    let open = listed.await.unwrap().into_inner().transactions.remove(0);
    assert_eq!(open.transactional_id, "payments");
    assert_eq!([open.topics, open.groups], [[TOPIC], [GROUP]]);
    let abort = v1::AbortTransactionRequest {
        transaction_id: open.transaction_id,
    };
    service.abort_transaction(abort.clone()).await.unwrap();
    assert_eq!(writer.add(&[1]).await, [Code::INVALID_PRODUCER_EPOCH]);
    assert_eq!(writer.end(COMMIT).await, Code::INVALID_PRODUCER_EPOCH);
    assert_eq!(writer.end(ABORT).await, Code::NONE);
    writer.write(0, "next").await;
    let repeated = service.abort_transaction(abort).await.unwrap_err();
    assert_eq!(repeated.code(), tonic::Code::NotFound);
    assert_eq!(writer.end(COMMIT).await, Code::NONE);
    assert_eq!(writer.values(0).await, ["next"]);
}

#[tokio::test]
async fn an_open_transaction_spans_all_nodes_and_outlasts_their_crash() {
    let mut cluster = cluster(3, &[]).await;
    cluster.create_topic(TOPIC, 2, 3).await;
    let ports = addresses(&cluster);
    let mut writer = Writer::start(Kafka::connect(ports[0]).await).await;
    for (at, value) in ["a", "b", "c"].into_iter().enumerate() {
        writer.kafka = Kafka::connect(ports[at]).await;
        assert_eq!(writer.write(0, value).await, at as i64);
    }
    writer.stage(7).await;
    for node in cluster.nodes() {
        node.kill();
    }
    for node in cluster.nodes() {
        node.start();
    }
    cluster.ready().await;
    let reconnect = async || writer.over(Kafka::connect(ports[1]).await);
    let produce = || async { reconnect().await.produce(0, "d").await.ok() };
    assert_eq!(eventually("the producer goes on", produce).await, 3);
    let commit = || async { (reconnect().await.end(COMMIT).await == Code::NONE).then_some(()) };
    eventually("it commits", commit).await;
    assert_eq!(reconnect().await.values(0).await, ["a", "b", "c", "d"]);
    assert_eq!(reconnect().await.offset(true).await, Ok(7));
}

/// Kills the only replica of one of the two partitions of an open transaction. Returns the place of a running node too.
async fn lose_part() -> (Cluster, usize, Writer) {
    let mut cluster = cluster(3, &["--rebalance-interval=1h"]).await;
    cluster.create_topic(TOPIC, 2, 1).await;
    let lost = cluster.leader(TOPIC, 0, None).await;
    let at = (lost + 1) % 3;
    let mut writer = Writer::start(Kafka::connect(addresses(&cluster)[at]).await).await;
    writer.write(0, "lost").await;
    writer.write(1, "other").await;
    cluster[lost].kill();
    (cluster, at, writer)
}

#[tokio::test]
async fn a_forced_recovery_names_the_commit_that_has_waited_for_its_partition() {
    let (cluster, at, writer) = lose_part().await;
    let reconnect = async || writer.over(Kafka::connect(addresses(&cluster)[at]).await);
    eventually("the other part is visible", async || {
        reconnect().await.end(COMMIT).await;
        reconnect().await.values(1).await.pop()
    })
    .await;
    let (code, said) = run(&cluster, at, "cluster recover-partitions --yes").await;
    assert_eq!(code, Some(6), "{said}");
    assert!(said.contains("lost its part in topic orders"), "{said}");
}

#[tokio::test]
async fn a_forced_recovery_names_an_open_transaction_and_the_command_that_undoes_it() {
    let (cluster, at, mut writer) = lose_part().await;
    let (code, said) = run(&cluster, at, "cluster recover-partitions --yes").await;
    assert_eq!(code, Some(6), "{said}");
    let (_, advice) = said.split_once("while it is open, kelda ").unwrap();
    let (abort, _) = advice.split_once(" undoes").unwrap();
    assert_eq!(run(&cluster, at, abort).await.0, Some(0));
    assert_ne!(writer.end(COMMIT).await, Code::NONE);
    assert_eq!(writer.values(1).await, NOTHING);
}

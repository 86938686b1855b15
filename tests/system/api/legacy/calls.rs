//! The calls of the legacy port, against a real broker.

use old::{RecordFormat, consume_response::Event};
use support::cluster::Ports;

use super::*;

#[tokio::test]
async fn plain_records_are_stored_whole_whatever_their_keys() {
    let (node, old) = start().await;
    let mut stream = old.stream().await;
    let mut sent = Vec::new();
    for key in [
        None,
        Some(&b""[..]),
        Some(b"invoice-1"),
        Some(b"\x0a\x04anna"),
    ] {
        for value in [None, Some(&b"paid"[..])] {
            let request = plain(vec![record(key, value)]);
            old.produce(request.clone()).await.expect("produced");
            stream.send(request).await;
            assert!(matches!(stream.ack().await, Ok(ack::Result::Ok(_))));
            sent.extend([record(key, value), record(key, value)]);
        }
    }
    let fetched = old.fetch(0, RecordFormat::Records).await.expect("fetched");
    let stored = fetched.records.into_iter().filter_map(|it| it.record);
    let stored = stored.inspect(|it| assert!(it.timestamp_ms > 0));
    let stored = stored.map(|it| old::Record {
        timestamp_ms: 0,
        ..it
    });
    assert_eq!(stored.collect::<Vec<_>>(), sent);
    assert_eq!(node.values(TOPIC, 0, 14).await, ["paid", "paid"]);
}

#[tokio::test]
async fn batches_of_every_compression_come_back_as_they_were_sent() {
    let (node, old) = start().await;
    let mut following = old.follow().await;
    for (offset, codec) in (0..).zip(CODECS) {
        let ack = old.produce(packed(codec)).await.expect("produced");
        assert_eq!(ack.base_offset, offset);
        let fetched = old
            .fetch(offset, RecordFormat::Batches)
            .await
            .expect("fetched");
        assert_eq!(fetched.batches[0].batch, packed(codec).batch);
        let Some(Event::Records(got)) = next(&mut following).await.expect("open").event else {
            panic!("records come next");
        };
        assert_eq!(got.batches, fetched.batches);
    }
    assert_eq!(node.values(TOPIC, 0, 0).await, ["v"; 4]);
    let unknown = old.produce(packed((v1::Compression::Gzip, 4))).await;
    assert_error(
        &unknown.expect_err("refused"),
        Code::InvalidArgument,
        "INVALID_FIELD",
    );
}

#[tokio::test]
async fn trims_and_fetches_mean_what_they_meant() {
    let (node, old) = start().await;
    node.produce_values(TOPIC, &["a", "b", "c"]).await;
    for (before, log_start) in [(0, 0), (1, 1), (-1, 3)] {
        assert_eq!(old.trim(before).await.expect("trimmed"), log_start);
    }
    let trimmed = old.fetch(0, RecordFormat::Records).await;
    assert_error(
        &trimmed.expect_err("refused"),
        Code::OutOfRange,
        "OFFSET_OUT_OF_RANGE",
    );
}

#[tokio::test]
async fn errors_have_their_old_form_in_headers_and_in_acks() {
    let (_node, old) = start().await;
    let mismatch = old::ProduceRequest {
        expected_offset: Some(9),
        ..packed(CODECS[0])
    };
    let refused = old.produce(mismatch.clone()).await.expect_err("refused");
    let metadata = assert_error(
        &refused,
        Code::FailedPrecondition,
        "EXPECTED_OFFSET_MISMATCH",
    );
    let mut stream = old.stream().await;
    stream.send(mismatch).await;
    let Ok(ack::Result::Error(error)) = stream.ack().await else {
        panic!("the append fails, and the stream goes on");
    };
    assert_eq!(
        (error.code, error.reason, error.metadata),
        (9, 13, metadata)
    );
    for name in ["", "no name"] {
        let name = name.to_owned();
        let found = old.topics().get_topic(old::GetTopicRequest { name }).await;
        assert_error(
            &found.expect_err("refused"),
            Code::NotFound,
            "UNKNOWN_TOPIC",
        );
    }
    let mut groups = v1::group_service_client::GroupServiceClient::new(old.0.clone());
    let listed = groups.list_groups(v1::ListGroupsRequest::default()).await;
    assert_eq!(listed.expect_err("refused").code(), Code::Unimplemented);
}

#[tokio::test]
async fn a_stream_that_follows_keeps_the_partitions_of_its_start() {
    let (node, old) = start().await;
    let mut following = old.follow().await;
    let add = old::AddPartitionsRequest {
        name: TOPIC.to_owned(),
        partition_count: 2,
    };
    let grown = old
        .topics()
        .add_partitions(add.clone())
        .await
        .expect("added");
    let partitions = grown.into_inner().topic.expect("a topic").partitions;
    assert_eq!(partitions[1].replicas, [1]);
    let again = old.topics().add_partitions(add).await.expect_err("refused");
    assert_error(&again, Code::InvalidArgument, "INVALID_FIELD");
    node.produce_at(TOPIC, 1, &[1]).await;
    node.produce_at(TOPIC, 0, &[1]).await;
    let event = next(&mut following).await.expect("open").event;
    assert!(
        matches!(&event, Some(Event::Records(it)) if it.partition == 0),
        "{event:?}"
    );
}

#[tokio::test]
async fn the_cluster_is_told_without_its_own_topic_its_secret_and_its_ordinary_port() {
    let ports = Ports::cluster();
    let cluster_port = ports.cluster.expect("it has one");
    let (node, old) = start_with(Config {
        cluster_port,
        ..config(None)
    })
    .await;
    let committed = support::queue::commit(&node.channel, "billing", &[0]).await;
    committed.expect("committed");
    let all = node
        .topics()
        .list_topics(v1::ListTopicsRequest::default())
        .await;
    assert_eq!(all.expect("listed").into_inner().topics.len(), 2);

    let listed = old
        .topics()
        .list_topics(old::ListTopicsRequest::default())
        .await;
    assert_eq!(listed.expect("listed").into_inner().topics.len(), 1);
    let status = old.cluster().get_status(old::GetStatusRequest {}).await;
    let status = status.expect("told").into_inner();
    assert_eq!((status.topic_count, status.partition_count), (1, 1));
    assert_eq!(status.cluster_id.len(), node.node.cluster_id().len());
    assert_ne!(status.cluster_id, node.node.cluster_id());
    let address = legacy_address(&node).to_string();
    assert_eq!(status.node.expect("a node").address, address);
}

#[tokio::test]
async fn a_node_has_no_legacy_port_unless_it_is_told_and_names_the_flag_if_it_is_taken() {
    let node = TestNode::ephemeral().await;
    assert_eq!(node.node.server().legacy_address(), None);
    let legacy_port = Some(node.node.address().port());
    let second = kelda_server::node::Node::start(Config {
        legacy_port,
        ..config(None)
    })
    .await;
    let error = second.err().expect("it does not start").to_string();
    assert!(error.contains("--legacy-port"), "{error}");
}

//! A topic that is deleted and created again is another topic: whoever goes on with offsets of the old one hears so.

use std::time::Duration;

use kelda_client::{Client, Event, Options, ProducerOptions, Retry};
use kelda_proto::{
    payload,
    v1::{
        AddPartitionsRequest, ConsumeRequest, DeleteRecordsRequest, DeleteTopicRequest,
        ErrorReason, FetchRequest, GetRecordRequest, GetTopicRequest, ListOffsetsRequest,
        PartitionTrim, ProduceAppend, ProduceHello, ProduceRequest, StartPosition, Topic,
        TopicConfig, TransferLeadershipRequest, UpdateTopicRequest, WatchClusterRequest,
        WatchClusterResponse, partition_trim, watch_cluster_response,
    },
};
use support::{
    TestNode,
    appender::{Appender, hello, outcome},
    assert_refused,
    cluster::Proxy,
    reader::{Reader, follow},
    record,
    wait::soon,
};
use tonic::{Code, Status, Streaming};

/// Deletes the topic and creates it again, with more records than it had.
async fn replace(node: &TestNode) -> Topic {
    let request = DeleteTopicRequest {
        name: "orders".to_owned(),
        topic_id: None,
    };
    node.topics().delete_topic(request).await.expect("deleted");
    let topic = node.create_topic("orders", 1).await;
    node.produce_values("orders", &["new 0", "new 1", "new 2", "new 3"])
        .await;
    topic
}

fn assert_replaced(status: &Status, before: &Topic, now: &Topic) {
    let reason = ErrorReason::TopicReplaced;
    let metadata = assert_refused(status, Code::FailedPrecondition, reason);
    assert_eq!(metadata["expected_topic_id"], before.id.to_string());
    assert_eq!(metadata["topic_id"], now.id.to_string());
}

#[tokio::test]
async fn calls_that_demand_the_old_topic_are_refused_by_the_new_one() {
    let node = TestNode::ephemeral().await;
    let before = node.create_topic("orders", 1).await;
    node.produce_values("orders", &["old 0", "old 1"]).await;
    let now = replace(&node).await;
    let fetch = |topic_id| FetchRequest {
        topic: "orders".to_owned(),
        start: Some(StartPosition::at(2)),
        topic_id,
        ..FetchRequest::default()
    };
    let consume = |topic_id| ConsumeRequest {
        topic_id,
        ..follow("orders")
    };
    let produce = |topic_id| ProduceRequest {
        topic: "orders".to_owned(),
        payload: payload::records(vec![record("x")]),
        topic_id,
        ..ProduceRequest::default()
    };
    let stream = |topic_id| ProduceHello {
        topic_id,
        ..hello("orders")
    };

    let old = Some(before.id);
    let refused = node.consume().fetch(fetch(old)).await.expect_err("old");
    assert_replaced(&refused, &before, &now);
    let refused = Reader::open(&node.channel, consume(old)).await;
    assert_replaced(&refused.err().expect("old"), &before, &now);
    let refused = node.produce().produce(produce(old)).await.expect_err("old");
    assert_replaced(&refused, &before, &now);
    let refused = Appender::open(&node, stream(old)).await;
    assert_replaced(&refused.err().expect("old"), &before, &now);

    // Whoever demands the new one, or none, gets it and hears its id.
    for topic_id in [Some(now.id), None] {
        let fetched = node.consume().fetch(fetch(topic_id)).await.expect("read");
        assert_eq!(fetched.into_inner().topic_id, now.id);
        let reader = Reader::open(&node.channel, consume(topic_id)).await;
        assert_eq!(reader.expect("opened").started.topic_id, now.id);
        let produced = node.produce().produce(produce(topic_id)).await;
        let produced = produced.expect("stored").into_inner();
        assert_eq!(produced.topic_id, now.id);
        let appender = Appender::open(&node, stream(topic_id)).await;
        assert_eq!(appender.expect("opened").welcome.topic_id, now.id);
    }
    // An id that no topic has yet is not waited for.
    let unknown = node.consume().fetch(fetch(Some(now.id + 1000))).await;
    let reason = ErrorReason::TopicReplaced;
    assert_refused(
        &unknown.expect_err("none"),
        Code::FailedPrecondition,
        reason,
    );
}

/// What a call about a topic by its name, with `topic_id`, comes to.
async fn administer(node: &TestNode, call: &str, topic_id: Option<u64>) -> Result<(), Status> {
    let name = "orders".to_owned();
    let mut topics = node.topics();
    match call {
        "get" => {
            let request = GetTopicRequest { name, topic_id };
            topics.get_topic(request).await.map(drop)
        }
        "update" => {
            let request = UpdateTopicRequest {
                name,
                topic_id,
                config: Some(TopicConfig {
                    retention_ms: Some(1_000_000),
                    ..TopicConfig::default()
                }),
                ..UpdateTopicRequest::default()
            };
            topics.update_topic(request).await.map(drop)
        }
        "add partitions" => {
            let request = AddPartitionsRequest {
                name,
                topic_id,
                partition_count: 2,
            };
            topics.add_partitions(request).await.map(drop)
        }
        "list offsets" => {
            let request = ListOffsetsRequest {
                topic: name,
                topic_id,
                position: Some(StartPosition::at(0)),
                ..ListOffsetsRequest::default()
            };
            topics.list_offsets(request).await.map(drop)
        }
        "delete records" => {
            let request = DeleteRecordsRequest {
                topic: name,
                topic_id,
                partitions: vec![PartitionTrim {
                    partition: 0,
                    records: Some(partition_trim::Records::BeforeOffset(1)),
                }],
            };
            let deleted = topics.delete_records(request).await?.into_inner();
            assert_eq!(Some(deleted.topic_id), topic_id);
            Ok(())
        }
        "get a record" => {
            let request = GetRecordRequest {
                topic: name,
                partition: 0,
                offset: 1,
                topic_id,
            };
            node.consume().get_record(request).await.map(drop)
        }
        "delete" => {
            let request = DeleteTopicRequest { name, topic_id };
            topics.delete_topic(request).await.map(drop)
        }
        _ => unreachable!("no such call: {call}"),
    }
}

#[tokio::test]
async fn administration_that_demands_the_old_topic_leaves_the_new_one_alone() {
    let node = TestNode::ephemeral().await;
    let before = node.create_topic("orders", 1).await;
    let now = replace(&node).await;
    // The last one of them ends it.
    let calls = [
        "get",
        "update",
        "list offsets",
        "get a record",
        "delete records",
        "add partitions",
        "delete",
    ];
    for call in calls {
        let Err(refused) = administer(&node, call, Some(before.id)).await else {
            panic!("{call} took the new topic for the old one");
        };
        assert_replaced(&refused, &before, &now);
    }
    assert_eq!(node.values("orders", 0, 0).await.len(), 4);
    for call in calls {
        if let Err(refused) = administer(&node, call, Some(now.id)).await {
            panic!("{call} of the topic that it demands: {refused}");
        }
    }
}

#[tokio::test]
async fn leadership_that_is_transferred_for_the_old_topic_stays_in_the_new_one() {
    let node = TestNode::ephemeral().await;
    let before = node.create_topic("orders", 1).await;
    let now = replace(&node).await;
    let request = |topic_id| TransferLeadershipRequest {
        topic: "orders".to_owned(),
        partition: 0,
        node_id: now.partitions[0].leader_id.expect("a new topic has one"),
        topic_id: Some(topic_id),
    };
    let mut cluster = node.cluster();
    let refused = cluster.transfer_leadership(request(before.id)).await;
    assert_replaced(&refused.expect_err("old"), &before, &now);
    let transferred = cluster.transfer_leadership(request(now.id)).await;
    transferred.expect("it leads already");
}

/// The topics of the partitions that a watcher hears of next.
async fn topics_heard_of(stream: &mut Streaming<WatchClusterResponse>) -> Vec<u64> {
    use watch_cluster_response::Event::{Change, State};
    loop {
        let message = stream.message().await.expect("goes on").expect("goes on");
        let Some(State(update) | Change(update)) = message.event else {
            continue;
        };
        if !update.partitions.is_empty() {
            return update.partitions.iter().map(|it| it.topic_id).collect();
        }
    }
}

#[tokio::test]
async fn a_watcher_hears_which_topic_a_partition_belongs_to() {
    let node = TestNode::ephemeral().await;
    let before = node.create_topic("orders", 1).await;
    let request = WatchClusterRequest::default();
    let watched = node.cluster().watch_cluster(request).await;
    let mut stream = watched.expect("opened").into_inner();
    let heard = soon("the old partition", topics_heard_of(&mut stream)).await;
    assert_eq!(heard, [before.id]);
    let now = replace(&node).await;
    soon("the new partition", async {
        while topics_heard_of(&mut stream).await != [now.id] {}
    })
    .await;
}

#[tokio::test]
async fn an_open_produce_stream_does_not_write_to_the_new_topic() {
    let node = TestNode::ephemeral().await;
    node.create_topic("orders", 1).await;
    let mut appender = Appender::open(&node, hello("orders"))
        .await
        .expect("opened");
    let append = |value| ProduceAppend {
        partition: Some(0),
        payload: payload::records(vec![record(value)]),
        ..ProduceAppend::default()
    };
    outcome(appender.ack_of(append("old")).await).expect("stored");
    replace(&node).await;
    let refused = outcome(appender.ack_of(append("late")).await);
    assert_eq!(refused, Err(ErrorReason::TopicReplaced));
    let values = node.values("orders", 0, 0).await;
    assert_eq!(values, ["new 0", "new 1", "new 2", "new 3"]);
}

/// A client that is quick to try again, by way of a proxy.
async fn client(proxy: &Proxy) -> Client {
    let options = Options {
        servers: vec![proxy.address().to_string()],
        retry: Retry {
            attempts: 1000,
            backoff: Duration::from_millis(10),
            backoff_max: Duration::from_millis(50),
        },
        ..Options::default()
    };
    Client::connect(options).await.expect("connected")
}

#[tokio::test]
async fn the_client_does_not_resume_in_the_new_topic() {
    let node = TestNode::ephemeral().await;
    node.create_topic("orders", 1).await;
    node.produce_values("orders", &["old 0", "old 1"]).await;
    let proxy = Proxy::start(node.node.address()).await;
    let client = client(&proxy).await;
    let request = ConsumeRequest {
        topic: "orders".to_owned(),
        follow: true,
        ..ConsumeRequest::default()
    };
    let mut consumer = client.consume(request).await.expect("opened");
    let producer = client.producer("orders", ProducerOptions::default()).await;
    let producer = producer.expect("opened");
    let event = soon("records", consumer.next()).await.expect("read");
    assert!(matches!(event, Some(Event::Records { next_offset: 2, .. })));

    // While the client is away, so that it hears nothing of it.
    proxy.cut();
    proxy.reset();
    replace(&node).await;
    proxy.heal();
    let error = loop {
        match soon("the end", consumer.next()).await {
            Ok(Some(Event::Heartbeat { .. })) => {}
            Ok(event) => panic!("it reads the new topic from the old offset: {event:?}"),
            Err(error) => break error,
        }
    };
    assert_eq!(error.reason(), Some(ErrorReason::TopicReplaced));

    let sent = producer.send(record("late")).await;
    let outcome = match sent {
        Ok(delivery) => soon("a result", delivery).await.map(drop),
        Err(error) => Err(error),
    };
    let error = outcome.expect_err("its topic is gone");
    assert_eq!(error.reason(), Some(ErrorReason::TopicReplaced));
    assert_eq!(node.values("orders", 0, 0).await.len(), 4);
}

//! A topic that is deleted and created again, seen through a node that has no replica of it.

use kelda_proto::v1::{
    DeleteTopicRequest, ErrorReason, consume_response::Event,
    topic_service_client::TopicServiceClient,
};

use super::ask::{self, TOPIC};
use support::{
    cluster::Cluster,
    connect,
    reader::{Reader, follow},
    wait::eventually,
};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_stream_from_another_node_does_not_go_on_in_the_new_topic() {
    let cluster = Cluster::start(3).await;
    cluster.create_topic(TOPIC, 1, 1).await;
    let leader = cluster.leader(TOPIC, 0, None).await;
    let addresses = cluster.addresses();
    for value in ["old 0", "old 1"] {
        ask::produce(addresses[leader], value)
            .await
            .expect("acknowledged");
    }
    let elsewhere = connect(addresses[(leader + 1) % 3]).await;
    let opened = Reader::open(&elsewhere, follow(TOPIC)).await;
    let mut reader = opened.expect("opened");
    let mut next = 0;
    while next < 2 {
        next = reader.records().await.next_offset;
    }

    let mut topics = TopicServiceClient::new(connect(addresses[leader]).await);
    let name = TOPIC.to_owned();
    let deleted = topics
        .delete_topic(DeleteTopicRequest {
            name,
            topic_id: None,
        })
        .await;
    deleted.expect("deleted");
    cluster.create_topic(TOPIC, 1, 1).await;
    for number in 0..4 {
        eventually("it is written", async || {
            ask::produce(addresses[0], &format!("new {number}"))
                .await
                .ok()
        })
        .await;
    }
    let ended = match reader.news().await {
        Err(status) => kelda_client::Error::from(status),
        Ok(Some(Event::Records(records))) => panic!("it reads the new topic: {records:?}"),
        other => panic!("not an error: {other:?}"),
    };
    let reasons = [ErrorReason::TopicReplaced, ErrorReason::UnknownTopic];
    let reason = ended.reason().expect("a reason");
    assert!(reasons.contains(&reason), "{ended:?}");
}

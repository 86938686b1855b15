//! The work of calls about many partitions, counted: on a busy machine, time says nothing.

use futures::future::join_all;
use kelda_proto::v1::{ConsumeRequest, TopicConfig, consume_service_client::ConsumeServiceClient};
use tonic::transport::Channel;

use super::Node;
use crate::{
    broker::{
        Acks, OpenStream, Start, Visibility,
        testing::{proof, slot_reads},
    },
    config::Config,
    middleware::auth::Authorizer,
    types::PartitionNumber,
};

const TOPIC: &str = "wide";
const PARTITIONS: i32 = 100;
/// A call may look at each partition a few times, and so may what goes on in the background meanwhile. One that looks at all
/// of them for each makes it a hundred.
const LOOKS_MAX: usize = 30;

async fn node() -> Node {
    let config = Config {
        ephemeral: true,
        port: 0,
        ..Config::default()
    };
    Node::start(config).await.unwrap()
}

#[tokio::test]
async fn no_call_about_many_partitions_looks_at_all_of_them_for_each() {
    let node = node().await;
    let broker = node.broker();
    let check = |call: &str| {
        let each = slot_reads(broker, TOPIC) / PARTITIONS as usize;
        assert!((1..=LOOKS_MAX).contains(&each), "{call}: {each}");
    };
    let create = proof(TOPIC);
    let created =
        broker
            .topics()
            .create_topic(&create, PARTITIONS, 1, TopicConfig::default(), false);
    created.await.unwrap();
    check("CreateTopic");
    broker
        .topics()
        .get_topic(&proof(TOPIC), None)
        .await
        .unwrap();
    check("GetTopic");
    let listed = broker
        .reader()
        .list_offsets(&proof(TOPIC), None, &[], Start::Latest)
        .await;
    let (_, offsets) = listed.unwrap();
    check("ListOffsets");
    let trims: Vec<_> = offsets
        .iter()
        .map(|it| (PartitionNumber(it.partition), None))
        .collect();
    broker
        .topics()
        .delete_records(&proof(TOPIC), None, &trims)
        .await
        .unwrap();
    check("DeleteRecords");
    let open = OpenStream {
        topic: TOPIC.to_owned(),
        topic_id: None,
        acks: Acks::Quorum,
        session_id: "producer".to_owned(),
        session_epoch: 0,
        with_sequences: true,
        wide_window: false,
        defers_refusals: false,
    };
    broker
        .producer()
        .open_stream(&proof(TOPIC), &open)
        .await
        .unwrap();
    check("ProduceStream");
    let channel = Channel::from_shared(format!("http://{}", node.address())).unwrap();
    let mut consumer = ConsumeServiceClient::new(channel.connect().await.unwrap());
    let follow = ConsumeRequest {
        topic: TOPIC.to_owned(),
        follow: true,
        ..ConsumeRequest::default()
    };
    let stream = consumer.consume(follow).await.unwrap();
    // It says where each partition starts.
    stream.into_inner().message().await.unwrap();
    check("Consume");
    node.shutdown().await;
}

#[tokio::test]
async fn those_who_ask_for_the_status_at_the_same_time_share_a_look_at_the_partitions() {
    let node = node().await;
    let broker = node.broker();
    let create = proof(TOPIC);
    let created =
        broker
            .topics()
            .create_topic(&create, PARTITIONS, 1, TopicConfig::default(), false);
    created.await.unwrap();
    slot_reads(broker, TOPIC);
    let asked = (0..100).map(|_| {
        broker
            .status()
            .get(Visibility::of(&Authorizer::unrestricted()))
    });
    for status in join_all(asked).await {
        let status = status.unwrap();
        assert_eq!(status.node.unwrap().leader_count, PARTITIONS);
        assert_eq!(status.leaderless_partition_count, 0);
    }
    let each = slot_reads(broker, TOPIC) / PARTITIONS as usize;
    assert!(each <= LOOKS_MAX, "{each}");
    node.shutdown().await;
}

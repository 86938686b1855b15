//! Streams of many partitions, on a server that reads few at a time.

use kelda_proto::v1::ConsumeRequest;
use kelda_server::rpc::Options;
use tokio::time::timeout;

use super::support::{PATIENCE, channel, connect, consumer, create_topic, info, node, serve_with};

fn follow(topic: &str) -> ConsumeRequest {
    ConsumeRequest {
        topic: topic.to_owned(),
        follow: true,
        ..ConsumeRequest::default()
    }
}

#[tokio::test]
async fn streams_read_so_many_partitions_and_those_of_few_are_always_taken() {
    let node = node().await;
    let roomy = channel(&node).await;
    create_topic(&roomy, "narrow", 1).await;
    create_topic(&roomy, "wide", 60).await;
    let options = Options {
        partitions_read_max: 100,
        ..Options::default()
    };
    let server = serve_with(&node, options);
    let mut consumer = consumer(&connect(server.address()).await);
    let mut streams = Vec::new();
    let refused = loop {
        assert!(streams.len() < 10, "there is no limit");
        match consumer.consume(follow("wide")).await {
            Ok(stream) => streams.push(stream),
            Err(status) => break status,
        }
    };
    assert_eq!(info(&refused).reason, "OVERLOADED", "{refused:?}");
    assert!(!streams.is_empty());
    consumer.consume(follow("narrow")).await.unwrap();
    drop(streams);
    // The server soon hears that they are gone.
    let again = async { while consumer.consume(follow("wide")).await.is_err() {} };
    timeout(PATIENCE, again).await.unwrap();
    server.shutdown(PATIENCE).await;
    node.shutdown().await;
}

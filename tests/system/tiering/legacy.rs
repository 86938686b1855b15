//! The stubs of release 0.1. `tests/releases/read.sh` has those of the later releases.

use kelda_legacy::old::{
    self, consume_response::Event, consume_service_client::ConsumeServiceClient,
};
use support::{TestNode, connect, wait::soon};

use crate::tiering::fixtures::{Bucket, Fault, Operation, TOPIC, cold, create, produce, tiered};

#[tokio::test]
async fn the_legacy_port_reads_across_both_tiers() {
    let bucket = Bucket::new();
    let mut config = bucket.config(None);
    config.legacy_port = Some(0);
    let node = TestNode::start(config).await;
    create(&node.channel, 1, tiered()).await;
    produce(&node.channel, 0, 0..200).await;
    cold(&node.channel, 0, 200).await;
    bucket.inject(&[Operation::Put], Fault::Freeze);
    produce(&node.channel, 0, 200..210).await;

    let channel = connect(node.node.server().legacy_address().unwrap()).await;
    let mut service = ConsumeServiceClient::new(channel);
    let request = old::ConsumeRequest {
        topic: TOPIC.into(),
        ..Default::default()
    };
    let mut stream = service.consume(request).await.unwrap().into_inner();
    let mut seen = Vec::new();
    while let Some(message) = soon("a message", stream.message()).await.unwrap() {
        if let Some(Event::Records(got)) = message.event {
            seen.extend(got.records.iter().map(|it| it.offset));
        }
    }
    assert_eq!(seen, Vec::from_iter(0..210_i64));
}

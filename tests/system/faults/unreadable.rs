//! A block of the disk that cannot be read any more, under a real process.

use kelda_proto::{
    payload,
    v1::{
        ErrorReason, FetchRequest, FetchResponse, ProduceRequest, StartPosition,
        consume_service_client::ConsumeServiceClient, produce_service_client::ProduceServiceClient,
    },
};
use tonic::{Code, Status};

use support::{
    TestNode, assert_refused, calls, config, files,
    process::{self, NodeProcess, Start},
    record,
};

const RECORDS: u8 = 8;
const DAMAGED: u8 = 5;

/// Long enough to have a block of its own.
fn value(number: u8) -> String {
    let letter = char::from(b'a' + number);
    letter.to_string().repeat(300_000)
}

async fn fetch(node: &NodeProcess, offset: u8) -> Result<FetchResponse, Status> {
    let request = FetchRequest {
        topic: "bad".to_owned(),
        start: Some(StartPosition::at(offset.into())),
        bytes_max: 16 << 20,
        ..FetchRequest::default()
    };
    let mut consume =
        ConsumeServiceClient::new(node.channel.clone()).max_decoding_message_size(32 << 20);
    Ok(consume.fetch(request).await?.into_inner())
}

async fn produce(node: &NodeProcess, topic: &str) {
    let request = ProduceRequest {
        topic: topic.to_owned(),
        partition: Some(0),
        payload: payload::records(vec![record("x")]),
        ..ProduceRequest::default()
    };
    let mut produce = ProduceServiceClient::new(node.channel.clone());
    produce.produce(request).await.expect("produced");
}

#[tokio::test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs LD_PRELOAD")]
async fn a_block_that_cannot_be_read_costs_its_records_and_nothing_else() {
    let directory = tempfile::tempdir().expect("a directory");
    let library = calls::library(directory.path());
    let data = directory.path().join("data");
    let node = TestNode::start(config(Some(&data))).await;
    for topic in ["bad", "good"] {
        node.create_topic(topic, 1).await;
    }
    for number in 0..RECORDS {
        node.produce_values("bad", &[&value(number)]).await;
    }
    node.node.shutdown().await;
    let (volume, places) = files::find(&data, &value(DAMAGED).as_bytes()[..10_000]);
    let place = places[0].to_string();

    let environment = [
        ("LD_PRELOAD", library.as_os_str()),
        ("UNREADABLE_FILE", volume.as_os_str()),
        ("UNREADABLE", place.as_ref()),
    ];
    let Start::Serves(node) = process::start_with(&data, 1 << 20, environment).await else {
        panic!("it does not start");
    };
    for _ in 0..3 {
        // What lies before the block comes, and ends in front of it.
        let before = fetch(&node, 0).await.expect("readable");
        assert_eq!(before.next_offset, i64::from(DAMAGED));
        let refused = fetch(&node, DAMAGED).await.expect_err("unreadable");
        assert_refused(&refused, Code::DataLoss, ErrorReason::CorruptData);
        assert!(refused.message().contains("cannot be read"), "{refused:?}");
        let behind = fetch(&node, DAMAGED + 1).await.expect("readable");
        assert!(behind.next_offset >= i64::from(RECORDS));
        produce(&node, "good").await;
        produce(&node, "bad").await;
    }
    let ended = node.stop().await;
    assert!(ended.in_order(), "{ended:?}");
}

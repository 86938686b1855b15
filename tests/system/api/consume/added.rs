//! Partitions that are added to a topic while a stream follows it.

use kelda_proto::v1::{
    AddPartitionsRequest, Boundary, ConsumeRequest, ErrorReason, PartitionStart,
    consume_response::Event, start_position::Position,
};
use tonic::Code;

use crate::api::consume::{node_with, produce_to};
use support::{
    TestNode, assert_refused,
    reader::{Reader, follow, start},
    record,
};

async fn add_partitions(node: &TestNode, partition_count: i32) {
    let request = AddPartitionsRequest {
        name: "orders".to_owned(),
        partition_count,
        topic_id: None,
    };
    let added = node.topics().add_partitions(request).await;
    added.expect("added");
}

#[tokio::test]
async fn a_stream_of_all_partitions_goes_on_with_those_that_are_added() {
    let node = node_with(&["a"]).await;
    let latest = ConsumeRequest {
        start: start(Position::Boundary(Boundary::Latest.into())),
        ..follow("orders")
    };
    let named = ConsumeRequest {
        partitions: vec![PartitionStart {
            partition: 0,
            start: None,
            ..Default::default()
        }],
        ..follow("orders")
    };
    let opened = Reader::open(&node.channel, latest).await;
    let mut all = opened.expect("opened");
    let opened = Reader::open(&node.channel, named.clone()).await;
    let mut one = opened.expect("opened");
    assert_eq!(one.values().await, ["a"]);
    for count in [3, 4] {
        add_partitions(&node, count).await;
        // Written before the stream may have heard of it: it counts as new no less.
        produce_to(&node, count - 1, vec![record("b")]).await;
        let Ok(Some(Event::PartitionsAdded(added))) = all.news().await else {
            panic!("it is told");
        };
        let added = added
            .positions
            .iter()
            .map(|at| (at.partition, at.next_offset));
        let expected = if count == 3 {
            vec![(1, 0), (2, 0)]
        } else {
            vec![(3, 0)]
        };
        assert_eq!(added.collect::<Vec<_>>(), expected);
        let records = all.records().await;
        assert_eq!((records.partition, records.next_offset), (count - 1, 1));
    }
    produce_to(&node, 0, vec![record("c")]).await;
    assert_eq!(one.values().await, ["c"], "it hears of nothing else");

    // Who comes back names what it has, and gets the rest from its start.
    let rest = ConsumeRequest {
        all_partitions: true,
        ..named
    };
    let opened = Reader::open(&node.channel, rest.clone()).await;
    let started = opened.expect("opened").started;
    let starts = started
        .positions
        .iter()
        .map(|at| (at.partition, at.next_offset));
    assert_eq!(starts.collect::<Vec<_>>(), [(0, 0), (1, 0), (2, 0), (3, 0)]);
    let unknown = ConsumeRequest {
        partitions: vec![PartitionStart {
            partition: 4,
            start: None,
            ..Default::default()
        }],
        ..rest
    };
    let refused = Reader::open(&node.channel, unknown).await;
    let refused = refused.map(|it| it.started).expect_err("there is none");
    assert_refused(&refused, Code::NotFound, ErrorReason::UnknownPartition);
}

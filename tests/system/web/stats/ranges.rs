//! `PartitionStart.end_offset`.

use kelda_proto::v1::{self, consume_response::Event};
use support::{TestNode, refusals::assert_invalid_fields};

/// One range for each partition from 0 on.
fn request(ranges: &[(i64, Option<i64>)], follow: bool) -> v1::ConsumeRequest {
    let partitions =
        (0..)
            .zip(ranges)
            .map(|(partition, &(start, end_offset))| v1::PartitionStart {
                partition,
                start: Some(v1::StartPosition::at(start)),
                end_offset,
                ..Default::default()
            });
    v1::ConsumeRequest {
        topic: "orders".to_owned(),
        partitions: partitions.collect(),
        follow,
        ..Default::default()
    }
}

#[tokio::test]
async fn each_partition_stops_at_its_own_end_also_within_a_batch() {
    let node = TestNode::ephemeral().await;
    node.create_topic("orders", 5).await;
    for batch in 0..10 {
        node.produce_at("orders", batch % 5, &[1, 2, 3]).await;
    }
    let ranges = [
        (1, Some(4)),
        (4, Some(99)),
        (0, Some(0)),
        (3, Some(1)),
        (5, None),
    ];
    let mut stream = node
        .consume()
        .consume(request(&ranges, false))
        .await
        .unwrap()
        .into_inner();
    let (mut read, mut ends) = (Vec::new(), Vec::new());
    while let Some(message) = stream.message().await.unwrap() {
        match message.event.unwrap() {
            Event::Records(some) => {
                read.extend(some.records.iter().map(|it| (some.partition, it.offset)));
            }
            Event::End(end) => ends.extend(end.positions.iter().map(|it| it.next_offset)),
            _ => {}
        }
    }
    read.sort_unstable();
    assert_eq!(read, [(0, 1), (0, 2), (0, 3), (1, 4), (1, 5), (4, 5)]);
    assert_eq!(ends, [4, 6, 0, 3, 6]);
    for (end, follow) in [(-1, false), (1, true)] {
        let refused = node
            .consume()
            .consume(request(&[(0, None), (0, Some(end))], follow))
            .await;
        assert_invalid_fields(&refused.unwrap_err(), &["partitions[1].end_offset"]);
    }
}

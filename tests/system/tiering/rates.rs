//! Uploads and cold reads leave room for producers.

use std::{
    pin::pin,
    time::{Duration, Instant},
};

use bytes::Bytes;
use futures::FutureExt as _;
use kelda_proto::v1::TopicConfig;
use support::{TestNode, objects::unchanged};
use tonic::transport::Channel;

use crate::tiering::fixtures::{
    Bucket, alter, append, assert_reads, batch, cold, create, produce, tiered,
};

/// The records of eight segments.
const END: i64 = 512;

/// Produces until `work` ends.
async fn beside_a_producer<T>(channel: &Channel, work: impl Future<Output = T>) -> T {
    let mut work = pin!(work);
    loop {
        append(channel, batch(1, [Bytes::new()])).await.unwrap();
        if let Some(ended) = work.as_mut().now_or_never() {
            return ended;
        }
    }
}

#[tokio::test]
async fn uploads_and_cold_reads_keep_to_their_rates_until_the_producer_stops() {
    let bucket = Bucket::new();
    let mut config = bucket.config(None);
    config.tier.upload_bytes_per_second = Some(1024);
    config.tier.read_bytes_per_second = Some(1024);
    let node = TestNode::start(config).await;
    let channel = &node.channel;
    create(channel, 2, TopicConfig::default()).await;
    produce(channel, 0, 0..END).await;

    let uploading = async {
        alter(channel, tiered()).await.unwrap();
        let segments = || Some(bucket.segments().len()).filter(|it| *it > 0);
        unchanged("the uploads wait", segments).await;
        bucket.segments().len()
    };
    let segments = beside_a_producer(channel, Box::pin(uploading)).await;
    assert!(segments < 8, "{segments}");
    cold(channel, 0, END).await;

    // The turn of the second segment comes after the deadline of its fetch, which therefore stops waiting.
    let reading = async {
        let started = Instant::now();
        assert_reads(channel, 0, 0..END / 4).await;
        started.elapsed()
    };
    let took = beside_a_producer(channel, Box::pin(reading)).await;
    assert!(took >= Duration::from_secs(2), "{took:?}");
}

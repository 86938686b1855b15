//! The comparison of the store with the committed objects, by command and by the scrub.

use std::{
    fs,
    net::SocketAddr,
    time::{Duration, Instant},
};

use futures::future::try_join_all;
use kelda_proto::v1::{TopicConfig, VerifyTierRequest, topic_service_client::TopicServiceClient};
use serde_json::{Value, json};
use support::{TestNode, cluster::channel, wait::eventually};

use crate::tiering::{
    fixtures::{Bucket, TOPIC, alter, cold, create, kelda, produce, tiered, trim, uploaded},
    objects::{RECORDS, fill, name},
};

async fn verify(server: SocketAddr, exit_code: i32) -> Value {
    let output = kelda(server, &["topic", "verify", "-o", "json"]).await;
    assert_eq!(output.status.code(), Some(exit_code), "{output:?}");
    serde_json::from_slice(&output.stdout).unwrap()
}

#[tokio::test]
async fn every_node_names_the_missing_records_until_they_are_back_or_trimmed() {
    let bucket = Bucket::new();
    let cluster = bucket.cluster(3).await;
    let channel = &channel(cluster[0].address());
    create(channel, 1, tiered()).await;
    produce(channel, 0, 0..RECORDS).await;
    cold(channel, 0, RECORDS).await;
    let segments = bucket.segments();
    let has_pages = async || (bucket.pages().len() > 1).then_some(());
    eventually("the first page is committed", has_pages).await;
    let report = verify(cluster[0].address(), 0).await;
    assert_eq!(report["segment_count"], segments.len());

    let (page, last) = (bucket.pages().remove(0), segments.last().unwrap());
    let content = fs::read(last).unwrap();
    fs::remove_file(&page).unwrap();
    fs::write(last, &content[1..]).unwrap();
    let missing = [&page, last].map(|it| {
        let (start, end) = (name(it).start_offset, name(it).end_offset);
        json!({"topic": TOPIC, "partition": 0, "start_offset": start, "end_offset": end})
    });
    for at in 0..3 {
        assert_eq!(
            verify(cluster[at].address(), 6).await["missing"],
            json!(missing)
        );
    }
    fs::write(last, content).unwrap();
    trim(channel, 0, name(&page).end_offset.cast_signed()).await;
    verify(cluster[0].address(), 0).await;
}

#[tokio::test]
async fn the_scrub_uploads_what_the_disk_still_has_and_reports_the_rest() {
    let (bucket, directory) = (Bucket::new(), tempfile::tempdir().unwrap());
    let mut config = bucket.config(Some(directory.path()));
    config.scrub_interval = Duration::from_millis(100);
    config.scrub_bytes_per_second = 1 << 30;
    let node = TestNode::start(config).await;
    fill(&node).await;
    let warm = TopicConfig {
        local_retention_ms: Some(3_600_000),
        ..tiered()
    };
    alter(&node.channel, warm).await.unwrap();
    let count = bucket.segments().len();
    produce(&node.channel, 0, RECORDS..2 * RECORDS).await;
    uploaded(&node.channel, 0, RECORDS + 1).await;
    let segments = bucket.segments();
    let (lost, local) = (&segments[0], &segments[count]);
    let content = fs::read(lost).unwrap();
    fs::remove_file(lost).unwrap();
    fs::remove_file(local).unwrap();

    let is_reported = async |expected: bool| {
        let output = kelda(node.node.address(), &["cluster", "health"]).await;
        let said = String::from_utf8(output.stdout).unwrap();
        (said.contains("object at offsets 0 to") == expected).then_some(())
    };
    eventually("health names the offsets", || is_reported(true)).await;
    eventually("the segment is back", async || local.exists().then_some(())).await;
    fs::write(lost, content).unwrap();
    eventually("health is content again", || is_reported(false)).await;
}

#[tokio::test]
async fn a_node_verifies_at_most_40_times_a_second() {
    let bucket = Bucket::new();
    let cluster = bucket.cluster(1).await;
    let channel = &channel(cluster[0].address());
    create(channel, 1, tiered()).await;
    let start = Instant::now();
    let calls = (0..40).map(async |_| {
        let request = VerifyTierRequest {
            topic: TOPIC.to_owned(),
            ..Default::default()
        };
        TopicServiceClient::new(channel.clone())
            .verify_tier(request)
            .await
    });
    try_join_all(calls).await.unwrap();
    assert!(start.elapsed() >= Duration::from_secs(1));
}

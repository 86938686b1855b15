//! The scrub finds damage that no reader meets.

use std::{fs, path::Path, time::Duration};

use kelda_proto::v1::{DeleteRecordsRequest, PartitionTrim};
use kelda_server::config::Config;
use redb::{ReadOnlyDatabase, ReadableDatabase as _, ReadableTable as _, TableDefinition};
use tempfile::TempDir;

use super::ask::{self, TOPIC};
use support::{
    TestNode,
    cluster::{
        Cluster,
        operator::{settled, transfer},
    },
    config, files, pages,
    rot::flip_after,
    wait::eventually,
};

const CLOSED: &str = "kelda_closed_replicas";
const ERRORS: &str = "kelda_scrub_errors_total";
const PASSES: &str = "kelda_scrub_passes_total";
const VERIFIED: &str = "kelda_scrub_verified_bytes_total";
const RECORDS: usize = 8;
/// More than the scrub reads in one step.
const RECORD_BYTES: usize = 300_000;

fn mark(number: usize) -> String {
    format!("record number {number}")
}

fn value(number: usize) -> String {
    mark(number) + &"x".repeat(RECORD_BYTES)
}

/// The directory of a stopped node, with damage in these records.
async fn rotten(damaged: &[usize]) -> TempDir {
    let directory = tempfile::tempdir().expect("a directory");
    let node = TestNode::start(config(Some(directory.path()))).await;
    node.create_topic(TOPIC, 1).await;
    for number in 0..RECORDS {
        node.produce_values(TOPIC, &[&value(number)]).await;
    }
    node.node.shutdown().await;
    for number in damaged {
        flip_after(directory.path(), mark(*number).as_bytes());
    }
    directory
}

fn scrubbing(directory: &Path, scrub_bytes_per_second: u64) -> Config {
    Config {
        scrub_bytes_per_second,
        scrub_interval: Duration::from_millis(100),
        ..config(Some(directory))
    }
}

async fn shows(node: &TestNode, series: &str, is: impl Fn(f64) -> bool) {
    eventually(series, async || {
        node.metric(series).await.filter(|it| is(*it))
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn rot_on_a_follower_is_found_and_healed_without_any_reader() {
    let mut cluster = Cluster::start_with(&[["--scrub-interval", "100ms"]; 3]).await;
    cluster.create_topic(TOPIC, 1, 3).await;
    settled(&cluster, 0, 3).await;
    let address = cluster.addresses()[2];
    ask::produce(address, &value(0)).await.expect("produced");
    eventually("the third node has it", async || {
        let topic = cluster.topic(2, TOPIC).await;
        (topic.partitions[0].end_offset >= Some(1)).then_some(())
    })
    .await;
    cluster[2].terminate().await;
    flip_after(cluster[2].directory(), mark(0).as_bytes());
    cluster[2].start();
    cluster.ready().await;
    eventually("it is found and replaced", async || {
        let log = cluster[2].log();
        let found = log
            .lines()
            .find(|it| it.contains("the scrub found damage"))?;
        assert!(
            found.contains(TOPIC) && found.contains("partition=0"),
            "{found}"
        );
        log.contains("damaged replica was emptied").then_some(())
    })
    .await;
    let id = cluster.ids().await[2];
    eventually("it leads", async || {
        transfer(&cluster, 0, TOPIC, id).await.ok()
    })
    .await;
    assert!(ask::all_values(address, 1).await == [value(0)]);
    eventually("the partition rests although it is scrubbed", async || {
        let quiesced = pages::metric(address, "kelda_quiesced_partitions").await?;
        (quiesced == 1.0 && pages::metric(address, CLOSED).await? == 0.0).then_some(())
    })
    .await;
}

#[tokio::test]
async fn a_sole_replica_counts_as_damaged_until_a_pass_finds_it_sound() {
    let directory = rotten(&[3]).await;
    let node = TestNode::start(scrubbing(directory.path(), 1 << 30)).await;
    shows(&node, PASSES, |it| it >= 2.0).await;
    assert_eq!(node.metric(CLOSED).await, Some(1.0));
    flip_after(directory.path(), mark(3).as_bytes());
    shows(&node, CLOSED, |it| it == 0.0).await;
}

#[tokio::test]
async fn a_failed_read_starts_a_scrub_that_goes_on_past_damage_and_a_trim_ends_the_damage() {
    let directory = rotten(&[1, 5]).await;
    let config = Config {
        scrub_bytes_per_second: 1 << 30,
        ..config(Some(directory.path()))
    };
    let node = TestNode::start(config).await;
    assert!(ask::fetch(node.node.address(), 1).await.is_err());
    shows(&node, ERRORS, |it| it >= 2.0).await;
    shows(&node, CLOSED, |it| it == 1.0).await;
    let trim = DeleteRecordsRequest {
        topic: TOPIC.to_owned(),
        partitions: vec![PartitionTrim::before(0, 6)],
        topic_id: None,
    };
    node.topics().delete_records(trim).await.expect("trimmed");
    shows(&node, CLOSED, |it| it == 0.0).await;
}

#[tokio::test]
async fn each_damaged_offset_row_is_found() {
    let directory = rotten(&[]).await;
    let mut rows = Vec::new();
    for volume in files::volumes(directory.path()) {
        let database = ReadOnlyDatabase::open(volume).expect("it is closed");
        let read = database.begin_read().expect("a transaction");
        let table = read.open_table(TableDefinition::<&[u8], &[u8]>::new("offsets"));
        let table = table.expect("a table");
        let all = table.iter().expect("rows");
        rows.extend(all.map(|row| row.expect("read").1.value().to_vec()));
    }
    for row in [&rows[0], &rows[3], &rows[RECORDS - 1]] {
        flip_after(directory.path(), &row[..row.len() - 1]);
    }
    let config = Config {
        // So long that a scrape sees the pause between two passes.
        scrub_interval: Duration::from_secs(1),
        ..scrubbing(directory.path(), 1 << 30)
    };
    let node = TestNode::start(config).await;
    eventually("each pass finds all three", async || {
        let (passes, errors) = (node.metric(PASSES).await?, node.metric(ERRORS).await?);
        (passes > 0.0 && errors >= 3.0 * passes).then_some(())
    })
    .await;
}

#[tokio::test]
async fn a_pass_keeps_its_pace_and_goes_on_after_a_restart() {
    let directory = rotten(&[2]).await;
    let file = directory.path().join("kelda.scrub");
    fs::write(&file, [7; 52]).expect("written");
    // At this pace a process makes one step, and saves its place.
    let config = scrubbing(directory.path(), 1);
    let mut verified = Vec::new();
    while verified.len() < 3 {
        let before = fs::read(&file).expect("read");
        let node = TestNode::start(config.clone()).await;
        eventually("it has come further", async || {
            fs::read(&file).ok().filter(|now| *now != before)
        })
        .await;
        let bytes = node.metric(VERIFIED).await.expect("shown");
        let errors = node.metric(ERRORS).await.expect("shown");
        let step = (bytes as usize / RECORD_BYTES, errors as usize);
        // The first steps are for the catalog, and for the entries before the first record.
        verified.extend((step != (0, 0)).then_some(step));
        node.node.shutdown().await;
    }
    assert_eq!(verified, [(1, 0), (1, 0), (0, 1)]);
}

#[tokio::test]
async fn a_rate_of_0_turns_the_scrub_off() {
    let directory = rotten(&[1]).await;
    let node = TestNode::start(scrubbing(directory.path(), 0)).await;
    assert!(ask::fetch(node.node.address(), 1).await.is_err());
    shows(&node, CLOSED, |it| it == 1.0).await;
    assert_eq!(node.metric(VERIFIED).await, Some(0.0));
    assert_eq!(node.metric("kelda_scrub_age_seconds").await, None);
}

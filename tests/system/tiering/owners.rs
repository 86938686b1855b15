//! Other histories in the store, and the adoption of a store.

use std::{fs, path::Path, time::Duration};

use kelda_proto::v1::{TierState, TopicConfig};
use support::{
    TestNode,
    cluster::{Cluster, channel},
    rot,
    wait::eventually,
};
use tonic::Code;

use crate::tiering::{
    fixtures::{
        Bucket, SEGMENT_BYTES, TOPIC, alter, assert_reads, cold, create, delete, fetch, kelda,
        produce, purged, retried, tiered, trim, uploaded,
    },
    objects::{RECORDS, copy, fill, gone, name, plant_beside, probed},
};

const ADOPT: [&str; 3] = ["cluster", "adopt-tier", "--yes"];

async fn adopt(node: &TestNode) {
    let output = kelda(node.node.address(), &ADOPT).await;
    assert!(output.status.success(), "{output:?}");
}

async fn restart_on(cluster: &mut Cluster, at: usize, bucket: &Bucket) {
    if cluster[at].runs() {
        cluster[at].kill();
    }
    let arguments = &mut cluster[at].options.arguments;
    arguments.retain(|it| !it.starts_with("--tier="));
    arguments.push(format!("--tier={}", bucket.location()));
    cluster[at].start();
    cluster.ready().await;
}

/// Repeats a command at the first node until its output has these words.
async fn says(cluster: &Cluster, arguments: &[&str], words: &str) {
    eventually(words, async || {
        let output = kelda(cluster[0].address(), arguments).await;
        let said = String::from_utf8([output.stdout, output.stderr].concat()).unwrap();
        said.contains(words).then_some(())
    })
    .await;
}

/// Puts the content of a directory back into the files that it came from, as a disk snapshot does.
fn roll_back(snapshot: &Path, directory: &Path) {
    for entry in fs::read_dir(directory).unwrap().map(Result::unwrap) {
        let saved = snapshot.join(entry.file_name());
        if entry.path().is_dir() {
            roll_back(&saved, &entry.path());
        } else if !saved.exists() {
            fs::remove_file(entry.path()).unwrap();
        }
    }
    copy(snapshot, directory);
}

#[tokio::test]
async fn a_disk_snapshot_that_finds_later_objects_deletes_nothing_until_it_adopts_the_store() {
    let bucket = Bucket::new();
    let (directory, snapshot) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
    let config = || bucket.config(Some(directory.path()));
    let node = TestNode::start(config()).await;
    fill(&node).await;
    node.node.shutdown().await;
    copy(directory.path(), snapshot.path());
    let node = TestNode::start(config()).await;
    produce(&node.channel, 0, RECORDS..2 * RECORDS).await;
    cold(&node.channel, 0, 2 * RECORDS).await;
    node.node.shutdown().await;
    let objects = bucket.objects();

    roll_back(snapshot.path(), directory.path());
    let clone = TestNode::start(config()).await;
    assert!(
        probed(&clone, TierState::Copy)
            .await
            .contains("two clusters")
    );
    trim(&clone.channel, 0, RECORDS).await;
    // Its segments are cut at other offsets than those of the original.
    produce(&clone.channel, 0, RECORDS..RECORDS + 8).await;
    cold(&clone.channel, 0, RECORDS + 8).await;
    produce(&clone.channel, 0, RECORDS + 8..2 * RECORDS).await;
    cold(&clone.channel, 0, 2 * RECORDS).await;
    probed(&clone, TierState::Copy).await;
    assert!(objects.iter().all(|it| it.exists()));

    adopt(&clone).await;
    let is_trimmed = |it: &_| name(it).end_offset <= RECORDS.cast_unsigned();
    let (trimmed, later): (Vec<_>, Vec<_>) =
        objects.into_iter().partition(|it| is_trimmed(it.as_path()));
    gone(&trimmed).await;
    assert!(later.iter().all(|it| it.exists()));
    assert_reads(&clone.channel, 0, RECORDS..2 * RECORDS).await;
    probed(&clone, TierState::Ok).await;
}

#[tokio::test]
async fn a_cluster_spares_an_object_that_it_has_not_put_and_then_all_others() {
    for generation in [0, 1 << 32] {
        let bucket = Bucket::new();
        let node = bucket.node().await;
        fill(&node).await;
        let last = bucket.segments().pop().unwrap();
        let shift = RECORDS.cast_unsigned() - name(&last).start_offset;
        plant_beside(&last, shift, generation);
        produce(&node.channel, 0, RECORDS..2 * RECORDS).await;
        cold(&node.channel, 0, 2 * RECORDS).await;
        let objects = bucket.objects();
        probed(&node, TierState::Copy).await;
        delete(&node.channel).await;
        // The pauses between these probes are longer than a deletion would take.
        for _ in 0..4 {
            probed(&node, TierState::Copy).await;
        }
        assert!(objects.iter().all(|it| it.exists()));
        adopt(&node).await;
        gone(&objects).await;
    }
}

#[tokio::test]
async fn a_replaced_store_does_not_come_back_into_use() {
    let (former, empty) = (Bucket::new(), Bucket::new());
    let directory = tempfile::tempdir().unwrap();
    let data = Some(directory.path());
    let node = TestNode::start(former.config(data)).await;
    fill(&node).await;
    let node = node.restart(empty.config(data)).await;
    adopt(&node).await;
    let node = node.restart(former.config(data)).await;
    probed(&node, TierState::OtherStore).await;
}

#[tokio::test]
async fn an_empty_store_replaces_a_lost_one_once_no_node_has_that() {
    let (lost, empty) = (Bucket::new(), Bucket::new());
    let mut cluster = lost.cluster(3).await;
    let first = &channel(cluster[0].address());
    create(first, 1, tiered()).await;
    produce(first, 0, 0..RECORDS).await;
    cold(first, 0, RECORDS).await;
    for at in 0..3 {
        restart_on(&mut cluster, at, &empty).await;
        let expected = if at < 2 {
            "other nodes have it"
        } else {
            "adopted"
        };
        eventually(expected, async || {
            let output = kelda(cluster[at].address(), &ADOPT).await;
            let said = String::from_utf8([output.stdout, output.stderr].concat()).unwrap();
            assert!(at == 2 || !output.status.success(), "{said}");
            said.contains(expected).then_some(())
        })
        .await;
    }
    produce(first, 0, RECORDS..2 * RECORDS).await;
    cold(first, 0, 2 * RECORDS).await;
    assert_reads(first, 0, RECORDS..2 * RECORDS).await;
    assert!(!empty.segments().is_empty());
}

#[tokio::test]
async fn an_object_that_a_moved_store_lacks_is_no_damage_before_the_adoption() {
    let (former, next) = (Bucket::new(), Bucket::new());
    let mut cluster = former.cluster(1).await;
    let channel = &channel(cluster[0].address());
    create(channel, 1, tiered()).await;
    produce(channel, 0, 0..RECORDS).await;
    purged(channel, RECORDS).await;
    assert!(cluster[0].terminate().await.success());
    copy(former.path(), next.path());
    let segments = next.segments();
    let (lost, late) = (&segments[0], &segments[1]);
    let content = fs::read(late).unwrap();
    fs::remove_file(lost).unwrap();
    fs::remove_file(late).unwrap();

    restart_on(&mut cluster, 0, &next).await;
    cold(channel, 0, RECORDS).await;
    let start = name(late).start_offset.cast_signed();
    for offset in [0, start] {
        eventually("the reader must wait for the store", async || {
            let status = fetch(channel, 0, offset).await.unwrap_err();
            assert_ne!(status.code(), Code::DataLoss, "{status:?}");
            status.message().contains("tiered storage").then_some(())
        })
        .await;
    }
    says(&cluster, &["doctor"], "the store has moved").await;
    says(&cluster, &["topic", "verify"], "offsets 0 to").await;
    says(
        &cluster,
        &["topic", "verify"],
        "copy them from the former one",
    )
    .await;
    fs::write(late, content).unwrap();
    assert_reads(channel, 0, start..RECORDS).await;

    says(&cluster, &ADOPT, "adopted").await;
    let damaged = retried("the reader may skip", || fetch(channel, 0, 0)).await;
    assert_eq!(rot::damaged_range(&damaged.unwrap_err()), 0..start);
}

#[tokio::test]
async fn a_move_does_not_end_while_a_node_uses_the_former_store() {
    let (former, next) = (Bucket::new(), Bucket::new());
    let mut cluster = former.cluster(3).await;
    let channel = &channel(cluster[0].address());
    cluster.create_topic(TOPIC, 1, 3).await;
    eventually("it is tiered", async || alter(channel, tiered()).await.ok()).await;
    produce(channel, 0, 0..16).await;
    cold(channel, 0, 16).await;
    copy(former.path(), next.path());
    for at in 0..2 {
        restart_on(&mut cluster, at, &next).await;
    }
    says(&cluster, &ADOPT, "the --tier of node3 differs").await;
    says(&cluster, &["doctor"], "the store has moved").await;
    let unmounted = Bucket::new();
    restart_on(&mut cluster, 2, &unmounted).await;
    says(&cluster, &["doctor"], "lacks the cluster's marker").await;
    let refused = kelda(cluster[0].address(), &ADOPT).await;
    assert!(!refused.status.success(), "{refused:?}");
    let insisting = [&ADOPT[..], &["--allow-different-paths"]].concat();
    says(&cluster, &insisting, "adopted").await;
}

#[tokio::test]
async fn all_records_on_the_disk_reach_the_store_that_replaces_a_lost_one() {
    let (lost, empty) = (Bucket::new(), Bucket::new());
    let mut cluster = lost.cluster(1).await;
    let channel = &channel(cluster[0].address());
    // The limit lies within a segment, and that within a page.
    let config = TopicConfig {
        local_retention_ms: None,
        local_retention_bytes: Some(SEGMENT_BYTES.cast_signed() * 9 / 2),
        ..tiered()
    };
    create(channel, 1, config).await;
    produce(channel, 0, 0..RECORDS).await;
    uploaded(channel, 0, RECORDS).await;
    let start = cold(channel, 0, RECORDS * 3 / 8)
        .await
        .tier
        .unwrap()
        .local_start_offset;

    restart_on(&mut cluster, 0, &empty).await;
    says(&cluster, &ADOPT, "adopted").await;
    retried("all records become cold", || alter(channel, tiered()))
        .await
        .unwrap();
    trim(channel, 0, start).await;
    cold(channel, 0, RECORDS).await;
    assert_reads(channel, 0, start..RECORDS).await;
}

#[tokio::test]
async fn a_disk_snapshot_notices_an_original_that_has_restarted_and_uploaded_nothing() {
    let (bucket, snapshot) = (Bucket::new(), tempfile::tempdir().unwrap());
    let mut cluster = bucket.cluster(1).await;
    let channel = &channel(cluster[0].address());
    create(channel, 1, tiered()).await;
    produce(channel, 0, 0..16).await;
    cold(channel, 0, 16).await;
    cluster[0].kill();
    copy(cluster[0].directory(), snapshot.path());
    restart_on(&mut cluster, 0, &bucket).await;
    says(&cluster, &["doctor"], "can write, read and delete").await;
    cluster[0].kill();
    let objects = bucket.objects();

    roll_back(snapshot.path(), cluster[0].directory());
    restart_on(&mut cluster, 0, &bucket).await;
    delete(channel).await;
    // The pauses between these probes are longer than a deletion would take.
    for _ in 0..4 {
        says(&cluster, &["doctor"], "two clusters").await;
    }
    assert!(objects.iter().all(|it| it.exists()));
    says(&cluster, &ADOPT, "adopted").await;
    gone(&objects).await;
}

#[tokio::test]
async fn an_idle_original_objects_to_the_start_of_its_clone_but_not_to_an_older_start() {
    let bucket = Bucket::new();
    let mut config = bucket.config(None);
    config.tier.delete_delay = Duration::from_millis(600);
    let node = TestNode::start(config).await;
    fill(&node).await;
    let segment = bucket.segments().remove(0);
    let root = segment.ancestors().nth(3).unwrap();
    let mut files = fs::read_dir(root).unwrap().map(|it| it.unwrap().path());
    let file = files
        .find(|it| it.to_str().unwrap().contains("/incarnation-"))
        .unwrap();
    let own = fs::read(&file).unwrap();

    fs::write(&file, "0 7\n").unwrap();
    let is_back = async || (fs::read(&file).unwrap() == own).then_some(());
    eventually("the node writes its number again", is_back).await;
    let conflict = root.join("conflict");
    assert!(!conflict.exists());
    fs::write(&file, format!("0 {}\n", 2_u64 << 32)).unwrap();
    eventually("the node objects", async || conflict.exists().then_some(())).await;
}

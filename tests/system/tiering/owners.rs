//! Other histories in the store, and the adoption of a store.

use std::{fs, path::Path};

use kelda_proto::v1::TierState;
use support::{TestNode, cluster::channel, wait::eventually};

use crate::tiering::{
    fixtures::{Bucket, assert_reads, cold, create, delete, kelda, produce, tiered, trim},
    objects::{RECORDS, copy, fill, gone, name, plant_beside, probed},
};

const ADOPT: [&str; 3] = ["cluster", "adopt-tier", "--yes"];

async fn adopt(node: &TestNode) {
    let output = kelda(node.node.address(), &ADOPT).await;
    assert!(output.status.success(), "{output:?}");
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
        cluster[at].kill();
        let arguments = &mut cluster[at].options.arguments;
        arguments.retain(|it| !it.starts_with("--tier="));
        arguments.push(format!("--tier={}", empty.location()));
        cluster[at].start();
        cluster[at].ready(3).await;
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

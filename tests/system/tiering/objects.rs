//! The probe of the store, and the deletion of objects.

use std::{
    fs,
    path::{Path, PathBuf},
    time::Instant,
};

use kelda_proto::v1::{
    GetClusterStatsRequest, RecoverPartitionRequest, TierState,
    stats_service_client::StatsServiceClient,
};
use kelda_tier::names::{self, Name};
use support::{
    TestNode,
    cluster::{channel, operator},
    objects::unchanged,
    wait::eventually,
};

use crate::tiering::fixtures::{
    Bucket, Fault, Operation, TOPIC, append, assert_reads, batch, cold, create, delete, described,
    produce, retried, tiered, trim, value,
};

pub(super) const RECORDS: i64 = 512;

/// Asks for probes until one ends in `state`, and returns its problem.
pub(super) async fn probed(node: &TestNode, state: TierState) -> String {
    eventually(state.as_str_name(), async || {
        let request = GetClusterStatsRequest {
            check_tier: true,
            with_history: false,
        };
        let mut client = StatsServiceClient::new(node.channel.clone());
        let mut stats = client.get_cluster_stats(request).await.ok()?.into_inner();
        let tier = stats.nodes.pop()?.tier?;
        (tier.state() == state).then_some(tier.problem)
    })
    .await
}

pub(super) async fn fill(node: &TestNode) {
    create(&node.channel, 1, tiered()).await;
    produce(&node.channel, 0, 0..RECORDS).await;
    cold(&node.channel, 0, RECORDS).await;
}

pub(super) async fn gone(paths: &[PathBuf]) {
    assert!(!paths.is_empty());
    let are_gone = async || paths.iter().all(|it| !it.exists()).then_some(());
    eventually("the objects are deleted", are_gone).await;
}

pub(super) fn name(path: &Path) -> Name {
    names::parse(path.to_str().unwrap()).unwrap()
}

/// Writes a segment that was never committed, with the offsets of a committed one.
pub(super) fn plant_beside(segment: &Path, shift: u64, generation: u64) -> PathBuf {
    let name = name(segment);
    let object = kelda_proto::internal::v1::TierObject {
        start_offset: name.start_offset + shift,
        end_offset: name.end_offset + shift,
        generation,
        crc32c: !name.crc32c,
        ..Default::default()
    };
    let folder = segment.parent().unwrap();
    let path = PathBuf::from(names::object(folder.to_str().unwrap(), &object));
    fs::write(&path, "late").unwrap();
    path
}

pub(super) fn copy(from: &Path, to: &Path) {
    fs::create_dir_all(to).unwrap();
    for entry in fs::read_dir(from).unwrap().map(Result::unwrap) {
        let (from, to) = (entry.path(), to.join(entry.file_name()));
        if from.is_dir() {
            copy(&from, &to);
        } else {
            fs::copy(from, to).unwrap();
        }
    }
}

#[tokio::test]
async fn a_node_starts_without_its_store_and_a_probe_names_the_request_that_fails() {
    let bucket = Bucket::new();
    bucket.inject(&Operation::ALL, Fault::Freeze);
    let node = bucket.node().await;
    for (operation, verb) in [
        (Operation::Put, "write"),
        (Operation::Get, "read"),
        (Operation::Delete, "delete"),
    ] {
        bucket.heal();
        probed(&node, TierState::Ok).await;
        bucket.inject(&[operation], Fault::Fail);
        let problem = probed(&node, TierState::Failing).await;
        assert!(problem.contains(&format!("cannot {verb}")), "{problem}");
    }
}

#[tokio::test]
async fn the_store_can_be_corrected_before_the_first_upload_and_copied_after_it() {
    let directory = tempfile::tempdir().unwrap();
    let data = Some(directory.path());
    let (mistyped, bucket, next) = (Bucket::new(), Bucket::new(), Bucket::new());
    let node = TestNode::start(mistyped.config(data)).await;
    probed(&node, TierState::Ok).await;
    let node = node.restart(bucket.config(data)).await;
    fill(&node).await;

    let node = node.restart(next.config(data)).await;
    probed(&node, TierState::OtherStore).await;
    assert_eq!(next.count(Operation::Put), 0);
    copy(bucket.path(), next.path());
    probed(&node, TierState::Ok).await;
    assert_reads(&node.channel, 0, 0..RECORDS).await;
}

#[tokio::test]
async fn a_node_writes_an_expired_marker_again_if_the_store_has_its_objects() {
    let (bucket, directory) = (Bucket::new(), tempfile::tempdir().unwrap());
    let config = || bucket.config(Some(directory.path()));
    let node = TestNode::start(config()).await;
    fill(&node).await;
    node.node.shutdown().await;
    let segment = bucket.segments().remove(0);
    let entries = fs::read_dir(segment.ancestors().nth(3).unwrap()).unwrap();
    for path in entries
        .map(|it| it.unwrap().path())
        .filter(|it| it.is_file())
    {
        fs::remove_file(path).unwrap();
    }

    let node = TestNode::start(config()).await;
    produce(&node.channel, 0, RECORDS..2 * RECORDS).await;
    cold(&node.channel, 0, 2 * RECORDS).await;
    assert_reads(&node.channel, 0, 0..2 * RECORDS).await;
}

#[tokio::test]
async fn a_sweep_deletes_only_replaced_and_trimmed_objects() {
    let (bucket, directory) = (Bucket::new(), tempfile::tempdir().unwrap());
    let config = || bucket.config(Some(directory.path()));
    let node = TestNode::start(config()).await;
    fill(&node).await;
    node.node.shutdown().await;
    let segments = bucket.segments();
    let replaced: Vec<_> = segments.iter().map(|it| plant_beside(it, 0, 0)).collect();
    let of_a_successor = plant_beside(&segments[0], 0, 1);

    let node = TestNode::start(config()).await;
    gone(&replaced).await;
    assert_reads(&node.channel, 0, 0..RECORDS).await;
    trim(&node.channel, 0, 300).await;
    let trimmed = segments.into_iter().filter(|it| name(it).end_offset <= 300);
    gone(&Vec::from_iter(trimmed)).await;
    assert_reads(&node.channel, 0, 300..RECORDS).await;
    assert!(of_a_successor.exists());
}

#[tokio::test]
async fn a_leader_deletes_the_object_of_a_failed_put_that_arrives_after_its_sweep() {
    let bucket = Bucket::new();
    let node = bucket.node().await;
    fill(&node).await;
    unchanged("the probes end", || Some(bucket.requests())).await;
    bucket.inject_once(Operation::Put, Fault::Fail);
    produce(&node.channel, 0, RECORDS..RECORDS + 16).await;
    cold(&node.channel, 0, RECORDS + 16).await;
    assert_eq!(bucket.struck(), 1);
    unchanged("the sweeps end", || Some(bucket.requests())).await;
    gone(&[plant_beside(bucket.segments().last().unwrap(), 0, 0)]).await;
    assert_reads(&node.channel, 0, 0..RECORDS + 16).await;
}

#[tokio::test]
async fn a_deleted_topic_loses_late_objects_too_and_another_cluster_none() {
    let bucket = Bucket::new();
    let node = bucket.node().await;
    fill(&node).await;
    let objects = bucket.segments();
    let foreign = objects[0].with_file_name("notes.txt");
    fs::write(&foreign, "keep").unwrap();
    let other = bucket.node().await;
    fill(&other).await;

    delete(&node.channel).await;
    gone(&objects).await;
    gone(&[plant_beside(&objects[0], 0, 0)]).await;
    assert!(foreign.exists());
    assert_reads(&other.channel, 0, 0..RECORDS).await;
}

#[tokio::test]
async fn a_clone_deletes_nothing_until_the_operator_hands_the_store_over() {
    let bucket = Bucket::new();
    let (original, copied) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
    let node = TestNode::start(bucket.config(Some(original.path()))).await;
    fill(&node).await;
    node.node.shutdown().await;
    copy(original.path(), copied.path());
    let objects = bucket.objects();

    let clone = TestNode::start(bucket.config(Some(copied.path()))).await;
    assert_reads(&clone.channel, 0, 0..RECORDS).await;
    delete(&clone.channel).await;
    // The pauses between these probes are longer than a deletion would take.
    for _ in 0..4 {
        assert!(probed(&clone, TierState::Copy).await.contains("adopt-tier"));
    }
    assert!(objects.iter().all(|it| it.exists()));

    let root = objects[0].ancestors().nth(3).unwrap();
    fs::remove_file(root.join("owner")).unwrap();
    probed(&clone, TierState::Ok).await;
    gone(&objects).await;
}

#[tokio::test]
async fn a_clone_from_before_the_marker_leaves_the_folder_to_the_first_that_uploads() {
    let bucket = Bucket::new();
    let (original, copied) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
    let node = TestNode::start(support::config(Some(original.path()))).await;
    node.node.shutdown().await;
    copy(original.path(), copied.path());
    let clone = TestNode::start(bucket.config(Some(copied.path()))).await;
    probed(&clone, TierState::Ok).await;
    let node = TestNode::start(bucket.config(Some(original.path()))).await;
    fill(&node).await;
    let segments = bucket.segments();

    create(&clone.channel, 1, tiered()).await;
    produce(&clone.channel, 0, 0..RECORDS).await;
    trim(&clone.channel, 0, 300).await;
    // The pauses between these probes are longer than an upload or a deletion would take.
    for _ in 0..4 {
        assert!(
            probed(&clone, TierState::OtherStore)
                .await
                .contains("same id")
        );
    }
    assert_eq!(bucket.segments(), segments);
}

#[tokio::test]
async fn a_slow_store_is_not_failing_and_callers_cause_only_few_probes() {
    let bucket = Bucket::new();
    let node = bucket.node().await;
    probed(&node, TierState::Ok).await;
    bucket.inject(&[Operation::Get], Fault::Freeze);
    probed(&node, TierState::Waiting).await;
    bucket.heal();
    let (before, start) = (bucket.count(Operation::Get), Instant::now());
    for _ in 0..40 {
        probed(&node, TierState::Ok).await;
    }
    assert!(bucket.count(Operation::Get) - before <= 17 + start.elapsed().as_secs() / 10);
}

#[tokio::test]
async fn a_node_writes_nothing_to_a_location_with_backups() {
    let bucket = Bucket::new();
    let manifest = bucket
        .path()
        .join("manifests/20260131T120000.000Z-00ff.json");
    fs::create_dir(manifest.parent().unwrap()).unwrap();
    fs::write(&manifest, "{}").unwrap();
    let node = bucket.node().await;
    probed(&node, TierState::SharedWithBackups).await;
    assert_eq!(bucket.count(Operation::Put), 0);
    fs::remove_file(manifest).unwrap();
    probed(&node, TierState::Ok).await;
}

#[tokio::test]
async fn a_forced_recovery_keeps_the_objects_of_the_old_log_until_a_trim() {
    let bucket = Bucket::new();
    let mut cluster = bucket.cluster(5).await;
    let topic = create(&channel(cluster[0].address()), 1, tiered()).await;
    operator::at_rest(&cluster, 0).await;
    let (ids, replicas) = (cluster.ids().await, &topic.partitions[0].replicas);
    let has_replica = |at: &usize| replicas.iter().any(|it| it.node_id == ids[*at]);
    let holders = Vec::from_iter((0..5).filter(has_replica));
    let channel = &channel(cluster[holders[0]].address());
    // From here on, each commit needs the survivor.
    cluster[holders[1]].kill();
    produce(channel, 0, 0..RECORDS).await;
    cold(channel, 0, RECORDS).await;
    cluster[holders[2]].kill();
    // A leader would rightly take an object beyond its log for that of another cluster.
    described(channel, 0, "nobody leads", |it| it.leader_id.is_none()).await;
    let first = bucket.segments().remove(0);
    let lost = plant_beside(&first, RECORDS.cast_unsigned(), 0);
    let replaced = plant_beside(&first, 0, 1);
    let request = RecoverPartitionRequest {
        topic: TOPIC.into(),
        topic_id: topic.id,
        survivor_id: Some(ids[holders[0]]),
        ..Default::default()
    };
    eventually("the partition is recovered", async || {
        let mut service = operator::service(&cluster, holders[0]).await;
        service.recover_partition(request.clone()).await.ok()
    })
    .await;

    let stored = retried("a record is stored", || {
        append(channel, batch(0, [value(0)]))
    });
    let offset = stored.await.unwrap();
    cold(channel, 0, offset + 1).await;
    gone(&[replaced]).await;
    assert!(lost.exists());
    assert_reads(channel, 0, 0..RECORDS).await;
    trim(channel, 0, offset).await;
    gone(&[first, lost]).await;
}

//! `cluster recover` takes from the bucket what no directory has.

use kelda_proto::{
    internal::v1::{CatalogState, CatalogTopic, PartitionState},
    v1::{self, TierState},
};
use kelda_tier::notes;

use super::*;
use crate::tiering::{
    fixtures::{Fault, Operation, TOPIC, append, batch, delete, fetch, kelda, value},
    objects::{copy, plant_beside, probed},
};

/// The end of the log in `snapshot`. Its last records were not uploaded then.
const SNAPSHOT_END: i64 = 160;
const ORDER: &str = "syntax = \"proto3\"; package shop; message Order { int64 id = 1; }";

impl Stopped {
    /// The node has gone on after a copy of its directory, until all records before `END` were uploaded.
    async fn after_snapshot() -> (Self, TestNode) {
        let (bucket, root) = (Bucket::new(), tempfile::tempdir().unwrap());
        let stopped = Self { bucket, root };
        let node = stopped.start("data").await;
        let keeps = TopicConfig {
            local_retention_ms: Some(-1),
            ..tiered()
        };
        create(&node.channel, 1, keeps).await;
        produce(&node.channel, 0, 0..SNAPSHOT_END).await;
        uploaded(&node.channel, 0, 128).await;
        node.node.shutdown().await;
        copy(&stopped.path("data"), &stopped.path("snapshot"));
        let node = stopped.start("data").await;
        produce(&node.channel, 0, SNAPSHOT_END..END).await;
        alter(&node.channel, tiered()).await.unwrap();
        cold(&node.channel, 0, END).await;
        stopped
            .described("1/topic-0", |it| {
                it.config.is_some_and(|it| it.local_retention_ms == Some(1))
            })
            .await;
        (stopped, node)
    }

    fn path(&self, name: &str) -> PathBuf {
        self.root.path().join(name)
    }

    /// A path in the cluster's folder.
    fn object(&self, name: &str) -> PathBuf {
        let entries = fs::read_dir(self.bucket.path()).unwrap().flatten();
        let root = entries.map(|it| it.path()).find(|it| it.is_dir());
        root.unwrap().join(name)
    }

    async fn described(&self, name: &str, holds: impl Fn(&CatalogTopic) -> bool) {
        eventually("the topic is described", async || {
            let bytes = fs::read(self.object(name)).ok()?;
            let state: CatalogState = notes::decode(bytes.into()).ok()?;
            holds(&state.topics[0]).then_some(())
        })
        .await;
    }

    async fn trim(&self, node: &TestNode, offset: i64) {
        trim(&node.channel, 0, offset).await;
        eventually("the trim is noted", async || {
            let bytes = fs::read(self.object("1/0/start-0")).ok()?;
            let state: PartitionState = notes::decode(bytes.into()).ok()?;
            (state.log_start_offset == offset).then_some(())
        })
        .await;
    }
}

async fn topic(node: &TestNode, name: &str) -> v1::Topic {
    let request = v1::GetTopicRequest {
        name: name.to_owned(),
        topic_id: None,
    };
    let found = node.topics().get_topic(request).await.unwrap();
    found.into_inner().topic.unwrap()
}

#[tokio::test]
async fn an_old_snapshot_gets_the_later_records_settings_and_trims_without_a_copy() {
    let (stopped, node) = Stopped::after_snapshot().await;
    stopped.trim(&node, LOG_START).await;
    node.node.shutdown().await;
    let stray = plant_beside(&stopped.segment_at(192), 16, 0);
    let before = stopped.bucket.names();

    let report = stopped.report("cluster recover snapshot --tier TIER --to new --yes", 0);
    let partition = &report["partitions"][0];
    assert_eq!(partition["risk"], "tier");
    assert_eq!(partition["records"], END - LOG_START);
    assert_eq!(partition["needed_bytes"], 0);
    assert_eq!(stopped.bucket.names(), before);

    let node = stopped.start("new").await;
    assert_reads(&node.channel, 0, LOG_START..END).await;
    assert!(fetch(&node.channel, 0, LOG_START - 1).await.is_err());
    // Only the later settings make these records cold. The objects are neither another history, nor needless.
    let adopted = kelda(node.node.address(), &["cluster", "adopt-tier", "--yes"]).await;
    assert!(adopted.status.success(), "{adopted:?}");
    produce(&node.channel, 0, END..2 * END).await;
    cold(&node.channel, 0, 2 * END).await;
    probed(&node, TierState::Ok).await;
    let verified = kelda(node.node.address(), &["topic", "verify", TOPIC]).await;
    assert!(verified.status.success(), "{verified:?}");
    node.node.shutdown().await;
    assert!(stray.exists());

    // The next disaster finds one chain of both clusters.
    let report = stopped.report("cluster recover --tier TIER --to newer --yes", 6);
    assert_eq!(report["partitions"][0]["records"], 2 * END - LOG_START);
    let node = stopped.start("newer").await;
    assert_reads(&node.channel, 0, LOG_START..2 * END).await;
}

#[tokio::test]
async fn the_bucket_alone_gives_topics_with_settings_and_schemas_and_names_the_missing_records() {
    let (stopped, node) = Stopped::after_snapshot().await;
    fs::write(stopped.path("order.proto"), ORDER).unwrap();
    let mut command = Command::new(Build::This.path());
    let line = "topic create orders --partitions 2 --tiered --retention 3d --proto order.proto --message shop.Order";
    command.args(line.split(' ')).env_clear();
    command.arg(format!("--server={}", node.node.address()));
    command.current_dir(stopped.root.path());
    let created = tokio::task::spawn_blocking(move || command.output().unwrap());
    let created = created.await.unwrap();
    assert!(created.status.success(), "{created:?}");
    let orders = topic(&node, "orders").await;
    let name = format!("{}/topic-0", orders.id);
    stopped.described(&name, |it| it.schema.is_some()).await;
    node.node.shutdown().await;
    let missing = stopped.segment_at(64);
    let bytes = fs::read(&missing).unwrap();
    fs::remove_file(&missing).unwrap();

    let report = stopped.report("cluster recover --tier TIER --to new --yes", 6);
    let lost = json!([{"start_offset": 64, "end_offset": 128, "cause": "lost"}]);
    assert_eq!(report["partitions"][0]["ranges"], lost);
    assert_eq!(report["topics_without_settings"], json!([]));
    let trusting = stopped.report("cluster recover --tier TIER --skip-tier --dry-run", 0);
    assert_eq!(trusting["partitions"][0]["end_offset"], END);

    fs::write(missing, bytes).unwrap();
    let node = stopped.start("new").await;
    assert_reads(&node.channel, 0, 0..END).await;
    let found = topic(&node, "orders").await;
    assert_eq!((found.config, found.schema), (orders.config, orders.schema));
    assert_eq!(found.partitions.len(), 2);
    let invalid = v1::ProduceRequest {
        topic: "orders".to_owned(),
        ..batch(0, [[0xff_u8; 3].to_vec().into()])
    };
    let refused = retried("the record is checked", || {
        append(&node.channel, invalid.clone())
    });
    assert_eq!(
        refused.await.unwrap_err().code(),
        tonic::Code::InvalidArgument
    );
}

#[tokio::test]
async fn objects_without_notes_get_a_topic_with_unlimited_retention() {
    let (stopped, node) = Stopped::after_snapshot().await;
    let trimmed = [stopped.segment_at(0), stopped.segment_at(128)];
    stopped.trim(&node, 192).await;
    gone(&trimmed).await;
    node.node.shutdown().await;
    // Release 0.4 has written the same objects, and no others.
    for note in ["1/topic-0", "1/0/start-0"] {
        fs::remove_file(stopped.object(note)).unwrap();
    }
    // The objects may be missing instead, and then the directory has the last copy.
    let report = stopped.report("cluster recover snapshot --tier TIER --dry-run", 0);
    assert_eq!(report["partitions"][0]["log_start_offset"], 0);
    let lost = json!([{"start_offset": SNAPSHOT_END, "end_offset": 192, "cause": "lost"}]);
    assert_eq!(report["partitions"][0]["ranges"], lost);

    let said = stopped.run("cluster recover --tier TIER --to new --yes", 6);
    let said = String::from_utf8(said.stdout).unwrap();
    assert!(
        said.contains("topic recovered-1 ") && said.contains("unlimited retention"),
        "{said}"
    );
    let node = stopped.start("new").await;
    let config = topic(&node, "recovered-1").await.config.unwrap();
    assert_eq!((config.retention_ms, config.tiered), (Some(-1), Some(true)));
    let values = node.values("recovered-1", 0, 192).await;
    assert!(
        values
            .iter()
            .map(String::as_bytes)
            .eq((192..END).map(value))
    );
}

#[tokio::test]
async fn a_deleted_topic_stays_deleted_also_while_its_objects_wait() {
    let (stopped, node) = Stopped::after_snapshot().await;
    // The deletions of objects fail.
    stopped.bucket.inject(&[Operation::Delete], Fault::Fail);
    delete(&node.channel).await;
    let is_noted = async || stopped.object("1/deleted-0").exists().then_some(());
    eventually("the deletion is noted", is_noted).await;
    node.node.shutdown().await;
    assert!(!stopped.bucket.segments().is_empty());

    let report = stopped.report("cluster recover snapshot --tier TIER --dry-run", 0);
    assert_eq!(report["omitted_topics"], json!([TOPIC]));
    assert_eq!(report["partitions"], json!([]));
    let report = stopped.report("cluster recover --tier TIER --dry-run", 0);
    assert_eq!(report["partitions"], json!([]));

    // The note may be that of a clone.
    fs::write(stopped.object("conflict"), "").unwrap();
    let report = stopped.report("cluster recover snapshot --tier TIER --dry-run", 0);
    assert_eq!(report["has_tier_conflict"], true);
    assert_eq!(report["partitions"][0]["records"], END);
}

#[tokio::test]
async fn the_records_of_a_directory_stay_if_the_bucket_lacks_them_or_has_others() {
    let (stopped, node) = Stopped::after_snapshot().await;
    node.node.shutdown().await;
    // It finds no store, and takes other records at the offsets that the original has uploaded.
    copy(&stopped.path("snapshot"), &stopped.path("clone"));
    let clone = TestNode::start(support::config(Some(&stopped.path("clone")))).await;
    let other = || append(&clone.channel, batch(0, [value(0)]));
    retried("a record is stored", other).await.unwrap();
    clone.node.shutdown().await;
    let report = stopped.report("cluster recover clone --tier TIER --to other --yes", 6);
    let partition = &report["partitions"][0];
    assert_eq!(partition["risk"], "diverged");
    assert_eq!(partition["end_offset"], SNAPSHOT_END + 1);
    assert_ne!(partition["omitted_objects"], 0);

    fs::remove_file(stopped.segment_at(128)).unwrap();
    let report = stopped.report("cluster recover snapshot --tier TIER --to new --yes", 6);
    let lost = json!([{"start_offset": SNAPSHOT_END, "end_offset": 192, "cause": "lost"}]);
    assert_eq!(report["partitions"][0]["ranges"], lost);
    let node = stopped.start("new").await;
    assert_reads(&node.channel, 0, 0..SNAPSHOT_END).await;
    assert_reads(&node.channel, 0, 192..END).await;
}

#[tokio::test]
async fn a_rehearsal_on_the_same_bucket_displaces_neither_the_records_nor_the_topics_of_its_original()
 {
    let (stopped, node) = Stopped::after_snapshot().await;
    node.node.shutdown().await;
    stopped.report(
        "cluster recover snapshot --tier TIER --skip-tier --to rehearsal --yes",
        0,
    );
    let rehearsal = stopped.start("rehearsal").await;
    let other = || append(&rehearsal.channel, batch(0, [value(0)]));
    retried("a record is stored", other).await.unwrap();
    alter(&rehearsal.channel, tiered()).await.unwrap();
    cold(&rehearsal.channel, 0, SNAPSHOT_END + 1).await;
    rehearsal.node.shutdown().await;

    let report = stopped.report("cluster recover --tier TIER --to new --yes", 6);
    assert_ne!(report["partitions"][0]["omitted_objects"], 0);
    let node = stopped.start("new").await;
    assert_reads(&node.channel, 0, 0..END).await;
}

#[tokio::test]
async fn a_damaged_last_segment_and_a_damaged_note_are_named() {
    let (stopped, node) = Stopped::after_snapshot().await;
    stopped.trim(&node, LOG_START).await;
    node.node.shutdown().await;
    let last = stopped.bucket.segments().into_iter().max().unwrap();
    for object in [last, stopped.object("1/0/start-0")] {
        fs::write(object, "damaged").unwrap();
    }
    let report = stopped.report("cluster recover snapshot --tier TIER --to new --yes", 6);
    assert_eq!(report["partitions"][0]["omitted_objects"], 1);
    let damaged = report["damaged_objects"].to_string();
    assert!(
        damaged.contains("start-0") && damaged.contains(".segment"),
        "{damaged}"
    );
}

#[tokio::test]
async fn a_bucket_without_exactly_one_cluster_needs_a_choice() {
    let (bucket, root) = (Bucket::new(), tempfile::tempdir().unwrap());
    let stopped = Stopped { bucket, root };
    let refusal = |stopped: &Stopped| {
        let output = stopped.run("cluster recover --tier TIER --dry-run", 1);
        String::from_utf8(output.stderr).unwrap()
    };
    assert!(refusal(&stopped).contains("no folder"));
    for name in ["one", "other"] {
        let node = stopped.start(name).await;
        create(&node.channel, 1, tiered()).await;
        produce(&node.channel, 0, 0..16).await;
        cold(&node.channel, 0, 16).await;
        node.node.shutdown().await;
    }
    let said = refusal(&stopped);
    assert!(said.contains("--tier-folder"), "{said}");
    let folder = said.trim().rsplit(' ').next().unwrap();
    let line = format!("cluster recover --tier TIER --tier-folder {folder} --dry-run");
    assert_eq!(stopped.report(&line, 0)["partitions"][0]["records"], 16);
}

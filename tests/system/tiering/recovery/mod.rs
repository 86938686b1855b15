//! The storage commands and `cluster recover` on a tiered topic.

mod bucket;
mod forced;

use std::{
    fs,
    path::{Path, PathBuf},
    process::{Command, Output},
};

use kelda_proto::v1::TopicConfig;
use serde_json::{Value, json};
use support::{TestNode, cluster::Build, wait::eventually};
use tempfile::TempDir;

use crate::tiering::fixtures::{
    Bucket, alter, assert_reads, cold, create, describe, produce, purged, retried, tiered, trim,
    uploaded,
};
use crate::tiering::objects::gone;

/// It lies within a batch.
const LOG_START: i64 = 5;
const LOCAL_START: i64 = 320;
const END: i64 = 528;

/// A stopped node in `data`. Its records are first only in the tier, then in both places, and at last only in the log.
struct Stopped {
    bucket: Bucket,
    root: TempDir,
}

impl Stopped {
    async fn new() -> Self {
        let (bucket, root) = (Bucket::new(), tempfile::tempdir().unwrap());
        let stopped = Self { bucket, root };
        let node = stopped.start("data").await;
        let channel = &node.channel;
        create(channel, 1, tiered()).await;
        produce(channel, 0, 0..LOCAL_START).await;
        purged(channel, LOCAL_START).await;
        let keeps = TopicConfig {
            local_retention_ms: Some(-1),
            ..Default::default()
        };
        alter(channel, keeps).await.unwrap();
        produce(channel, 0, LOCAL_START..END).await;
        uploaded(channel, 0, LOCAL_START + 1).await;
        trim(channel, 0, LOG_START).await;
        node.node.shutdown().await;
        stopped
    }

    async fn start(&self, name: &str) -> TestNode {
        let config = self.bucket.config(Some(&self.root.path().join(name)));
        Box::pin(TestNode::start(config)).await
    }

    /// The word `TIER` stands for the bucket.
    fn run(&self, line: &str, exit: i32) -> Output {
        let location = self.bucket.location();
        let mut command = Command::new(Build::This.path());
        command.args(line.split(' ').map(|it| it.replace("TIER", &location)));
        command.env_clear().current_dir(self.root.path());
        let output = command.output().unwrap();
        assert_eq!(output.status.code(), Some(exit), "{line}: {output:?}");
        output
    }

    fn report(&self, line: &str, exit: i32) -> Value {
        serde_json::from_slice(&self.run(&format!("{line} -o json"), exit).stdout).unwrap()
    }

    fn segment_at(&self, start: i64) -> PathBuf {
        let mut all = self.bucket.segments().into_iter();
        all.find(|it| name(it).start_offset.cast_signed() == start)
            .unwrap()
    }
}

fn name(object: &Path) -> kelda_tier::names::Name {
    kelda_tier::names::parse(object.to_str().unwrap()).unwrap()
}

#[tokio::test]
async fn a_new_cluster_has_both_tiers_and_the_commands_change_no_object() {
    let stopped = Stopped::new().await;
    let before = stopped.bucket.names();
    for line in [
        "storage check --data-dir data --tier TIER",
        "storage salvage --data-dir data --tier TIER --to saved",
        "storage check --data-dir saved --tier TIER",
        "cluster recover data --tier TIER --to recovered --yes",
    ] {
        let report = stopped.report(line, 0);
        let partition = &report["partitions"][0];
        assert_eq!(partition["log_start_offset"], LOG_START, "{line}");
        assert_eq!(partition["records"], END - LOG_START, "{line}");
    }
    let skipped = stopped.report(
        "storage salvage --data-dir saved --skip-tier --to trusted",
        0,
    );
    assert_eq!(skipped["partitions"][0]["ranges"][0]["cause"], "unread");
    let dumped = stopped.report(
        "storage dump --data-dir saved --tier TIER --from 200 -n 1",
        0,
    );
    assert!(dumped["value"].as_str().unwrap().starts_with("00000200"));
    assert_eq!(stopped.bucket.names(), before);

    let objects = stopped.bucket.objects();
    for directory in ["trusted", "recovered"] {
        let node = stopped.start(directory).await;
        produce(&node.channel, 0, END..END + 128).await;
        uploaded(&node.channel, 0, END).await;
        assert_reads(&node.channel, 0, LOG_START..END + 128).await;
        node.node.shutdown().await;
    }
    assert!(objects.iter().all(|it| it.exists()));
}

#[tokio::test]
async fn every_record_that_a_recovery_counts_without_the_tier_is_on_the_new_disk() {
    let stopped = Stopped::new().await;
    let report = stopped.report("cluster recover data --skip-tier --to new --yes", 0);
    let counted = report["partitions"][0]["records"].as_i64().unwrap();
    assert!(counted > 0, "{report}");
    for object in stopped.bucket.objects() {
        fs::remove_file(object).unwrap();
    }
    let node = stopped.start("new").await;
    assert_reads(&node.channel, 0, END - counted..END).await;
}

#[tokio::test]
async fn a_missing_or_wrong_tier_is_an_error_and_no_loss() {
    let stopped = Stopped::new().await;
    fs::create_dir(stopped.root.path().join("other")).unwrap();
    for command in [
        "storage check --data-dir data",
        "storage dump --data-dir data",
        "storage salvage --data-dir data --to new",
        "cluster recover data --to new --yes",
    ] {
        for (flag, expected) in [
            ("", "topic history is tiered"),
            (" --tier other", "not the tier of that cluster"),
            (" --tier absent", "cannot read the tier"),
        ] {
            let output = stopped.run(&format!("{command}{flag}"), 1);
            let error = String::from_utf8_lossy(&output.stderr);
            assert!(error.contains(expected), "{command}{flag}: {error}");
            assert!(output.stdout.is_empty() && !stopped.root.path().join("new").exists());
        }
    }
}

#[tokio::test]
async fn a_damaged_object_costs_only_the_records_that_the_log_lacks() {
    let stopped = Stopped::new().await;
    fs::remove_file(stopped.segment_at(LOCAL_START)).unwrap();
    let first = stopped.segment_at(0);
    let sound = fs::read(&first).unwrap();
    let mut flipped = sound.clone();
    flipped[100] ^= 1;
    fs::write(&first, flipped).unwrap();

    let report = stopped.report("storage salvage --data-dir data --tier TIER --to saved", 6);
    let end = name(&first).end_offset;
    let lost = json!([{"start_offset": LOG_START, "end_offset": end, "cause": "lost"}]);
    assert_eq!(report["partitions"][0]["ranges"], lost);
    assert_eq!(report["damaged_objects"].as_array().unwrap().len(), 2);

    // The new cluster still lists the object, so an earlier version of it helps.
    fs::write(&first, sound).unwrap();
    let node = stopped.start("saved").await;
    assert_reads(&node.channel, 0, LOG_START..END).await;
}

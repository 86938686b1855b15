//! Objects of a backup that are damaged or missing.

use std::{fs, path::Path};

use serde_json::json;
use support::cluster::Cluster;

use super::{
    kills::begin_restore,
    operator::{Operator, assert_same, items, number, text},
};

fn flip(file: &Path) {
    let mut bytes = fs::read(file).expect("read");
    let middle = bytes.len() / 2;
    bytes[middle] ^= 1;
    fs::write(file, bytes).expect("written");
}

#[tokio::test]
async fn damaged_segments_are_found_never_restored_and_copied_again() {
    let operator = Operator::with_orders().await;
    let create = "backup create b --segment-bytes 50kB";
    let ids = [(); 2].map(|()| operator.json(create)["id"].clone());
    let segments = operator.files("b/segments");
    flip(&segments[2]);
    fs::remove_file(&segments[4]).unwrap();
    fs::write(segments.last().unwrap(), "cut").unwrap();

    let report = operator.says("backup verify b -o json", 6, "damage").json();
    let found = Vec::from_iter(
        items(&report["damaged"])
            .iter()
            .map(|it| text(&it["damage"])),
    );
    assert_eq!(found, ["checksum", "missing", "size"]);
    assert_eq!(report["damaged"][0]["backups"], json!(ids));
    operator.says("backup prune b --keep 1", 6, "is missing");
    let restore = "backup restore b --topic orders --as copy";
    operator.says(restore, 6, text(&report["damaged"][0]["object"]));
    assert_eq!(
        operator.json("topic describe copy")["restore_state"],
        "restoring"
    );
    operator.says(
        &format!("{restore} --until 2020-01-01T00:00:00Z"),
        1,
        "unfinished",
    );
    operator.says("backup create other", 0, "lacks topic copy");

    let skipping = format!("{restore} --skip-damaged -o json");
    let restored = operator.says(&skipping, 6, "incomplete").json();
    let mut rest = operator.records("orders");
    assert_eq!(items(&restored["gaps"]).len(), 3);
    for gap in items(&restored["gaps"]) {
        let offsets = number(&gap["start_offset"])..number(&gap["end_offset"]);
        rest.retain(|it| !offsets.contains(&it.split('/').nth(1).unwrap().parse().unwrap()));
    }
    assert_same(&operator.records("copy"), &rest);
    assert_eq!(restored["topics"][0]["records"], rest.len());
    assert_eq!(restored["topics"][0]["end_offsets"], json!([600]));
    operator.ok("topic delete copy");

    fs::remove_file(&segments[2]).unwrap();
    assert!(number(&operator.json(create)["copied_bytes"]) < 200_000);
    operator.ok("backup verify b");
}

#[tokio::test]
async fn a_resumed_restore_reports_the_records_that_its_first_run_has_skipped() {
    let operator = Operator::with_orders().await;
    operator.ok("backup create b --segment-bytes 50kB");
    flip(&operator.files("b/segments")[0]);
    operator.ok("topic delete orders");
    drop(begin_restore(&operator, "b --skip-damaged").await);
    operator.speed_up("bytes-in");
    let ended = operator.says("backup restore b --skip-damaged -o json", 6, "offsets 0 to");
    assert_eq!(
        ended.json()["topics"][0]["records"],
        operator.records("orders").len()
    );
    // The topic is open by now, and still lacks them.
    let repeated = operator.says("backup restore b -o json", 6, "offsets 0 to");
    assert_eq!(repeated.json()["gaps"], ended.json()["gaps"]);
}

#[tokio::test]
async fn skipped_records_are_reported_although_their_object_was_repaired_before_the_next_run() {
    let operator = Operator::with_orders().await;
    operator.ok("backup create b --segment-bytes 50kB");
    let first = &operator.files("b/segments")[0];
    flip(first);
    operator.ok("topic delete orders");
    drop(begin_restore(&operator, "b --skip-damaged").await);
    operator.speed_up("bytes-in");
    flip(first);
    let ended = operator.says("backup restore b -o json", 6, "offsets 0 to");
    assert_eq!(
        ended.json()["topics"][0]["records"],
        operator.records("orders").len()
    );
}

#[tokio::test]
async fn a_damaged_manifest_or_consumer_group_is_never_passed_over_in_silence() {
    let mut operator = Operator::with_orders().await;
    operator.ok("consume orders -g audit --max 1");
    let [first, _] = [(); 2].map(|()| operator.json("backup create b"));
    flip(&operator.files("b/groups")[0]);
    flip(&operator.files("b/manifests")[1]);
    let report = operator.says("backup verify b -o json", 6, "damage").json();
    assert_eq!(report["damaged"][0]["content"], "consumer group audit");
    assert_eq!(report["damaged"][1]["content"], "the manifest");
    for command in [
        "list b",
        "prune b --keep 1",
        "restore b --topic orders --as copy",
    ] {
        operator.says(&format!("backup {command}"), 6, "manifests/");
    }
    assert_eq!(operator.json("backup create b")["copied_bytes"], 0);

    operator.cluster = Cluster::single().await;
    let restore = format!("backup restore b --backup {}", text(&first["id"]));
    operator.says(&restore, 6, "groups/");
    operator.says(
        &format!("{restore} --skip-damaged"),
        6,
        "audit was not restored",
    );
    operator.says(&restore, 6, "audit was not restored");
}

//! `kelda backup restore` rebuilds a base.

use std::fs;

use support::{cluster::Cluster, wait::eventually};

use super::{
    KEYS,
    operator::{Operator, assert_same, number, text},
};
use crate::tables::fixtures::{self, keyed};

#[tokio::test]
async fn a_resumed_restore_gives_the_same_table_which_survives_a_restart_and_a_pass() {
    let mut operator = Operator::with_table().await;
    operator.churn().await;
    operator.ok("backup create b --segment-bytes 8kB");
    operator.ok("topic trim table --before 9");
    operator.ok("backup create b");
    let (seen, table) = (operator.seen().await, operator.table("table"));
    operator.cluster = Cluster::single().await;

    let segment = operator.files("b/segments").pop().unwrap();
    fs::rename(&segment, operator.path("away")).unwrap();
    operator.says("backup restore b --rate 1MB", 6, "missing");
    fs::rename(operator.path("away"), segment).unwrap();
    assert!(number(&operator.json("backup restore b")["copied_bytes"]) < KEYS * 900);
    assert_same(&operator.seen().await, &seen);

    operator.cluster[0].kill();
    operator.cluster[0].start();
    operator.cluster.ready().await;
    assert_same(&operator.seen().await, &seen);
    operator.ok("topic release table");
    operator.compact().await;
    assert_same(&operator.table("table"), &table);
}

#[tokio::test]
async fn a_skipped_segment_of_a_base_costs_only_its_records() {
    let operator = Operator::with_table().await;
    operator.churn().await;
    operator.ok("backup create b --segment-bytes 8kB");
    let segments = operator.files("b/segments");
    for at in [0, 2] {
        fs::write(&segments[at], "rot").unwrap();
    }
    // At this rate, each batch fills a request.
    let line = "backup restore b --topic table --as copy --skip-damaged --allow-gaps --rate 1MB";
    let restored = operator.json(line);
    let mut expected = operator.records("table");
    for gap in [0, 1].map(|at| &restored["gaps"][at]) {
        let lost = number(&gap["start_offset"])..number(&gap["end_offset"]);
        expected.retain(|it| !lost.contains(&it.split('/').nth(1).unwrap().parse().unwrap()));
    }
    assert_same(&operator.records("copy"), &expected);
    assert_eq!(number(&restored["topics"][0]["records"]), expected.len());

    operator.says("backup create c --topic copy", 6, "damaged");
    assert_eq!(
        operator.json("backup create c --topic copy")["copied_bytes"],
        0
    );
}

#[tokio::test]
async fn a_restore_up_to_a_time_within_the_base_says_that_keys_may_be_missing() {
    let operator = Operator::with_table().await;
    operator.put(0..5, "good").await;
    let (earlier, good) = (operator.json("backup create b"), operator.records("table"));
    let later = operator.json("backup create other");
    operator.put([0], "bad").await;
    operator.compact().await;
    operator.ok("backup create b");
    let line = format!(
        "backup restore b --topic table --until {}",
        text(&later["start_time"])
    );
    // The second run finds the topic finished.
    for _ in 0..2 {
        operator.says(&format!("{line} --as cut"), 6, "an earlier --backup");
    }
    assert_same(&operator.records("cut"), &good[1..]);
    operator.ok(&format!(
        "{line} --as whole --backup {}",
        text(&earlier["id"])
    ));
    assert_same(&operator.records("whole"), &good);
}

#[tokio::test]
async fn a_restored_tombstone_stays_until_its_time_has_passed() {
    let operator = Operator::with_table().await;
    let channel = operator.channel().await;
    operator.ok("topic alter table --tombstone-retention 1h");
    let records = [
        keyed("a", Some("1")),
        keyed("a", None),
        keyed("b", Some("2")),
    ];
    fixtures::produce(&channel, records).await.unwrap();
    operator.compact().await;
    for line in [
        "backup create b",
        "topic delete table",
        "backup restore b",
        "topic release table",
    ] {
        operator.ok(line);
    }
    assert_eq!(fixtures::compact(&channel).await[0].compacted_records, 2);
    operator.ok("topic alter table --tombstone-retention 1ms");
    eventually("the tombstone is dropped", async || {
        (fixtures::compact(&channel).await[0].tombstone_horizon == 2).then_some(())
    })
    .await;
}

#[tokio::test]
async fn a_backup_of_format_5_is_restored() {
    let operator = Operator::of(Cluster::single().await);
    let sample = support::root().join("tests/system/cluster/backup/format-5");
    operator.script(&format!("cp -R '{}' b", sample.display()));
    operator.ok("backup restore b");
    assert_eq!(
        operator.ok("consume table --format %o:%k=%v,"),
        "1:b=2,4:a=4,5:d=5,"
    );
    let described = fixtures::describe(&operator.channel().await).await.unwrap();
    assert_eq!(described[0].tombstone_horizon, 4);
}

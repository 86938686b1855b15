//! Passes between two backups, and during one.

use std::fs;

use super::{
    KEYS,
    operator::{Operator, assert_same, items, number},
};

fn assert_restores_the_table(operator: &Operator) {
    operator.ok("backup restore b --topic table --as copy");
    assert_same(&operator.table("copy"), &operator.table("table"));
    operator.ok("topic delete copy");
}

#[tokio::test]
async fn incremental_backups_neither_revive_a_key_nor_grow() {
    let operator = Operator::with_table().await;
    operator.put(0..KEYS, "first").await;
    let size = number(&operator.json("backup create b")["size_bytes"]);
    for key in ["k0", "k1"] {
        operator.put(100..KEYS, key).await;
        operator.erase(key).await;
        let created = operator.json("backup create b");
        assert!(number(&created["size_bytes"]) < size * 11 / 10, "{created}");
        assert_eq!(number(&created["records"]), operator.records("table").len());
        assert!(
            items(&created["gaps"]).is_empty() && items(&created["gone_back_topics"]).is_empty()
        );
    }
    operator.put([7], "late").await;
    assert!(number(&operator.json("backup create b")["copied_bytes"]) < 2000);
    let manifests = operator.files("b/manifests");
    for (manifest, format) in manifests.iter().zip([4, 5, 5, 5]) {
        assert!(
            fs::read_to_string(manifest)
                .unwrap()
                .starts_with(&format!(r#"{{"format":{format},"#))
        );
    }
    operator.ok("backup prune b --keep 1");
    assert_eq!(operator.files("b/manifests").len(), 1);
    assert_eq!(operator.files("b/segments").len(), 2);
    operator.ok("backup verify b");
    assert_restores_the_table(&operator);
}

#[tokio::test]
async fn a_pass_during_a_backup_loses_no_key() {
    let operator = Operator::with_table().await;
    operator.put(0..KEYS, "first").await;
    let running = operator.begin_backup("").await;
    operator.put(KEYS - 20..KEYS, "after the planned end").await;
    operator.compact().await;
    operator.speed_up("bytes-out");
    running.wait().exited(0);
    assert_restores_the_table(&operator);
    assert_eq!(operator.json("backup create b")["copied_bytes"], 0);
}

#[tokio::test]
async fn a_tombstone_that_is_dropped_during_a_backup_revives_no_key() {
    let operator = Operator::with_table().await;
    operator.put(0..KEYS, "first").await;
    let running = operator.begin_backup("").await;
    operator.erase("k0").await;
    operator.speed_up("bytes-out");
    running.wait().exited(0);
    assert_restores_the_table(&operator);
}

#[tokio::test]
async fn the_segments_of_a_killed_backup_count_only_until_a_tombstone_is_dropped() {
    let operator = Operator::with_table().await;
    operator.churn().await;
    let without_manifest = || {
        let created = operator.json("backup create b --segment-bytes 8kB");
        fs::remove_dir_all(operator.path("b/manifests")).unwrap();
        number(&created["copied_bytes"])
    };
    assert!(without_manifest() > 0);
    assert_eq!(without_manifest(), 0);
    operator.erase("k2").await;
    operator.ok("backup create b");
    assert_restores_the_table(&operator);
}

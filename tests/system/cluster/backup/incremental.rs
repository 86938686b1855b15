//! Which records a backup copies, and how fast.

use std::{fs, time::Instant};

use kelda_proto::{
    batch::pack,
    v1::{Compression, produce_service_client::ProduceServiceClient},
};
use support::{
    cluster::{Cluster, channel},
    orders,
};

use super::operator::{Operator, assert_same, number, text};

#[tokio::test]
async fn a_backup_copies_only_new_records_and_changes_no_object() {
    let operator = Operator::with_orders().await;
    let (first, old) = (operator.json("backup create b"), operator.records("orders"));
    assert!(number(&first["copied_bytes"]) > 600_000);
    let segment = operator.files("b/segments").remove(0);
    let modified = || fs::metadata(&segment).unwrap().modified().unwrap();
    let written = modified();
    assert_eq!(operator.json("backup create b")["copied_bytes"], 0);
    operator.produce("orders", "second", 10);
    operator.ok("topic alter orders --partitions 2");
    operator.produce("orders -p 1", "second", 10);

    let third = operator.json("backup create b");
    assert!((20_000..25_000).contains(&number(&third["copied_bytes"])));
    assert_eq!(operator.json("backup list b")[2]["records"], 620);
    assert_eq!(modified(), written);
    assert_same(&operator.restored("b"), &operator.records("orders"));
    assert_same(
        &operator.restored(&format!("b --backup {}", text(&first["id"]))),
        &old,
    );
    assert!(number(&operator.json("backup create b --full")["copied_bytes"]) > 620_000);
}

#[tokio::test]
async fn a_log_that_went_back_is_not_mixed_with_its_old_records() {
    let mut operator = Operator::with_orders().await;
    operator.cluster[0].terminate().await;
    let snapshot = operator.cluster[0].copy();
    // The third round finds the segments of the first in no recent manifest.
    for key in ["one", "two", "six"] {
        operator.cluster[0].put_back(&snapshot);
        operator.cluster[0].start();
        operator.cluster.ready().await;
        operator.produce("orders", key, 50);
        let created = operator.json("backup create b --segment-bytes 8kB");
        assert!(key == "one" || number(&created["copied_bytes"]) < 100_000);
        assert_same(&operator.restored("b"), &operator.records("orders"));
        operator.cluster[0].kill();
    }
}

#[tokio::test]
async fn a_rate_holds_for_all_partitions_together_and_progress_is_shown() {
    let operator = Operator::of(Cluster::single().await);
    operator.ok("topic create orders --partitions 4");
    operator.produce("orders -p 0", "a", 100);
    operator.produce("orders -p 3", "b", 100);
    for command in ["create b", "verify b", "restore b --topic orders --as copy"] {
        let started = Instant::now();
        operator.says(&format!("backup {command} --rate 100kB/s"), 0, " records, ");
        assert!(started.elapsed().as_millis() > 1800, "{command}");
    }
}

#[tokio::test]
async fn both_commands_wait_for_a_quota_that_is_used_up_for_longer_than_their_timeout() {
    let operator = Operator::with_orders().await;
    let orders = operator.records("orders");
    for (command, kind) in [("create", "bytes-out"), ("restore", "bytes-in")] {
        // One batch uses it up for minutes.
        operator.ok(&format!("quota set topic {kind} 10"));
        let mut running = operator.start(&format!("backup {command} b --rate 10MB"));
        running.until_it_says(" records, ").await;
        assert!(!running.has_ended(), "{command}");
        operator.speed_up(kind);
        running.wait().exited(0);
        if command == "create" {
            operator.ok("topic delete orders");
        }
    }
    operator.speed_up("bytes-out");
    assert_same(&operator.records("orders"), &orders);
}

#[tokio::test]
async fn many_partitions_and_the_largest_batches_come_back() {
    let operator = Operator::of(Cluster::single().await);
    operator.script(
        "kelda topic create orders --partitions 100 --batch-bytes-max 8MiB
        seq 150 | sed 's/$/:v/' | kelda produce orders -K :",
    );
    // `kelda produce` makes no batch of this size.
    let records = vec![support::record(&"x".repeat(1_048_000)); 8];
    let request = orders::packed(pack(&records, Compression::None).unwrap());
    let mut service = ProduceServiceClient::new(channel(operator.cluster[0].address()));
    service.produce(request).await.unwrap();
    operator.ok("backup create b");
    assert_same(&operator.restored("b"), &operator.records("orders"));
}

/// The folder was written by the first version with backups, and never changes.
#[tokio::test]
async fn a_backup_of_format_1_is_verified_and_restored() {
    let operator = Operator::of(Cluster::single().await);
    let folder = support::root().join("tests/system/cluster/backup/format-1");
    operator.script(&format!("cp -r '{}/location' b", folder.display()));
    operator.ok("backup verify b");
    operator.ok("backup restore b");
    let expected = fs::read_to_string(folder.join("records.txt")).unwrap();
    let records = ["events", "jobs", "workers.dlq"].map(|it| operator.records(it));
    assert_eq!(records.concat(), Vec::from_iter(expected.lines()));
    assert_eq!(operator.ok("consume jobs -g audit"), "3\n4\n5\n6\n");
    assert_eq!(operator.json("dlq list workers")[0]["source_offset"], 4);
    // The record is still scheduled on a machine whose clock is before the date of the backup.
    if operator.json("group describe workers")["partitions"][0]["scheduled_records"] != 1 {
        assert_eq!(
            operator.ok("consume jobs -g workers --follow --max 1"),
            "later\n"
        );
    }
    assert_eq!(operator.json("quota list")[0]["per_second"], 5000);
    let events = operator.json("topic describe events");
    assert_eq!(events["config"]["record_bytes_max"], 65_536);
    assert_eq!(events["partitions"][2]["end_offset"], 10);
}

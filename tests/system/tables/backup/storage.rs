//! `kelda storage`, `kelda cluster recover` and the scrub read a base.

use std::fs;

use kelda_server::config::Config;
use support::{TestNode, rot::flip_payload, wait::eventually};

use super::{
    KEYS,
    operator::{Operator, assert_same, number},
};

/// No part of it comes twice, so that it shows in a compressed carry.
const MARK: &str = "QWZXJKVYPMGH";

impl Operator {
    /// As [`Operator::churn`], with [`MARK`] in the middle of the base. No tombstone is dropped after it.
    async fn churn_with_mark(&self) {
        self.churn().await;
        self.put([KEYS], &format!("{MARK}#+")).await;
        self.put(100..200, "fourth").await;
        self.compact().await;
    }

    fn storage(&self, command: &str) -> String {
        format!(
            "storage {command} --data-dir {}",
            self.cluster[0].directory().display()
        )
    }

    /// Starts the node on the directory `new`.
    async fn start_anew(&mut self) {
        let new = self.path("new");
        let node = &mut self.cluster[0];
        node.wipe();
        fs::rename(new, node.directory()).expect("moved");
        node.start();
        node.ready(1).await;
    }
}

#[tokio::test]
async fn check_dump_salvage_and_recover_keep_a_table() {
    let mut operator = Operator::with_table().await;
    operator.churn().await;
    operator.ok("topic trim table --before 9");
    let (seen, consumed) = (operator.seen().await, operator.ok("consume table -o json"));
    let recover = format!(
        "cluster recover {} --yes",
        operator.cluster[0].directory().display()
    );
    // The second command reads the base that the first has written.
    for command in [operator.storage("salvage"), recover] {
        operator.cluster[0].kill();
        let report = operator.json(&operator.storage("check"));
        assert_eq!(
            number(&report["partitions"][0]["records"]),
            consumed.lines().count()
        );
        assert!(operator.ok(&operator.storage("dump table")) == consumed);
        operator.ok(&format!("{command} --to new"));
        operator.start_anew().await;
        assert_same(&operator.seen().await, &seen);
    }
}

#[tokio::test]
async fn a_base_is_found_without_the_metadata() {
    let mut operator = Operator::with_table().await;
    operator.churn().await;
    let values = operator.ok("consume table");
    operator.cluster[0].terminate().await;
    for file in ["kelda.redb", "kelda.mirror.redb", "kelda.wal"] {
        fs::remove_file(operator.cluster[0].directory().join(file)).unwrap();
    }
    let dumped = operator.says(&operator.storage("dump -o text"), 6, "catalog");
    assert!(dumped.stdout == values, "{}", dumped.stderr);
}

#[tokio::test]
async fn a_damaged_carry_is_found_by_the_scrub_and_costs_a_salvage_only_its_records() {
    let mut operator = Operator::with_table().await;
    operator.churn_with_mark().await;
    let mut expected = operator.records("table");
    operator.cluster[0].terminate().await;
    assert!(!scrub_finds_damage(&operator).await);
    flip_payload(operator.cluster[0].directory(), MARK);
    assert!(scrub_finds_damage(&operator).await);

    let report = operator
        .start(&operator.storage("salvage --to new -o json"))
        .wait()
        .json();
    let range = &report["partitions"][0]["ranges"][0];
    let lost = number(&range["start_offset"])..number(&range["end_offset"]);
    expected.retain(|it| !lost.contains(&it.split('/').nth(1).unwrap().parse().unwrap()));
    assert!((KEYS - 70..KEYS).contains(&expected.len()), "{report}");
    operator.start_anew().await;
    assert_same(&operator.records("table"), &expected);

    operator.says("kv get table k2", 1, "--accept-loss");
    operator.says("kv list table", 1, "--accept-loss");
    operator.ok("kv get table k199");
    operator.ok("topic compact table --accept-loss");
    operator.ok("kv get table k2");
    operator.says(&format!("kv get table k{KEYS}"), 10, "has no key");
    assert_eq!(operator.ok("consume table").lines().count(), expected.len());
}

#[tokio::test]
async fn a_damaged_carry_costs_only_its_own_keys() {
    let mut operator = Operator::with_table().await;
    operator.churn_with_mark().await;
    operator.cluster[0].terminate().await;
    flip_payload(operator.cluster[0].directory(), MARK);
    operator.cluster[0].start();
    operator.cluster.ready().await;
    let damaged = format!("kv get table k{KEYS}");
    operator.says(&damaged, 1, "--accept-loss");
    operator.ok("kv get table k2");
    operator.ok("topic compact table --accept-loss");
    operator.says(&damaged, 10, "has no key");
    assert!((KEYS - 70..KEYS).contains(&operator.ok("kv list table").lines().count()));
}

#[tokio::test]
async fn a_prune_keeps_the_last_backup_before_a_loss_was_accepted() {
    prune_after_an_accepted_loss(&[]).await;
}

#[tokio::test]
async fn a_prune_keeps_that_backup_of_a_topic_that_is_no_table_any_more() {
    prune_after_an_accepted_loss(&["topic alter table --compact=false --key-index=false"]).await;
}

async fn prune_after_an_accepted_loss(commands: &[&str]) {
    let mut operator = Operator::with_table().await;
    operator.churn_with_mark().await;
    let sound = operator.json("backup create b");
    // The machine of a backup may have a clock that is ahead of the nodes'.
    let manifest = operator.files("b/manifests").pop().unwrap();
    let mut envelope: serde_json::Value =
        serde_json::from_slice(&fs::read(&manifest).unwrap()).unwrap();
    envelope["backup"]["start_time_ms"] = (1_i64 << 42).into();
    envelope["crc32c"] =
        kelda_proto::batch::crc32c(envelope["backup"].to_string().as_bytes()).into();
    fs::write(manifest, envelope.to_string()).unwrap();
    operator.cluster[0].terminate().await;
    flip_payload(operator.cluster[0].directory(), MARK);
    operator.cluster[0].start();
    operator.cluster.ready().await;
    operator.ok("topic compact table --accept-loss");
    for command in commands {
        operator.ok(command);
    }
    for gone_back in [&["table"][..], &[]] {
        let created = operator.json("backup create b");
        assert_eq!(created["gone_back_topics"], serde_json::json!(gone_back));
    }
    operator.ok("backup prune b --keep 1");
    let listed = operator.json("backup list b").to_string();
    assert!(listed.contains(sound["id"].as_str().unwrap()), "{listed}");
}

/// Runs a scrub on a copy of the stopped node.
async fn scrub_finds_damage(operator: &Operator) -> bool {
    let copy = operator.cluster[0].copy();
    let config = Config {
        scrub_interval: std::time::Duration::from_millis(20),
        scrub_bytes_per_second: 1 << 30,
        ..support::config(Some(copy.path()))
    };
    let node = TestNode::start(config).await;
    eventually("the scrub has read all", async || {
        node.metric("kelda_scrub_passes_total")
            .await
            .filter(|it| *it >= 2.0)
    })
    .await;
    let errors = node.metric("kelda_scrub_errors_total").await;
    node.node.shutdown().await;
    errors > Some(0.0)
}

#[tokio::test]
async fn another_directory_fills_a_damaged_carry_unless_that_could_revive_a_key() {
    let mut operator = Operator::with_table().await;
    operator.churn_with_mark().await;
    operator.cluster[0].terminate().await;
    let older = operator.cluster[0].copy();
    let recover = format!(
        "cluster recover {} {}",
        operator.cluster[0].directory().display(),
        older.path().display()
    );
    let older_again = operator.cluster[0].copy();
    for drops_tombstone in [true, false] {
        operator.cluster[0].put_back(&older_again);
        operator.cluster[0].start();
        operator.cluster.ready().await;
        // The new carries get other bounds.
        operator.put(10..40, "fifth").await;
        match drops_tombstone {
            true => operator.erase("k100").await,
            false => operator.compact().await,
        }
        let table = operator.table("table");
        operator.cluster[0].terminate().await;
        flip_payload(operator.cluster[0].directory(), MARK);
        let report = operator
            .start(&format!("{recover} --to new --yes -o json"))
            .wait()
            .json();
        assert_eq!(report["lost"], drops_tombstone, "{report}");
        operator.start_anew().await;
        match drops_tombstone {
            true => assert!(!operator.records("table").concat().contains("/k100/")),
            false => assert_same(&operator.table("table"), &table),
        }
        operator.cluster[0].kill();
    }
}

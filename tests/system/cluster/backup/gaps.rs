//! Records that the cluster deletes or loses before a backup has them.

use serde_json::{Value, json};
use support::{cluster::Cluster, rot};

use super::operator::{Operator, assert_same};

fn gap(start: u32, end: u32, cause: &str) -> Value {
    json!([{"topic": "orders", "partition": 0, "start_offset": start, "end_offset": end, "cause": cause}])
}

#[tokio::test]
async fn a_backup_that_is_overtaken_says_so_and_has_the_rest() {
    for (settled, options, code, cause) in [
        (false, "", 6, "overtaken"),
        (false, "--allow-gaps", 0, "overtaken"),
        (true, "", 0, "settled"),
    ] {
        let operator = Operator::with_orders().await;
        operator.ok(&format!(
            "topic alter orders --keep-until-settled={settled}"
        ));
        let running = operator.begin_backup(options).await;
        operator.ok("topic trim orders --before 551");
        operator.speed_up("bytes-out");
        let ended = running.wait().exited(code).said("lacks offsets 0 to 550 ");
        assert_eq!(ended.json()["gaps"], gap(0, 551, cause));
        assert_eq!(operator.json("backup list b")[0]["complete"], settled);
        let restore = "backup restore b --topic orders --as copy";
        operator.says(
            restore,
            if settled { 0 } else { 6 },
            "lacks offsets 0 to 550 ",
        );
        assert_same(&operator.records("copy"), &operator.records("orders"));
    }
}

#[tokio::test]
async fn records_that_came_and_went_between_two_backups_are_named() {
    let operator = Operator::with_orders().await;
    operator.ok("backup create b");
    operator.ok("topic trim orders --before 300");
    assert_eq!(operator.json("backup create b")["gaps"], json!([]));
    operator.produce("orders", "second", 20);
    operator.ok("topic trim orders --before 610");
    let ended = operator.says("backup create b -o json", 0, "lacks offsets 600 to 609 ");
    assert_eq!(ended.json()["gaps"], gap(600, 610, "missed"));
}

#[tokio::test]
async fn a_topic_that_is_replaced_meanwhile_is_left_out_and_the_others_are_saved() {
    let operator = Operator::with_orders().await;
    operator.ok("topic create other");
    let running = operator.begin_backup("").await;
    operator.ok("topic delete orders");
    operator.ok("topic create orders");
    operator.produce("orders", "again", 600);
    let ended = running.wait().exited(0).said("lacks topic orders");
    assert_eq!(ended.json()["topics"], json!(["other"]));
}

#[tokio::test]
async fn damaged_records_are_a_gap_unless_an_earlier_backup_has_them() {
    let mut operator = Operator::of(Cluster::single().await);
    operator.script(
        "kelda topic create orders
        echo before | kelda produce orders
        kelda backup create b
        echo '<marked>.' | kelda produce orders
        kelda backup create early
        echo after | kelda produce orders",
    );
    let all = operator.records("orders");
    operator.cluster[0].terminate().await;
    rot::flip_payload(operator.cluster[0].directory(), "<marked>");
    operator.cluster[0].start();
    operator.cluster.ready().await;
    operator.ok("backup create early");
    assert_same(&operator.restored("early"), &all);
    // Without the old segments, a new backup lacks the record.
    let sound = operator.json("backup list early")[1]["id"].clone();
    operator.says("backup create early --full", 6, "has lost records");
    operator.ok("backup create early --full");
    let pruned = operator.json("backup prune early --keep 1");
    assert_eq!(pruned["last_backups"][0]["id"], sound);

    let ended = operator.says("backup create b -o json", 6, "incomplete");
    assert_eq!(ended.json()["gaps"], gap(1, 2, "damaged"));
    assert_eq!(
        operator.json("backup prune b --keep 1")["deleted"],
        json!([])
    );
    assert_eq!(
        operator.json("backup create b")["gaps"],
        gap(1, 2, "damaged_before")
    );

    // The restored topic has a lost batch there, which a backup of it carries on.
    operator.ok("topic delete orders");
    operator.says("backup restore b", 6, "lacks offsets 1 to 1 ");
    operator.says("consume orders", 1, "offsets 1 to 1 ");
    operator.says("backup create b", 6, "lacks offsets 1 to 1 ");
    let rest = [all[0].clone(), all[2].clone()];
    assert_same(&operator.restored("b --allow-gaps"), &rest);
}

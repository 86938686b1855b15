//! A restore says what the time since the backup has done.

use std::time::Duration;

use chrono::DateTime;
use support::{cluster::Cluster, wait::eventually};

use super::operator::{Operator, text};

#[tokio::test]
async fn a_restore_counts_what_has_ended_and_says_when_the_next_key_will() {
    let mut operator = Operator::of(Cluster::single().await);
    operator.script(
        "kelda topic create locks --key-index --partitions 2
        kelda topic create logs --retention 4s
        kelda topic create jobs
        kelda group create workers --topic jobs --mode queue
        kelda kv put locks hour v --ttl 1h
        kelda kv put locks day v --ttl 1d
        kelda kv put locks replaced v --ttl 1m
        kelda kv put locks replaced v
        kelda kv put locks deleted v --ttl 1m
        kelda kv delete locks deleted
        echo later | kelda produce jobs --delay 1d
        seq 3 | kelda produce logs
        echo soon | kelda produce jobs --delay 4s --ttl 1ms
        kelda kv put locks short v --ttl 4s
        echo now | kelda produce jobs
        kelda consume jobs -g workers --mode queue --max 1
        kelda backup create b",
    );
    let [hour, day] = ["hour", "day"].map(|it| operator.json(&format!("kv get locks {it}")));
    tokio::time::sleep(Duration::from_secs(4)).await;

    operator.cluster = Cluster::single().await;
    let said = "topic locks has 1 key whose time to live has ended";
    let ended = operator.says("backup restore b -o json", 0, said);
    let restored = ended.said("the next ends at").json();
    let [locks, logs] = [1, 2].map(|it| &restored["topics"][it]);
    assert_eq!([&locks["expired_keys"], &locks["expiring_keys"]], [1, 2]);
    for (field, key) in [("next_expiry_time", hour), ("last_expiry_time", day)] {
        let time = DateTime::parse_from_rfc3339(text(&locks[field])).unwrap();
        assert_eq!(time.timestamp_millis(), key["expire_time_ms"]);
    }
    assert_eq!([&locks["old_records"], &logs["old_records"]], [0, 3]);
    assert_eq!(
        [&restored["due_records"], &restored["expired_records"]],
        [1, 1]
    );

    operator.ok("kv get locks short");
    operator.ok("topic release locks");
    eventually("the key ends", async || {
        (operator.start("kv get locks short").wait().code != Some(0)).then_some(())
    })
    .await;
}

//! Commands and nodes that are killed in the middle of a backup or a restore.

use std::{
    hash::{BuildHasher as _, RandomState},
    thread,
    time::Duration,
};

use support::{cluster::Cluster, wait::eventually};

use super::operator::{Operator, Running, assert_same, number};

/// Kills a command at random times, which grow until it gets to its end.
fn kill_until_done(operator: &Operator, line: &str, check: impl Fn()) {
    for round in 1_u64.. {
        let after = Duration::from_micros(
            RandomState::new().hash_one(round) % (20_000 + 100 * round.pow(3)),
        );
        let mut running = operator.start(line);
        thread::sleep(after);
        if running.has_ended() {
            running.wait().exited(0);
            return;
        }
        drop(running);
        println!("killed after {after:?}: {line}");
        check();
    }
}

/// A slowed restore that has written records of `orders`.
pub(super) async fn begin_restore(operator: &Operator, options: &str) -> Running {
    operator.slow_down("bytes-in");
    let running = operator.start(&format!("backup restore {options} --rate 300kB"));
    eventually("records are restored", async || {
        let topic = operator.start("topic describe orders -o json").wait();
        (topic.code == Some(0) && topic.json()["partitions"][0]["end_offset"].as_u64() > Some(0))
            .then_some(())
    })
    .await;
    running
}

#[tokio::test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs /proc")]
async fn a_backup_and_a_restore_survive_kills_at_random_points() {
    let mut operator = Operator::with_orders().await;
    operator.add_everything();
    let (state, orders) = (operator.state(), operator.records("orders"));
    operator.script("mkdir b");
    kill_until_done(
        &operator,
        "backup create b --rate 1MB --segment-bytes 20kB",
        || {
            let verified = operator.start("backup verify b").wait();
            assert!(matches!(verified.code, Some(0 | 4)), "{verified:?}");
        },
    );
    operator.ok("backup create b");
    kill_until_done(&operator, "backup prune b --keep 1", || {
        operator.ok("backup verify b");
    });

    operator.cluster = Cluster::single().await;
    kill_until_done(&operator, "backup restore b --rate 1MB", || {
        let topic = operator.start("topic describe orders -o json").wait();
        if topic.code == Some(0) && topic.json()["restore_state"] != "restoring" {
            assert_same(&operator.records("orders"), &orders);
        }
    });
    operator.gets_state(&state).await;
}

#[tokio::test]
async fn the_next_run_goes_on_where_the_killed_one_stopped() {
    let operator = Operator::with_orders().await;
    let orders = operator.records("orders");
    let all_bytes = number(&operator.json("backup create whole")["copied_bytes"]);
    drop(operator.begin_backup("").await);
    operator.speed_up("bytes-out");
    let resumed = operator.json("backup create b");
    assert!(number(&resumed["copied_bytes"]) < all_bytes);

    operator.ok("topic delete orders");
    drop(begin_restore(&operator, "b").await);
    operator.speed_up("bytes-in");
    // A timer does not know of the restore.
    operator.ok("backup create b");
    let restored = operator.json("backup restore b");
    assert_eq!(restored["backup"], resumed["id"]);
    assert!(number(&restored["copied_bytes"]) < all_bytes);
    assert_same(&operator.records("orders"), &orders);
}

#[tokio::test]
async fn both_commands_outlive_the_leader_and_a_backup_ends_although_the_log_grows() {
    let mut operator = Operator::of(Cluster::start(3).await);
    operator.ok("topic create orders");
    operator.produce("orders", "first", 600);
    let orders = operator.records("orders");
    let running = operator.begin_backup("").await;
    operator.produce("orders", "meanwhile", 50);
    let leader = operator.cluster.leader("orders", 0, None).await;
    operator.cluster[leader].kill();
    operator.speed_up("bytes-out");
    running.wait().exited(0);
    operator.cluster[leader].start();
    operator.cluster.ready().await;

    operator.ok("topic delete orders");
    let running = begin_restore(&operator, "b").await;
    let leader = operator.cluster.leader("orders", 0, None).await;
    operator.cluster[leader].kill();
    operator.speed_up("bytes-in");
    running.wait().exited(0);
    operator.speed_up("bytes-out");
    assert_same(&operator.records("orders"), &orders);
}

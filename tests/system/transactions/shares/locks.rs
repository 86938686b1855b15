//! Who waits for an open stage, and who does not.

use std::{pin::pin, time::Duration};

use futures::future::{join, join_all};
use support::record;
use tokio::time::timeout;

use super::*;

/// No call shows that another one waits, so this gives it time to end.
async fn assert_waits(call: impl Future<Output: Debug>) {
    timeout(Duration::from_millis(300), call).await.unwrap_err();
}

#[tokio::test]
async fn a_stage_without_locks_blocks_nobody_and_each_step_may_be_repeated() {
    let node = TestNode::ephemeral().await;
    let share = Share::new(
        &node.create_topic("log", 1).await,
        1,
        record("staged"),
        false,
    );
    let stage = share.stage(&node).await.unwrap();
    assert_eq!(node.produce_values("log", &["plain"]).await, 0);
    let ordered = v1::TransactRequest {
        ordered: true,
        ..appending([append("log", 0, &["other"])])
    };
    transact(&node.channel, ordered).await.unwrap();
    assert_eq!(share.stage(&node).await, Ok(stage));
    for _ in 0..2 {
        assert_eq!(share.publish(&node, stage).await, Some(2));
    }
    share.discard(&node).await;
    assert_eq!(node.values("log", 0, 0).await, ["plain", "other", "staged"]);
}

#[tokio::test]
async fn a_locked_key_holds_up_only_its_own_gets_and_writes_also_after_a_restart() {
    let directory = tempfile::tempdir().unwrap();
    let node = TestNode::start(config(Some(directory.path()))).await;
    let table = create_table(&node.channel, 1).await;
    let revision = put(&node.channel, "a", "old", None).await.unwrap();
    let share = Share::new(&table, 1, keyed("a", "new"), false);
    let stage = share.stage(&node).await.unwrap();
    let node = node.restart(config(Some(directory.path()))).await;
    let channel = &node.channel;

    put(channel, "b", "put", None).await.unwrap();
    let rival = Share::new(&table, 2, keyed("a", "rival"), false);
    assert_eq!(
        rival.stage(&node).await,
        Err(ErrorReason::TransactionConflict)
    );
    assert_eq!(share.stage(&node).await, Ok(stage));
    let mut reading = pin!(get(channel, "a"));
    let mut writing = pin!(put(channel, "a", "late", Some(revision)));
    join(assert_waits(&mut reading), assert_waits(&mut writing)).await;
    transact(channel, appending([write("b", "committed")]))
        .await
        .unwrap();
    assert_eq!(get(channel, "b").await.0, "committed");

    assert_eq!(share.publish(&node, stage).await, Some(3));
    assert_eq!(reading.await, ("new".to_owned(), 3));
    refused(writing.await, ErrorReason::RevisionMismatch);
}

#[tokio::test]
async fn produces_and_publishes_that_wait_for_the_end_come_before_the_next_lock() {
    let node = TestNode::ephemeral().await;
    let log = node.create_topic("log", 1).await;
    let (first, next) = (
        Share::new(&log, 1, record("first"), true),
        Share::new(&log, 2, record("next"), true),
    );
    let free = Share::new(&log, 3, record("free"), false);
    first.stage(&node).await.unwrap();
    let mut publishing = pin!(free.publish(&node, free.stage(&node).await.unwrap()));
    let mut producing = pin!(node.produce_values("log", &["plain"]));
    join(assert_waits(&mut publishing), assert_waits(&mut producing)).await;
    assert!(node.values("log", 0, 0).await.is_empty());

    first.discard(&node).await;
    assert_eq!(producing.await, 0);
    assert_eq!(
        next.stage(&node).await,
        Err(ErrorReason::TransactionConflict)
    );
    assert_eq!(publishing.await, Some(1));
    next.stage(&node).await.unwrap();
}

#[tokio::test]
async fn calls_give_up_on_a_lock_whose_home_is_silent_but_the_stage_stays() {
    let node = TestNode::ephemeral().await;
    let channel = &node.channel;
    let share = Share::new(
        &create_table(channel, 1).await,
        1,
        keyed("a", "staged"),
        false,
    );
    let stage = share.stage(&node).await.unwrap();
    let rival = transact(channel, appending([write("a", "rival")]));
    let mut producer = node.produce();
    let hasty = producer.produce(v1::ProduceRequest {
        topic: TABLE.to_owned(),
        payload: kelda_proto::payload::records(vec![keyed("a", "hasty")]),
        acks: v1::Acks::None.into(),
        ..Default::default()
    });
    let (plain, rival, hasty) = tokio::join!(put(channel, "a", "plain", None), rival, hasty);
    refused(hasty, ErrorReason::TransactionConflict);
    refused(plain, ErrorReason::TransactionConflict);
    assert_eq!(
        refused(rival, ErrorReason::TransactionConflict)["item"],
        "appends[0]"
    );
    assert_eq!(share.publish(&node, stage).await, Some(0));
}

#[tokio::test]
async fn a_stage_that_its_home_does_not_know_is_dropped_without_any_call() {
    let directory = tempfile::tempdir().unwrap();
    let mut node = TestNode::start(config(Some(directory.path()))).await;
    let mut share = Share::new(&node.create_topic("log", 1).await, 1, record("late"), true);
    share.0.transaction.as_mut().unwrap().home = 0;
    for restarts in [false, true] {
        share.stage(&node).await.unwrap();
        if restarts {
            node = node.restart(config(Some(directory.path()))).await;
        }
        until_metric(&node, "kelda_partition_stages", 0.0).await;
    }
    assert_eq!(node.produce_values("log", &["plain"]).await, 0);
}

#[tokio::test]
async fn a_lock_outlasts_its_leader_and_the_next_one_publishes_the_stage() {
    let mut cluster = Cluster::start(3).await;
    let channel = connect(cluster[0].address()).await;
    let table = create_table(&channel, 1).await;
    let revision = put(&channel, "a", "old", None).await.unwrap();
    let share = Share::new(&table, 1, keyed("a", "new"), false);
    let (dead, stage) = share.step_in(&cluster, 0, None, Step::Stage(true)).await;
    cluster[dead].kill();
    let (asked, dead) = ((dead + 1) % 3, Some(dead));
    let (leader, repeated) = share
        .step_in(&cluster, asked, dead, Step::Stage(true))
        .await;
    assert_eq!(repeated, stage);

    let channel = connect(cluster[leader].address()).await;
    let mut reading = pin!(get(&channel, "a"));
    let mut writing = pin!(put(&channel, "a", "late", Some(revision)));
    join(assert_waits(&mut reading), assert_waits(&mut writing)).await;
    share
        .step_in(&cluster, asked, dead, Step::Publish(stage))
        .await;
    assert_eq!(reading.await, ("new".to_owned(), revision + 1));
    refused(writing.await, ErrorReason::RevisionMismatch);
}

#[tokio::test]
async fn rivals_and_retries_do_not_fill_the_disk_with_aborted_copies() {
    let node = TestNode::ephemeral().await;
    node.create_topic("free", 1).await;
    let locked = node.create_topic("locked", 1).await;
    let large = "x".repeat(100_000);
    let assert_copies = async |count: f64| {
        let copies = eventually("the metrics show the copies", async || {
            let bytes = node.metric("kelda_storage_commit_bytes_total").await?;
            Some((bytes / 1e5).floor()).filter(|it| *it >= count)
        });
        assert_eq!(Some(copies.await), Some(count));
    };
    let rivals = [1, 2, 3, 4].map(|it| Share::new(&locked, it, record(&large), true));
    join_all(rivals.iter().map(|it| it.stage(&node))).await;
    assert_copies(1.0).await;

    let request = v1::TransactRequest {
        ordered: true,
        ..appending([append("free", 0, &[&large]), append("locked", 0, &["v"])])
    };
    let unlocking = async {
        eventually("it has tried again", async || {
            let conflicts = node.metric("kelda_transactions_conflicts_total").await;
            conflicts.filter(|it| *it >= 4.0)
        })
        .await;
        join_all(rivals.iter().map(|it| it.discard(&node))).await;
    };
    let (committed, ()) = join(transact(&node.channel, request), unlocking).await;
    committed.unwrap();
    // Those of the first attempt and of the last.
    assert_copies(3.0).await;
    assert_eq!(node.values("free", 0, 0).await, [large]);
}

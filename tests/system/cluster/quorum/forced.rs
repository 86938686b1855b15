//! `kelda cluster recover-partitions`.

use std::time::Duration;

use kelda_proto::v1::{ListLostPartitionsRequest, RecoverPartitionRequest};
use support::{
    cluster::{Cluster, operator},
    wait::eventually,
};
use tokio::time::timeout;
use tonic::Code;

use super::{fails, json, ok, voters_are_in};
use crate::cluster::ask::{self, TOPIC};

const RECOVER: &str = "cluster recover-partitions";
const GAP: i64 = 2_000_000_000;
const READ_ALL: &str = "consume orders --skip-damaged";

/// A cluster whose topic has the record `kept`.
async fn start(nodes: usize, replicas: i32) -> Cluster {
    let cluster = Cluster::start_with(&vec![["--rebalance-interval", "1h"]; nodes]).await;
    voters_are_in(&cluster, &vec![""; nodes]).await;
    cluster.create_topic(TOPIC, 1, replicas).await;
    produce(&cluster, 0, "kept").await;
    cluster
}

async fn produce(cluster: &Cluster, at: usize, value: &str) -> i64 {
    eventually(value, async || {
        tokio::net::TcpStream::connect(cluster[at].address())
            .await
            .ok()?;
        ask::produce_once(cluster[at].address(), value).await.ok()
    })
    .await
}

/// The places of the topic's leader and of its followers.
async fn replicas(cluster: &Cluster) -> (usize, Vec<usize>) {
    ok(cluster, 0, "cluster health --wait").await;
    operator::at_rest(cluster, 0).await;
    let (ids, topic) = (cluster.ids().await, cluster.topic(0, TOPIC).await);
    let leader = cluster.leader(TOPIC, 0, None).await;
    let follows = |at: &usize| {
        *at != leader
            && topic.partitions[0]
                .replicas
                .iter()
                .any(|it| it.node_id == ids[*at])
    };
    (leader, (0..ids.len()).filter(follows).collect())
}

/// Thaws the `old` nodes while a write waits in the socket of the first. An old replica would give it a low offset.
async fn thaw_with_a_write(cluster: &mut Cluster, old: &[usize], value: &str) -> i64 {
    let mut write = Box::pin(ask::produce_once(cluster[old[0]].address(), value));
    timeout(Duration::from_millis(200), &mut write)
        .await
        .expect_err("it is frozen");
    old.iter().for_each(|at| cluster[*at].resume());
    match write.await {
        Ok(offset) => offset,
        Err(_) => produce(cluster, old[0], value).await,
    }
}

#[tokio::test]
async fn a_stale_survivor_goes_on_after_a_gap_and_the_old_replicas_are_fenced() {
    let mut cluster = start(5, 3).await;
    let groups = ["log", "queue"];
    let consume =
        |mode, count| format!("consume orders --group {mode} --mode {mode} --max {count}");
    for group in groups {
        assert_eq!(ok(&cluster, 0, &consume(group, 1)).await, "kept");
    }
    let (survivor, old) = replicas(&cluster).await;
    cluster[survivor].terminate().await;
    assert_eq!(produce(&cluster, old[0], "lost").await, 1);
    for group in groups {
        assert_eq!(ok(&cluster, old[0], &consume(group, 1)).await, "lost");
    }
    old.iter().for_each(|at| cluster[*at].kill());
    cluster[survivor].start();
    cluster[survivor].ready(5).await;

    assert!(
        fails(&cluster, survivor, RECOVER, 2)
            .await
            .contains("--yes")
    );
    let said = format!(
        "{} records from offset 1, appended after 2",
        cluster[survivor].options.name
    );
    for option in ["--dry-run --yes", "--yes"] {
        let plan = ok(&cluster, survivor, &format!("{RECOVER} {option}")).await;
        assert!(plan.contains(&said), "{plan}");
    }
    assert_eq!(
        ok(&cluster, survivor, RECOVER).await,
        "no partition has lost its majority"
    );
    assert_eq!(produce(&cluster, survivor, "new").await, 1 + GAP);
    let error = fails(&cluster, survivor, "consume orders --from 2", 1).await;
    assert!(error.contains("continue at offset 2000000001"), "{error}");
    for group in groups {
        ok(
            &cluster,
            survivor,
            &format!("group alter {group} --skip-damaged"),
        )
        .await;
        assert_eq!(ok(&cluster, survivor, &consume(group, 1)).await, "new");
    }
    // The new replicas go to live nodes, though the dead ones still count as alive.
    operator::settled(&cluster, survivor, 3).await;

    old.iter().for_each(|at| cluster[*at].start());
    assert_eq!(produce(&cluster, old[0], "newer").await, 2 + GAP);
    cluster.ready().await;
    for at in old {
        assert_eq!(ok(&cluster, at, READ_ALL).await, "kept new newer");
    }
}

#[tokio::test]
async fn a_recovery_outlives_a_crash_and_frozen_replicas_come_back_as_new_ones() {
    let mut cluster = start(5, 3).await;
    let (survivor, old) = replicas(&cluster).await;
    let ids = cluster.ids().await;
    let service = operator::service(&cluster, survivor).await;
    let request = RecoverPartitionRequest {
        topic: TOPIC.to_owned(),
        topic_id: cluster.topic(0, TOPIC).await.id,
        partition: 0,
        survivor_id: Some(ids[survivor]),
        recovery_count: 0,
    };
    let recover = async |request: &RecoverPartitionRequest| {
        eventually("an answer", async || {
            let answer = service.clone().recover_partition(request.clone()).await;
            Some(answer.map_or_else(|it| it.code(), |_| Code::Ok))
                .filter(|it| ![Code::Unavailable, Code::Unknown].contains(it))
        })
        .await
    };
    assert_eq!(
        recover(&request).await,
        Code::FailedPrecondition,
        "it works"
    );
    produce(&cluster, survivor, "too").await;
    for at in &old {
        cluster[*at].pause();
    }
    // As a rule, the survivor stores it. Nobody knows what the others have at its offset.
    ask::produce_once(cluster[survivor].address(), "doubtful")
        .await
        .expect_err("no majority");
    let lost = eventually("it is lost", async || {
        let listed = service
            .clone()
            .list_lost_partitions(ListLostPartitionsRequest::default())
            .await;
        listed.ok()?.into_inner().partitions.pop()
    })
    .await;
    assert_eq!(lost.kept_end_offset, Some(2));
    let emptying = RecoverPartitionRequest {
        survivor_id: None,
        ..request.clone()
    };
    assert_eq!(recover(&emptying).await, Code::FailedPrecondition);
    assert_eq!(recover(&request).await, Code::Ok);

    cluster[survivor].kill();
    cluster[survivor].start();
    let offset = thaw_with_a_write(&mut cluster, &old, "doubtful").await;
    // The old voters may commit it before the survivor has the catalog again.
    assert!([2, 2 + GAP].contains(&offset), "{offset}");
    cluster.ready().await;
    assert_eq!(recover(&request).await, Code::Ok, "a repeat");
    ok(
        &cluster,
        survivor,
        "topic alter orders --replication-factor 5",
    )
    .await;
    operator::settled(&cluster, survivor, 5).await;
    eventually("an old node leads", async || {
        operator::transfer(&cluster, survivor, TOPIC, ids[old[0]])
            .await
            .ok()
    })
    .await;
    assert_eq!(ok(&cluster, old[0], READ_ALL).await, "kept too doubtful");
    let read = format!("consume orders --from {offset} --max 1");
    assert_eq!(ok(&cluster, survivor, &read).await, "doubtful");
}

#[tokio::test]
async fn partitions_without_any_replica_start_empty_beyond_all_old_offsets() {
    let mut cluster = start(3, 1).await;
    let consume = "consume orders --group readers --max 1";
    assert_eq!(ok(&cluster, 0, consume).await, "kept");
    ok(&cluster, 0, "topic alter __groups --replication-factor 1").await;
    // A replica that has left counts as a survivor until it is deleted.
    eventually("16 partitions have deleted two replicas each", async || {
        let deleted = (0..3).map(|at| cluster[at].replicas_deleted());
        (deleted.sum::<usize>() >= 32).then_some(())
    })
    .await;
    let (old, _) = replicas(&cluster).await;
    let at = (old + 1) % 3;
    fails(&cluster, at, &format!("{RECOVER} --topic other"), 4).await;
    fails(
        &cluster,
        at,
        &format!("{RECOVER} --topic orders --partition 1"),
        4,
    )
    .await;
    cluster[old].pause();

    let lost = json(&cluster, at, &format!("{RECOVER} --topic orders --yes")).await;
    assert!(
        lost[0]["topic"] == TOPIC && lost[0]["survivor_id"].is_null() && lost[1].is_null(),
        "{lost}"
    );
    let plan = ok(&cluster, at, &format!("{RECOVER} --yes")).await;
    assert!(
        plan.contains("none ALL its consumer groups") && !plan.contains(TOPIC),
        "{plan}"
    );
    assert!((1 << 50..1 << 53).contains(&produce(&cluster, at, "new").await));
    let error = fails(&cluster, at, "consume orders --from 1", 1).await;
    assert!(error.contains("outside"), "{error}");
    assert_eq!(ok(&cluster, at, consume).await, "new");

    let deleted = cluster[old].replicas_deleted();
    assert!(thaw_with_a_write(&mut cluster, &[old], "newer").await > 1 << 50);
    cluster.ready().await;
    assert_eq!(ok(&cluster, old, "consume orders").await, "new newer");
    cluster[old].deletes_replica(deleted).await;
}

#[tokio::test]
async fn a_lost_node_that_was_removed_takes_no_write() {
    let mut cluster = start(3, 1).await;
    let (old, _) = replicas(&cluster).await;
    let (at, id) = ((old + 1) % 3, cluster.ids().await[old]);
    cluster[old].kill();
    ok(&cluster, at, &format!("{RECOVER} --yes")).await;
    operator::node_is(&cluster, at, id, "it is silent", |it| !it.alive).await;
    ok(&cluster, at, &format!("cluster remove {id} --force")).await;
    cluster[old].start();
    // Longer than a node waits for a catalog that it cannot reach.
    let write = timeout(Duration::from_secs(6), produce(&cluster, old, "split"));
    write.await.expect_err("nothing is acknowledged");
}

#[tokio::test]
async fn a_restarted_or_frozen_node_takes_writes_while_the_catalog_has_no_majority() {
    let mut cluster = start(3, 1).await;
    let (at, _) = replicas(&cluster).await;
    (0..3).for_each(|at| cluster[at].kill());
    cluster[at].start();
    assert_eq!(produce(&cluster, at, "restarted").await, 1);
    cluster[at].pause();
    // No call reveals when a pause counts as an absence.
    tokio::time::sleep(Duration::from_secs(3)).await;
    assert_eq!(thaw_with_a_write(&mut cluster, &[at], "thawed").await, 2);
}

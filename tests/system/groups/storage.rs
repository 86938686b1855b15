//! What a coordinator writes, and what it knows after a crash.

use std::time::Duration;

use kelda_proto::v1::{
    self, ErrorReason,
    GroupMode::{Log, Queue, QueueByKey},
    SettleAction::{Ack, Extend, Nack},
};
use kelda_server::{
    storage::{Config, Hooks, Storage},
    telemetry::clock::now_ms,
};

use super::{
    calls::*,
    member::{HOUR_MS, Member, hello},
};
use support::{
    cluster::{Cluster, Node},
    connect,
    wait::{eventually, soon},
};

/// Partitions that `TOPIC` needs for [`outgrow_log`].
pub(super) const PARTITIONS: i32 = 16;

async fn crash(cluster: &mut Cluster) -> Group {
    cluster[0].kill();
    cluster[0].start();
    cluster.ready().await;
    Group::new(&connect(cluster[0].address()).await, GROUP)
}

/// How many entries a running node has purged from its logs, as a copy of its files says.
async fn purged(node: &mut Node) -> Option<u64> {
    node.pause();
    let copy = node.copy();
    node.resume();
    let config = Config {
        data_dir: Some(copy.path().to_owned()),
        free_floor_bytes: 0,
        tail_bytes: 1 << 20,
        cache_bytes: 1 << 20,
        volume_bytes: 16 << 20,
        allows_damage: false,
    };
    let storage = Storage::open(config, Hooks::default()).ok()?;
    let mut count = 0;
    // The first is the catalog.
    for group in storage.groups().ok()?.into_iter().filter(|it| it.0 > 0) {
        count += storage
            .group(group)
            .load()
            .await
            .ok()?
            .purged
            .map_or(0, |it| it.index.0);
    }
    storage.close().await.ok()?;
    Some(count)
}

/// Commits more than a MiB, over the same few rows. Returns the last offsets.
pub(super) async fn outgrow_log(group: &Group) -> Vec<v1::GroupOffset> {
    let mut offsets = Vec::new();
    for round in 0..80 {
        let offset = |partition| v1::GroupOffset {
            metadata: format!("{round:1024}"),
            ..stored(partition, 0)
        };
        offsets = (1..PARTITIONS).map(offset).collect();
        eventually("a commit", async || {
            group.commit(offsets.clone()).await.ok()
        })
        .await;
    }
    offsets
}

/// Waits until a node has purged so many entries.
pub(super) async fn purges(node: &mut Node, count: u64) {
    let purging = async {
        while purged(node).await < Some(count) {
            // Each look stops the node for a moment.
            tokio::time::sleep(Duration::from_millis(300)).await;
        }
    };
    soon("the log is purged", purging).await;
}

#[tokio::test]
async fn the_log_of_a_coordinator_is_purged_again_and_again_and_no_offset_goes_with_it() {
    let mut cluster = Cluster::single().await;
    cluster.create_topic(TOPIC, PARTITIONS, 1).await;
    let group = Group::new(&connect(cluster[0].address()).await, GROUP);
    // Only the snapshots will have this one.
    let mut offsets = vec![stored(0, 0)];
    group.commit(offsets.clone()).await.unwrap();
    outgrow_log(&group).await;
    purges(&mut cluster[0], 50).await;
    offsets.extend(outgrow_log(&group).await);
    purges(&mut cluster[0], 100).await;
    // And only the log this one.
    offsets[1] = stored(1, 0);
    group.commit(vec![stored(1, 0)]).await.unwrap();
    assert_eq!(crash(&mut cluster).await.fetch("").await.unwrap(), offsets);
}

#[tokio::test]
async fn members_offsets_leases_and_delays_survive_a_crash() {
    let mut cluster = Cluster::single().await;
    cluster.create_topic(TOPIC, 1, 1).await;
    let channel = connect(cluster[0].address()).await;
    let mut records = [
        "leased",
        "acked",
        "parked",
        "retried",
        "leased",
        "parked",
        "later",
        "cancelled",
        "last",
    ]
    .map(keyed);
    for record in &mut records[6..8] {
        record.deliver_at_ms = Some(now_ms() + i64::from(HOUR_MS));
    }
    produce(&channel, TOPIC, 0, records.to_vec()).await;
    let mut member = Member::join(&channel, hello(Log)).await;
    let partition = member.owns(1).await.remove(0);
    member.commit(vec![owned(&partition, 3)]).await;
    let deleted = Group::new(&channel, "deleted");
    deleted.create(Queue, patient()).await;
    deleted.delete().await.unwrap();
    let queue = Group::new(&channel, "queue");
    queue.create(QueueByKey, patient()).await;
    let leased = queue.take(1).await;
    let settlements = vec![
        whole(&queue.take_one().await, Ack),
        lasting(&queue.take_one().await, Nack, HOUR_MS),
        lasting(&queue.take_one().await, Extend, 500),
        whole(&queue.take_one().await, Ack),
    ];
    queue.cancel(7).await.unwrap();
    let before = queue.update(|it| it.paused = Some(true)).await.unwrap();
    assert_eq!(queue.try_settle(settlements).await.unwrap(), taken(4));

    let channel = crash(&mut cluster).await.channel;
    let mut member = Member::join(&channel, member.resuming()).await;
    assert_eq!(
        member.owns(1).await,
        [v1::AssignedPartition {
            offset: Some(3),
            ..partition
        }]
    );
    assert_fails(
        Group::new(&channel, "deleted").try_describe().await,
        ErrorReason::UnknownGroup,
    );
    let queue = Group::new(&channel, "queue");
    let after = queue.describe().await;
    assert_eq!(
        (counts(&after).acked, after.partitions[0].scheduled_records),
        (2, 1)
    );
    assert_eq!(after.group, Some(before));
    queue.update(|it| it.paused = Some(false)).await.unwrap();
    let retried = queue.take(1).await;
    assert_eq!(deliveries(&retried), [(3, 2)]);
    assert!(retried[0].lease_id > leased[0].lease_id);
    queue.nothing().await;
    queue.settle(&leased, Ack).await;
    assert_eq!(deliveries(&queue.take(1).await), [(4, 1)]);
    queue.nothing().await;
}

#[tokio::test]
async fn an_idle_consumer_group_writes_nothing() {
    let (node, group) = start(1, 1).await;
    let of = |name: &str, mode| v1::SubscribeHello {
        group: name.to_owned(),
        session_timeout_ms: 6000,
        ..hello(mode)
    };
    let mut worker = Member::join(&node.channel, of(GROUP, Queue)).await;
    let mut reader = Member::join(&node.channel, of("log", Log)).await;
    let leases = worker.take(1).await;
    worker.settle(all(&leases, Ack)).await;
    reader.take(1).await;
    // Every partition of `__groups` has answered, so it has written its first entries.
    group
        .service()
        .list_groups(v1::ListGroupsRequest::default())
        .await
        .unwrap();
    group.nothing().await;
    let entries = async || {
        node.metric("kelda_storage_commit_entries_total")
            .await
            .unwrap()
    };
    let before = entries().await;
    for member in [&mut worker, &mut reader] {
        member.credit(10).await;
        member.heartbeat().await;
        member.heartbeat().await;
    }
    group.nothing().await;
    group.describe().await;
    group
        .receive(v1::ReceiveRequest {
            topics: named(&[TOPIC]),
            config: worker.welcome.config,
            ..group.asking(1)
        })
        .await
        .unwrap();
    assert_eq!(entries().await, before);
}

#[tokio::test]
async fn an_ack_and_the_lease_that_it_makes_possible_are_one_entry() {
    const RECORDS: u8 = 20;

    let (node, group) = start(1, 0).await;
    produce(&node.channel, TOPIC, 0, vec![keyed("a"); RECORDS.into()]).await;
    let mut worker = Member::join(&node.channel, hello(QueueByKey)).await;
    worker.credit(RECORDS.into()).await;
    let mut lease = worker.records().await;
    // Every partition of `__groups` has answered, so it has written its first entries.
    group
        .service()
        .list_groups(v1::ListGroupsRequest::default())
        .await
        .unwrap();
    let entries = async || {
        node.metric("kelda_storage_commit_entries_total")
            .await
            .unwrap()
    };
    let before = entries().await;
    for offset in 1..RECORDS {
        worker.settle(vec![whole(&lease, Ack)]).await;
        lease = worker.records().await;
        assert_eq!(lease.first_offset, i64::from(offset));
    }
    let written = entries().await - before;
    assert!(written <= f64::from(RECORDS), "{written}");
}

//! Damage in a partition of `__groups`: it heals if it can, and is reset alone otherwise.

use std::fs;

use kelda_proto::{
    GROUPS_TOPIC,
    partitioner::partition_for_key,
    v1::{self, ErrorReason, GroupMode, SettleAction},
};
use tonic::Status;

use super::{
    calls::{
        GROUP, Group, TOPIC, assert_fails, assert_outcome, assert_reason, delete_topic, numbered,
        owned, patient, produce, stored, trim, whole,
    },
    member::{Member, hello},
};
use support::{
    TestNode,
    cluster::{Cluster, operator::service},
    config, connect, files, pages,
    rot::flip_after,
    wait::eventually,
};

const MARK: &str = "a bit flips after this";

fn partition_of(name: &str) -> i32 {
    partition_for_key(name.as_bytes(), 16).cast_signed()
}

/// Another consumer group, in the partition of `GROUP` or not.
fn other(group: &Group, is_beside: bool) -> Group {
    let mut names = (0..1000).map(|number| format!("other{number}"));
    let name = names.find(|it| (partition_of(it) == partition_of(GROUP)) == is_beside);
    Group::new(&group.channel, &name.expect("one fits"))
}

fn marked() -> Vec<v1::GroupOffset> {
    vec![v1::GroupOffset {
        metadata: format!("{MARK}..."),
        ..stored(0, 0)
    }]
}

async fn reset(group: &Group, partition: impl Into<Option<i32>>) -> Result<(), Status> {
    let request = v1::ResetGroupsPartitionRequest {
        partition: partition.into(),
    };
    group
        .service()
        .reset_groups_partition(request)
        .await
        .map(drop)
}

/// The names, and the damaged partitions.
async fn list(group: &Group) -> (Vec<String>, Vec<i32>) {
    let listed = group
        .service()
        .list_groups(v1::ListGroupsRequest::default())
        .await;
    let page = listed.expect("listed").into_inner();
    (
        page.groups.into_iter().map(|it| it.name).collect(),
        page.damaged_partitions,
    )
}

async fn at(cluster: &Cluster, node: usize) -> Group {
    Group::new(&connect(cluster[node].address()).await, GROUP)
}

async fn logs(cluster: &Cluster, node: usize, text: &str) {
    eventually(text, async || {
        cluster[node].log().contains(text).then_some(())
    })
    .await;
}

#[tokio::test]
async fn a_damaged_partition_stops_no_other_and_its_reset_ends_sessions_epochs_and_leases() {
    let directory = tempfile::tempdir().expect("a directory");
    let config = config(Some(directory.path()));
    let node = TestNode::start(config.clone()).await;
    let (group, partition) = (Group::new(&node.channel, GROUP), partition_of(GROUP));
    for topic in [TOPIC, "spare"] {
        node.create_topic(topic, 1).await;
        produce(&node.channel, topic, 0, numbered(2)).await;
    }
    for invalid in [None, Some(-1), Some(16)] {
        assert_fails(reset(&group, invalid).await, ErrorReason::InvalidField);
    }
    group.commit(marked()).await.unwrap();
    other(&group, false)
        .commit(vec![stored(0, 1)])
        .await
        .unwrap();
    let mut member = Member::join(&node.channel, hello(GroupMode::Log)).await;
    let (old_owned, resuming) = (member.owns(1).await, member.resuming());
    other(&group, true)
        .create(GroupMode::Queue, patient())
        .await;
    let old_lease = other(&group, true).take_one().await;
    assert_fails(reset(&group, partition).await, ErrorReason::NotDamaged);
    drop(member);
    node.node.shutdown().await;
    flip_after(directory.path(), MARK.as_bytes());

    let node = TestNode::start(config.clone()).await;
    let group = Group::new(&node.channel, GROUP);
    let (queue, spared) = (other(&group, true), other(&group, false));
    let refused = Member::refusal(&node.channel, resuming.clone()).await;
    assert_reason(&refused, ErrorReason::CorruptData);
    let command = format!("`kelda group reset-partition {partition}`");
    let (before, _) = refused.message().split_once(&command).expect("it is named");
    assert!(before.contains("kelda storage salvage"), "{before}");
    assert_eq!(
        list(&group).await,
        (vec![spared.name.clone()], vec![partition])
    );
    let lag = format!("kelda_group_lag_records{{group=\"{}\"}}", spared.name);
    eventually("others are measured", async || node.metric(&lag).await).await;
    trim(&node, "spare", 1).await.unwrap();
    delete_topic(&node, "spare").await.unwrap();
    assert_fails(
        reset(&group, partition_of(&spared.name)).await,
        ErrorReason::NotDamaged,
    );

    reset(&group, partition).await.unwrap();
    assert_eq!(list(&group).await, (vec![spared.name.clone()], vec![]));
    let mut member = Member::join(&node.channel, resuming).await;
    assert!(!member.welcome.resumed);
    let new_owned = member.owns(1).await;
    let offsets = vec![owned(&old_owned[0], 2), owned(&new_owned[0], 1)];
    assert_outcome(
        &member.commit(offsets).await,
        1,
        &[0],
        ErrorReason::StaleEpoch,
    );
    member.leave().await;
    queue.create(GroupMode::Queue, patient()).await;
    queue.take_one().await;
    let late = queue.try_settle(vec![whole(&old_lease, SettleAction::Ack)]);
    assert_fails(late.await, ErrorReason::LeaseLost);
    assert_fails(reset(&group, partition).await, ErrorReason::NotDamaged);

    let node = node.restart(config).await;
    for name in [GROUP, &spared.name] {
        let offsets = Group::new(&node.channel, name).fetch(TOPIC).await.unwrap();
        assert_eq!(offsets[0].offset, 1);
    }
}

#[tokio::test]
async fn rot_in_the_log_of_a_running_table_costs_nothing() {
    let mut cluster = Cluster::start_with(&[["--scrub-interval", "100ms"]]).await;
    cluster.create_topic(TOPIC, 1, 1).await;
    at(&cluster, 0).await.commit(marked()).await.unwrap();
    // That moves the logs into a sealed volume.
    cluster[0].terminate().await;
    cluster[0].start();
    cluster.ready().await;
    flip_after(cluster[0].directory(), MARK.as_bytes());
    logs(&cluster, 0, "was replaced by a snapshot").await;
    let closed = async || pages::metric(cluster[0].address(), "kelda_closed_replicas").await;
    eventually("it counts as sound", async || {
        closed().await.filter(|it| *it == 0.0)
    })
    .await;
    cluster[0].kill();
    cluster[0].start();
    cluster.ready().await;
    let offsets = at(&cluster, 0).await.fetch(TOPIC).await.unwrap();
    assert_eq!(offsets[0].metadata, marked()[0].metadata);
}

#[tokio::test]
async fn a_partition_comes_back_by_itself_once_its_log_can_be_read_again() {
    let directory = tempfile::tempdir().expect("a directory");
    let (data, aside) = (
        directory.path().join("data"),
        directory.path().join("aside"),
    );
    let mut config = config(Some(&data));
    let node = TestNode::start(config.clone()).await;
    node.create_topic(TOPIC, 1).await;
    Group::new(&node.channel, GROUP)
        .commit(marked())
        .await
        .unwrap();
    // That seals the volume.
    node.restart(config.clone()).await.node.shutdown().await;
    let (volume, _) = files::find(&data, MARK.as_bytes());
    fs::rename(&volume, &aside).expect("moved");
    config.allow_damaged_storage = true;
    let node = TestNode::start(config).await;
    let group = Group::new(&node.channel, GROUP);
    assert_fails(group.fetch(TOPIC).await, ErrorReason::CorruptData);
    fs::rename(&aside, &volume).expect("moved");
    let offsets = eventually("it serves", async || group.fetch(TOPIC).await.ok()).await;
    assert_eq!(offsets[0].metadata, marked()[0].metadata);
}

/// Three nodes, each of which has the marked commit.
async fn three_copies() -> Cluster {
    let cluster = Cluster::start(3).await;
    cluster.create_topic(TOPIC, 1, 3).await;
    let group = at(&cluster, 0).await;
    eventually("a commit", async || group.commit(marked()).await.ok()).await;
    // Only a replica with the whole log can lead.
    for node_id in cluster.ids().await {
        let request = v1::TransferLeadershipRequest {
            topic: GROUPS_TOPIC.to_owned(),
            partition: partition_of(GROUP),
            node_id,
            ..Default::default()
        };
        eventually("it leads", async || {
            service(&cluster, 0)
                .await
                .transfer_leadership(request.clone())
                .await
                .ok()
        })
        .await;
    }
    cluster
}

async fn stop_and_damage(cluster: &mut Cluster, node: usize) {
    cluster[node].terminate().await;
    flip_after(cluster[node].directory(), MARK.as_bytes());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_partition_is_not_reset_while_a_silent_node_could_heal_it() {
    let mut cluster = three_copies().await;
    stop_and_damage(&mut cluster, 2).await;
    cluster[1].kill();
    cluster[2].start();
    let group = at(&cluster, 0).await;
    eventually("it is refused", async || {
        let refused = reset(&group, partition_of(GROUP)).await.unwrap_err();
        refused.message().contains("is not reset").then_some(())
    })
    .await;
    cluster[1].start();
    logs(&cluster, 2, "damaged replica was emptied").await;
    let offsets = eventually("it serves", async || group.fetch(TOPIC).await.ok()).await;
    assert_eq!(offsets[0].metadata, marked()[0].metadata);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_partition_with_most_replicas_damaged_is_reset_on_all_nodes() {
    let mut cluster = three_copies().await;
    for node in [1, 2] {
        stop_and_damage(&mut cluster, node).await;
    }
    for node in [1, 2] {
        cluster[node].start();
    }
    cluster.ready().await;
    let group = at(&cluster, 0).await;
    eventually("it is reset", async || {
        let _ = reset(&group, partition_of(GROUP)).await;
        let refused = group.fetch(TOPIC).await.err()?;
        (refused.code() == tonic::Code::NotFound).then_some(())
    })
    .await;
    eventually("a commit", async || {
        group.commit(vec![stored(0, 0)]).await.ok()
    })
    .await;
    for address in cluster.addresses() {
        eventually("no replica is closed", async || {
            (pages::metric(address, "kelda_closed_replicas").await? == 0.0).then_some(())
        })
        .await;
    }
}

//! Passes with three replicas.

use kelda_proto::v1::{self, RecoverPartitionRequest};
use support::{
    cluster::{Cluster, channel, operator},
    pages::metric,
    wait::eventually,
};
use tonic::transport::Channel;

use super::{begin_pass, offsets, read, wait_until, write};
use crate::tables::fixtures::{TOPIC, accept_loss, compact, create, indexed, tables};

const REPLICA_BYTES: &str = "kelda_compaction_largest_replica_bytes";

#[tokio::test]
async fn a_new_leader_finishes_the_pass_and_all_replicas_free_their_space() {
    let mut cluster = Cluster::start_with(&[["--compaction-bytes-per-second", "1MiB"]; 3]).await;
    create(&channel(cluster[0].address()), 1, indexed()).await;
    let old = cluster.leader(TOPIC, 0, None).await;
    let other = (old + 1) % 3;
    let channel = &channel(cluster[other].address());
    for batch in 0..24 {
        write(channel, batch / 2 * 32..(batch / 2 + 1) * 32, 1024).await;
    }
    let mut survivors = read(channel).await;
    survivors.retain(|it| it.offset / 32 % 2 == 1);
    begin_pass(channel).await;
    cluster[old].kill();

    let done = wait_until(channel, "the pass ends", |it| !it.compacting).await;
    assert_eq!(done.compacted_records, 12 * 32);
    assert!(read(channel).await == survivors);
    let new = cluster.leader(TOPIC, other, Some(old)).await;
    let written = metric(
        cluster[new].address(),
        "kelda_compaction_written_bytes_total",
    )
    .await;
    let base_bytes = done.compacted_bytes as f64;
    assert!(
        (1.0..base_bytes).contains(&written.unwrap()),
        "it copied only the rest"
    );

    cluster[old].start();
    cluster.ready().await;
    for address in cluster.addresses() {
        eventually("the replica has only the base", async || {
            let bytes = metric(address, REPLICA_BYTES).await;
            bytes.filter(|it| *it == base_bytes)
        })
        .await;
    }
}

#[tokio::test]
async fn the_survivor_of_a_forced_recovery_compacts_without_its_base() {
    let mut cluster = Cluster::start_with(&[["--rebalance-interval", "1h"]; 5]).await;
    let topic = create(&channel(cluster[0].address()), 1, indexed()).await;
    operator::at_rest(&cluster, 0).await;
    let (ids, leader) = (cluster.ids().await, cluster.leader(TOPIC, 0, None).await);
    let replicas = &topic.partitions[0].replicas;
    let follows = |at: &usize| *at != leader && replicas.iter().any(|it| it.node_id == ids[*at]);
    let followers: Vec<_> = (0..5).filter(follows).collect();
    let (survivor, address) = (followers[0], cluster[followers[0]].address());
    let (old, new) = (&channel(cluster[leader].address()), &channel(address));
    let has_records = async |wanted| {
        metric(address, REPLICA_BYTES)
            .await
            .filter(|it| (*it > 0.0) == wanted)
    };
    write(old, 0..2, 8).await;
    eventually("it has the records", || has_records(true)).await;
    cluster[survivor].terminate().await;
    compact(old).await;
    // Below its floor, it takes the snapshot but no carries.
    cluster[survivor]
        .options
        .arguments
        .extend(["--free-floor-bytes".into(), (1_u64 << 60).to_string()]);
    cluster[survivor].start();
    cluster[survivor].ready(5).await;
    eventually("it has the snapshot", || has_records(false)).await;
    cluster[survivor].terminate().await;
    cluster[leader].kill();
    cluster[followers[1]].kill();
    cluster[survivor].options.arguments.truncate(2);
    cluster[survivor].start();
    cluster[survivor].ready(5).await;
    let request = RecoverPartitionRequest {
        topic: TOPIC.into(),
        topic_id: topic.id,
        survivor_id: Some(ids[survivor]),
        ..Default::default()
    };
    eventually("the partition is recovered", async || {
        let mut service = operator::service(&cluster, survivor).await;
        service.recover_partition(request.clone()).await.ok()
    })
    .await;

    wait_until(new, "it leads without the base", |it| {
        it.log_start_offset >= 2
    })
    .await;
    write(new, 0..1, 8).await;
    write(new, 0..1, 8).await;
    let done = &compact(new).await[0];
    let log = cluster[survivor].log();
    assert!(log.contains("trimmed the compacted records"), "{log}");
    assert_eq!(
        (done.compacted_offset, done.compacted_records),
        (done.end_offset, 1)
    );
    readers_pass_the_gap_once_it_is_accepted(new, done.end_offset - 1).await;
}

/// The gap has billions of offsets, and a queue waits in front of it.
async fn readers_pass_the_gap_once_it_is_accepted(node: &Channel, last: i64) {
    let get = v1::GetKeyRequest {
        topic: TOPIC.into(),
        key: Some("1".into()),
        topic_id: None,
    };
    let code = async || tables(node).get_key(get.clone()).await.unwrap_err().code();
    assert_eq!(code().await, tonic::Code::DataLoss);
    let receive = v1::ReceiveRequest {
        group: "workers".into(),
        topics: Some(v1::GroupTopics {
            names: vec![TOPIC.into()],
            prefix: String::new(),
        }),
        ..Default::default()
    };
    let lease = async || {
        let mut groups = v1::group_service_client::GroupServiceClient::new(node.clone());
        groups
            .receive(receive.clone())
            .await
            .ok()?
            .into_inner()
            .leases
            .pop()
    };
    assert!(lease().await.is_none());
    accept_loss(node).await;
    assert_eq!(code().await, tonic::Code::NotFound);
    assert_eq!(offsets(node).await, [last]);
    let leased = eventually("the queue passes the gap", lease).await;
    assert_eq!(leased.records[0].offset, last);
}

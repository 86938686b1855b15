//! Disks that fill up: a partition takes records while a majority of its replicas has room, and no node ends for it.

use std::{net::SocketAddr, time::Duration};

use futures::future::join_all;
use kelda_proto::{
    payload,
    v1::{
        DeleteRecordsRequest, ErrorReason, PartitionTrim, ProduceRequest, ReplicaState,
        produce_service_client::ProduceServiceClient, topic_service_client::TopicServiceClient,
    },
};
use tokio::time::interval;
use tonic::{Code, Status};

use super::ask::{self, TOPIC};
use support::{
    assert_refused,
    cluster::{
        Cluster, channel,
        operator::{node_is, nodes, places, settled, transfer},
    },
    connect, pages, record,
    wait::{eventually, eventually_after},
};

const FLOOR: &str = "--free-floor-bytes";
/// More than any disk has.
const ALL: &str = "100TiB";
const MIB: u64 = 1 << 20;

async fn id(cluster: &Cluster, at: usize) -> u64 {
    let name = cluster[at].options.name.clone();
    let all = nodes(cluster, 0).await.expect("listed");
    let node = all.iter().find(|it| it.name == name);
    node.expect("it is in the cluster").id
}

/// Waits until the first node, which leads, says by how much and since when the replica of a node lags.
async fn is_behind(cluster: &Cluster, at: usize) {
    let id = id(cluster, at).await;
    let replica = eventually("the replica is shown as behind", async || {
        let mut replicas = cluster
            .topic(0, TOPIC)
            .await
            .partitions
            .pop()?
            .replicas
            .into_iter();
        replicas.find(|it| it.node_id == id && it.state() == ReplicaState::Behind)
    })
    .await;
    assert!(
        replica.behind_bytes > Some(MIB.cast_signed()),
        "{replica:?}"
    );
    assert!(replica.behind_ms >= Some(10_000), "{replica:?}");
    eventually("the metric counts it", async || {
        let shown = pages::metric(cluster.addresses()[0], "kelda_lagging_replicas").await;
        (shown == Some(1.0)).then_some(())
    })
    .await;
}

/// Waits until the others know whether the disk of a node lacks room, and its own metric says the same.
async fn lacks_room(cluster: &Cluster, at: usize, lacks: bool) {
    let id = id(cluster, at).await;
    node_is(cluster, 0, id, "its disk is known", |it| {
        it.lacks_room == lacks
    })
    .await;
    let address = cluster.addresses()[at];
    let writable = if lacks { 0.0 } else { 1.0 };
    eventually("the metric shows it", async || {
        let shown = pages::metric(address, "kelda_storage_writable").await;
        (shown == Some(writable)).then_some(())
    })
    .await;
}

/// Makes the first node the leader, and keeps it so.
async fn lead_from_first(cluster: &Cluster) {
    let node = id(cluster, 0).await;
    eventually("the first node leads", async || {
        // It may take several, and says so.
        let _ = transfer(cluster, 0, TOPIC, node).await;
        (places(cluster, 0).await?.first()?.leader_id == Some(node)).then_some(())
    })
    .await;
}

async fn refused(cluster: &Cluster) -> Status {
    eventually("records are refused", async || {
        ask::produce(cluster.addresses()[0], "refused").await.err()
    })
    .await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn records_are_taken_while_a_majority_has_room_for_them() {
    let mut cluster = Cluster::start_with(&[&[][..], &[], &[FLOOR, ALL]]).await;
    cluster.create_topic(TOPIC, 1, 3).await;
    settled(&cluster, 0, 3).await;
    lead_from_first(&cluster).await;
    lacks_room(&cluster, 1, false).await;
    lacks_room(&cluster, 2, true).await;
    let first = cluster.addresses()[0];
    let offset = ask::produce(first, "two have room").await;
    assert_eq!(offset.expect("two are enough"), 0);

    cluster[1].kill();
    cluster[1].options.arguments = vec![FLOOR.to_owned(), ALL.to_owned()];
    cluster[1].start();
    cluster.ready().await;
    lacks_room(&cluster, 1, true).await;
    lead_from_first(&cluster).await;
    let status = refused(&cluster).await;
    let metadata = assert_refused(&status, Code::ResourceExhausted, ErrorReason::ReplicasFull);
    let full = [id(&cluster, 1).await, id(&cluster, 2).await];
    let told = metadata["node_ids"].split(',').map(str::parse);
    let told: Result<Vec<u64>, _> = told.collect();
    let mut told = told.expect("ids");
    told.sort_unstable();
    assert_eq!(told, [full[0].min(full[1]), full[0].max(full[1])]);

    cluster[1].kill();
    cluster[1].options.arguments.clear();
    cluster[1].start();
    cluster.ready().await;
    eventually("there is room again", async || {
        ask::produce(first, "again").await.ok()
    })
    .await;
}

/// Produces a megabyte.
async fn produce_much(address: SocketAddr) -> Option<i64> {
    let request = ProduceRequest {
        topic: TOPIC.to_owned(),
        partition: Some(0),
        payload: payload::records(vec![record(&"f".repeat(100 << 10)); 10]),
        ..Default::default()
    };
    let mut service = ProduceServiceClient::new(connect(address).await);
    let answer = service.produce(request).await.ok()?.into_inner();
    answer.partitions[0].base_offset
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_leader_notices_a_lagging_replica_while_it_follows_a_busy_partition() {
    let mut cluster = Cluster::start(3).await;
    cluster.create_topic(TOPIC, 3, 3).await;
    settled(&cluster, 0, 3).await;
    cluster[2].kill();
    let addresses = cluster.addresses();
    let load = |partition| {
        let mut service = ProduceServiceClient::new(channel(addresses[0]));
        let request = ProduceRequest {
            topic: TOPIC.to_owned(),
            partition: Some(partition),
            payload: payload::records(vec![record("busy")]),
            ..Default::default()
        };
        async move {
            let mut pace = interval(Duration::from_millis(50));
            loop {
                pace.tick().await;
                // One partition has to elect another leader first.
                let _ = service.produce(request.clone()).await;
            }
        }
    };
    let lag = Duration::from_secs(15);
    let noticed = eventually_after(lag, "the dead replica lags everywhere", async || {
        let lagging = |at: usize| pages::metric(addresses[at], "kelda_lagging_replicas");
        (lagging(0).await? + lagging(1).await? >= 3.0).then_some(())
    });
    tokio::select! {
        () = noticed => {}
        _ = join_all((0..3).map(load)) => {}
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs root: make test-all"]
async fn a_follower_whose_disk_fills_up_lives_and_comes_back_once_records_are_deleted() {
    let mut cluster = Cluster::empty();
    let Some(_disk) = cluster
        .found_on_small_disk(64 * MIB, &[FLOOR, "24MiB"])
        .await
    else {
        return;
    };
    cluster.create_topic(TOPIC, 1, 3).await;
    settled(&cluster, 0, 3).await;
    lead_from_first(&cluster).await;
    let first = cluster.addresses()[0];
    // More than its disk has.
    for _ in 0..100 {
        eventually("two others have room", async || produce_much(first).await).await;
    }
    lacks_room(&cluster, 2, true).await;
    assert!(cluster[2].runs(), "a full disk must not end it");
    is_behind(&cluster, 2).await;
    cluster[2].kill();
    cluster[2].start();
    cluster.ready().await;
    lacks_room(&cluster, 2, true).await;

    let trim = DeleteRecordsRequest {
        topic: TOPIC.to_owned(),
        partitions: vec![PartitionTrim::all(0)],
        topic_id: None,
    };
    let mut topics = TopicServiceClient::new(connect(first).await);
    topics.delete_records(trim).await.expect("deleted");
    lacks_room(&cluster, 2, false).await;
    assert!(cluster[2].runs());
    let end = eventually("records are taken", async || produce_much(first).await).await + 10;
    let third = cluster.addresses()[2];
    eventually("the third has the last records too", async || {
        let name = TOPIC.to_owned();
        let mut topics = TopicServiceClient::new(connect(third).await);
        let request = kelda_proto::v1::GetTopicRequest {
            name,
            topic_id: None,
        };
        let topic = topics.get_topic(request).await.ok()?.into_inner().topic?;
        (topic.partitions.first()?.end_offset >= Some(end)).then_some(())
    })
    .await;
}

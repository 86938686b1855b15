//! Through any node, and whichever node leads.

use futures::future::join_all;
use support::{
    cluster::{Clock, Cluster, Options, Ports, channel},
    pages::metric,
};

use super::*;

#[tokio::test]
async fn requests_at_all_nodes_at_once_are_stored_once_also_across_a_growth_and_a_failover() {
    let mut cluster = Cluster::start(3).await;
    cluster.create_topic(TOPIC, 3, 3).await;
    let mut nodes: Vec<_> = cluster.addresses().into_iter().map(channel).collect();
    let everywhere = async |nodes: &[Channel], requests: &[ProduceRequest]| {
        let responses = join_all(nodes.iter().map(|it| produce_all(it, requests))).await;
        let mut responses: Vec<_> = responses.into_iter().map(repeated).collect();
        responses.dedup();
        assert_eq!(responses.len(), 1, "{responses:#?}");
        responses.remove(0)
    };
    let mut all = requests("before");
    let mut first = everywhere(&nodes, &all).await;

    // Rivals for one key, each for another partition.
    let rival = async |at: usize| {
        let request = ProduceRequest {
            partition: Some(at as i32),
            ..plain("contested")
        };
        produce(&nodes[at], &request).await.err()
    };
    let refusals = join_all([rival(0), rival(1), rival(2)]).await;
    assert_eq!(refusals.iter().flatten().count(), 2);
    refusals.iter().flatten().for_each(assert_reused);

    let during = requests("during");
    first.extend(tokio::join!(grow(&nodes[0], 5), everywhere(&nodes, &during)).1);
    all.extend(during);
    assert_eq!(everywhere(&nodes, &all).await, first);

    let leader = cluster.leader(TOPIC, 0, None).await;
    nodes.remove(leader);
    cluster[leader].kill();
    all.extend(requests("after"));
    assert_eq!(everywhere(&nodes, &all).await[..first.len()], first);
    assert_eq!(stored(&nodes[0]).await, 3 * RECORDS + 1);
}

#[tokio::test]
async fn a_replica_that_starts_from_a_snapshot_knows_the_keys_also_after_a_kill() {
    let mut cluster = Cluster::start(2).await;
    cluster.create_topic(TOPIC, 1, 1).await;
    let old = cluster.leader(TOPIC, 0, None).await;
    let (node, new) = (channel(cluster[old].address()), 1 - old);
    let all = requests("trimmed");
    let first = repeated(produce_all(&node, &all).await);
    trim(&node, vec![v1::PartitionTrim::all(0)]).await;
    cluster.move_partition(TOPIC, 0, &[new]).await;
    cluster[old].deletes_replica(0).await;
    assert_eq!(produce_all(&node, &all).await, first);
    cluster[new].kill();
    cluster[new].start();
    cluster.ready().await;
    assert_eq!(produce_all(&node, &all).await, first);
}

#[tokio::test]
async fn a_partition_that_gets_no_more_records_frees_its_keys() {
    let Some(clock) = Clock::make() else { return };
    let mut cluster = Cluster::empty();
    cluster.add(Options {
        environment: clock.environment(),
        arguments: vec!["--retention-interval".to_owned(), "200ms".to_owned()],
        ..Options::new("node1", &Ports::client())
    });
    cluster[0].start();
    cluster.ready().await;
    cluster.create_topic(TOPIC, 1, 1).await;
    let at = cluster.addresses()[0];
    let bytes = || metric(at, "kelda_idempotency_bytes");
    produce(&channel(at), &plain("a")).await.unwrap();
    eventually("the key takes memory", async || {
        bytes().await.filter(|it| *it > 0.0)
    })
    .await;

    // One jump of the clock expires nothing, so it jumps again and again.
    let began = std::time::Instant::now();
    eventually("the key is freed", async || {
        clock.jump(i64::try_from(began.elapsed().as_millis() / 10).unwrap());
        bytes().await.filter(|it| *it < 1.0)
    })
    .await;
    let again = produce(&channel(at), &plain("a")).await.unwrap();
    assert_eq!(again.partitions[0].base_offset, Some(1));
}

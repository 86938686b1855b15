//! Metadata while nodes come and go.

use kelda_kafka::ErrorCode;
use support::{
    cluster::Ports,
    kafka::{Kafka, addresses, cluster},
    wait::eventually,
};

use super::{create, naming, new_topic, served_by, topic};

#[tokio::test]
async fn metadata_names_live_leaders_and_calls_no_topic_unknown_without_the_catalog() {
    let mut cluster = cluster(3, &[]).await;
    let all = addresses(&cluster);
    let mut kafka = Kafka::connect(all[2]).await;
    // This node misses the creation, and is asked as soon as it runs again.
    cluster[2].pause();
    let mut other = Kafka::connect(all[0]).await;
    let created = create(&mut other, new_topic("orders", 6, 2, "")).await;
    assert_eq!(created.replication_factor, 3, "{created:?}");
    cluster[2].resume();
    assert_ne!(
        topic(&mut kafka, "orders").await.error_code,
        ErrorCode::UNKNOWN_TOPIC_OR_PARTITION
    );

    cluster[0].kill();
    let found = served_by(all[2], &all[1..]).await.topics.remove(0);
    assert_eq!(found.topic_id, created.topic_id);
    for partition in found.partitions {
        assert_eq!(
            (partition.replica_nodes.len(), partition.offline_replicas),
            (3, vec![1])
        );
    }

    // The last node cannot tell whether it is cut off, so it shows its clients the way to the others.
    cluster[1].kill();
    eventually("the node names other leaders", async || {
        let found = Kafka::connect(all[2]).await.call(naming(&["orders"])).await;
        let me = found
            .brokers
            .iter()
            .find(|it| it.port == i32::from(all[2].port()))?
            .node_id;
        let mut leaders = found.topics[0].partitions.iter().map(|it| it.leader_id);
        (found.brokers.len() == 3 && leaders.all(|it| it > 0 && it != me)).then_some(())
    })
    .await;
    assert_eq!(
        topic(&mut kafka, "other").await.error_code,
        ErrorCode::LEADER_NOT_AVAILABLE
    );
}

#[tokio::test]
async fn a_node_may_come_back_without_the_port_with_another_or_behind_a_shared_address() {
    let mut cluster = cluster(2, &[]).await;
    cluster.create_topic("orders", 4, 1).await;
    let (first, leased) = (addresses(&cluster)[0], Ports::client());
    let shared = vec![format!("--advertise-kafka-address={first}")];
    for (port, arguments, brokers) in [
        (None, vec![], 1),
        (Some(leased.client), vec![], 2),
        (Some(leased.client), shared, 1),
    ] {
        cluster[1].kill();
        cluster[1].options.ports.kafka = port;
        cluster[1].options.arguments = arguments;
        cluster[1].start();
        cluster.ready().await;
        let all = addresses(&cluster);
        for asked in &all {
            let found = served_by(*asked, &all[..brokers]).await;
            assert_eq!((found.brokers[0].node_id, found.topics.len()), (1, 1));
        }
    }
}

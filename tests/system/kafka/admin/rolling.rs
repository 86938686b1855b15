//! The Kafka port during a rolling upgrade.

use support::{
    cluster::{Build, Cluster, operator},
    kafka::{Kafka, addresses},
    releases::THIRD,
};

use super::{
    configs::{SET, edit, overrides},
    served_by,
};

#[ignore = "needs release 0.3: make rolling-old"]
#[tokio::test]
async fn a_node_names_only_itself_until_the_last_old_node_is_upgraded() {
    let mut cluster = Cluster::start_as(Build::Release(THIRD), 2).await;
    cluster.create_topic("t", 4, 1).await;
    for (at, published) in [(0, 0), (1, 2)] {
        assert!(cluster[at].terminate().await.success());
        let options = &mut cluster[at].options;
        options.build = Build::This;
        options.ports = options.ports.clone().with_kafka();
        cluster[at].start();
        cluster.ready().await;
        let all = addresses(&cluster);
        for asked in &all {
            assert_eq!(served_by(*asked, &all).await.topics[0].partitions.len(), 4);
        }
        let (mut kafka, limit) = (
            Kafka::connect(all[0]).await,
            format!("retention.ms=500{at}"),
        );
        let changed = kafka.call(edit(SET, &limit)).await;
        assert_eq!(overrides(&mut kafka, "t").await, limit, "{changed:?}");
        // The old node still applies the catalog.
        cluster.create_topic(&format!("u{at}"), 2, 1).await;
        let nodes = operator::nodes(&cluster, 0).await.unwrap();
        assert_eq!(
            nodes.iter().filter(|it| it.kafka_address.is_some()).count(),
            published
        );
    }
}

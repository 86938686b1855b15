//! No node stores its commit index. A read after a restart must still see every acknowledged record.

use kelda_proto::{
    payload,
    v1::{self, produce_service_client::ProduceServiceClient},
};
use support::{cluster::Cluster, connect, consume_service, record, wait::eventually};
use tonic::transport::Endpoint;

#[tokio::test]
async fn the_first_read_after_all_nodes_were_killed_has_the_last_acknowledged_record() {
    let mut cluster = Cluster::start(3).await;
    cluster.create_topic("orders", 1, 3).await;
    let request = v1::ProduceRequest {
        topic: "orders".to_owned(),
        payload: payload::records(vec![record("x")]),
        ..Default::default()
    };
    let producer = ProduceServiceClient::new(connect(cluster[0].address()).await);
    eventually("an ack", || async {
        producer.clone().produce(request.clone()).await.ok()
    })
    .await;
    cluster.nodes().iter_mut().for_each(|node| node.kill());
    cluster.nodes().iter_mut().for_each(|node| node.start());

    let first_read = |address| {
        eventually("a read", move || async move {
            let endpoint = Endpoint::from_shared(format!("http://{address}")).unwrap();
            let request = v1::FetchRequest {
                topic: "orders".to_owned(),
                start: Some(v1::StartPosition::at(0)),
                ..Default::default()
            };
            consume_service(&endpoint.connect_lazy())
                .fetch(request)
                .await
                .ok()
        })
    };
    for read in futures::future::join_all(cluster.addresses().into_iter().map(first_read)).await {
        assert!(read.get_ref().end_offset >= 1, "{read:?}");
    }
}

//! A producer session whose partitions are led by different nodes.

use kelda_proto::{
    payload,
    v1::{ErrorReason, ProduceAppend, ProduceHello, produce_service_client::ProduceServiceClient},
};
use tonic::{Code, Status};

use support::{
    appender::{Appender, hello, outcome},
    assert_refused,
    cluster::Cluster,
    connect, record,
};

const PARTITIONS: i32 = 6;

async fn open(
    cluster: &Cluster,
    asked: usize,
    topic: &str,
    epoch: i32,
) -> Result<Appender, Status> {
    let hello = ProduceHello {
        session_id: "till 7".to_owned(),
        session_epoch: epoch,
        ..hello(topic)
    };
    let service = ProduceServiceClient::new(connect(cluster.addresses()[asked]).await);
    Appender::open_on(service, hello).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_session_hears_from_any_node_what_it_has_appended_and_when_it_is_over() {
    let cluster = Cluster::start(3).await;
    for replicas in [1, 3] {
        let topic = &format!("orders-{replicas}");
        cluster.create_topic(topic, PARTITIONS, replicas).await;
        let mut stream = open(&cluster, 0, topic, 1).await.expect("opened");
        assert_eq!(stream.welcome.last_sequences, []);
        // The last one has none.
        for partition in 0..PARTITIONS - 1 {
            let append = ProduceAppend {
                partition: Some(partition),
                payload: payload::records(vec![record("x")]),
                ..ProduceAppend::default()
            };
            outcome(stream.ack_of(append).await).expect("acknowledged");
        }
        for asked in 0..3 {
            let stream = open(&cluster, asked, topic, 1).await.expect("opened");
            let told = stream.welcome.last_sequences.iter();
            let told: Vec<_> = told.map(|it| (it.partition, it.last_sequence)).collect();
            let expected: Vec<_> = (0..PARTITIONS - 1)
                .map(|partition| (partition, 0))
                .collect();
            assert_eq!(told, expected, "node {asked}");
            let refused = open(&cluster, asked, topic, 0).await;
            let refused = refused.err().expect("it was replaced");
            let reason = ErrorReason::ProducerFenced;
            assert_refused(&refused, Code::FailedPrecondition, reason);
        }
    }
}

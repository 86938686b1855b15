//! Streams that have carried one large message and are idle since: they keep none of its memory.

use futures::{StreamExt as _, stream};
use kelda_proto::{
    payload,
    v1::{
        ConsumeRequest, ProduceAppend, ProduceHello, ProduceStreamRequest, consume_response::Event,
        consume_service_client::ConsumeServiceClient, produce_service_client::ProduceServiceClient,
        produce_stream_request::Message,
    },
};

use support::{cluster::Cluster, connect, record, wait::soon};

const TOPIC: &str = "orders";
/// Of each kind; each carries a megabyte.
const STREAMS: u32 = 200;

fn hello_and_append() -> [ProduceStreamRequest; 2] {
    let hello = ProduceHello {
        topic: TOPIC.to_owned(),
        ..Default::default()
    };
    let append = ProduceAppend {
        partition: Some(0),
        // Only the first is stored, so that the consume streams become idle.
        expected_offset: Some(0),
        payload: payload::records(vec![record(&"x".repeat(1_000_000))]),
        ..Default::default()
    };
    [Message::Hello(hello), Message::Append(append)].map(|message| ProduceStreamRequest {
        message: Some(message),
    })
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[cfg_attr(not(target_os = "linux"), ignore = "needs /proc")]
async fn idle_streams_keep_no_buffer_of_their_largest_message() {
    let cluster = Cluster::start_with(&[["--tail-bytes", "4MiB", "--cache-bytes", "4MiB"]]).await;
    cluster.create_topic(TOPIC, 1, 1).await;
    let mut producer = ProduceServiceClient::new(connect(cluster[0].address()).await);
    let mut consumer = ConsumeServiceClient::new(connect(cluster[0].address()).await);
    let before = cluster[0].memory_mib("VmRSS:");
    let mut idle = Vec::new();
    for _ in 0..STREAMS {
        let requests = stream::iter(hello_and_append()).chain(stream::pending());
        let mut acks = producer
            .produce_stream(requests)
            .await
            .expect("opened")
            .into_inner();
        for what in ["the welcome", "the ack"] {
            soon(what, acks.message()).await.expect("it lives");
        }
        let follow = ConsumeRequest {
            topic: TOPIC.to_owned(),
            follow: true,
            ..Default::default()
        };
        let mut events = consumer.consume(follow).await.expect("opened").into_inner();
        soon("the start", events.message()).await.expect("it lives");
        let next = soon("the record", events.message())
            .await
            .expect("it lives");
        assert!(matches!(
            next.and_then(|it| it.event),
            Some(Event::Records(_))
        ));
        idle.push((acks, events));
    }
    let grown = cluster[0].memory_mib("VmRSS:").saturating_sub(before);
    assert!(grown < STREAMS * 3 / 4, "{grown} MiB");
}

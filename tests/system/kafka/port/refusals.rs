//! The log names the client and the cure of each kind of refusal.

use std::net::SocketAddr;

use kelda_kafka::messages::ApiVersionsRequest;
use support::{
    kafka::{Kafka, addresses, batch, cluster},
    pages::metric,
    secure::SecureNode,
    wait::{eventually, soon},
};
use tokio::{
    io::{AsyncReadExt as _, AsyncWriteExt as _},
    net::TcpStream,
};

async fn send_until_closed(address: SocketAddr, bytes: &[u8]) {
    let mut stream = TcpStream::connect(address).await.unwrap();
    stream.write_all(bytes).await.unwrap();
    // A reset closes it too.
    let _ = soon("the node closes", stream.read_to_end(&mut Vec::new())).await;
}

#[tokio::test]
async fn each_kind_of_refusal_gets_one_line_and_all_are_counted() {
    let cluster = cluster(1, &[]).await;
    let (port, grpc) = (addresses(&cluster)[0], cluster[0].address());
    let mistakes: [(_, &[u8], _); 7] = [
        (port, &[22, 3, 1, 2, 0], "turn TLS on or off"),
        (port, b"GET / HTTP/1.1\r\n\r\n", "speaks HTTP"),
        (port, &[127, 0, 0, 0], "exceeds the limit of 104857600"),
        (port, &[0, 0, 0, 2, 0, 99], "the API with key 99"),
        (
            port,
            &[0, 0, 0, 8, 0, 1, 0, 0, 0, 0, 0, 1],
            "version 0 of Fetch",
        ),
        (port, &[0, 0, 0, 0], "the API key is cut off"),
        (
            grpc,
            &[0, 0, 0, 10, 0, 18, 0, 0, 0, 0, 0, 1, 0, 0],
            "with --kafka-port",
        ),
    ];
    let mut kafka = Kafka::connect(port).await;
    kafka.client_id = "billing\nforged".to_owned();
    for _ in 0..3 {
        for (address, bytes, _) in mistakes {
            send_until_closed(address, bytes).await;
        }
        kafka.produce("missing", 0, batch(&["a"])).await;
    }
    kafka.fetch("last", 0, 0).await;
    let log = eventually("the last line is written", || async {
        Some(cluster[0].log()).filter(|it| it.contains("topic last"))
    })
    .await;
    for cure in mistakes.map(|it| it.2).into_iter().chain(["topic missing"]) {
        let lines = Vec::from_iter(log.lines().filter(|it| it.contains(cure)));
        assert!(
            matches!(lines[..], [line] if line.contains("127.0.0.")),
            "{cure}: {log}"
        );
    }
    assert!(log.contains(r"billing\nforged"), "{log}");
    for series in [
        r#"kelda_kafka_errors_total{api="Produce",code="UNKNOWN_TOPIC_OR_PARTITION"}"#,
        r#"kelda_rpc_duration_seconds_count{rpc_method="kafka/Produce",rpc_response_status_code="NOT_FOUND"}"#,
    ] {
        assert_eq!(metric(grpc, series).await, Some(3.0), "{series}");
    }
}

#[tokio::test]
async fn a_secured_port_takes_no_plaintext_and_no_large_frame_of_a_stranger() {
    let node = SecureNode::start_with(|it| it.kafka_port = Some(0)).await;
    let port = node.node.kafka_address().unwrap();
    let mut plain = Kafka::connect(port).await;
    plain.send(ApiVersionsRequest::default()).await;
    assert_eq!(plain.response().await, None);
    let mut stranger = Kafka::over(node.secrets.anonymous().connect(port).await.unwrap());
    stranger.call(ApiVersionsRequest::default()).await;
    stranger.stream.write_u32(65_537).await.unwrap();
    assert_eq!(stranger.response().await, None);
    for series in [
        "kelda_tls_plaintext_requests_total",
        r#"kelda_kafka_errors_total{api="_OTHER",code="MESSAGE_TOO_LARGE"}"#,
    ] {
        assert_eq!(node.metric(series).await, Some(1.0), "{series}");
    }
}

//! Clients that ask for much and read nothing of it: answers take a bounded part of the memory, and others are served.

use std::time::Duration;

use h2::client::{ResponseFuture, SendRequest};
use kelda_proto::{
    batch,
    v1::{self, ErrorReason, RecordFormat, consume_response::Event},
};
use kelda_server::{
    config::Config,
    middleware::BrowserConfig,
    rpc::{Listener, Options, Server},
    telemetry::Metrics,
};
use prost::{Message as _, bytes::Bytes};
use tokio::net::TcpStream;
use tonic::{Code, Status, transport::Channel};

use super::{
    overload::assert_healthy,
    receiving::resident_bytes,
    transport::{CONSUME, FETCH, begin, framed},
};
use support::{
    TestNode, assert_refused, config, connect, consume_service,
    orders::{Orders, packed},
    wait::soon,
};

const MIB: usize = 1 << 20;
const LARGE: &str = "large";

/// A connection whose client never lets anything of an answer come.
async fn closed_window(node: &TestNode) -> SendRequest<Bytes> {
    let stream = TcpStream::connect(node.node.address()).await;
    let (sender, connection) = h2::client::Builder::new()
        .initial_window_size(0)
        .handshake(stream.expect("connected"))
        .await
        .expect("it speaks HTTP/2");
    tokio::spawn(async move {
        // How it ends is for the calls to tell.
        let _ = connection.await;
    });
    sender
}

/// A node with a topic of some KiB that unpack to 16 MiB each.
async fn node_with_bombs() -> Orders {
    let node = TestNode::start(Config {
        answer_bytes: 40 * MIB,
        ..config(None)
    })
    .await;
    node.create_topic(LARGE, 1).await;
    let value = Bytes::from(vec![0; MIB - 100]);
    let record = v1::LogRecord {
        value: Some(value),
        ..Default::default()
    };
    let bomb = batch::pack(&vec![record; 15], v1::Compression::Zstd).expect("valid");
    for _ in 0..4 {
        let request = v1::ProduceRequest {
            topic: LARGE.to_owned(),
            ..packed(bomb.clone())
        };
        let produced = node.produce().produce(request).await;
        produced.expect("it is small enough");
    }
    Orders::create_on(node).await
}

/// Asks on many streams of some connections for all that fits an answer, reads nothing, and says how much memory that took.
async fn flood(orders: &Orders, path: &str, request: &[u8]) -> (Option<usize>, impl Sized + use<>) {
    let before = resident_bytes();
    let mut kept: Vec<(SendRequest<Bytes>, Vec<ResponseFuture>)> = Vec::new();
    for _ in 0..4 {
        let connection = closed_window(&orders.node).await;
        let mut responses = Vec::new();
        for _ in 0..60 {
            let body = Bytes::from(framed(request));
            let (response, _) = begin(&connection, path, &[], body, true).await;
            responses.push(response);
        }
        kept.push((connection, responses));
    }
    let grown = before.zip(resident_bytes());
    (
        grown.map(|(before, now)| now.saturating_sub(before) / MIB),
        kept,
    )
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn answers_that_nobody_reads_take_bounded_memory_and_leave_room_for_others() {
    let mut orders = node_with_bombs().await;
    let fetch = v1::FetchRequest {
        topic: LARGE.to_owned(),
        bytes_max: 16 << 20,
        ..Default::default()
    };
    let consume = |message_bytes_max| v1::ConsumeRequest {
        topic: LARGE.to_owned(),
        follow: true,
        message_bytes_max,
        ..Default::default()
    };
    for (path, request) in [
        (FETCH, fetch.encode_to_vec()),
        (CONSUME, consume(1).encode_to_vec()),
        (CONSUME, consume(8 << 20).encode_to_vec()),
    ] {
        let (_, kept) = flood(&orders, path, &request).await;
        // Beside it, calls and new streams work as ever.
        for _ in 0..10 {
            orders.check().await;
        }
        assert_healthy(&orders.node.channel).await;
        let (grown, more) = flood(&orders, path, &request).await;
        if let Some(grown) = grown {
            assert!(grown < 300, "{grown} MiB");
        }
        orders.check().await;
        drop((kept, more));
    }
}

#[tokio::test]
async fn a_batch_that_unpacks_to_much_comes_in_messages_that_every_client_takes() {
    let orders = node_with_bombs().await;
    // As any stub has it, which refuses messages above 4 MiB.
    let mut client =
        v1::consume_service_client::ConsumeServiceClient::new(orders.node.channel.clone());
    let mut offset = 0;
    while offset < 60 {
        let request = v1::FetchRequest {
            topic: LARGE.to_owned(),
            start: Some(v1::StartPosition::at(offset)),
            ..Default::default()
        };
        let fetched = client.fetch(request).await.expect("it fits").into_inner();
        assert!(fetched.encoded_len() <= MIB, "{}", fetched.encoded_len());
        assert_eq!(fetched.records[0].offset, offset);
        offset = fetched.next_offset;
    }
    let request = v1::ConsumeRequest {
        topic: LARGE.to_owned(),
        ..Default::default()
    };
    let mut stream = client
        .consume(request)
        .await
        .expect("a stream")
        .into_inner();
    let mut records = 0;
    while let Some(message) = stream.message().await.expect("it fits") {
        if let Some(Event::Records(event)) = message.event {
            records += event.records.len();
        }
    }
    assert_eq!(records, 60);
}

/// Opens a stream and reads it only after a pause. Returns how far it came, and its error.
async fn read_after(pause: Duration, channel: &Channel) -> (i64, Option<Status>) {
    let request = v1::ConsumeRequest {
        topic: LARGE.to_owned(),
        format: RecordFormat::Records.into(),
        ..Default::default()
    };
    let stream = consume_service(channel).consume(request).await;
    let mut stream = stream.expect("a stream").into_inner();
    tokio::time::sleep(pause).await;
    let mut next = 0;
    loop {
        match soon("a message", stream.message()).await {
            Ok(Some(message)) => {
                if let Some(Event::Records(event)) = message.event {
                    next = event.next_offset;
                }
            }
            ended => return (next, ended.err()),
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_reader_that_stops_for_a_minute_is_told_so_and_can_go_on() {
    assert_eq!(Options::default().unread_timeout, Duration::from_secs(60));
    let orders = node_with_bombs().await;
    let options = Options {
        workers: 1,
        unread_timeout: Duration::from_millis(500),
        ..Options::default()
    };
    let listener = Listener::bind(([127, 0, 0, 1], 0).into(), "--port").expect("a port");
    let (broker, browsers) = (orders.node.node.broker(), BrowserConfig::default());
    let server = Server::start(listener, broker, Metrics::new("1"), browsers, options);
    let server = server.expect("it starts");
    let channel = connect(server.address()).await;
    // Only reading shows that the stream was given up, and a busy machine needs a longer pause for that.
    for seconds in [2, 4, 8, 16] {
        if let (next, Some(status)) = read_after(Duration::from_secs(seconds), &channel).await {
            assert_refused(&status, Code::ResourceExhausted, ErrorReason::SlowReader);
            assert!(0 < next && next < 60, "{next}");
            return;
        }
    }
    panic!("the stream was never given up");
}

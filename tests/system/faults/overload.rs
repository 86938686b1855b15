//! More than a node takes: what is too much is refused with advice, and health still answers.

use std::time::Duration;

use kelda_proto::v1::{self, ErrorReason, consume_service_client::ConsumeServiceClient};
use kelda_server::config::Config;
use prost::bytes::Bytes;
use tokio::{
    io::AsyncReadExt as _,
    net::TcpStream,
    time::{Instant, timeout},
};
use tonic::{Code, Status, transport::Channel};
use tonic_health::pb::{
    HealthCheckRequest, health_check_response::ServingStatus, health_client::HealthClient,
};
use tonic_types::StatusExt as _;

use super::transport::{PRODUCE, begin, plain_connection, status};
use support::{
    PATIENCE, TestNode, config, connect,
    orders::{self, Orders, TOPIC},
    refusals::{assert_invalid_fields, assert_refusal},
};

pub(super) async fn assert_healthy(channel: &Channel) {
    let mut health = HealthClient::new(channel.clone());
    let answer = health.check(HealthCheckRequest::default()).await;
    let status = answer.expect("health answers").into_inner().status();
    assert_eq!(status, ServingStatus::Serving);
}

pub(super) fn assert_overloaded(status: &Status, limit: &str) {
    assert_refusal(
        status,
        Code::ResourceExhausted,
        ErrorReason::Overloaded,
        &[("limit", limit)],
        "wait and try again",
    );
    let retry = status
        .get_details_retry_info()
        .and_then(|info| info.retry_delay);
    let delay = retry.expect("it says when to try again");
    assert!(delay > Duration::ZERO && delay < PATIENCE);
}

#[tokio::test]
async fn calls_beyond_the_limit_are_refused_until_others_end() {
    let node = TestNode::start(Config {
        calls_max: 3,
        ..config(None)
    })
    .await;
    let mut orders = Orders::create_on(node).await;
    let end = orders.end();
    let waiting: Vec<_> = (0..3)
        .map(|_| {
            let mut consume = orders.node.consume();
            let request = v1::FetchRequest {
                wait_ms_max: 60_000,
                ..orders::fetch(end)
            };
            tokio::spawn(async move {
                // The calls below may have taken its place for a moment.
                while let Err(status) = consume.fetch(request.clone()).await {
                    assert_overloaded(&status, "3");
                }
            })
        })
        .collect();
    // The fetches are on their way; once they have arrived nothing else is taken.
    let get = || v1::GetTopicRequest {
        name: TOPIC.to_owned(),
        topic_id: None,
    };
    let deadline = Instant::now() + PATIENCE;
    let status = loop {
        assert!(Instant::now() < deadline, "the limit was never reached");
        if let Err(status) = orders.node.topics().get_topic(get()).await {
            break status;
        }
    };
    assert_overloaded(&status, "3");
    assert_overloaded(&orders.refused(orders::good()).await, "3");
    assert_healthy(&orders.node.channel).await;
    for fetch in &waiting {
        fetch.abort();
    }
    let deadline = Instant::now() + PATIENCE;
    while orders.node.topics().get_topic(get()).await.is_err() {
        assert!(Instant::now() < deadline, "the permits never came back");
    }
    orders.check().await;
}

#[tokio::test]
async fn streams_beyond_the_limit_are_refused_until_others_end() {
    let node = TestNode::start(Config {
        streams_max: 2,
        ..config(None)
    })
    .await;
    let mut orders = Orders::create_on(node).await;
    let follow = || v1::ConsumeRequest {
        topic: TOPIC.to_owned(),
        follow: true,
        ..Default::default()
    };
    let mut streams = Vec::new();
    for _ in 0..2 {
        let stream = orders.node.consume().consume(follow()).await;
        streams.push(stream.expect("a stream"));
    }
    let status = orders.node.consume().consume(follow()).await;
    assert_overloaded(&status.expect_err("refused"), "2");
    let requests = tokio_stream::pending();
    let status = orders.node.produce().produce_stream(requests).await;
    assert_overloaded(&status.expect_err("refused"), "2");
    assert_healthy(&orders.node.channel).await;
    orders.check().await;
    drop(streams);
    let deadline = Instant::now() + PATIENCE;
    while orders.node.consume().consume(follow()).await.is_err() {
        assert!(Instant::now() < deadline, "the permits never came back");
    }
    orders.check().await;
}

#[tokio::test]
async fn a_flood_of_connections_does_not_touch_those_that_are_there() {
    let node = TestNode::start(Config {
        connections_max: 20,
        ..config(None)
    })
    .await;
    let mut orders = Orders::create_on(node).await;
    let address = orders.node.node.address();
    let mut flood = Vec::new();
    for _ in 0..300 {
        flood.push(
            TcpStream::connect(address)
                .await
                .expect("the system accepts"),
        );
    }
    // Silent ones make room for those that come; the one that is used stays.
    let ended = async {
        for stream in flood.iter_mut().take(300 - 20) {
            // Closed, or reset.
            let _ = stream.read_u8().await;
        }
    };
    timeout(PATIENCE, ended).await.expect("they are closed");
    assert_healthy(&orders.node.channel).await;
    for _ in 0..30 {
        assert_healthy(&connect(address).await).await;
    }
    orders.check().await;
    drop(flood);
    orders.check().await;
}

#[tokio::test]
async fn streams_that_do_nothing_leave_some_to_those_who_come() {
    let node = TestNode::start(Config {
        streams_max: 128,
        ..config(None)
    })
    .await;
    let mut orders = Orders::create_on(node).await;
    let address = orders.node.node.address();
    let follow = || v1::ConsumeRequest {
        topic: TOPIC.to_owned(),
        follow: true,
        ..Default::default()
    };
    let mut held = Vec::new();
    for _ in 0..3 {
        let mut greedy = ConsumeServiceClient::new(connect(address).await);
        let refused = loop {
            match greedy.consume(follow()).await {
                Ok(stream) => held.push(stream),
                Err(status) => break status,
            }
        };
        assert_overloaded(&refused, "128");
    }
    assert!(held.len() > 90, "{}", held.len());
    let mut late = ConsumeServiceClient::new(connect(address).await);
    let streams = [late.consume(follow()).await, late.consume(follow()).await];
    assert!(streams.iter().all(Result::is_ok), "{streams:?}");
    orders.check().await;
}

#[tokio::test]
async fn a_produce_stream_without_hello_is_ended() {
    let orders = Orders::start().await;
    let silent = tokio_stream::pending();
    let opened = orders.node.produce().produce_stream(silent).await;
    let mut answers = opened.expect("it is open").into_inner();
    let ended = timeout(PATIENCE, answers.message()).await;
    let status = ended.expect("it ends").expect_err("it was never opened");
    assert_invalid_fields(&status, &["hello"]);
}

#[tokio::test]
async fn a_connection_has_so_many_streams_that_its_settings_cost_little() {
    let orders = Orders::start().await;
    let connection = plain_connection(&orders.node).await;
    let mut ready = connection.clone().ready().await.expect("it is open");
    // A first answer comes behind the settings.
    let (response, _stream) = begin(&connection, PRODUCE, &[], Bytes::new(), true).await;
    status(response).await;
    ready = ready.ready().await.expect("it is open");
    assert_eq!(ready.current_max_send_streams(), 256);
}

#[tokio::test]
async fn a_new_connection_can_watch_health_however_many_others_do() {
    let node = TestNode::ephemeral().await;
    let (mut watches, mut refused) = (Vec::new(), 0);
    for _ in 0..24 {
        let mut health = HealthClient::new(connect(node.node.address()).await);
        let first = health.watch(HealthCheckRequest::default()).await;
        watches.push(first.expect("the first watch of a connection is taken"));
        for _ in 0..200 {
            let Ok(further) = health.watch(HealthCheckRequest::default()).await else {
                refused += 1;
                break;
            };
            watches.push(further);
        }
    }
    assert!(refused > 0, "further watches have a limit");
}

#[tokio::test]
async fn connections_that_only_watch_health_make_room_for_new_ones() {
    let node = TestNode::start(Config {
        connections_max: 20,
        ..config(None)
    })
    .await;
    let mut watches = Vec::new();
    for _ in 0..24 {
        let watch = support::wait::eventually("a new connection is served", async || {
            let endpoint = Channel::from_shared(format!("http://{}", node.node.address()));
            let mut health = HealthClient::new(endpoint.expect("a URL").connect_lazy());
            health.watch(HealthCheckRequest::default()).await.ok()
        });
        watches.push(watch.await);
    }
}

//! Unary calls over a quota are refused.

use std::time::Instant;

use futures::future::join_all;
use kelda_proto::{
    batch,
    v1::RecordFormat::{Batches, Records},
};
use tonic_health::pb::{HealthCheckRequest, health_client::HealthClient};
use tonic_reflection::pb::v1::{
    ServerReflectionRequest, server_reflection_client::ServerReflectionClient,
    server_reflection_request::MessageRequest,
};

use super::*;
use support::wait::eventually;

/// Each subject, with the name that a refusal gives it.
const SUBJECTS: [(&str, &str); 5] = [
    ("node", "node"),
    ("address", "address/127.0.0.1"),
    ("address/127.0.0.1", "address/127.0.0.1"),
    ("topic", "topic/orders"),
    ("topic/orders", "topic/orders"),
];

#[tokio::test]
async fn records_and_bytes_are_counted_exactly_for_each_subject_and_direction() {
    let node = node().await;
    let channel = &node.channel;
    produce(channel, TOPIC, 50).await.expect("no quota yet");
    for (subject, named) in SUBJECTS {
        for (kind, rate) in [
            ("records-in", 1),
            ("bytes-in", 10),
            ("records-out", 1),
            ("bytes-out", 10),
        ] {
            let call = async |is_produce| match is_produce {
                true => produce(channel, TOPIC, 50).await,
                false => fetch(channel, Batches).await.map(drop),
            };
            let (key, is_in) = (format!("{subject}:{kind}"), kind.ends_with("in"));
            set(channel, &key, rate).await;
            let started = Instant::now();
            call(is_in).await.expect("a batch is never split");
            let wait = assert_exceeded(call(is_in).await, &format!("{named}:{kind}"));
            assert!(
                wait.as_secs() <= 49 && (wait + started.elapsed()).as_secs() >= 49,
                "{key}: {wait:?}"
            );
            call(!is_in).await.expect("the other direction is free");
            delete(channel, &key).await;
        }
    }
    let written = node.values(TOPIC, 0, 0).await.len();
    assert_eq!(written, 21 * 50, "refused calls have no effect");
    assert_eq!(throttled(&node, "calls", "node:bytes-in").await, 1.0);
    assert_eq!(throttled(&node, "calls", "topic:records-out").await, 2.0);
}

#[tokio::test]
async fn packed_records_count_too() {
    let node = node().await;
    let packed = batch::pack(&records(1000), v1::Compression::Zstd).expect("valid");
    let request = v1::ProduceRequest {
        topic: TOPIC.to_owned(),
        payload: payload::batch(packed),
        ..Default::default()
    };
    for key in ["node:records-in", "node:bytes-in"] {
        set(&node.channel, key, 1).await;
        node.produce()
            .produce(request.clone())
            .await
            .expect("the first");
        let wait = assert_exceeded(node.produce().produce(request.clone()).await, key);
        assert_eq!(wait, Duration::from_secs(60), "the longest that is told");
        delete(&node.channel, key).await;
    }
}

#[tokio::test]
async fn requests_get_their_burst_and_their_rate_and_no_more() {
    let node = node().await;
    let channel = &node.channel;
    for (subject, named) in SUBJECTS {
        let key = format!("{subject}:requests");
        set(channel, &key, 5).await;
        let started = Instant::now();
        let answers = join_all((0..60).map(|_| produce(channel, TOPIC, 1))).await;
        let (admitted, refused): (Vec<_>, Vec<_>) = answers.into_iter().partition(Result::is_ok);
        let most = 6 + (started.elapsed() * 5).as_secs() as usize;
        assert!((5..=most).contains(&admitted.len()), "{key}: {admitted:?}");
        for answer in refused {
            assert_exceeded(answer, &format!("{named}:requests"));
        }
        eventually("there is room again", async || {
            produce(channel, TOPIC, 1).await.ok()
        })
        .await;
        delete(channel, &key).await;
    }
}

/// Other systems have one loopback address only.
#[cfg(target_os = "linux")]
#[tokio::test]
async fn a_quota_holds_for_all_connections_of_its_subject_and_for_no_others() {
    let node = node().await;
    let endpoint = Channel::from_shared(format!("http://{}", node.node.address()));
    let endpoint = endpoint.expect("an address");
    let same = endpoint.connect_lazy();
    let elsewhere = endpoint
        .local_address(Some([127, 0, 0, 2].into()))
        .connect_lazy();
    for (subject, _) in SUBJECTS {
        let key = format!("{subject}:records-in");
        set(&node.channel, &key, 1).await;
        produce(&node.channel, TOPIC, 500).await.expect("the first");
        let other_topic = produce(&same, "other", 1).await;
        assert_eq!(other_topic.is_ok(), key.starts_with("topic"), "{key}");
        let other_address = produce(&elsewhere, TOPIC, 1).await;
        assert_eq!(other_address.is_ok(), key.starts_with("address"), "{key}");
        delete(&node.channel, &key).await;
    }
}

#[tokio::test]
async fn a_fetch_gets_a_second_of_its_quota() {
    let node = node().await;
    produce(&node.channel, TOPIC, 500).await.expect("produced");
    for (key, rate, expected) in [
        ("node:records-out", 7, 7..=7),
        ("node:bytes-out", 500, 1..=50),
    ] {
        set(&node.channel, key, rate).await;
        let fetched = fetch(&node.channel, Records).await.expect("fetched");
        assert!(expected.contains(&fetched.records.len()), "{key}");
        assert_eq!(fetched.next_offset, fetched.records.len() as i64);
        delete(&node.channel, key).await;
    }
}

#[tokio::test]
async fn long_polls_that_began_within_a_quota_do_not_all_get_records() {
    let node = node().await;
    set(&node.channel, "address:records-out", 1).await;
    let polls = join_all((0..20).map(|_| fetch(&node.channel, Batches)));
    // One connection carries them in this order.
    let (answers, produced) = tokio::join!(polls, produce(&node.channel, TOPIC, 500));
    produced.expect("produced");
    assert_eq!(answers.iter().flatten().count(), 1);
}

#[tokio::test]
async fn health_reflection_and_the_cluster_service_are_exempt() {
    let node = node().await;
    set(&node.channel, "node:requests", 1).await;
    let refusal = eventually("other calls are refused", async || {
        let request = v1::ListTopicsRequest::default();
        node.topics().list_topics(request).await.err()
    });
    assert_exceeded::<()>(Err(refusal.await), "node:requests");
    let mut health = HealthClient::new(node.channel.clone());
    let mut reflection = ServerReflectionClient::new(node.channel.clone());
    for _ in 0..5 {
        let checked = health.check(HealthCheckRequest::default()).await;
        checked.expect("health");
        let question = tokio_stream::once(ServerReflectionRequest {
            host: String::new(),
            message_request: Some(MessageRequest::ListServices(String::new())),
        });
        let reflected = reflection.server_reflection_info(question).await;
        reflected.expect("reflection");
        let status = node.cluster().get_status(v1::GetStatusRequest {}).await;
        status.expect("status");
        assert_eq!(node.get("/health").await.status, 200);
    }
    delete(&node.channel, "node:requests").await;
}

#[tokio::test]
async fn records_for_an_unknown_topic_use_no_quota() {
    let node = node().await;
    set(&node.channel, "node:records-in", 1).await;
    let refused = produce(&node.channel, "nothing", 500).await;
    assert_eq!(refused.expect_err("unknown").code(), Code::NotFound);
    produce(&node.channel, TOPIC, 1)
        .await
        .expect("nothing was used");
}

#[tokio::test]
async fn the_excess_of_a_large_batch_does_not_stop_small_ones_under_a_wider_quota() {
    let node = node().await;
    let channel = &node.channel;
    set(channel, "topic/orders:records-in", 1).await;
    set(channel, "node:records-in", 20).await;
    produce(channel, TOPIC, 5000).await.expect("the first");
    produce(channel, "other", 10).await.expect("it overtakes");
    assert_exceeded(produce(channel, "other", 11).await, "node:records-in");
    assert_exceeded(produce(channel, TOPIC, 1).await, "topic/orders:records-in");
}

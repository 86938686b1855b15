use kelda_proto::v1::{self, ErrorReason, topic_service_client::TopicServiceClient};
use tonic::Status;

use super::{Capped, LARGE, numbered};
use crate::typed::fixtures::{produce, raw, request};

async fn fetch(node: &Capped, topic: &str, filter: &str) -> Result<v1::FetchResponse, Status> {
    let request = v1::FetchRequest {
        topic: topic.to_owned(),
        filter: filter.to_owned(),
        ..Default::default()
    };
    Ok(support::consume_service(&node.channel)
        .fetch(request)
        .await?
        .into_inner())
}

/// Creates an untyped topic with so many copies of a value.
async fn store(node: &Capped, topic: &str, json: String, count: usize) {
    let create = v1::CreateTopicRequest {
        name: topic.to_owned(),
        partition_count: 1,
        ..Default::default()
    };
    TopicServiceClient::new(node.channel.clone())
        .create_topic(create)
        .await
        .expect("it is new");
    produce(&node.channel, request(topic, vec![raw(json); count]))
        .await
        .expect("it fits");
}

/// Loops over the value, each inside the one before.
fn loops(depth: usize) -> String {
    numbered(depth, |it| format!("value.all(x{it}, ")) + "x1 == 0" + &")".repeat(depth)
}

#[tokio::test]
async fn costly_filters_are_refused() {
    let node = Capped::start().await;
    for (name, filter) in [
        ("a long filter", "true || ".repeat(4000) + "true"),
        (
            "deep parentheses",
            "(".repeat(8000) + "true" + &")".repeat(8000),
        ),
        ("open lists", "[".repeat(16_000)),
        (
            "nested loops",
            loops(12).replace("value", "[0,0,0,0,0,0,0,0,0,0]"),
        ),
        ("a deep sum", "1+".repeat(8000) + "1 > 0"),
        ("a deep selection", "value".to_owned() + &".a".repeat(8000)),
        (
            "a huge pattern",
            "value.id.matches('((a{999}){999}){999}')".to_owned(),
        ),
        (
            "many large patterns",
            numbered(500, |it| format!("value.id.matches('{it}.{{900}}')||")) + "true",
        ),
    ] {
        let result = fetch(&node, "orders", &filter).await;
        node.assert_refused(name, result, ErrorReason::InvalidFilter)
            .await;
    }
}

#[tokio::test]
async fn a_filter_that_is_costly_on_a_record_fails_there() {
    let node = Capped::start().await;
    let zeros = |count: usize| format!("[{}0]", "0,".repeat(count - 1));
    let doubling = format!("value{}.size() > 0", ".map(x, x + x + x + x)".repeat(16));
    for (name, json, filter) in [
        ("nested-loops", zeros(100), loops(5)),
        ("long-list", zeros(LARGE / 2), loops(2)),
        ("growing-text", r#"["text"]"#.to_owned(), doubling.clone()),
        ("growing-list", "[[0]]".to_owned(), doubling),
        (
            "deep-json",
            "[".repeat(LARGE / 2) + &"]".repeat(LARGE / 2),
            "value == value".to_owned(),
        ),
    ] {
        store(&node, name, json, 1).await;
        let result = fetch(&node, name, &filter).await;
        node.assert_refused(name, result, ErrorReason::FilterFailed)
            .await;
    }

    // Each record stays within its limit, and all together would take minutes.
    store(&node, "many", zeros(10), 30_000).await;
    let response = fetch(&node, "many", &format!("!{}", loops(5)))
        .await
        .unwrap();
    assert!((1..30_000).contains(&response.next_offset), "{response:?}");
    node.assert_unharmed("many costly records").await;
}

//! Clients cannot add series without bound, nor break the page.

use kelda_proto::v1::{CreateTopicRequest, DeleteTopicRequest};
use kelda_server::config::Config;

use super::{RECORD_BYTES, of_topic, shows};
use support::{TestNode, config, pages::exchange, wait::eventually};

#[tokio::test]
async fn topics_beyond_the_bound_share_a_series_until_a_named_one_is_deleted() {
    let node = TestNode::start(Config {
        metrics_topics_max: 2,
        ..config(None)
    })
    .await;
    let at = node.node.address();
    for (topic, count) in [("a", 1), ("b", 2), ("c", 4), ("d", 8)] {
        node.create_topic(topic, 1).await;
        node.produce_values(topic, &vec!["x"; count]).await;
        // All but the first.
        node.values(topic, 0, 1).await;
    }
    for (topic, produced, consumed) in [("a", 1.0, 0.0), ("b", 2.0, 1.0), ("(other)", 12.0, 10.0)] {
        for (direction, count) in [("in", produced), ("out", consumed)] {
            shows(at, &of_topic("records", direction, topic), count).await;
            shows(
                at,
                &of_topic("bytes", direction, topic),
                count * RECORD_BYTES,
            )
            .await;
        }
    }
    assert_eq!(node.metric(&of_topic("records", "in", "c")).await, None);

    let request = DeleteTopicRequest {
        name: "a".to_owned(),
        ..Default::default()
    };
    node.topics().delete_topic(request).await.expect("deleted");
    let series = of_topic("records", "in", "a");
    eventually("its series is gone", async || {
        node.metric(&series).await.is_none().then_some(())
    })
    .await;
    node.produce_values("d", &["x"]).await;
    shows(at, &of_topic("records", "in", "d"), 1.0).await;
}

#[tokio::test]
async fn names_with_quotes_newlines_or_invalid_utf8_are_refused_and_become_no_labels() {
    let node = TestNode::ephemeral().await;
    let at = node.node.address();
    let names: [&[u8]; 4] = [
        b"evil\"}",
        b"evil\nkelda_ready 7",
        b"evil\\",
        b"evil\xff\xfe",
    ];
    for name in names {
        // The name is field 1 of each request. Field 3 of a produce has one empty record.
        for (method, rest) in [
            ("TopicService/CreateTopic", &[][..]),
            ("ProduceService/Produce", &[0x1a, 2, 0x0a, 0][..]),
            ("ConsumeService/Fetch", &[][..]),
        ] {
            let message = [&[0x0a, name.len() as u8][..], name, rest].concat();
            let body = [&[0, 0, 0, 0, message.len() as u8][..], &message].concat();
            let path = format!("/kelda.v1.{method}");
            let answer = node.post(&path, "application/grpc-web+proto", &body).await;
            // INVALID_ARGUMENT or NOT_FOUND.
            assert!(
                matches!(answer.header("grpc-status"), Some("3" | "5")),
                "{method}: {answer:?}"
            );
        }
        let head = b" HTTP/1.1\r\nhost: localhost\r\nconnection: close\r\ncontent-type: application/grpc-web\r\n\r\n";
        exchange(
            at,
            &[&b"POST /kelda.v1.TopicService/"[..], name, head].concat(),
        )
        .await;
    }
    let rest = CreateTopicRequest {
        name: "(other)".to_owned(),
        ..Default::default()
    };
    node.topics()
        .create_topic(rest)
        .await
        .expect_err("no topic has the name of the rest");

    // It is the first page, so it is new.
    let page = String::from_utf8(node.get("/metrics").await.body).expect("UTF-8");
    assert!(page.contains(r#"rpc_method="_OTHER""#), "{page}");
    assert!(!page.contains("evil"), "{page}");
}

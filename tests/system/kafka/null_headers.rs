//! A null header value, which only Kafka's clients tell from an empty one, keeps its mark in JSON.

use kelda_kafka::{
    ErrorCode,
    batch::{Compression, Producer},
};
use kelda_proto::v1::{Header, LogRecord};
use support::{kafka, pages, record};

#[tokio::test]
async fn http_shows_a_null_header_as_empty_and_marks_it() {
    let (node, mut client) = kafka::node().await;
    node.create_topic("orders", 1).await;
    let sent = LogRecord {
        headers: vec![
            Header::nullable("h".into(), None),
            Header::nullable("h".into(), Some("".into())),
        ],
        ..record("order")
    };
    let batch = kafka::batch_with(&[sent], Producer::NONE, Compression::None);
    let produced = client.produce("orders", 0, batch).await;
    assert_eq!(produced.error_code, ErrorCode::NONE);

    let page = pages::get(node.node.address(), "/topics/orders").await;
    let headers = r#"[{"key":"h","value":"","null_value":true},{"key":"h","value":""}]"#;
    assert!(page.text().contains(headers), "{}", page.text());
}

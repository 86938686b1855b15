//! Streams.

use tonic_reflection::pb::v1::{
    ServerReflectionRequest, server_reflection_request::MessageRequest,
};

use super::*;

#[tokio::test]
async fn a_stream_follows_until_its_client_leaves_or_its_node_stops() {
    let (node, at) = start(config(None)).await;
    let responses = [follow(at).open().await, follow(at).http2().open().await];
    node.produce_values("t", &["abc"]).await;
    for mut response in responses {
        assert_eq!(
            response.page.header("content-type"),
            Some("application/connect+json")
        );
        assert_eq!(response.page.header("x-accel-buffering"), Some("no"));
        let mut message = Value::Null;
        while message["records"].is_null() {
            message = serde_json::from_slice(&next(&mut response).await.1).unwrap();
        }
        assert_eq!(message["records"]["records"][0]["record"]["value"], "YWJj");
    }
    until_metric(&node, "kelda_rpc_in_flight", |it| it == 0.0).await;

    let mut response = follow(at).open().await;
    next(&mut response).await;
    let (end, _) = tokio::join!(end(response), node.node.shutdown());
    assert_eq!(end["error"]["code"], "unavailable");
}

#[tokio::test]
async fn large_messages_of_a_stream_are_compressed() {
    let (node, at) = start(config(None)).await;
    let value = "a".repeat(600_000);
    node.produce_values("t", &[&value]).await;
    let message = v1::ConsumeRequest {
        topic: "t".to_owned(),
        start: Some(v1::StartPosition::at(0)),
        ..Default::default()
    };
    let request = follow(at)
        .header("content-type", "application/connect+proto")
        .header("connect-content-encoding", "gzip")
        .header("connect-accept-encoding", "gzip")
        .body(envelope(1, &gzip(&message.encode_to_vec())));
    let mut response = request.open().await;
    assert_eq!(
        response.page.header("connect-content-encoding"),
        Some("gzip")
    );
    assert_eq!(next(&mut response).await.0, 0);
    let (flags, compressed) = next(&mut response).await;
    assert_eq!(flags, 1);
    let event = v1::ConsumeResponse::decode(&*gunzip(&compressed))
        .unwrap()
        .event;
    let Some(v1::consume_response::Event::Records(read)) = event else {
        panic!("{event:?}")
    };
    assert!(read.records[0].record.as_ref().unwrap().value() == value.as_bytes());
    assert_eq!(end(response).await, json!({}));
}

#[tokio::test]
async fn only_reflection_may_stream_requests() {
    let (_node, at) = start(config(None)).await;
    for method in ["ProduceService/ProduceStream", "ConsumeService/Subscribe"] {
        assert_error(
            &Http::rpc(at, method, &json!({})).send().await,
            501,
            "UNIMPLEMENTED",
        );
        let request =
            stream(at, method, &json!({})).header("content-type", "application/connect+proto");
        let end = end(request.http2().open().await).await;
        assert!(
            end["error"]["message"]
                .as_str()
                .unwrap()
                .contains("with gRPC"),
            "{end}"
        );
    }
    let list = ServerReflectionRequest {
        host: String::new(),
        message_request: Some(MessageRequest::ListServices(String::new())),
    };
    let path = "/grpc.reflection.v1.ServerReflection/ServerReflectionInfo";
    let request = Http::post(at, path, envelope(0, &list.encode_to_vec()).repeat(2));
    let page = request
        .header("content-type", "application/connect+proto")
        .http2()
        .send()
        .await;
    assert_eq!(page.text().matches("kelda.v1.TopicService").count(), 2);
}

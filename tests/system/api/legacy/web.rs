//! What the legacy port serves beside Kelda's own gRPC: pages, gRPC-Web, health and reflection.

use prost::Message as _;
use prost_types::FileDescriptorProto;
use support::pages::{Page, exchange, get};
use tonic_health::pb::{HealthCheckRequest, health_client::HealthClient};
use tonic_reflection::pb::v1::{
    ServerReflectionRequest, server_reflection_client::ServerReflectionClient,
    server_reflection_request::MessageRequest, server_reflection_response::MessageResponse,
};

use super::*;

#[tokio::test]
async fn the_pages_have_their_old_fields() {
    let (node, _) = start().await;
    let address = legacy_address(&node);
    let status = get(address, "/cluster/status").await;
    let status: serde_json::Value = serde_json::from_slice(&status.body).expect("JSON");
    assert_eq!(status["catalog_leader"], 1);
    assert_eq!(status["node"]["address"], address.to_string());
    assert!(status["start_time_ms"].as_i64() > Some(0), "{status}");
    for path in ["/health", "/metrics", "/admin/assignment-plan"] {
        assert_eq!(get(address, path).await.status, 200, "{path}");
    }
}

async fn web_produce(node: &TestNode, from: &str, request: &old::ProduceRequest) -> Page {
    let message = request.encode_to_vec();
    let length = u32::try_from(message.len()).expect("short").to_be_bytes();
    let head = format!(
        "POST /kelda.v1.ProduceService/Produce HTTP/1.1\r\nconnection: close\r\n{from}\r\n\
         content-type: application/grpc-web+proto\r\ncontent-length: {}\r\n\r\n",
        message.len() + 5
    );
    let request = [head.as_bytes(), &[0], &length, &message].concat();
    exchange(legacy_address(node), &request).await
}

#[tokio::test]
async fn grpc_web_is_translated_for_known_hosts_and_origins_only() {
    let (node, _) = start().await;
    let request = old::ProduceRequest {
        expected_offset: Some(0),
        ..plain(vec![record(Some(b"invoice-1"), Some(b"paid"))])
    };
    for from in [
        "host: other.example",
        "host: localhost\r\norigin: https://other.example",
    ] {
        assert_eq!(web_produce(&node, from, &request).await.status, 403);
    }
    let produced = web_produce(&node, "host: localhost", &request).await;
    assert!(produced.text().contains("grpc-status:0"), "{produced:?}");
    assert_eq!(node.values(TOPIC, 0, 0).await, ["paid"]);
    let mismatch = web_produce(&node, "host: localhost", &request).await;
    assert_eq!(mismatch.header("grpc-status"), Some("9"));
}

#[tokio::test]
async fn health_answers_and_reflection_has_the_old_protos() {
    let (_node, old) = start().await;
    let service = "kelda.v1.ProduceService".to_owned();
    let checked = HealthClient::new(old.0.clone())
        .check(HealthCheckRequest { service })
        .await;
    assert_eq!(checked.expect("answered").into_inner().status, 1);

    let request = ServerReflectionRequest {
        message_request: Some(MessageRequest::FileContainingSymbol(
            "kelda.v1.Record".to_owned(),
        )),
        ..Default::default()
    };
    let mut client = ServerReflectionClient::new(old.0.clone());
    let answers = client
        .server_reflection_info(tokio_stream::once(request))
        .await;
    let answer = next(&mut answers.expect("answered").into_inner()).await;
    let Some(MessageResponse::FileDescriptorResponse(files)) =
        answer.expect("found").message_response
    else {
        panic!("a file is found");
    };
    let file = FileDescriptorProto::decode(&*files.file_descriptor_proto[0]).expect("a file");
    assert!(file.message_type.iter().any(|it| it.name() == "Record"));
}

//! The parts of health and reflection that their libraries lack.

use std::collections::BTreeMap;

use http_body_util::{BodyExt as _, Full};
use kelda_proto::{DESCRIPTORS, v1::cluster_service_server};
use kelda_server::node::Node;
use prost::Message;
use prost_types::FileDescriptorProto;
use tonic::{body::Body, client::GrpcService};
use tonic_health::pb::{HealthCheckResponse, health_check_response::ServingStatus};
use tonic_reflection::pb::v1::{
    ServerReflectionRequest, server_reflection_client::ServerReflectionClient,
    server_reflection_request::MessageRequest, server_reflection_response::MessageResponse,
};

use super::support::{channel, node};

#[derive(Message)]
struct HealthListResponse {
    #[prost(btree_map = "string, message", tag = "1")]
    statuses: BTreeMap<String, HealthCheckResponse>,
}

/// The encoded file that reflection has for a symbol.
async fn file_with(node: &Node, symbol: &str) -> Option<Vec<u8>> {
    let request = ServerReflectionRequest {
        host: String::new(),
        message_request: Some(MessageRequest::FileContainingSymbol(symbol.to_owned())),
    };
    let mut client = ServerReflectionClient::new(channel(node).await);
    let responses = client.server_reflection_info(tokio_stream::once(request));
    let response = responses.await.ok()?.into_inner().message().await.ok()??;
    match response.message_response? {
        MessageResponse::FileDescriptorResponse(files) => {
            files.file_descriptor_proto.into_iter().next()
        }
        _ => None,
    }
}

#[tokio::test]
async fn reflection_keeps_the_options_of_error_reasons_and_hides_internal_files() {
    let node = node().await;
    let file = file_with(&node, "kelda.v1.ErrorReason").await.unwrap();
    let without_options = FileDescriptorProto::decode(&file[..]).unwrap();
    assert!(file.len() > without_options.encoded_len());
    assert!(DESCRIPTORS.windows(file.len()).any(|it| it == file));
    assert_eq!(
        file_with(&node, "kelda.internal.v1.RaftRequest").await,
        None
    );
}

#[tokio::test]
async fn health_lists_the_node_and_its_services() {
    let node = node().await;
    let empty_message = Body::new(Full::new(bytes::Bytes::from_static(&[0; 5])));
    let request = http::Request::post("/grpc.health.v1.Health/List")
        .header("content-type", "application/grpc");
    let mut channel = channel(&node).await;
    std::future::poll_fn(|cx| channel.poll_ready(cx))
        .await
        .unwrap();
    let response = channel.call(request.body(empty_message).unwrap()).await;
    let body = response.unwrap().into_body().collect().await.unwrap();
    assert_eq!(body.trailers().unwrap()["grpc-status"], "0");
    let list = HealthListResponse::decode(&body.to_bytes()[5..]).unwrap();
    for name in ["", cluster_service_server::SERVICE_NAME] {
        assert_eq!(list.statuses[name].status(), ServingStatus::Serving);
    }
    assert!(
        file_with(&node, "grpc.health.v1.Health.List")
            .await
            .is_some()
    );
}

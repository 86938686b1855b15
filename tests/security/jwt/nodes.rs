//! Nodes that accept JWTs.

use kelda_proto::v1::{
    self, ErrorReason, auth_service_client::AuthServiceClient,
    cluster_service_client::ClusterServiceClient,
};
use kelda_server::config::Config;
use serde_json::json;
use support::{
    assert_refused,
    issuer::{AUDIENCE, Issuer},
    secure::SecureNode,
    wait::{eventually, soon},
};
use tonic::{Code, Status};

fn trust(issuer: &Issuer, config: &mut Config) {
    config.oidc_issuer = vec![issuer.url()];
    config.oidc_audience = Some(AUDIENCE.to_owned());
}

async fn who(node: &SecureNode, token: &str) -> Result<v1::WhoAmIResponse, Status> {
    let mut service = AuthServiceClient::new(node.bearer(token));
    Ok(service.who_am_i(v1::WhoAmIRequest {}).await?.into_inner())
}

async fn accepted(node: &SecureNode, token: &str) -> v1::WhoAmIResponse {
    eventually("the JWT passes", || async { who(node, token).await.ok() }).await
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_starts_without_its_issuer_and_keeps_the_last_keys_across_a_restart() {
    let (issuer, dir) = (Issuer::start().await, tempfile::tempdir().unwrap());
    let on_disk = |config: &mut Config| {
        trust(&issuer, config);
        config.ephemeral = false;
        config.data_dir = vec![dir.path().join("data")];
    };
    issuer.set_down(true);
    let (node, old) = (SecureNode::start_with(on_disk).await, issuer.token("ada"));
    let status = who(&node, &old).await.unwrap_err();
    assert_refused(&status, Code::Unavailable, ErrorReason::AuthUnavailable);
    issuer.set_down(false);
    accepted(&node, &old).await;
    issuer.rotate();
    accepted(&node, &issuer.token("ada")).await;

    issuer.set_down(true);
    node.node.shutdown().await;
    let node = SecureNode::start_with(on_disk).await;
    let mut claims = issuer.claims("bob");
    claims["groups"] = json!(["ops"]);
    let caller = accepted(&node, &issuer.sign(&claims)).await;
    assert_eq!(caller.principal, format!("oidc:{}#bob", issuer.url()));
    assert_eq!(caller.groups, [format!("oidc-group:{}#ops", issuer.url())]);
    let expire_time_s = caller.expire_time_ms.map(|it| it / 1_000);
    assert_eq!(expire_time_s, claims["exp"].as_i64());
    assert!(who(&node, &old).await.is_err());
}

#[tokio::test(flavor = "multi_thread")]
async fn a_withdrawn_key_ends_the_streams_and_calls_of_its_tokens() {
    let issuer = Issuer::start().await;
    let node = SecureNode::start_with(|config| trust(&issuer, config)).await;
    let token = issuer.token("ada");
    accepted(&node, &token).await;
    let mut service = ClusterServiceClient::new(node.bearer(&token));
    let watch = service.watch_cluster(v1::WatchClusterRequest::default());
    let mut stream = watch.await.unwrap().into_inner();

    issuer.rotate();
    accepted(&node, &issuer.token("ada")).await;
    let end = async {
        while stream.message().await?.is_some() {}
        Ok::<(), Status>(())
    };
    let status = soon("the stream ends", end).await.unwrap_err();
    let reason = ErrorReason::CredentialsInvalid;
    assert_refused(&status, Code::Unauthenticated, reason);
    let again = service.watch_cluster(v1::WatchClusterRequest::default());
    assert!(again.await.is_err(), "the connection remembers the token");
}

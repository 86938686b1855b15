//! Nodes that accept JWTs.

use kelda_proto::v1::{
    self, ErrorReason, auth_service_client::AuthServiceClient,
    cluster_service_client::ClusterServiceClient, topic_service_client::TopicServiceClient,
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

#[tokio::test(flavor = "multi_thread")]
async fn the_most_groups_fit_and_a_larger_token_hears_why_it_is_refused() {
    let issuer = Issuer::start().await;
    let node = SecureNode::start_with(|config| trust(&issuer, config)).await;
    let with_groups = |count: usize| {
        let mut claims = issuer.claims("ada");
        claims["groups"] = (0..count).map(|it| format!("{it:036}")).collect();
        issuer.sign(&claims)
    };
    assert_eq!(accepted(&node, &with_groups(512)).await.groups.len(), 512);
    for token in [513, 1000].map(with_groups) {
        let status = who(&node, &token).await.unwrap_err();
        assert_refused(
            &status,
            Code::Unauthenticated,
            ErrorReason::CredentialsInvalid,
        );
        assert!(status.message().contains("too large"), "{status}");
        let page = node
            .secrets
            .bearer(&token)
            .get(node.address(), "/metrics")
            .await;
        assert!(page.status == 401 && String::from_utf8_lossy(&page.body).contains("too large"));
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_refusal_says_that_the_issuer_has_left_the_groups_out() {
    let issuer = Issuer::start().await;
    let node = SecureNode::start_with(|config| trust(&issuer, config)).await;
    for (claim, value, is_omitted) in [
        ("_claim_names", json!({"groups": "src1"}), true),
        ("hasgroups", json!(true), true),
        ("_claim_names", json!({"address": "src1"}), false),
    ] {
        let mut claims = issuer.claims("ada");
        claims[claim] = value;
        let token = issuer.sign(&claims);
        assert_eq!(accepted(&node, &token).await.groups_omitted, is_omitted);
        let request = v1::DeleteTopicRequest {
            name: "orders".to_owned(),
            ..Default::default()
        };
        let mut service = TopicServiceClient::new(node.bearer(&token));
        let status = service.delete_topic(request).await.unwrap_err();
        assert_refused(
            &status,
            Code::PermissionDenied,
            ErrorReason::PermissionDenied,
        );
        assert_eq!(status.message().contains("left the groups out"), is_omitted);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_grant_may_spell_its_issuer_otherwise() {
    let issuer = Issuer::start().await;
    let node = SecureNode::start_with(|config| trust(&issuer, config)).await;
    let permission = v1::Permission {
        operation: v1::Operation::Describe.into(),
        resource_kind: v1::ResourceKind::Cluster.into(),
        ..Default::default()
    };
    let grants = vec![v1::Grant {
        principal: format!("oidc:{}/#ada", issuer.url()),
        permission: Some(permission),
    }];
    let (mut admin, token) = (AuthServiceClient::new(node.admin()), issuer.token("ada"));
    let request = v1::AddGrantsRequest {
        grants: grants.clone(),
    };
    admin.add_grants(request).await.unwrap();
    assert_eq!(accepted(&node, &token).await.grant_count, 1);

    // As it was stored while the settings had that spelling.
    let page = v1::AccessExport {
        tokens: Vec::new(),
        grants: grants.clone(),
    };
    admin
        .import_access(v1::ImportAccessRequest { page: Some(page) })
        .await
        .unwrap();
    for left in [1, 0] {
        let grants = grants.clone();
        admin
            .remove_grants(v1::RemoveGrantsRequest { grants })
            .await
            .unwrap();
        assert_eq!(accepted(&node, &token).await.grant_count, left);
    }
}

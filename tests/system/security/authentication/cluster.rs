//! Tokens and grants on nodes that lag, freeze, restart or lose the others.

use std::time::Duration;

use kelda_proto::v1::{
    self, ErrorReason, auth_service_client::AuthServiceClient,
    cluster_service_client::ClusterServiceClient,
};
use support::{
    secure::{SecureChannel, SecureCluster},
    wait::eventually,
};
use tokio::time::sleep;

use super::{end, new_secret, opened, outcome, revoke};

const STALE_TIMEOUT: Duration = Duration::from_secs(6);
const AGE: &str = "kelda_auth_grants_age_seconds";

fn channel(nodes: &SecureCluster, at: usize, secret: &str) -> SecureChannel {
    nodes
        .secrets
        .bearer(secret)
        .channel(nodes.cluster[at].address())
}

/// A call that needs valid credentials, and no catch-up of its own.
async fn call(channel: SecureChannel) -> Result<(), ErrorReason> {
    outcome(
        ClusterServiceClient::new(channel)
            .get_status(v1::GetStatusRequest {})
            .await,
    )
    .map(drop)
}

/// The first outcome that a client would not retry.
async fn verdict(channel: &SecureChannel) -> Result<(), ErrorReason> {
    eventually("the node can tell", async || {
        Some(call(channel.clone()).await).filter(|it| *it != Err(ErrorReason::AuthUnavailable))
    })
    .await
}

#[tokio::test]
async fn a_node_that_was_frozen_honours_what_it_has_missed_at_its_first_call() {
    let mut nodes = SecureCluster::start(3).await;
    let old = channel(&nodes, 2, &nodes.token("old", vec![]).await);
    let watch = opened(
        ClusterServiceClient::new(old.clone())
            .watch_cluster(v1::WatchClusterRequest::default())
            .await,
    )
    .await;
    nodes.cluster[2].pause();
    // Long enough to count as an absence.
    sleep(Duration::from_secs(4)).await;
    eventually("it is revoked", async || {
        revoke(nodes.admin(0), "old").await.ok()
    })
    .await;
    let created = eventually("a token is created", async || {
        let request = v1::CreateTokenRequest {
            principal: "new".to_owned(),
            ..Default::default()
        };
        outcome(
            AuthServiceClient::new(nodes.admin(0))
                .create_token(request)
                .await,
        )
        .ok()
    })
    .await;
    let new = channel(&nodes, 2, &created.secret);
    let resume = async {
        // The calls wait in the node's sockets by then.
        sleep(Duration::from_millis(100)).await;
        nodes.cluster[2].resume();
    };
    let (old, new, ()) = tokio::join!(verdict(&old), verdict(&new), resume);
    assert_eq!((old, new), (Err(ErrorReason::CredentialsRevoked), Ok(())));
    assert_eq!(end(watch).await, ErrorReason::CredentialsRevoked);
}

#[tokio::test]
async fn a_node_without_a_majority_serves_only_the_administrator_after_the_stale_timeout() {
    let mut nodes = SecureCluster::start_with(3, &["--auth-stale-timeout", "6s"]).await;
    let secret = nodes.token("app", vec![]).await;
    let (app, admin, address) = (
        channel(&nodes, 2, &secret),
        nodes.secrets.admin(),
        nodes.cluster[2].address(),
    );
    // An idle catalog does not age.
    sleep(STALE_TIMEOUT).await;
    eventually("the grants are current", async || {
        admin.metric(address, AGE).await.filter(|it| *it == 0.0)
    })
    .await;
    let watch = opened(
        ClusterServiceClient::new(app.clone())
            .watch_cluster(v1::WatchClusterRequest {
                heartbeat_interval_ms: 60_000,
                only_unwell: false,
            })
            .await,
    )
    .await;

    nodes.cluster[0].kill();
    nodes.cluster[1].kill();
    assert_eq!(end(watch).await, ErrorReason::AuthUnavailable);
    assert_eq!(call(app).await, Err(ErrorReason::AuthUnavailable));
    assert!(admin.metric(address, AGE).await >= Some(STALE_TIMEOUT.as_secs_f64()));

    nodes.cluster[2].kill();
    nodes.cluster[2].options.arguments = nodes.secrets.arguments();
    nodes.cluster[2].start();
    eventually("the administrator is served", async || {
        ClusterServiceClient::new(nodes.admin(2))
            .get_status(v1::GetStatusRequest {})
            .await
            .ok()
    })
    .await;
    for secret in [&secret, &new_secret()] {
        assert_eq!(
            call(channel(&nodes, 2, secret)).await,
            Err(ErrorReason::AuthUnavailable)
        );
    }
    assert_eq!(
        admin.metric(address, "kelda_auth_grants_stale").await,
        Some(1.0)
    );

    nodes.cluster[0].start();
    nodes.cluster[1].start();
    assert_eq!(verdict(&channel(&nodes, 2, &secret)).await, Ok(()));
}

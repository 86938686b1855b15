//! Spans name the principal, and no secret reaches a span or the log.

use base64::{Engine as _, engine::general_purpose::STANDARD};
use kelda_proto::v1::{self, auth_service_client::AuthServiceClient};
use kelda_server::config::secrets::ADMIN_HASHES;
use support::{
    issuer::{AUDIENCE, Issuer},
    secure::{Caller, SecureCluster},
    wait::eventually,
};

use super::collector::{Collector, sampled, with_parent};

/// A bare level leaves the libraries at `warn`.
const EVERYTHING: &str =
    "trace,h2=trace,hyper=trace,tonic=trace,tower=trace,axum=trace,rustls=trace";

#[tokio::test]
async fn the_most_verbose_log_and_the_spans_hold_no_secret() {
    let (collector, issuer) = (Collector::start().await, Issuer::start().await);
    let arguments = [
        "--log",
        EVERYTHING,
        "--otlp-endpoint",
        &collector.url(),
        "--oidc-issuer",
        &issuer.url(),
        "--oidc-audience",
        AUDIENCE,
    ];
    let mut nodes = SecureCluster::start_with(1, &arguments).await;
    let (address, admin) = (
        nodes.cluster[0].address(),
        nodes.secrets.admin_token.clone(),
    );
    let token = nodes.token("app", vec![]).await;
    let sent = [
        ("Bearer ", token.clone()),
        ("Basic ", STANDARD.encode(format!("app:{token}"))),
        ("Bearer ", format!("{token}0")),
        ("", admin.clone()),
        ("Bearer ", issuer.token("ann")),
        ("Bearer ", issuer.sign_with_other_key(&issuer.claims("ann"))),
    ];
    let mut seen = String::new();
    for (trace, (scheme, secret)) in (1..).zip(&sent) {
        let caller = Caller {
            authorization: Some(format!("{scheme}{secret}")),
            ..nodes.secrets.anonymous()
        };
        let request = with_parent(&sampled(trace), v1::WhoAmIRequest {});
        let answer = AuthServiceClient::new(caller.channel(address))
            .who_am_i(request)
            .await;
        seen += &format!("{answer:?}{}", caller.get(address, "/metrics").await.text());
    }
    // The token in place of its hash is an easy mistake.
    nodes.secrets.write(ADMIN_HASHES, &admin);
    eventually("the mistake is logged", async || {
        nodes.cluster[0].log().find("is not a SHA-256")
    })
    .await;
    collector
        .top(1, "kelda.v1.AuthService/WhoAmI")
        .await
        .has(&["enduser.id=token:app"]);
    let forged = collector.top(6, "kelda.v1.AuthService/WhoAmI").await;
    assert!(!forged.attributes.contains_key("enduser.id"));
    nodes.cluster[0].terminate().await;

    let state = collector.state();
    seen += &format!(
        "{}{:?}{:?}",
        nodes.cluster[0].log(),
        state.spans,
        state.logs
    );
    for (_, secret) in &sent {
        let end = &secret[secret.len() - 24..];
        assert_eq!(seen.lines().find(|it| it.contains(end)), None);
    }
}

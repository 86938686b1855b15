//! How credentials reach a node, the limit on failures, and the way back for an administrator.

use base64::{Engine as _, engine::general_purpose::STANDARD};
use kelda_proto::v1::{self, ErrorReason, auth_service_client::AuthServiceClient};
use kelda_server::config::secrets;
use kelda_types::access::{Operation, Permission, Resource};
use support::{
    issuer::{AUDIENCE, Issuer},
    secure::{Caller, Secrets, SecureNode},
    wait::eventually,
};
use tonic::{Request, transport::Channel};

use super::{new_secret, outcome, revoke, who};

async fn who_with(channel: &Channel, secret: Option<&str>) -> Result<String, ErrorReason> {
    let mut request = Request::new(v1::WhoAmIRequest {});
    if let Some(secret) = secret {
        request.metadata_mut().insert(
            "authorization",
            format!("Bearer {secret}").parse().expect("text"),
        );
    }
    outcome(
        AuthServiceClient::new(channel.clone())
            .who_am_i(request)
            .await,
    )
    .map(|it| it.principal)
}

#[tokio::test]
async fn pages_ask_for_credentials_and_take_a_token_as_bearer_or_password() {
    let node = SecureNode::start().await;
    let (anonymous, secret) = (node.secrets.anonymous(), &node.secrets.admin_token);
    for path in ["/metrics", "/nothing"] {
        let page = anonymous.get(node.address(), path).await;
        assert_eq!(
            (page.status, page.header("www-authenticate")),
            (401, Some("Bearer realm=\"kelda\""))
        );
        assert!(page.text().contains("CREDENTIALS_MISSING"), "{page:?}");
    }
    assert_eq!(node.get("/nothing").await.status, 404);
    for (header, status) in [
        (format!("bEARER {secret}"), 200),
        (
            format!("Basic {}", STANDARD.encode(format!("anybody:{secret}"))),
            200,
        ),
        (format!("Bearer {secret}0"), 401),
        (secret.clone(), 401),
    ] {
        let caller = Caller {
            authorization: Some(header),
            ..anonymous.clone()
        };
        let page = caller.get(node.address(), "/metrics").await;
        assert_eq!(page.status, status, "{:?}", caller.authorization);
        assert!(!page.text().contains(secret) && !page.text().contains("bootstrap:admin"));
        assert_eq!(caller.get(node.address(), "/health/live").await.status, 200);
    }
}

#[tokio::test]
async fn a_browser_may_send_a_token_and_a_stranger_is_refused_before_its_body() {
    let node = SecureNode::start_with(|it| {
        it.allowed_origins = vec!["https://console.example".to_owned()];
    })
    .await;
    let ask = async |method: &str, headers: &str| {
        let head = format!(
            "{method} /kelda.v1.ProduceService/Produce HTTP/1.1\r\nhost: localhost\r\n\
             origin: https://console.example\r\nconnection: close\r\n{headers}\r\n\r\n"
        );
        node.secrets
            .anonymous()
            .exchange(node.address(), head.as_bytes())
            .await
    };
    let preflight = ask(
        "OPTIONS",
        "access-control-request-method: POST\r\naccess-control-request-headers: authorization",
    )
    .await;
    assert_eq!(
        preflight.header("access-control-allow-headers"),
        Some("authorization")
    );
    assert_eq!(preflight.header("access-control-allow-credentials"), None);
    let call = ask(
        "POST",
        "content-type: application/grpc-web+proto\r\ncontent-length: 1000",
    )
    .await;
    assert_eq!(call.header("grpc-status"), Some("16"));
}

#[tokio::test]
async fn a_foreign_page_cannot_use_the_certificate_of_a_browser_over_http_2() {
    let node = SecureNode::start().await;
    let mut request = Request::new(v1::WhoAmIRequest {});
    request
        .metadata_mut()
        .insert("origin", "https://other.example".parse().expect("text"));
    let channel = node.secrets.certified("ann", &[]).channel(node.address());
    assert_eq!(who(channel.clone()).await.as_deref(), Ok("cert:ann"));
    AuthServiceClient::new(channel)
        .who_am_i(request)
        .await
        .expect_err("refused");
}

#[tokio::test]
async fn each_call_of_a_connection_has_its_own_credentials_and_the_header_wins() {
    let node = SecureNode::start().await;
    let (a, b, guess) = (
        node.token("a", vec![]).await,
        node.token("b", vec![]).await,
        new_secret(),
    );
    let channel = node
        .secrets
        .certified("proxy", &[])
        .bare_channel(node.address());
    for (secret, expected) in [
        (Some(&*a), Ok("token:a")),
        (Some(&a[..20]), Err(&ErrorReason::CredentialsInvalid)),
        (Some(&b), Ok("token:b")),
        (None, Ok("cert:proxy")),
        (Some(&guess), Err(&ErrorReason::CredentialsInvalid)),
    ] {
        assert_eq!(who_with(&channel, secret).await.as_deref(), expected);
    }
}

#[tokio::test]
async fn guesses_are_limited_and_lock_no_valid_caller_of_the_address_out() {
    let issuer = Issuer::start().await;
    let node = SecureNode::start_with(|config| {
        config.auth_failures_per_minute = 1;
        config.oidc_issuer = vec![issuer.url()];
        config.oidc_audience = Some(AUDIENCE.to_owned());
    })
    .await;
    let channel = node.secrets.anonymous().bare_channel(node.address());
    let guesser = node.secrets.bearer(&new_secret());
    assert_eq!(
        who_with(&channel, None).await,
        Err(ErrorReason::CredentialsMissing)
    );
    assert_eq!(
        who(guesser.channel(node.address())).await,
        Err(ErrorReason::CredentialsInvalid)
    );
    for guess in [&*new_secret(), "a.b.c"] {
        assert_eq!(
            who_with(&channel, Some(guess)).await,
            Err(ErrorReason::TooManyAuthFailures)
        );
    }
    let page = guesser.get(node.address(), "/metrics").await;
    assert_eq!((page.status, page.header("retry-after")), (429, Some("1")));

    let token = node.token("app", vec![]).await;
    who_with(&channel, Some(&token)).await.expect("a new token");
    who_with(&channel, Some(&issuer.token("ann")))
        .await
        .expect("a new JWT");
    revoke(node.admin(), "app").await.expect("revoked");
    assert_eq!(
        who_with(&channel, Some(&token)).await,
        Err(ErrorReason::CredentialsRevoked)
    );
}

#[tokio::test]
async fn a_locked_out_administrator_gets_back_in_with_a_new_hash() {
    let node = SecureNode::start().await;
    let everything = Permission::new(Operation::Admin, Resource::Cluster);
    let ann = node.bearer(&node.token("ann", vec![(&everything).into()]).await);
    let old = node.admin();
    std::fs::remove_file(node.secrets.file(secrets::ADMIN_HASHES)).expect("removed");
    eventually("the first token is refused", async || {
        who(old.clone()).await.err()
    })
    .await;
    assert_eq!(revoke(ann.clone(), "ann").await, Ok(()));
    assert_eq!(who(ann).await, Err(ErrorReason::CredentialsRevoked));

    let fresh = Secrets::generate();
    let hash = std::fs::read_to_string(fresh.file(secrets::ADMIN_HASHES)).expect("read");
    node.secrets.write(
        secrets::ADMIN_HASHES,
        format!("a typing error\n{}  -\r\n", hash.trim()),
    );
    let new = node.bearer(&fresh.admin_token);
    assert_eq!(
        eventually("the new token works", async || who(new.clone()).await.ok()).await,
        "bootstrap:admin"
    );
    super::grant(new, "app").await;
    assert_eq!(who(old).await, Err(ErrorReason::CredentialsInvalid));
}

//! Each kind of credentials, in each mode of `--auth`.

use kelda_kafka::messages::*;
use kelda_server::{config::AuthMode, middleware::auth::token};
use support::issuer::now_s;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};

use super::{sasl::*, *};

#[tokio::test]
async fn each_mechanism_takes_a_token_and_a_wrong_one_never_falls_back() {
    let node = node().await;
    let (secret, wrong) = (
        node.token("app", producer()).await,
        token::generate().unwrap(),
    );
    grant(
        &node,
        "anonymous",
        vec![may(Operation::Describe, Resource::Cluster)],
    )
    .await;
    let certified = node.secrets.certified("proxy", &[]);
    for mechanism in MECHANISMS {
        let mut kafka = connect_as(&node, &certified).await;
        let lifetime_ms = log_in(&mut kafka, mechanism, "app", &secret).await;
        assert_eq!(lifetime_ms, Ok(i32::MAX.into()), "{mechanism}");
        assert_eq!(produce(&mut kafka).await, ErrorCode::NONE);
        let mut kafka = connect_as(&node, &certified).await;
        let refused = log_in(&mut kafka, mechanism, &secret, &wrong).await;
        refused.unwrap_err().assert_failed("not valid");
    }
    let series = r#"kelda_auth_refusals_total{enforced="true",reason="CREDENTIALS_INVALID"}"#;
    assert_eq!(node.metric(series).await, Some(4.0));
    let events = audited(
        &node,
        &["kafka/SaslAuthenticate", "CREDENTIALS_INVALID", "127.0.0.1"],
    )
    .await;
    assert!(!has_event(&events, &[&secret]) && !has_event(&events, &[&wrong]));
}

#[tokio::test]
async fn a_jwt_is_a_password_or_a_bearer_token_and_an_outage_of_its_issuer_is_not_fatal() {
    let issuer = Issuer::start().await;
    let node = node_that_trusts(&issuer).await;
    grant(&node, "oidc:ann", producer()).await;
    let mut claims = issuer.claims("ann");
    let foreign = issuer.sign_with_other_key(&claims);
    claims["exp"] = (now_s() - 1).into();
    for mechanism in [PLAIN, OAUTHBEARER] {
        let mut kafka = connect(&node).await;
        let lifetime_ms = log_in(&mut kafka, mechanism, "any", &issuer.token("ann")).await;
        assert!((3_500_000..=3_600_000).contains(&lifetime_ms.unwrap()));
        assert_eq!(produce(&mut kafka).await, ErrorCode::NONE);
        for (jwt, cause) in [(&foreign, "not valid"), (&issuer.sign(&claims), "expired")] {
            let refused = log_in(&mut connect(&node).await, mechanism, "any", jwt).await;
            refused.unwrap_err().assert_failed(cause);
        }
    }
    issuer.set_down(true);
    let mut kafka = connect(&node).await;
    issuer.rotate();
    let unknown = log_in(&mut kafka, OAUTHBEARER, "", &issuer.token("ann")).await;
    assert_eq!(unknown, Err(Refusal::Closed));
}

#[tokio::test]
async fn a_certificate_or_a_grant_to_anonymous_needs_no_sasl_but_tls() {
    let node = node().await;
    let large = batch(&[&"a".repeat(200_000)]);
    for (principal, caller) in [
        ("cert-group:shop", node.secrets.certified("ann", &["shop"])),
        ("anonymous", node.secrets.anonymous()),
    ] {
        grant(&node, principal, producer()).await;
        let mut kafka = connect_as(&node, &caller).await;
        let produced = kafka.produce(TOPIC, 0, large.clone()).await;
        assert_eq!(produced.error_code, ErrorCode::NONE, "{principal}");
        let id = kafka.call(InitProducerIdRequest::default()).await;
        assert_eq!(id.error_code, ErrorCode::NONE);
        assert_eq!(kafka.call(MetadataRequest::default()).await.topics.len(), 1);
        let fetched = kafka.fetch(TOPIC, 0, 0).await;
        assert_eq!(fetched.error_code, ErrorCode::TOPIC_AUTHORIZATION_FAILED);
    }
    let mut plaintext = Kafka::connect(address(&node)).await;
    plaintext.send(MetadataRequest::default()).await;
    // An alert of TLS may come, but no frame.
    let first = support::wait::soon("it closes", plaintext.stream.read_u8()).await;
    assert_ne!(first.ok(), Some(0));
}

#[tokio::test]
async fn after_version_0_of_the_handshake_the_messages_have_no_header() {
    let node = node().await;
    let secret = node.token("app", producer()).await;
    for mechanism in [PLAIN, SCRAM_256] {
        let mut kafka = connect(&node).await;
        let request = SaslHandshakeRequest {
            mechanism: mechanism.to_owned(),
        };
        assert_eq!(kafka.call_in(0, request).await.error_code, ErrorCode::NONE);
        let mut exchange = async |message: &str| {
            let stream = &mut kafka.stream;
            stream
                .write_u32(message.len().try_into().unwrap())
                .await
                .unwrap();
            stream.write_all(message.as_bytes()).await.unwrap();
            let mut answer = vec![0; stream.read_u32().await.unwrap() as usize];
            stream.read_exact(&mut answer).await.unwrap();
            String::from_utf8(answer).unwrap()
        };
        let (last, expected) = match mechanism {
            PLAIN => (format!("app\0app\0{secret}\n"), String::new()),
            _ => scram_final(
                mechanism,
                "app",
                &secret,
                &exchange(&scram_first("app")).await,
                "",
            ),
        };
        assert_eq!(exchange(&last).await, expected);
        assert_eq!(produce(&mut kafka).await, ErrorCode::NONE);
    }
}

#[tokio::test]
async fn malformed_messages_and_steps_out_of_order_close_the_connection() {
    let node = node().await;
    grant(&node, "anonymous", producer()).await;
    for (mechanism, message, cause) in [
        (PLAIN, "", "needs a user name"),
        (PLAIN, "bob\0ann\0secret", "authorization id"),
        (OAUTHBEARER, "n,,\x01auth=Basic a\x01\x01", "auth=Bearer"),
        (SCRAM_256, "p=tls-unique,,n=ann,r=1", "channel binding"),
        (SCRAM_256, "n,a=bob,n=ann,r=1", "authorization id"),
        (SCRAM_512, &scram_first(&"a".repeat(3000)), "2048 bytes"),
    ] {
        let mut kafka = connect(&node).await;
        handshake(&mut kafka, mechanism).await.unwrap();
        step(&mut kafka, message)
            .await
            .unwrap_err()
            .assert_failed(cause);
    }
    let unsupported = Refusal::Code(ErrorCode::UNSUPPORTED_SASL_MECHANISM, MECHANISMS.join(" "));
    assert_eq!(
        handshake(&mut connect(&node).await, "GSSAPI").await,
        Err(unsupported)
    );

    let early = step(&mut connect(&node).await, "\0a\0b").await.unwrap_err();
    let mut kafka = connect(&node).await;
    handshake(&mut kafka, PLAIN).await.unwrap();
    for refusal in [early, handshake(&mut kafka, PLAIN).await.unwrap_err()] {
        assert!(matches!(
            refusal,
            Refusal::Code(ErrorCode::ILLEGAL_SASL_STATE, _)
        ));
    }
    let mut kafka = connect(&node).await;
    handshake(&mut kafka, PLAIN).await.unwrap();
    kafka.send(MetadataRequest::default()).await;
    assert_eq!(kafka.response().await, None);
}

#[tokio::test]
async fn both_ports_share_the_limit_on_failures_which_locks_no_valid_caller_out() {
    let node = node_with(|it| it.auth_failures_per_minute = 1).await;
    let (secret, wrong) = (node.token("app", vec![]).await, token::generate().unwrap());
    let attempt =
        async |secret: &str| log_in(&mut connect(&node).await, SCRAM_256, "app", secret).await;
    attempt(&wrong)
        .await
        .unwrap_err()
        .assert_failed("not valid");
    let page = node
        .secrets
        .bearer(&wrong)
        .get(node.address(), "/metrics")
        .await;
    assert_eq!(page.status, 429);
    assert_eq!(attempt(&wrong).await, Err(Refusal::Closed));
    attempt(&secret).await.unwrap();
}

#[tokio::test]
async fn without_authentication_any_password_passes_and_scram_is_not_offered() {
    let node = node_with(|it| it.auth = Some(AuthMode::Off)).await;
    let mut kafka = connect(&node).await;
    for mechanism in [PLAIN, OAUTHBEARER] {
        assert_eq!(log_in(&mut kafka, mechanism, "any", "thing").await, Ok(0));
        assert_eq!(produce(&mut kafka).await, ErrorCode::NONE);
    }
    let offered = "PLAIN OAUTHBEARER".to_owned();
    let unsupported = Refusal::Code(ErrorCode::UNSUPPORTED_SASL_MECHANISM, offered);
    assert_eq!(handshake(&mut kafka, SCRAM_512).await, Err(unsupported));
}

#[tokio::test]
async fn a_node_that_only_reports_serves_everybody_but_keeps_the_audit_log_closed() {
    let node = node_with(|it| it.auth = Some(AuthMode::Report)).await;
    let (secret, wrong) = (node.token("app", vec![]).await, token::generate().unwrap());
    let mut revoked = connect(&node).await;
    log_in(&mut revoked, SCRAM_256, "app", &secret)
        .await
        .unwrap();
    revoke(&node, &secret).await;
    let certified = connect_as(&node, &node.secrets.certified("ann", &[])).await;
    for mut kafka in [
        connect(&node).await,
        bearer(&node, &wrong).await,
        revoked,
        certified,
    ] {
        assert_eq!(produce(&mut kafka).await, ErrorCode::NONE);
        kafka
            .send(support::kafka::fetch_request(AUDIT_TOPIC, 0, 0))
            .await;
        if let Some(kelda_kafka::Response::Fetch(it)) = kafka.response().await {
            assert_ne!(it.topics[0].partitions[0].error_code, ErrorCode::NONE);
        }
    }
    for cause in [
        "_MISSING",
        "give the client a token",
        "_INVALID",
        "_REVOKED",
        "cert:ann",
    ] {
        audited(&node, &["kafka/Produce", "would_refuse", cause]).await;
    }
    let unknown = log_in(&mut connect(&node).await, SCRAM_256, "app", &wrong).await;
    unknown.unwrap_err().assert_failed("SCRAM needs a token");
}

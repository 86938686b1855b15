//! Credentials and grants that end while a connection is open, and nodes that cannot tell.

use std::time::Duration;

use kelda_kafka::messages::*;
use kelda_server::{
    config::secrets::CLIENT_CRL, middleware::auth::token, telemetry::clock::now_ms,
};
use kelda_tls::pem;
use support::{issuer::now_s, kafka::fetch_request};
use tokio::time::timeout;

use super::{sasl::*, *};

const PROMISED: Duration = Duration::from_secs(5);

fn reader() -> Vec<v1::Permission> {
    vec![may(Operation::Consume, Resource::Topic(TOPIC))]
}

async fn begin_long_fetch(kafka: &mut Kafka) {
    assert_eq!(kafka.fetch(TOPIC, 0, 0).await.error_code, ErrorCode::NONE);
    kafka
        .send(FetchRequest {
            max_wait_ms: 60_000,
            ..fetch_request(TOPIC, 0, 0)
        })
        .await;
}

async fn assert_closes(mut kafka: Kafka) {
    assert_eq!(timeout(PROMISED, kafka.response()).await, Ok(None));
}

#[tokio::test]
async fn a_revocation_closes_the_idle_and_waiting_connections_of_its_token_and_no_others() {
    let node = node().await;
    let (lost, kept) = (
        node.token("app", reader()).await,
        node.token("app", vec![]).await,
    );
    let mut open = vec![bearer(&node, &lost).await];
    begin_long_fetch(&mut open[0]).await;
    for mechanism in MECHANISMS {
        let mut kafka = connect(&node).await;
        log_in(&mut kafka, mechanism, "app", &lost).await.unwrap();
        open.push(kafka);
    }
    // A re-authentication that never ends gains no time.
    handshake(&mut open[1], PLAIN).await.unwrap();
    let mut other = bearer(&node, &kept).await;
    revoke(&node, &lost).await;
    for kafka in open {
        assert_closes(kafka).await;
    }
    assert_eq!(other.fetch(TOPIC, 0, 0).await.error_code, ErrorCode::NONE);
    audited(&node, &["kafka/", "token:app", "CREDENTIALS_REVOKED"]).await;
}

#[tokio::test]
async fn a_connection_outlives_its_jwt_only_by_a_new_one_of_the_same_principal() {
    let issuer = Issuer::start().await;
    let node = node_that_trusts(&issuer).await;
    grant(&node, "oidc:ann", producer()).await;
    let (lasting, mut claims) = (issuer.token("ann"), issuer.claims("ann"));
    let (mut expiring, mut renewed) = (bearer(&node, &lasting).await, connect(&node).await);
    claims["exp"] = (now_s() + 3).into();
    for kafka in [&mut expiring, &mut renewed] {
        let lifetime_ms = log_in(kafka, OAUTHBEARER, "", &issuer.sign(&claims)).await;
        assert!((1..=3000).contains(&lifetime_ms.unwrap()));
    }
    assert!(
        log_in(&mut renewed, OAUTHBEARER, "", &lasting)
            .await
            .unwrap()
            > 3000
    );
    assert_closes(expiring).await;
    assert_eq!(produce(&mut renewed).await, ErrorCode::NONE);
    let other = log_in(&mut renewed, OAUTHBEARER, "", &issuer.token("bob")).await;
    other.unwrap_err().assert_failed("another principal");
}

#[tokio::test]
async fn a_revocation_list_closes_the_connections_of_a_certificate_with_and_without_sasl() {
    let node = node().await;
    grant(&node, "cert:ann", reader()).await;
    let ann = node.secrets.certified("ann", &[]);
    let (mut waiting, mut with_token) =
        (connect_as(&node, &ann).await, connect_as(&node, &ann).await);
    begin_long_fetch(&mut waiting).await;
    log_in(&mut with_token, PLAIN, "any", &node.secrets.admin_token)
        .await
        .unwrap();
    let chain = pem::certificates(&ann.certificate.unwrap().certificate).unwrap();
    let list = node.secrets.authority.revoke(None, &chain, now_ms());
    node.secrets.write(CLIENT_CRL, list.unwrap());
    assert_closes(waiting).await;
    assert_closes(with_token).await;
}

#[tokio::test]
async fn a_removed_grant_ends_a_waiting_fetch_and_the_connection_serves_when_it_is_back() {
    let node = node().await;
    let mut kafka = bearer(&node, &node.token("app", reader()).await).await;
    begin_long_fetch(&mut kafka).await;
    let request = v1::RemoveGrantsRequest {
        grants: grants("app", reader()),
    };
    AuthServiceClient::new(node.admin())
        .remove_grants(request)
        .await
        .unwrap();
    let ended = timeout(PROMISED, kafka.receive::<FetchRequest>()).await;
    assert_ne!(
        ended.unwrap().topics[0].partitions[0].error_code,
        ErrorCode::NONE
    );
    assert_eq!(
        kafka.fetch(TOPIC, 0, 0).await.error_code,
        ErrorCode::TOPIC_AUTHORIZATION_FAILED
    );
    grant(&node, "app", reader()).await;
    assert_eq!(kafka.fetch(TOPIC, 0, 0).await.error_code, ErrorCode::NONE);
}

#[tokio::test]
async fn a_node_that_is_cut_off_or_starting_gives_no_fatal_error() {
    let mut nodes = two_nodes(Build::This, || Ports::cluster().with_kafka()).await;
    let (caller, address) = (
        nodes.secrets.anonymous(),
        nodes.cluster[1].kafka_address().unwrap(),
    );
    let secret = nodes.token("app", vec![]).await;
    let attempt = async |mechanism: &str, secret: &str| {
        let stream = eventually("the port is open", async || {
            caller.connect(address).await.ok()
        });
        log_in(&mut Kafka::over(stream.await), mechanism, "app", secret).await
    };

    nodes.cluster[0].kill();
    let unknown = token::generate().unwrap();
    let outcomes = tokio::join!(attempt(PLAIN, &unknown), attempt(SCRAM_256, &unknown));
    assert_eq!(outcomes, (Err(Refusal::Closed), Err(Refusal::Closed)));

    nodes.cluster[1].kill();
    nodes.cluster[1].start();
    nodes.cluster[0].start();
    let verdict = eventually("the node can tell", async || {
        Some(attempt(SCRAM_512, &secret).await).filter(|it| *it != Err(Refusal::Closed))
    });
    verdict.await.unwrap();
}

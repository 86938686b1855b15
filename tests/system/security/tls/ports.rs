//! What a port serves with and without TLS.

use kelda_proto::{
    payload,
    v1::{
        self, ErrorReason, consume_service_client::ConsumeServiceClient,
        produce_service_client::ProduceServiceClient, topic_service_client::TopicServiceClient,
    },
};
use kelda_server::config::{AuthMode, TlsMode};
use rustls::HandshakeKind;
use support::{
    assert_refused,
    cluster::{Cluster, Options, Ports},
    pages,
    secure::{Caller, Secrets, SecureNode, shake_hands},
    wait::eventually,
};
use tonic_health::pb::{HealthCheckRequest, health_client::HealthClient};

use super::{days, who};

fn probe(host: &str) -> Vec<u8> {
    format!("GET /health/live HTTP/1.1\r\nhost: {host}\r\nconnection: close\r\n\r\n").into_bytes()
}

#[tokio::test]
async fn without_tls_both_ports_answer_only_health_checks() {
    // So that nothing but the lack of TLS can refuse a call.
    let node =
        SecureNode::start_with(|it| (it.auth, it.legacy_port) = (Some(AuthMode::Off), Some(0)))
            .await;
    for address in [node.address(), node.node.server().legacy_address().unwrap()] {
        let plain = support::connect(address).await;
        HealthClient::new(plain.clone())
            .check(HealthCheckRequest::default())
            .await
            .unwrap();
        let list = v1::ListTopicsRequest::default;
        let refused = TopicServiceClient::new(plain)
            .list_topics(list())
            .await
            .unwrap_err();
        assert!(refused.message().contains("requires TLS"), "{refused:?}");
        if address == node.address() {
            assert_refused(
                &refused,
                ErrorReason::TlsRequired.meaning().code,
                ErrorReason::TlsRequired,
            );
        }
        for path in ["/health", "/health/live", "/health/ready"] {
            eventually(path, async || {
                (pages::get(address, path).await.status == 200).then_some(())
            })
            .await;
        }
        for path in [
            "/metrics",
            "/cluster/status",
            "/healthy",
            "/health/../metrics",
            "/",
        ] {
            let page = pages::get(address, path).await;
            assert!(
                page.status == 403 && page.text().contains("https://"),
                "{path}: {page:?}"
            );
        }
        let web = b"POST /kelda.v1.TopicService/ListTopics HTTP/1.1\r\nhost: localhost\r\nconnection: close\r\n\
            content-type: application/grpc-web+proto\r\ncontent-length: 5\r\n\r\n\0\0\0\0\0";
        let page = pages::exchange(address, web).await;
        assert!(page.header("grpc-message").unwrap().contains("TLS"));
        assert_eq!(
            page.header("content-type"),
            Some("application/grpc-web+proto")
        );

        let caller = node.secrets.anonymous();
        TopicServiceClient::new(caller.channel(address))
            .list_topics(list())
            .await
            .unwrap();
        assert_eq!(caller.get(address, "/metrics").await.status, 200);
    }
}

#[tokio::test]
async fn optional_tls_serves_both_and_counts_who_has_not_changed_over() {
    let node = SecureNode::start_with(|it| {
        (it.tls, it.auth) = (Some(TlsMode::Optional), Some(AuthMode::Off));
    })
    .await;
    for path in ["/cluster/status", "/health/live"] {
        assert_eq!(pages::get(node.address(), path).await.status, 200);
        assert_eq!(node.get(path).await.status, 200);
    }
    assert_eq!(
        node.metric("kelda_tls_plaintext_requests_total").await,
        Some(1.0)
    );
}

#[tokio::test]
async fn records_of_every_size_pass_unchanged() {
    let node = SecureNode::start().await;
    node.create_topic("orders", 1).await;
    let channel = node.admin();
    for (offset, bytes) in (0..).zip([1, 4096, 16_384, 65_536, 900_000]) {
        let record = support::record(&String::from_iter(('a'..='w').cycle().take(bytes)));
        let produce = v1::ProduceRequest {
            topic: "orders".to_owned(),
            payload: payload::records(vec![record.clone()]),
            ..Default::default()
        };
        ProduceServiceClient::new(channel.clone())
            .produce(produce)
            .await
            .unwrap();
        let fetch = v1::FetchRequest {
            topic: "orders".to_owned(),
            start: Some(v1::StartPosition::at(offset)),
            ..Default::default()
        };
        let fetched = ConsumeServiceClient::new(channel.clone())
            .fetch(fetch)
            .await
            .unwrap();
        assert!(fetched.into_inner().records.remove(0).record.unwrap().value == record.value);
    }
}

#[tokio::test]
async fn the_port_prefers_http_2_and_resumes_no_session() {
    let node = SecureNode::start().await;
    // Its clones share their sessions.
    let mut config = node.secrets.certified("app", &[]).tls_config();
    for offered in [&["http/1.1"][..], &[], &["http/1.1", "h2"]] {
        config.alpn_protocols = offered.iter().copied().map(Vec::from).collect();
        let stream = shake_hands(config.clone(), node.address()).await.unwrap();
        let session = stream.get_ref().1;
        assert_eq!(
            session.alpn_protocol(),
            offered.last().map(|it| it.as_bytes())
        );
        assert_eq!(session.handshake_kind(), Some(HandshakeKind::Full));
        // Tickets would come with the answer.
        pages::exchange_on(stream, &probe("localhost")).await;
    }
}

#[tokio::test]
async fn the_names_in_the_certificate_are_known_hosts() {
    let secrets = Secrets::generate();
    secrets.install(&secrets.server(&["Kelda.example", "*.nodes.example"], days(0, 90)));
    let node = SecureNode::start_on(secrets, |_| {}).await;
    for (host, status) in [
        ("kelda.example:8080", 200),
        ("A.nodes.example", 200),
        ("a.b.nodes.example", 403),
        ("nodes.example", 403),
        ("other.example", 403),
    ] {
        let page = node
            .secrets
            .anonymous()
            .exchange(node.address(), &probe(host))
            .await;
        assert_eq!(page.status, status, "{host}");
    }
}

#[tokio::test]
async fn only_a_valid_client_certificate_of_a_trusted_ca_names_a_caller() {
    let node = SecureNode::start().await;
    let (own, other) = (&node.secrets.authority, Secrets::generate().authority);
    for (certificate, expected) in [
        (own.client("app", &[], days(0, 1)), Some("cert:app")),
        (own.client("app", &[], days(-2, -1)), None),
        (own.client("app", &[], days(1, 2)), None),
        (other.client("app", &[], days(0, 1)), None),
        (own.server(&["app".to_owned()], days(0, 1)), None),
    ] {
        let caller = Caller {
            certificate: Some(certificate.unwrap()),
            ..node.secrets.anonymous()
        };
        assert_eq!(
            who(&caller.channel(node.address())).await.ok().as_deref(),
            expected
        );
    }
    let series = "kelda_tls_handshake_failures_total{plane=\"client\"}";
    eventually(series, async || {
        node.metric(series).await.filter(|it| *it >= 4.0)
    })
    .await;
}

#[tokio::test]
async fn a_node_that_waits_for_its_cluster_answers_probes_with_and_without_tls() {
    let (mut cluster, secrets, absent) = (Cluster::empty(), Secrets::generate(), Ports::cluster());
    cluster.add(Options {
        seeds: vec![format!("127.0.0.1:{}", absent.cluster.unwrap())],
        arguments: secrets.arguments(),
        ..Options::new("node2", &Ports::cluster())
    });
    cluster[0].start();
    let (caller, address) = (secrets.anonymous(), cluster[0].address());
    eventually("it listens", async || caller.connect(address).await.ok()).await;
    for (path, status) in [("/health/live", 200), ("/health/ready", 503)] {
        assert_eq!(caller.get(address, path).await.status, status);
        assert_eq!(pages::get(address, path).await.status, status);
    }
    let refused = who(&caller.channel(address)).await.unwrap_err();
    assert_refused(&refused, tonic::Code::Unavailable, ErrorReason::NotReady);
}

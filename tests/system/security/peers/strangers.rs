//! A process without the key changes nothing and learns nothing at the peer and gossip ports.

use std::{net::SocketAddr, sync::Arc};

use futures::future::join_all;
use kelda_proto::internal::v1::JoinRequest;
use kelda_server::{
    config::secrets::CLUSTER_KEY,
    middleware::{JOIN, Keys, PROOF_HEADER},
    peers,
};
use kelda_tls::{
    Mode,
    peer::{Key, server_name},
};
use rustls::{
    DigitallySignedStruct, Error, SignatureScheme,
    client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier},
    pki_types::{CertificateDer, ServerName, UnixTime},
};
use support::{
    cluster::{Cluster, Options, Ports},
    secure::{Caller, Secrets, SecureCluster},
    wait::{eventually, soon},
};
use tokio::{
    io::{AsyncRead, AsyncWrite},
    net::TcpStream,
};
use tokio_rustls::{TlsConnector, client::TlsStream};

use super::{QUICK, TOPIC, connect_with, hears_all, key_of, load::Load, logs, tap::Tap};

/// Leaves the refusal to the node.
#[derive(Debug)]
struct AnyServer;

impl ServerCertVerifier for AnyServer {
    fn verify_server_cert(
        &self,
        _: &CertificateDer<'_>,
        _: &[CertificateDer<'_>],
        _: &ServerName<'_>,
        _: &[u8],
        _: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        _: &[u8],
        _: &CertificateDer<'_>,
        _: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        panic!("nodes use TLS 1.3")
    }

    fn verify_tls13_signature(
        &self,
        _: &[u8],
        _: &CertificateDer<'_>,
        _: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        Ok(HandshakeSignatureValid::assertion())
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        kelda_tls::provider()
            .signature_verification_algorithms
            .supported_schemes()
    }
}

async fn connect_as(
    caller: &Caller,
    name: String,
    address: SocketAddr,
) -> std::io::Result<TlsStream<TcpStream>> {
    let mut config = caller.tls_config();
    config
        .dangerous()
        .set_certificate_verifier(Arc::new(AnyServer));
    let stream = TcpStream::connect(address).await?;
    TlsConnector::from(Arc::new(config))
        .connect(name.try_into().expect("a name"), stream)
        .await
}

/// Whether a call gets any answer, even a refusal. It has the header that a node with `key` and without TLS sends.
async fn is_answered(
    stream: impl AsyncRead + AsyncWrite + Send + Unpin + 'static,
    key: Key,
) -> bool {
    let proof = Keys::new(&[key], Mode::Off).prove(JOIN).expect("a proof");
    let request = http::Request::post("http://node/kelda.internal.v1.PeerService/Join")
        .header("content-type", "application/grpc")
        .header(PROOF_HEADER, proof);
    let call = async {
        let (mut calls, connection) = h2::client::handshake(stream).await?;
        tokio::spawn(connection);
        calls
            .send_request(request.body(()).expect("a request"), true)?
            .0
            .await
    };
    soon("an answer or the end", Box::pin(call)).await.is_ok()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_peer_port_answers_only_a_caller_that_shakes_hands_with_the_key() {
    let SecureCluster { cluster, secrets } = SecureCluster::start(1).await;
    let (key, address) = (key_of(&secrets), cluster[0].peer_address().expect("a port"));
    assert!(is_answered(connect_with(&key, address).await.expect("TLS"), key).await);
    assert!(!is_answered(TcpStream::connect(address).await.expect("TCP"), key).await);
    assert!(connect_with(&Key([9; 32]), address).await.is_err());
    for caller in [secrets.anonymous(), secrets.certified("node2", &[])] {
        assert!(
            connect_as(&caller, "localhost".to_owned(), address)
                .await
                .is_err()
        );
        // The fingerprint is no secret. In TLS 1.3 the caller's side of the handshake ends first.
        let stream = connect_as(&caller, server_name(&key), address).await;
        assert!(!is_answered(stream.expect("TLS"), key).await);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_that_requires_tls_never_falls_back_to_plain() {
    let SecureCluster { cluster, secrets } =
        SecureCluster::start_with(1, &["--peer-tls=off"]).await;
    let address = cluster[0].peer_address().expect("a port").to_string();
    for (tls, connects) in [(Mode::Optional, true), (Mode::Required, false)] {
        let keys = Keys::new(&[key_of(&secrets)], tls);
        let mut client = peers::stranger(&address, &keys).expect("an address");
        let failure = client.join(JoinRequest::default()).await.err();
        let not_sent = (!connects).then_some(peers::CallError::NotSent);
        assert_eq!(failure.as_ref().map(Into::into), not_sent, "{tls:?}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn nodes_with_another_key_or_none_do_not_join_and_hear_of_nobody() {
    let SecureCluster {
        mut cluster,
        secrets,
    } = SecureCluster::start(1).await;
    let other = Secrets::generate();
    let other_key = format!("--gossip-key-file={}", other.file(CLUSTER_KEY).display());
    let own_certificates = format!("--secrets={}", secrets.path().display());
    let plain = cluster.join("stranger1");
    let certified = cluster.join_with("stranger2", &[&own_certificates, &other_key]);
    logs(
        &cluster[certified],
        &format!("has the cluster key {}", key_of(&other).fingerprint()),
    )
    .await;
    for at in [plain, certified] {
        logs(&cluster[at], "no seed has admitted this node").await;
        logs(&cluster[at], "cannot reach a seed").await;
        let log = cluster[at].log();
        assert!(
            !log.contains("node1") && !log.contains(&cluster[0].cluster_id()),
            "{log}"
        );
    }
    hears_all(&cluster[0], &secrets, 1).await;
    assert!(!cluster[0].log().contains("stranger"));
}

/// Which of a record, its topic, the name of a node and the id of the cluster can be read between nodes that found a cluster.
async fn readable(peer_tls: &str) -> [bool; 4] {
    let (mut cluster, secrets) = (Cluster::empty(), Secrets::generate());
    let ports = [(); 3].map(|()| Ports::cluster());
    let taps = join_all(ports.iter().map(Tap::start)).await;
    for at in 0..3 {
        let advertised = format!("--advertise-cluster-address={}", taps[at].address());
        let flags = [peer_tls, "--bootstrap-expect=3", &advertised]
            .into_iter()
            .chain(QUICK);
        cluster.add(Options {
            seeds: taps.iter().map(Tap::address).collect(),
            arguments: flags
                .map(str::to_owned)
                .chain(secrets.arguments())
                .collect(),
            ..Options::new(&format!("hidden-node{at}"), &ports[at])
        });
        cluster[at].start();
    }
    let mut nodes = SecureCluster { cluster, secrets };
    nodes.ready().await;
    nodes.create_topic(TOPIC, 1, 3).await;
    Load::start(
        "card number",
        nodes.secrets.admin().options(&nodes.cluster.addresses()),
    )
    .await;
    let seen: String = eventually("traffic on all ports", async || {
        taps.iter().map(Tap::seen).collect()
    })
    .await;
    [
        "card number",
        TOPIC,
        "hidden-node",
        &nodes.cluster[0].cluster_id(),
    ]
    .map(|it| seen.contains(it))
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn no_record_and_no_name_crosses_the_wire_in_clear() {
    assert_eq!(readable("--peer-tls=required").await, [false; 4]);
    assert_eq!(readable("--peer-tls=optional").await, [false; 4]);
    assert_eq!(readable("--peer-tls=off").await, [true; 4]);
}

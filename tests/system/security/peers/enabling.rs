//! Two rolling restarts turn security on, and two turn it off, as docs/run/security.md says.

use kelda_proto::{
    internal::v1::{JoinRequest, peer_service_client::PeerServiceClient},
    v1::{Operation, Permission, ResourceKind},
};
use kelda_server::config::secrets::CLUSTER_KEY;
use support::{
    cluster::{Build, Cluster, Node, Options, Ports, channel},
    pages,
    releases::LATEST,
    secure::{Secrets, SecureCluster},
    wait::eventually,
};
use tonic::Code;

use super::{QUICK, TOPIC, hears_all, load::Load};

#[derive(Clone, Copy)]
enum Phase {
    NoKey,
    GossipKey,
    Optional,
    Required,
}

impl Phase {
    fn arguments(self, secrets: &Secrets) -> Vec<String> {
        let directory = secrets.path().display().to_string();
        let key = secrets.file(CLUSTER_KEY).display().to_string();
        let flags: &[&str] = match self {
            Self::NoKey => &[],
            Self::GossipKey => &["--gossip-key-file", &key],
            Self::Optional => &["--secrets", &directory, "--tls=optional", "--auth=report"],
            Self::Required => &["--secrets", &directory],
        };
        flags
            .iter()
            .chain(&QUICK)
            .map(ToString::to_string)
            .collect()
    }
}

async fn start(phase: Phase, build: Build, count: i32) -> SecureCluster {
    let (mut cluster, secrets) = (Cluster::empty(), Secrets::generate());
    let nodes = (1..=count).map(|number| Options {
        arguments: phase.arguments(&secrets),
        build,
        ..Options::new(&format!("node{number}"), &Ports::cluster())
    });
    cluster.found(nodes.collect()).await;
    cluster.create_topic(TOPIC, 3, count).await;
    SecureCluster { cluster, secrets }
}

async fn plain_load(cluster: &Cluster, name: &'static str) -> Load {
    let servers = cluster
        .addresses()
        .iter()
        .map(ToString::to_string)
        .collect();
    Load::start(
        name,
        kelda_client::Options {
            servers,
            ..Default::default()
        },
    )
    .await
}

async fn settle(nodes: &mut SecureCluster) {
    let count = nodes.cluster.addresses().len();
    for node in nodes.cluster.nodes() {
        hears_all(node, &nodes.secrets, count).await;
    }
}

async fn restart(nodes: &mut SecureCluster, at: usize, phase: Phase) {
    let node = &mut nodes.cluster[at];
    assert!(node.terminate().await.success());
    node.options.arguments = phase.arguments(&nodes.secrets);
    node.options.build = Build::This;
    node.start();
    settle(nodes).await;
}

async fn roll(nodes: &mut SecureCluster, phase: Phase, load: &mut Load) {
    for at in 0..3 {
        restart(nodes, at, phase).await;
        load.goes_on().await;
    }
}

async fn asks_for_the_key(node: &Node) -> bool {
    let mut peer = PeerServiceClient::new(channel(node.peer_address().expect("a port")));
    let answer = peer.join(JoinRequest::default()).await;
    answer.is_err_and(|it| it.code() == Code::PermissionDenied)
}

/// From `Optional` on: the client moves to TLS and a token, and the nodes then require both.
async fn enforce(nodes: &mut SecureCluster, mut plain: Load) -> Load {
    let permissions = [Operation::Produce, Operation::Consume].map(|operation| Permission {
        operation: operation.into(),
        resource_kind: ResourceKind::Topic.into(),
        name: TOPIC.to_owned(),
        prefix: false,
    });
    let token = nodes.token("app", permissions.into()).await;
    let options = nodes
        .secrets
        .bearer(&token)
        .options(&nodes.cluster.addresses());
    let mut secure = Load::start("secure", options).await;
    plain.goes_on().await;
    drop(plain);
    roll(nodes, Phase::Required, &mut secure).await;
    secure
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_cluster_without_a_key_turns_security_on_and_off_and_loses_no_call() {
    let mut nodes = start(Phase::NoKey, Build::This, 3).await;
    let mut plain = plain_load(&nodes.cluster, "plain").await;
    roll(&mut nodes, Phase::Optional, &mut plain).await;
    let first = &nodes.cluster[0];
    eventually("all nodes use TLS", async || {
        let left = pages::metric(first.address(), "kelda_peer_plain_connections").await;
        (left == Some(0.0)).then_some(())
    })
    .await;
    assert!(asks_for_the_key(first).await);
    let mut secure = enforce(&mut nodes, plain).await;

    roll(&mut nodes, Phase::Optional, &mut secure).await;
    drop(secure);
    let mut plain = plain_load(&nodes.cluster, "back").await;
    roll(&mut nodes, Phase::NoKey, &mut plain).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_cluster_with_a_gossip_key_turns_security_on_and_never_does_without_the_key() {
    let mut nodes = start(Phase::GossipKey, Build::This, 3).await;
    let mut plain = plain_load(&nodes.cluster, "plain").await;
    for at in 0..3 {
        restart(&mut nodes, at, Phase::Optional).await;
        assert!(asks_for_the_key(&nodes.cluster[at]).await);
    }
    // The way back, for one node.
    for phase in [Phase::GossipKey, Phase::Optional] {
        restart(&mut nodes, 0, phase).await;
        plain.goes_on().await;
    }
    enforce(&mut nodes, plain).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_with_optional_tls_joins_a_cluster_without_a_key_and_keeps_its_id_secret() {
    let mut nodes = start(Phase::NoKey, Build::This, 1).await;
    let arguments = Phase::Optional.arguments(&nodes.secrets);
    let arguments: Vec<_> = arguments.iter().map(String::as_str).collect();
    let at = nodes.cluster.join_with("node2", &arguments);
    settle(&mut nodes).await;
    let new = &mut nodes.cluster[at];
    let status = new.ready(2).await;
    assert!(!format!("{status:?}").contains(&new.cluster_id()));
    assert!(!asks_for_the_key(new).await);
}

mod rolling {
    use super::*;

    #[ignore = "needs the latest release: make rolling"]
    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    async fn nodes_of_the_latest_release_work_beside_the_same_flags_and_optional_tls() {
        for before in [Phase::NoKey, Phase::GossipKey] {
            let mut nodes = start(before, Build::Release(LATEST), 3).await;
            let mut plain = plain_load(&nodes.cluster, "plain").await;
            for (at, phase) in [(0, before), (1, Phase::Optional)] {
                restart(&mut nodes, at, phase).await;
                plain.goes_on().await;
            }
        }
    }
}

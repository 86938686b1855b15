//! Nodes that are reached at other addresses and ports than those that they listen on.

use std::net::Ipv4Addr;

use support::{
    cluster::{Cluster, Node, Options, Ports, Proxy, operator},
    pages,
    wait::{eventually, soon},
};
use tokio::{net::UdpSocket, sync::watch, task::JoinSet};

use super::{Run, ok, produce};

/// Passes other ports on to those of a node, as `docker run -p` does.
struct Published {
    has_gossip: watch::Receiver<bool>,
    _tcp: [Proxy; 3],
    _udp: JoinSet<()>,
}

async fn publish(node: &Node, outside: &Ports) -> Published {
    let gossip = outside
        .cluster
        .zip(node.cluster_address())
        .expect("of a cluster");
    let peer = outside
        .raft()
        .zip(node.peer_address())
        .expect("of a cluster");
    let socket = UdpSocket::bind((Ipv4Addr::LOCALHOST, gossip.0))
        .await
        .expect("it is leased");
    let (passed, has_gossip) = watch::channel(false);
    let mut udp = JoinSet::new();
    udp.spawn(async move {
        let mut packet = [0; 2048];
        while let Ok(length) = socket.recv(&mut packet).await {
            let _ = socket.send_to(&packet[..length], gossip.1).await;
            passed.send_replace(true);
        }
    });
    let tcp = [
        Proxy::start_on(outside.client, node.address()).await,
        Proxy::start_on(gossip.0, gossip.1).await,
        Proxy::start_on(peer.0, peer.1).await,
    ];
    Published {
        has_gossip,
        _tcp: tcp,
        _udp: udp,
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[cfg_attr(not(target_os = "linux"), ignore = "needs 127.0.0.2")]
async fn a_cluster_forms_and_restarts_behind_published_ports_with_host_names() {
    let outside = [(); 3].map(|()| Ports::cluster());
    let named = |port: Option<u16>| format!("localhost:{}", port.expect("of a cluster"));
    let (mut cluster, mut published) = (Cluster::empty(), Vec::new());
    for (at, ports) in outside.iter().enumerate() {
        cluster.add(Options {
            host: Ipv4Addr::new(127, 0, 0, 2),
            seeds: outside.iter().map(|it| named(it.cluster)).collect(),
            arguments: vec![
                format!("--advertise-address=localhost:{}", ports.client),
                format!(
                    "--advertise-cluster-address=:{}",
                    ports.cluster.expect("of a cluster")
                ),
                "--gossip-interval=200ms".to_owned(),
                "--bootstrap-expect=3".to_owned(),
            ],
            ..Options::new(&format!("node{at}"), &Ports::cluster())
        });
        published.push(publish(&cluster[at], ports).await);
        cluster[at].start();
    }
    cluster.ready().await;
    let mut nodes = operator::nodes(&cluster, 0).await.expect("listed");
    nodes.sort_by(|one, other| one.name.cmp(&other.name));
    for (at, ports) in outside.iter().enumerate() {
        assert_eq!(nodes[at].address, named(Some(ports.client)));
        assert_eq!(nodes[at].peer_address(), named(ports.raft()));
        let has_gossip = published[at].has_gossip.wait_for(|it| *it);
        assert!(
            soon("gossip comes by the advertised port", has_gossip)
                .await
                .is_ok()
        );
    }
    cluster.create_topic("orders", 1, 3).await;
    produce(&cluster, 0).await;
    // Without seeds, only the stored names lead to the others.
    for node in cluster.nodes() {
        node.kill();
        node.options.seeds.clear();
        node.options.arguments.pop();
    }
    cluster.nodes().iter_mut().for_each(Node::start);
    cluster.ready().await;
    assert_eq!(ok(&cluster, "consume orders").await, "one");
}

#[tokio::test]
async fn clients_may_have_a_name_that_only_they_know() {
    let mut cluster = Cluster::start(1).await;
    let (address, peer) = (cluster[0].address(), cluster[0].peer_address());
    cluster[0].kill();
    let flags = [
        "--advertise-address=Kelda.invalid",
        "--advertise-cluster-address=127.0.0.1",
    ];
    cluster[0].options.arguments = flags.map(str::to_owned).to_vec();
    cluster[0].start();
    cluster.ready().await;
    operator::node_is(&cluster, 0, 1, "it has its new address", |it| {
        it.address == format!("kelda.invalid:{}", address.port())
            && it.peer_address().parse().ok() == peer
    })
    .await;
    for (host, is_served) in [("kelda.invalid", true), ("other.invalid", false)] {
        let request = format!("GET /metrics HTTP/1.1\r\nHost: {host}\r\nConnection: close\r\n\r\n");
        let page = pages::exchange(address, request.as_bytes()).await;
        assert_eq!(page.status == 200, is_served, "{host}");
    }
}

#[tokio::test]
async fn a_node_knows_its_advertised_name_among_its_seeds() {
    let (mut cluster, outside) = (Cluster::empty(), Ports::cluster());
    let name = format!("localhost:{}", outside.cluster.expect("of a cluster"));
    cluster.add(Options {
        arguments: vec![format!("--advertise-cluster-address={name}")],
        seeds: vec![name],
        ..Options::new("node1", &Ports::cluster())
    });
    cluster[0].start();
    eventually("it says so", async || {
        cluster[0].log().find("is this node itself")
    })
    .await;
}

#[tokio::test]
async fn an_address_that_leads_nowhere_is_refused() {
    let ports = Ports::cluster();
    let port = ports.cluster.expect("of a cluster");
    let serve = |flags: String| Run::start(&format!("serve --ephemeral --port 0 {flags}"));
    for text in [
        "9080",
        "10.0.2",
        "a:0",
        "a:65536",
        "a:",
        ":",
        "http://a:1",
        "a,b",
        "[::1",
    ] {
        serve(format!("--cluster-port 0 --advertise-address {text}"))
            .fails(2, "expected host:port")
            .await;
    }
    for (port, text, code, advice) in [
        (port, "0.0.0.0:1", 2, "nobody can connect"),
        (port, "::", 2, "nobody can connect"),
        (port, ":64536", 2, "at most 64535"),
        (0, "[::1]:1", 2, "needs a --cluster-port"),
        // The resolver refuses an empty label without asking a server.
        (port, "a..invalid", 1, "cannot resolve"),
    ] {
        serve(format!(
            "--cluster-port {port} --advertise-cluster-address {text}"
        ))
        .fails(code, advice)
        .await;
    }
}

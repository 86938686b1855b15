//! The cluster key: TLS between nodes, gossip, rotation, and turning security on in a running cluster.

mod enabling;
mod gossip;
mod load;
mod rotation;
mod steps;
mod strangers;
mod tap;

use std::{net::SocketAddr, time::Duration};

use kelda_proto::v1::{ListNodesRequest, cluster_service_client::ClusterServiceClient};
use kelda_server::config::{read_cluster_keys, secrets::CLUSTER_KEY};
use kelda_tls::peer::{Key, Tls};
use support::{
    cluster::Node,
    secure::Secrets,
    wait::{eventually, eventually_after},
};
use tokio::net::TcpStream;
use tokio_rustls::client::TlsStream;

const TOPIC: &str = "confidential-orders";

/// Gossip that soon notices a node that it cannot talk to.
const QUICK: [&str; 5] = [
    "--gossip-interval=100ms",
    "--gossip-push-pull-interval=500ms",
    "--gossip-probe-interval=1s",
    "--gossip-probe-timeout=500ms",
    "--gossip-metadata-interval=50ms",
];

/// A busy machine may make gossip give a node up. It looks for it again after this time.
const GOSSIP_RETRY: Duration = Duration::from_secs(30);

fn key_of(secrets: &Secrets) -> Key {
    read_cluster_keys(&secrets.file(CLUSTER_KEY)).expect("keys")[0]
}

async fn logs(node: &Node, text: &str) {
    eventually(text, async || node.log().contains(text).then_some(())).await;
}

async fn connect_with(key: &Key, address: SocketAddr) -> std::io::Result<TlsStream<TcpStream>> {
    let stream = TcpStream::connect(address).await?;
    Tls::new(key).connect(stream).await
}

/// Waits until `node` knows of exactly `count` nodes, and gossip has told it that all of them are alive and ready.
async fn hears_all(node: &Node, secrets: &Secrets, count: usize) {
    let is_secure = node.options.arguments.iter().any(|it| it == "--secrets");
    let what = format!("{} hears of all nodes", node.options.name);
    let secure = ClusterServiceClient::new(secrets.admin().channel(node.address()));
    let plain = ClusterServiceClient::new(support::cluster::channel(node.address()));
    eventually_after(GOSSIP_RETRY, &what, async || {
        let listed = match is_secure {
            true => secure.clone().list_nodes(ListNodesRequest {}).await,
            false => plain.clone().list_nodes(ListNodesRequest {}).await,
        };
        let nodes = listed.ok()?.into_inner().nodes;
        (nodes.len() == count && nodes.iter().all(|it| it.alive && it.ready)).then_some(())
    })
    .await;
}

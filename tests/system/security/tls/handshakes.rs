//! Handshakes that stall or repeat, from the address that honest clients have too.

use std::{net::SocketAddr, sync::Arc, time::Duration};

use rustix::process::{Resource, getrlimit, setrlimit};
use support::{
    secure::{Secrets, SecureCluster, SecureNode},
    wait::soon,
};
use tokio::{
    io::{AsyncRead, AsyncReadExt as _, AsyncWriteExt as _},
    net::TcpStream,
    task::JoinSet,
};

use super::who;

fn client_hello(secrets: &Secrets) -> Vec<u8> {
    let config = Arc::new(secrets.anonymous().tls_config());
    let client = rustls::ClientConnection::new(config, "localhost".try_into().expect("a name"));
    let mut hello = Vec::new();
    client
        .expect("a client")
        .write_tls(&mut hello)
        .expect("written");
    hello
}

/// Connections that have sent nothing, a part of these bytes, or all of them.
async fn stall(address: SocketAddr, hello: &[u8], count: usize) -> Vec<TcpStream> {
    let mut stalled = Vec::new();
    for bytes in [0, 1, 40, hello.len()].into_iter().cycle().take(count) {
        let mut stream = TcpStream::connect(address).await.expect("connected");
        // The node may have closed it already.
        let _ = stream.write_all(&hello[..bytes]).await;
        stalled.push(stream);
    }
    stalled
}

async fn closed(mut stream: impl AsyncRead + Unpin) {
    // A reset is as good as an end.
    let _ = soon(
        "the node closes the connection",
        stream.read_to_end(&mut Vec::new()),
    )
    .await;
}

#[tokio::test]
async fn silence_and_trickles_before_the_first_request_end_a_connection() {
    let node = SecureNode::start().await;
    let hello = client_hello(&node.secrets);
    let stalled = stall(node.address(), &hello, 4).await;
    let silent = node
        .secrets
        .anonymous()
        .connect(node.address())
        .await
        .unwrap();
    let (trickling, mut writer) = TcpStream::connect(node.address())
        .await
        .unwrap()
        .into_split();
    tokio::spawn(async move {
        for byte in hello {
            writer.write_u8(byte).await.ok()?;
            tokio::time::sleep(Duration::from_secs(1)).await;
        }
        Some(())
    });
    for stream in stalled {
        closed(stream).await;
    }
    closed(silent).await;
    closed(trickling).await;
}

#[tokio::test]
async fn stalled_handshakes_make_room_for_a_client() {
    let node = SecureNode::start_with(|it| it.connections_max = 32).await;
    let _stalled = stall(node.address(), &client_hello(&node.secrets), 100).await;
    who(&node.admin()).await.unwrap();
}

#[tokio::test]
async fn repeated_handshakes_keep_no_client_out() {
    let node = SecureNode::start().await;
    let (address, open, mut repeating) = (node.address(), node.admin(), JoinSet::new());
    for _ in 0..32 {
        let hello = client_hello(&node.secrets);
        repeating.spawn(async move {
            for _ in 0..20 {
                let mut stream = TcpStream::connect(address).await.unwrap();
                stream.write_all(&hello).await.unwrap();
                stream.read_u8().await.unwrap();
            }
        });
    }
    while repeating.try_join_next().transpose().unwrap().is_none() {
        who(&open).await.unwrap();
        who(&node.admin()).await.unwrap();
    }
}

#[tokio::test]
async fn stalled_handshakes_at_the_peer_port_make_room_for_a_node() {
    let mut files = getrlimit(Resource::Nofile);
    files.current = files
        .current
        .max(Some(8192))
        .min(files.maximum.or(Some(8192)));
    setrlimit(Resource::Nofile, files).unwrap();
    let mut nodes = SecureCluster::start(1).await;
    let (address, hello) = (
        nodes.cluster[0].peer_address().unwrap(),
        client_hello(&nodes.secrets),
    );
    let _stalled = stall(address, &hello[..60], 1100).await;
    let directory = nodes.secrets.path().to_str().unwrap();
    nodes.cluster.join_with("node2", &["--secrets", directory]);
    nodes.ready().await;
    let shed = "kelda_shed_total{kind=\"connection\"}";
    let refused = nodes
        .secrets
        .admin()
        .metric(nodes.cluster[0].address(), shed)
        .await;
    // A very busy machine may take too long to make room for a few. Without any room, it would be over 200.
    assert!(refused.unwrap() < 20.0, "{refused:?}");
}

//! Stands before the cluster ports of a node, and keeps a copy of all that passes.

use std::{
    net::{Ipv4Addr, SocketAddr},
    sync::{Arc, Mutex},
};

use support::cluster::Ports;
use tokio::{
    io::{AsyncReadExt as _, AsyncWriteExt as _},
    net::{
        TcpListener, TcpStream, UdpSocket,
        tcp::{ReadHalf, WriteHalf},
    },
    task::JoinSet,
};

type Seen = Arc<Mutex<Vec<u8>>>;

pub(super) struct Tap {
    ports: Ports,
    /// Gossip over UDP, gossip over TCP, and calls.
    seen: [Seen; 3],
    _tasks: JoinSet<()>,
}

fn local(port: Option<u16>) -> SocketAddr {
    (Ipv4Addr::LOCALHOST, port.expect("of a cluster")).into()
}

impl Tap {
    pub(super) async fn start(node: &Ports) -> Self {
        let (ports, mut tasks, seen) = (Ports::cluster(), JoinSet::new(), <[Seen; 3]>::default());
        let [packets, gossip, calls] = seen.clone();
        let socket = UdpSocket::bind(local(ports.cluster)).await.expect("a port");
        tasks.spawn(pass_packets(socket, local(node.cluster), packets));
        for (own, target, seen) in [
            (ports.cluster, node.cluster, gossip),
            (ports.raft(), node.raft(), calls),
        ] {
            let listener = TcpListener::bind(local(own)).await.expect("a port");
            tasks.spawn(pass_connections(listener, local(target), seen));
        }
        Self {
            ports,
            seen,
            _tasks: tasks,
        }
    }

    /// The cluster address to advertise.
    pub(super) fn address(&self) -> String {
        local(self.ports.cluster).to_string()
    }

    /// All bytes so far, once each of the three ways has had some.
    pub(super) fn seen(&self) -> Option<String> {
        let text = |seen: &Seen| {
            let bytes = seen.lock().expect("not poisoned");
            (!bytes.is_empty()).then(|| String::from_utf8_lossy(&bytes).into_owned())
        };
        self.seen.iter().map(text).collect()
    }
}

async fn pass_packets(socket: UdpSocket, target: SocketAddr, seen: Seen) {
    let mut packet = vec![0; 64 << 10];
    while let Ok(length) = socket.recv(&mut packet).await {
        seen.lock().expect("not poisoned").extend(&packet[..length]);
        let _ = socket.send_to(&packet[..length], target).await;
    }
}

async fn pass_connections(listener: TcpListener, target: SocketAddr, seen: Seen) {
    let mut connections = JoinSet::new();
    while let Ok((mut caller, _)) = listener.accept().await {
        let Ok(mut callee) = TcpStream::connect(target).await else {
            continue;
        };
        let seen = Arc::clone(&seen);
        connections.spawn(async move {
            let (caller, callee) = (caller.split(), callee.split());
            tokio::join!(
                copy(caller.0, callee.1, &seen),
                copy(callee.0, caller.1, &seen)
            );
        });
    }
}

async fn copy(mut from: ReadHalf<'_>, mut to: WriteHalf<'_>, seen: &Seen) {
    let mut bytes = vec![0; 64 << 10];
    while let Ok(length @ 1..) = from.read(&mut bytes).await {
        seen.lock().expect("not poisoned").extend(&bytes[..length]);
        if to.write_all(&bytes[..length]).await.is_err() {
            return;
        }
    }
    let _ = to.shutdown().await;
}

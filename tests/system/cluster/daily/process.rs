//! A node as its system sees it: signals, systemd and listening sockets.

use std::fs;

use rustix::process::{Pid, Signal, kill_process};
use support::{
    cluster::{Cluster, Options, Ports},
    wait::{eventually, soon},
};
use tokio::net::{TcpStream, UnixDatagram};

use super::{Run, ok, produce};

async fn next_state(manager: &UnixDatagram) -> String {
    let mut state = [0; 256];
    let length = soon("a notification", manager.recv(&mut state))
        .await
        .expect("received");
    String::from_utf8_lossy(&state[..length]).into_owned()
}

fn notifying(name: &str, socket: &str) -> Options {
    Options {
        environment: vec![("NOTIFY_SOCKET".to_owned(), socket.to_owned())],
        ..Options::new(name, &Ports::cluster())
    }
}

#[tokio::test]
async fn systemd_hears_ready_only_once_the_node_has_its_cluster() {
    let unit =
        fs::read_to_string(support::root().join("deploy/systemd/kelda.service")).expect("the unit");
    assert!(unit.contains("\nType=notify\n") && unit.contains("\nTimeoutStartSec=infinity\n"));
    let mut cluster = Cluster::empty();
    let path = cluster.directory().join("notify").display().to_string();
    let manager = UnixDatagram::bind(&path).expect("a socket");
    // A socket that is missing keeps no node from serving.
    cluster.add(notifying("node1", &format!("{path}-missing")));
    cluster.add(notifying("node2", &path));
    cluster[1].options.seeds = vec![
        cluster[0]
            .cluster_address()
            .expect("of a cluster")
            .to_string(),
    ];
    cluster[1].start();
    assert!(next_state(&manager).await.starts_with("STATUS="));
    eventually("it waits", async || {
        cluster[1].log().find("no seed has admitted")
    })
    .await;
    assert!(manager.try_recv(&mut [0; 256]).is_err(), "it is not ready");
    cluster[0].start();
    assert!(next_state(&manager).await.contains("catching up"));
    assert!(next_state(&manager).await.starts_with("READY=1\n"));
    assert!(cluster[1].terminate().await.success());
    assert!(next_state(&manager).await.starts_with("STOPPING=1\n"));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn systemd_does_not_hear_ready_from_a_node_that_lacks_records() {
    let mut cluster = Cluster::start(3).await;
    cluster.create_topic("orders", 1, 3).await;
    cluster[2].kill();
    produce(&cluster, 0).await;
    let path = cluster.directory().join("notify").display().to_string();
    let manager = UnixDatagram::bind(&path).expect("a socket");
    cluster[2].options.environment = vec![("NOTIFY_SOCKET".to_owned(), path)];
    // Without room it cannot catch up.
    cluster[2].options.arguments = ["--free-floor-bytes", "1000TB"].map(str::to_owned).to_vec();
    // On a very busy machine it may take the others for dead, and then rightly waits for nothing.
    for _ in 0..3 {
        cluster[2].start();
        while !next_state(&manager).await.contains("catching up") {}
        // It answers once the node has counted its replicas.
        support::pages::get(cluster[2].address(), "/health/ready").await;
        cluster[2].terminate().await;
        if next_state(&manager).await.starts_with("STOPPING=1") {
            return;
        }
    }
    panic!("it says that it is ready");
}

#[cfg(target_os = "linux")]
#[tokio::test]
async fn the_socket_of_systemd_may_be_abstract() {
    use std::os::{linux::net::SocketAddrExt as _, unix::net};

    let mut cluster = Cluster::empty();
    let name = cluster.directory().display().to_string();
    let address = net::SocketAddr::from_abstract_name(&name).expect("it is short");
    let manager = net::UnixDatagram::bind_addr(&address).expect("a socket");
    manager.set_nonblocking(true).expect("a socket");
    let manager = UnixDatagram::from_std(manager).expect("a socket");
    cluster
        .found(vec![notifying("node1", &format!("@{name}"))])
        .await;
    while !next_state(&manager).await.starts_with("READY=1\n") {}
}

#[tokio::test]
async fn a_node_logs_sighup_and_serves_on() {
    let mut cluster = Cluster::single().await;
    for count in 1..=2 {
        cluster[0].signal(Signal::HUP);
        eventually("it is logged", async || {
            (cluster[0].log().matches("ignored SIGHUP").count() == count).then_some(())
        })
        .await;
    }
    ok(&cluster, "topic create orders").await;
    assert!(cluster[0].terminate().await.success());
}

#[tokio::test]
async fn every_port_has_the_backlog_of_the_system() {
    let Ok(limit) = fs::read_to_string("/proc/sys/net/core/somaxconn") else {
        return support::skip("needs Linux");
    };
    // More than the 128 and 1,024 that libraries choose.
    let count = limit.trim().parse::<usize>().expect("a number").min(1100);
    let legacy = Ports::client();
    let mut cluster = Cluster::start_with(&[["--legacy-port", &legacy.client.to_string()]]).await;
    cluster[0].pause();
    let ports = &cluster[0].options.ports;
    for port in [ports.client, legacy.client]
        .into_iter()
        .chain(ports.cluster)
        .chain(ports.raft())
    {
        for number in 0..count {
            // It stays in the backlog after it is closed.
            let connecting = TcpStream::connect(("127.0.0.1", port));
            soon(&format!("connection {number} to port {port}"), connecting)
                .await
                .expect("connected");
        }
    }
}

#[tokio::test]
async fn the_nodes_of_dev_stop_without_warnings() {
    let ports = Ports::consecutive(3);
    let port = ports.cluster.expect("of a cluster");
    let mut dev = Run::start(&format!(
        "dev --nodes 3 --ephemeral --port 0 --cluster-port {port} --advertise-address :9080"
    ));
    dev.prints("grpcurl").await;
    let greeting = dev.stdout();
    let server = greeting
        .split_whitespace()
        .find(|it| it.starts_with("127."))
        .expect("an address");
    let against = |line| Run::start(&format!("{line} --server {server} --timeout 1m"));
    against("cluster nodes").prints("127.0.0.1:9082").await;
    assert_eq!(
        against("topic create orders --partitions 6").code().await,
        Some(0)
    );
    kill_process(Pid::from_child(&dev.child), Signal::INT).expect("it runs");
    assert_eq!(dev.code().await, Some(0));
    let log = dev.stderr();
    let (_, stop) = log.split_once(" stopping\n").expect("the stop is logged");
    assert!(!stop.contains("WARN") && !stop.contains("ERROR"), "{stop}");
}

//! Networks that are cut by pairs of places, and in one direction.

use std::process::{Command, Stdio};

use support::{
    cluster::{Cluster, Network, Options, Ports},
    wait::soon,
};

/// Whether a client in one place gets an answer from a node in another.
async fn answers(client: &Options, server: &Options) -> bool {
    let address = format!("{}:{}", server.host, server.ports.client);
    let mut command = client.command();
    command
        .args(["cluster", "status", "--server", &address])
        .args(["--timeout", "500ms"])
        .stdout(Stdio::null())
        .stderr(Stdio::null());
    let status = tokio::task::spawn_blocking(move || command.status());
    let status = soon("an answer", status).await.expect("it ends");
    status.expect("it starts").success()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs root: make test-all"]
async fn places_are_cut_off_from_each_other_and_not_from_this_process() {
    let Some(mut network) = Network::create(3) else {
        return;
    };
    let mut ports = Ports::alone();
    ports.cluster = None;
    let places: Vec<Options> = (0..3)
        .map(|at| Options {
            host: network.address(at),
            space: Some(network.space(at)),
            ..Options::new(&format!("node{at}"), &ports)
        })
        .collect();
    let mut cluster = Cluster::empty();
    for place in &places[..2] {
        cluster.add(place.clone());
    }
    cluster[0].start();
    cluster[0].ready(1).await;
    let [server, near, far] = &places[..] else {
        panic!("there are three");
    };
    assert!(answers(near, server).await && answers(far, server).await);
    // Neither what is asked nor what is answered must be lost.
    for (from, to) in [(0, 1), (1, 0)] {
        network.cut(from, to);
        assert!(!answers(near, server).await);
        assert!(answers(far, server).await);
        cluster[0].ready(1).await;
        network.heal();
        assert!(answers(near, server).await);
    }
    network.isolate(&[0, 2]);
    assert!(!answers(near, server).await);
    assert!(answers(far, server).await);
    network.heal();
    assert!(answers(near, server).await);
}

/// What a container engine does to the machine that it runs on, done to a network namespace of its own.
const FIREWALL: &str = "ip link set lo up && iptables -P FORWARD DROP && exec \"$0\" \"$@\"";

#[test]
#[ignore = "needs root: make test-all"]
fn places_reach_each_other_on_a_machine_that_forwards_nothing() {
    let this = std::env::current_exe().expect("this binary");
    let is_there = |program: &str| Command::new(program).arg("--version").output().is_ok();
    if !is_there("iptables") || !is_there("unshare") {
        support::skip("there is no iptables or no unshare");
        return;
    }
    let output = Command::new("unshare")
        .args(["--net", "sh", "-c", FIREWALL])
        .arg(this)
        .args([
            "crashes::network::places_are_cut_off",
            "--ignored",
            "--nocapture",
        ])
        .output()
        .expect("it starts");
    let said = String::from_utf8_lossy(&output.stdout);
    let errors = String::from_utf8_lossy(&output.stderr);
    if errors.contains("Operation not permitted") {
        support::skip("this user cannot make networks");
        return;
    }
    assert!(said.contains("ok. 1 passed"), "{said}{errors}");
}

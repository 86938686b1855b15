//! The cluster key changes while nodes run.

use base64::{Engine as _, engine::general_purpose::STANDARD};
use futures::future::join_all;
use kelda_proto::{
    internal::v1::JoinRequest,
    payload,
    v1::{ProduceRequest, produce_service_client::ProduceServiceClient},
};
use kelda_server::{config::secrets::CLUSTER_KEY, middleware::Keys, peers};
use kelda_tls::{
    Mode,
    peer::{self, Key, Tls},
};
use support::{
    record,
    secure::SecureCluster,
    wait::{eventually, soon},
};
use tokio::{net::TcpListener, time::sleep};

use super::{
    QUICK, TOPIC, connect_with, hears_all, key_of,
    load::{Load, PACE},
    logs,
};

/// Writes the file, and waits until all nodes show exactly these keys.
async fn install(nodes: &SecureCluster, keys: &[Key]) {
    let lines: Vec<_> = keys.iter().map(|key| STANDARD.encode(key.0)).collect();
    nodes.secrets.write(CLUSTER_KEY, lines.join("\n"));
    for address in nodes.cluster.addresses() {
        eventually("a node shows the keys", async || {
            sleep(10 * PACE).await;
            let page = nodes.secrets.admin().get(address, "/metrics").await.text();
            let shown = page
                .lines()
                .filter(|it| it.starts_with("kelda_cluster_key_info"));
            let has = |(key, role): (&Key, &str)| {
                shown
                    .clone()
                    .any(|it| it.contains(&key.fingerprint()) && it.contains(role))
            };
            let has_all = keys.iter().zip(["primary", "secondary"]).all(has);
            (has_all && shown.count() == keys.len()).then_some(())
        })
        .await;
    }
}

async fn elections(nodes: &SecureCluster) -> f64 {
    let (admin, mut sum) = (nodes.secrets.admin(), 0.0);
    for address in nodes.cluster.addresses() {
        sum += admin
            .metric(address, "kelda_elections_total")
            .await
            .expect("shown");
    }
    sum
}

/// Produces to every partition through every node, without retries, and notes what fails.
async fn produce_for_ever(nodes: &SecureCluster, failures: &mut Vec<String>) {
    let mut services = [0, 1, 2].map(|at| ProduceServiceClient::new(nodes.admin(at)));
    for partition in (0..3).cycle() {
        let request = ProduceRequest {
            topic: TOPIC.to_owned(),
            partition: Some(partition),
            payload: payload::records(vec![record("once")]),
            ..Default::default()
        };
        let answers = join_all(services.iter_mut().map(|it| it.produce(request.clone()))).await;
        failures.extend(
            answers
                .into_iter()
                .filter_map(|it| Some(it.err()?.to_string())),
        );
    }
}

/// Returns the calls that failed meanwhile, and the elections.
async fn rotate(nodes: &SecureCluster, new: Key) -> Vec<String> {
    let (old, mut failures) = (key_of(&nodes.secrets), Vec::new());
    let steps = async {
        install(nodes, &[old, new]).await;
        let before = elections(nodes).await;
        install(nodes, &[new, old]).await;
        install(nodes, &[new]).await;
        // It takes as long as the nodes would need to miss each other.
        install(nodes, &[new, Key([0; 32])]).await;
        elections(nodes).await - before
    };
    let held = tokio::select! {
        held = steps => held,
        () = produce_for_ever(nodes, &mut failures) => unreachable!("it has no end"),
    };
    failures.extend((held > 0.0).then(|| format!("{held} elections")));
    failures
}

async fn rotate_under_load(peer_tls: &str) {
    let mut nodes = SecureCluster::start_with(3, &[&QUICK[..], &[peer_tls]].concat()).await;
    nodes.create_topic(TOPIC, 3, 3).await;
    let options = nodes.secrets.admin().options(&nodes.cluster.addresses());
    let mut load = Load::start("library", options).await;
    // A busy machine causes an election now and then. A rotation that causes them does so each time.
    for attempt in 1.. {
        let failures = Box::pin(rotate(&nodes, Key([attempt; 32]))).await;
        load.goes_on().await;
        if failures.is_empty() {
            break;
        }
        eprintln!("attempt {attempt}: {failures:?}");
        assert!(attempt < 3, "no rotation went unnoticed");
    }
    // It has never had the old key.
    assert!(nodes.cluster[2].terminate().await.success());
    nodes.cluster[2].start();
    for node in nodes.cluster.nodes() {
        hears_all(node, &nodes.secrets, 3).await;
    }
    load.goes_on().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_key_is_rotated_under_load_without_a_failed_call_or_an_election() {
    rotate_under_load("--peer-tls=required").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn nodes_without_tls_rotate_their_key_too() {
    rotate_under_load("--peer-tls=off").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_broken_file_keeps_the_key_and_retiring_it_closes_its_incoming_connections() {
    let nodes = SecureCluster::start(1).await;
    let (old, new, node) = (key_of(&nodes.secrets), Key([7; 32]), &nodes.cluster[0]);
    let (address, admin) = (node.peer_address().expect("a port"), nodes.secrets.admin());
    let shows_broken = async |value| {
        let shown = admin
            .metric(node.address(), "kelda_cluster_key_file_broken")
            .await;
        (shown == Some(value)).then_some(())
    };
    let text = STANDARD.encode(new.0);
    nodes.secrets.write(CLUSTER_KEY, &text[..40]);
    logs(node, "keeping the old ones").await;
    eventually("the metric says so", || shows_broken(1.0)).await;
    let stream = connect_with(&old, address)
        .await
        .expect("the old key holds");
    let (_calls, connection) = h2::client::handshake(stream).await.expect("HTTP/2");
    let connection = tokio::spawn(connection);

    install(&nodes, &[new, old]).await;
    eventually("the file is whole", || shows_broken(0.0)).await;
    assert!(!connection.is_finished());
    install(&nodes, &[new]).await;
    let _ = soon("the connection is closed", connection).await;
    assert!(connect_with(&old, address).await.is_err());
    logs(node, &new.fingerprint()).await;
    assert!(!node.log().contains(&text[..40]));
}

#[tokio::test]
async fn retiring_a_key_closes_its_outgoing_connections() {
    let old = Key([1; 32]);
    let keys = Keys::new(&[old], Mode::Required);
    let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port");
    let address = listener.local_addr().expect("it listens").to_string();
    let mut client = peers::stranger(&address, &keys).expect("an address");
    let keeps_the_old_key = async {
        let (stream, _) = listener.accept().await.expect("a caller");
        let accepted = peer::accept(stream, [Box::new(Tls::new(&old))]).await;
        let connection = h2::server::handshake(accepted.expect("TLS").0).await;
        let mut connection = connection.expect("HTTP/2");
        let _unanswered = connection.accept().await.expect("open").expect("a call");
        keys.replace(&[Key([2; 32])]);
        assert!(!matches!(connection.accept().await, Some(Ok(_))));
    };
    let both = futures::future::join(
        client.join(JoinRequest::default()),
        Box::pin(keeps_the_old_key),
    );
    assert!(soon("the connection is closed", both).await.0.is_err());
}

//! `kelda doctor` checks the Kafka port.

use std::process::{Command, Output};

use serde_json::Value;
use support::{
    cluster::{Build, Cluster, Options, Ports, operator},
    secure::SecureNode,
    wait::eventually,
};

/// Nodes in this process go on serving meanwhile.
async fn kelda(arguments: &str) -> Output {
    let mut command = Command::new(Build::This.path());
    command.env_clear().args(arguments.split(' '));
    let running = tokio::task::spawn_blocking(move || command.output());
    running.await.unwrap().unwrap()
}

/// Waits until the report for a client has all these texts, since nodes publish their addresses after their start.
async fn reported(arguments: &str, texts: &[&str]) -> String {
    eventually("the doctor reports the expected findings", async || {
        let output = kelda(&format!("doctor --client {arguments}")).await;
        println!("{output:?}");
        let report = String::from_utf8(output.stdout).unwrap();
        texts.iter().all(|it| report.contains(it)).then_some(report)
    })
    .await
}

#[tokio::test]
async fn the_doctor_finds_a_closed_address_one_of_another_protocol_and_a_taken_port() {
    let (closed, own) = (Ports::client(), Ports::client());
    let mut nodes =
        ["good", "closed", "grpc"].map(|it| Options::new(it, &Ports::cluster().with_kafka()));
    for (at, port) in [(1, closed.client), (2, nodes[2].ports.client)] {
        nodes[at]
            .arguments
            .push(format!("--advertise-kafka-address=127.0.0.1:{port}"));
    }
    let mut cluster = Cluster::empty();
    cluster.found(nodes.into()).await;
    eventually("all addresses are in the catalog", async || {
        let nodes = operator::nodes(&cluster, 0).await?;
        nodes
            .iter()
            .all(|it| it.alive && it.kafka_address.is_some())
            .then_some(())
    })
    .await;
    let arguments = format!(
        "doctor --output json --ephemeral --address 127.0.0.1 --cluster-port 0 --port {} --kafka-port {} --server {}",
        own.client,
        cluster[0].kafka_address().unwrap().port(),
        cluster[0].address(),
    );
    let mut doctor = Command::new(Build::This.path());
    doctor.env_clear().args(arguments.split(' '));
    let output = doctor.output().unwrap();
    assert_eq!(output.status.code(), Some(1), "{output:?}");
    let report: Value = serde_json::from_slice(&output.stdout).unwrap();
    for (status, subject, text) in [
        ("ok", "good advertises", "answers as Kafka"),
        ("failed", "closed advertises", "cannot reach"),
        ("failed", "grpc advertises", "does not answer as Kafka"),
        ("failed", "cannot listen", "another --kafka-port"),
    ] {
        let mut findings = report["findings"].as_array().unwrap().iter();
        let found = findings.find(|it| it.to_string().contains(subject));
        assert!(
            found.is_some_and(|it| it["status"] == status && it.to_string().contains(text)),
            "{report:#}"
        );
    }
    cluster[1].kill();
    // Late gossip can list a node that died just after it joined as alive again, so one answer of the node proves nothing.
    let report = eventually("the doctor leaves the stopped node out", || {
        let report = String::from_utf8(doctor.output().unwrap().stdout).unwrap();
        std::future::ready((!report.contains("closed advertises")).then_some(report))
    })
    .await;
    assert!(report.contains("good advertises"), "{report}");
}

#[tokio::test]
async fn the_doctor_finds_an_address_of_another_cluster_and_one_of_another_node() {
    let (other, _) = support::kafka::node().await;
    let mut nodes = ["a", "b"].map(|it| Options::new(it, &Ports::cluster().with_kafka()));
    let ports = [
        other.node.kafka_address().unwrap().port(),
        nodes[0].ports.kafka.unwrap(),
    ];
    for (node, port) in nodes.iter_mut().zip(ports) {
        node.arguments
            .push(format!("--advertise-kafka-address=127.0.0.1:{port}"));
    }
    let mut cluster = Cluster::empty();
    cluster.found(nodes.into()).await;
    let texts: [&str; 2] = [
        &format!("a advertises 127.0.0.1:{}, where another cluster", ports[0]),
        &format!("b advertises 127.0.0.1:{}, where another node", ports[1]),
    ];
    reported(&format!("--server {}", cluster[0].address()), &texts).await;
}

#[tokio::test]
async fn a_client_needs_no_grant_and_gets_no_checks_of_a_node() {
    let node = Box::pin(SecureNode::start_with(|it| it.kafka_port = Some(0))).await;
    node.secrets
        .write("app.token", node.token("app", vec![]).await);
    let arguments = format!(
        "--server {} --ca-file {} --token-file {}",
        node.address(),
        node.secrets.file("ca.crt").display(),
        node.secrets.file("app.token").display(),
    );
    let report = reported(&arguments, &["advertises"]).await;
    let findings = Vec::from_iter(
        report
            .lines()
            .map(|it| Vec::from_iter(it.split_whitespace().take(2)).join(" ")),
    );
    assert_eq!(
        findings,
        ["ok server", "ok certificate", "ok kafka"],
        "{report}"
    );
}

#[tokio::test]
async fn a_command_tells_that_its_server_is_the_kafka_port() {
    const HINT: &str = "is a port for Kafka's clients";
    let (node, _) = support::kafka::node().await;
    let arguments = format!(
        "--timeout 1s --server {}",
        node.node.kafka_address().unwrap()
    );
    for command in ["topic list", "top --once"] {
        // A busy machine may miss the short timeout of the probe.
        eventually("the error names the cause", async || {
            let output = kelda(&format!("{command} {arguments}")).await;
            assert_eq!(output.status.code(), Some(3), "{output:?}");
            String::from_utf8_lossy(&output.stderr)
                .contains(HINT)
                .then_some(())
        })
        .await;
    }
    reported(&arguments, &[HINT]).await;
}

//! `kelda doctor` checks the Kafka port.

use std::process::Command;

use serde_json::Value;
use support::{
    cluster::{Build, Cluster, Options, Ports, operator},
    wait::eventually,
};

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
    eventually("the node counts as stopped", async || {
        let nodes = operator::nodes(&cluster, 0).await?;
        let stopped = nodes.iter().find(|it| it.name == "closed")?;
        (!stopped.alive).then_some(())
    })
    .await;
    let report = String::from_utf8(doctor.output().unwrap().stdout).unwrap();
    assert!(report.contains("good advertises"), "{report}");
    assert!(!report.contains("closed advertises"), "{report}");
}

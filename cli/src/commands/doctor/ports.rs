//! Whether the node can listen on its ports.

use std::{
    io::{self, ErrorKind},
    net::{SocketAddr, TcpListener, UdpSocket},
};

use kelda_proto::v1::Node;
use kelda_server::config::Config;

use super::finding::{Check, Finding};

const PORTS: Check = Check("ports");

/// Binds each port for a moment, except those that the node has because it is `running`.
pub(super) fn check(config: &Config, running: Option<&Node>) -> Vec<Finding> {
    let mut wanted = Vec::new();
    if running.is_none() {
        wanted.push(("TCP", config.port, "--port"));
        wanted.extend(
            config
                .legacy_port
                .map(|port| ("TCP", port, "--legacy-port")),
        );
        wanted.extend(config.kafka_port.map(|port| ("TCP", port, "--kafka-port")));
    }
    if let Some(raft_port) = config.raft_port()
        && !running.is_some_and(|it| it.peer_address().ends_with(&format!(":{raft_port}")))
    {
        wanted.push(("TCP", config.cluster_port, "--cluster-port"));
        wanted.push(("UDP", config.cluster_port, "--cluster-port"));
        wanted.push(("TCP", raft_port, "--cluster-port"));
    }
    let mut findings = Vec::new();
    for &(protocol, port, flag) in &wanted {
        let address = SocketAddr::new(config.address, port);
        let bound = match protocol {
            "UDP" => UdpSocket::bind(address).map(drop),
            _ => TcpListener::bind(address).map(drop),
        };
        if let Err(error) = bound {
            findings.push(PORTS.failed(
                format!("cannot listen on {protocol} {address}: {error}"),
                &fix(&error, flag),
            ));
        }
    }
    if findings.is_empty() {
        let free = wanted
            .iter()
            .map(|(protocol, port, _)| format!("{protocol} {port}"));
        findings.push(PORTS.ok(match running {
            Some(node) => format!("{} is running on port {}", node.name, config.port),
            None => format!("free: {}", Vec::from_iter(free).join(", ")),
        }));
    }
    findings
}

fn fix(error: &io::Error, flag: &str) -> String {
    match error.kind() {
        ErrorKind::AddrInUse => format!("stop the program that uses it, or choose another {flag}"),
        ErrorKind::PermissionDenied => format!("choose a {flag} of 1024 or more"),
        _ => "set --address to an address of this machine".to_owned(),
    }
}

//! Finds running nodes to compare this machine with, and compares their versions.

use std::{
    collections::BTreeSet,
    net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr},
    time::Duration,
};

use futures::future::join_all;
use kelda_server::config::Config;

use super::finding::{Check, Finding};
use crate::{
    client::ClientOptions,
    commands::reading::{Reader, Reading},
    failure::Failure,
};

const SERVER: Check = Check("server");
const VERSIONS: Check = Check("versions");
const VERSION: &str = env!("CARGO_PKG_VERSION");

/// Why a comparison is skipped.
pub(super) const NO_CONTACT: &str = "no node to compare with: name a running one with --server";

/// A node that has answered.
pub(super) struct Contact {
    pub(super) address: String,
    pub(super) reading: Reading,
}

/// The node of this configuration, if it runs.
pub(super) async fn own_node(config: &Config, timeout: Duration) -> Option<Contact> {
    let ip = match config.address {
        IpAddr::V4(ip) if ip.is_unspecified() => Ipv4Addr::LOCALHOST.into(),
        IpAddr::V6(ip) if ip.is_unspecified() => Ipv6Addr::LOCALHOST.into(),
        ip => ip,
    };
    let address = SocketAddr::new(ip, config.port).to_string();
    let contact = contact(address, timeout).await.ok()?;
    (contact.reading.status.node.as_ref()?.name == config.node_id).then_some(contact)
}

/// The nodes of `--server`, and a finding for each that does not answer.
pub(super) async fn servers(options: &ClientOptions) -> (Vec<Contact>, Vec<Finding>) {
    const FIX: &str = "start that node, open its port, or correct --server";
    let servers = options.options().servers.into_iter();
    let (mut contacts, mut findings) = (Vec::new(), Vec::new());
    for outcome in join_all(servers.map(|it| contact(it, options.timeout))).await {
        match outcome {
            Ok(contact) => contacts.push(contact),
            Err(failure) => findings.push(SERVER.failed(failure.to_string(), FIX)),
        }
    }
    (contacts, findings)
}

async fn contact(address: String, timeout: Duration) -> Result<Contact, Failure> {
    let reading = Reader::new(&address, timeout).read().await?;
    Ok(Contact { address, reading })
}

pub(super) fn versions(contacts: &[Contact]) -> Finding {
    if contacts.is_empty() {
        return VERSIONS.skipped(NO_CONTACT);
    }
    let nodes = contacts.iter().flat_map(|it| &it.reading.nodes);
    let others = nodes.filter(|it| it.version != VERSION);
    let others: BTreeSet<String> = others
        .map(|it| format!("{} has {}", it.name, it.version))
        .collect();
    if others.is_empty() {
        return VERSIONS.ok(format!("this program and all nodes have {VERSION}"));
    }
    VERSIONS.warning(
        format!(
            "this program has {VERSION}, but {}",
            Vec::from_iter(others).join(", ")
        ),
        "install one version everywhere, and restart one node at a time",
    )
}

//! Finds running nodes to compare this machine with, and compares their versions.

use std::{collections::BTreeSet, slice, time::Duration};

use futures::future::{join, join_all};

use super::{
    certificates,
    finding::{Check, Finding},
};
use crate::{
    client::{ClientOptions, Security},
    commands::reading::{Reader, Reading},
    failure::{Exit, Failure},
};

const SERVER: Check = Check("server");
const VERSIONS: Check = Check("versions");
pub(super) const VERSION: &str = env!("CARGO_PKG_VERSION");

/// Why a comparison is skipped.
pub(super) const NO_CONTACT: &str = "no node to compare with: name a running one with --server";

/// A node that has answered.
pub(super) struct Contact {
    pub(super) address: String,
    pub(super) security: Security,
    pub(super) reading: Reading,
}

/// The nodes of `--server`, a finding for each that does not answer, and one for each certificate.
pub(super) async fn servers(
    options: &ClientOptions,
    is_client: bool,
) -> (Vec<Contact>, Vec<Finding>) {
    const FIX: &str = "start that node, open its port, or correct --server";
    let fix_refused = match is_client {
        true => "correct --server, --ca-file or the credentials",
        false => "correct --server, --ca-file or the credentials, which need the grant --monitor",
    };
    let (security, timeout) = (&options.target.security, options.timeout);
    let servers = options.target.servers.iter();
    let asked = servers.clone().map(|it| {
        join(
            contact(it, security, is_client, timeout),
            certificates::presented(it, security, timeout),
        )
    });
    let (mut contacts, mut findings) = (Vec::new(), Vec::new());
    for (server, (outcome, certificate)) in servers.zip(join_all(asked).await) {
        match outcome {
            Ok(contact) => {
                findings.extend(is_client.then(|| SERVER.ok(format!("{server} answers"))));
                contacts.push(contact);
            }
            Err(failure) if failure.exit() == Exit::Unreachable => {
                let failure = options
                    .explain_kafka_port(slice::from_ref(server), failure)
                    .await;
                findings.push(SERVER.failed(failure.to_string(), FIX));
            }
            Err(failure) => findings.push(SERVER.failed(failure.to_string(), fix_refused)),
        }
        findings.extend(certificate);
    }
    (contacts, findings)
}

pub(super) async fn contact(
    address: &str,
    security: &Security,
    is_client: bool,
    timeout: Duration,
) -> Result<Contact, Failure> {
    let mut reader = Reader::new(address, security, timeout);
    reader.with_metrics = !is_client;
    Ok(Contact {
        reading: reader.read().await?,
        address: address.to_owned(),
        security: security.clone(),
    })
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
